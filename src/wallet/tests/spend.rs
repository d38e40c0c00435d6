//! Tests of building and signing transactions with a real wallet.

use proptest::prelude::*;
use quarry_core::consensus::ChainSpec;
use quarry_core::keys::{parse_script_sig, signature_hash, verify};
use quarry_core::primitives::{
    Amount, COIN, Coin, Decode, Encode, OutPoint, PubkeyHash, Script, Transaction, Txid,
};

use super::*;
use crate::spend::tx_builder::sweep_amounts;
use crate::testing::DUST_LIMIT;
use crate::{
    FeeRate, Payment, PaymentError, SignedTransaction, WalletCoin, WalletError, prepare,
    sign_prepared,
};

fn pay(wallet: &Wallet, request: &Payment) -> Result<SignedTransaction, PaymentError> {
    sign_prepared(&ChainSpec::regtest(), prepare(request)?, |hash| wallet.secret_key_for(hash))
}

fn amount(units: u64) -> Amount {
    Amount::from_units(units).expect("amount")
}

fn coin_of(hash: PubkeyHash, tag: u8, units: u64) -> WalletCoin {
    let coin = Coin { value: amount(units), pubkey_hash: hash, height: 1, is_coinbase: false };
    WalletCoin {
        outpoint: OutPoint { txid: Txid::from_bytes([tag; 32]), vout: tag.into() },
        coin,
        confirmations: 3,
    }
}

fn payee(tag: u8) -> PubkeyHash {
    PubkeyHash::from_bytes([tag; 20])
}

fn payment(from: Vec<WalletCoin>, units: u64) -> Payment {
    let recipients = vec![(payee(0xaa), amount(units))];
    Payment { dust_limit: DUST_LIMIT, ..Payment::new(recipients, FeeRate::ZERO, payee(0xcc), from) }
}

/// Asserts that every input has a valid signature by its owner, and that inputs equal outputs plus
/// the fee.
fn assert_valid(signed: &SignedTransaction, from: &[WalletCoin]) {
    let tx = &signed.tx;
    let mut total = 0;
    for (index, input) in tx.inputs.iter().enumerate() {
        let coin = from
            .iter()
            .find(|c| c.outpoint == input.previous_output)
            .expect("the input is a supplied coin");
        let (signature, key) = parse_script_sig(&input.script_sig).expect("two pushes");
        assert_eq!(key.pubkey_hash(), coin.coin.pubkey_hash);
        let digest = signature_hash(tx, index, &Script::p2pkh(&coin.coin.pubkey_hash));
        assert!(verify(&key, &digest, &signature), "input {index}");
        total += coin.coin.value.units();
    }
    let paid: u64 = tx.outputs.iter().map(|o| o.value.check().expect("amount").units()).sum();
    assert_eq!(total, paid + signed.fee.units());
    assert_eq!(signed.txid, tx.txid());
    assert_eq!(Transaction::from_bytes(&tx.to_bytes()).as_ref(), Ok(tx));
}

#[test]
fn signs_every_input_with_its_own_key() {
    for (_dir, mut wallet) in [plain(), encrypted()] {
        let one = wallet.draw(COIN_TYPE).expect("new");
        let two = wallet.draw_change(COIN_TYPE).expect("new");
        let three = wallet.draw(0).expect("new");
        let from = vec![
            coin_of(one, 1, 10 * COIN),
            coin_of(two, 2, 20 * COIN),
            coin_of(one, 3, 30 * COIN),
            coin_of(three, 4, COIN),
        ];
        let mut request = payment(from.clone(), 60 * COIN);
        request.fee_rate = FeeRate::per_byte(7);
        let signed = pay(&wallet, &request).expect("pay");
        assert_eq!(signed.tx.inputs.len(), 4);
        assert_valid(&signed, &from);
        let size = u64::try_from(signed.tx.encoded_len()).expect("small");
        assert!(signed.fee.units() >= 7 * size && signed.fee.units() <= 7 * (size + 8));
        assert_eq!(signed.tx.outputs[0].script_pubkey.as_p2pkh(), Some(payee(0xaa)));
        assert_eq!(signed.tx.outputs[1].script_pubkey.as_p2pkh(), Some(payee(0xcc)));
        assert_eq!(pay(&wallet, &request).expect("again").txid, signed.txid, "deterministic");
    }
}

/// As in the README's walk-through: with 50 coins, sending 50 needs no change or fee, and 51 fails.
#[test]
fn can_send_entire_balance_but_no_more() {
    let (_dir, mut wallet) = plain();
    let hash = wallet.draw(COIN_TYPE).expect("new");
    let from = vec![coin_of(hash, 1, 50 * COIN)];
    let error = pay(&wallet, &payment(from.clone(), 51 * COIN)).expect_err("insufficient funds");
    assert_eq!(error.to_string(), "not enough funds: 50 available, 51 needed with the fee");
    let signed = pay(&wallet, &payment(from.clone(), 50 * COIN)).expect("pay");
    assert_eq!((signed.fee, signed.change, signed.tx.outputs.len()), (Amount::ZERO, None, 1));
    assert_valid(&signed, &from);
}

/// Covers scenario W5.
#[test]
fn invalid_payments_get_specific_errors() {
    let (_dir, mut wallet) = plain();
    let hash = wallet.draw(COIN_TYPE).expect("new");
    let from = vec![coin_of(hash, 1, 50 * COIN)];
    let rejected = |request: &Payment| pay(&wallet, request).expect_err("must be rejected");

    let mut request = payment(from.clone(), COIN);
    request.recipients.clear();
    assert!(matches!(rejected(&request), PaymentError::NoRecipients));

    request.recipients = vec![(payee(1), amount(1)), (payee(2), Amount::ZERO)];
    assert!(matches!(rejected(&request), PaymentError::AmountZero { position: 2 }));

    request.recipients = vec![(payee(1), Amount::MAX), (payee(2), amount(1))];
    assert!(matches!(rejected(&request), PaymentError::SumOverflow));

    let foreign = vec![coin_of(payee(9), 1, 50 * COIN)];
    assert!(matches!(rejected(&payment(foreign, COIN)), PaymentError::NotOurs(h) if h == payee(9)));
}

/// The reported fee must include any dust that was dropped instead of becoming change.
#[test]
fn reported_fee_equals_inputs_minus_outputs() {
    let (_dir, mut wallet) = plain();
    let hash = wallet.draw(COIN_TYPE).expect("new");
    let from = vec![coin_of(hash, 1, COIN)];
    for (rest, fee_rate) in [(0, 0), (100, 0), (0, 7), (100, 7), (DUST_LIMIT, 7)] {
        let request = Payment {
            fee_payers: vec![0],
            fee_rate: FeeRate::per_byte(fee_rate),
            ..payment(from.clone(), COIN - rest)
        };
        let signed = pay(&wallet, &request).expect("pay");
        assert_valid(&signed, &from);
        assert_eq!(signed.change.is_some(), rest == DUST_LIMIT);
    }
}

/// The dust limit applies only to change: a recipient may receive as little as one satoshi.
#[test]
fn recipient_amount_may_be_below_dust_limit() {
    let hash = payee(1);
    let mut request = payment(vec![coin_of(hash, 1, 300)], 300);
    request.fee_payers = vec![0];
    request.fee_rate = FeeRate::per_byte(1);
    let paid = prepare(&request).expect("sufficient funds").tx.outputs[0].value;
    let left = paid.check().expect("amount").units();
    assert!((1..DUST_LIMIT).contains(&left), "{left}");

    let to = [(payee(2), None), (payee(3), None)];
    let all = |units| sweep_amounts(&[coin_of(hash, 1, units)], &to, FeeRate::ZERO, Amount::ZERO);
    assert_eq!(all(2).expect("one satoshi each"), [(payee(2), amount(1)), (payee(3), amount(1))]);
    assert!(matches!(all(1), Err(PaymentError::NotEnoughFunds { .. })));
}

/// W5: a fee is absurd if it exceeds 0.1 coin, whatever the amount.
///
/// Covers scenario W5.
#[test]
fn absurd_fee_requires_override() {
    let (_dir, mut wallet) = plain();
    let hash = wallet.draw(COIN_TYPE).expect("new");
    let from = vec![coin_of(hash, 1, 50 * COIN)];
    let with_rate = |units, fee_rate| Payment {
        fee_rate: FeeRate::per_byte(fee_rate),
        ..payment(from.clone(), units)
    };

    // 226 bytes at 100,000 sat/vB cost 0.226 coins.
    let mut request = with_rate(COIN, 100_000);
    assert!(matches!(pay(&wallet, &request), Err(PaymentError::AbsurdFee { .. })));
    request.max_fee = Amount::MAX;
    assert_valid(&pay(&wallet, &request).expect("the absurd fee is allowed"), &from);
    assert!(matches!(
        pay(&wallet, &with_rate(40 * COIN, 100_000)),
        Err(PaymentError::AbsurdFee { .. })
    ));
    assert!(pay(&wallet, &with_rate(DUST_LIMIT, 40_000)).is_ok(), "the fee is under 0.1 coin");
    let error = pay(&wallet, &with_rate(COIN, u64::MAX)).expect_err("must be rejected");
    assert!(matches!(error, PaymentError::FeeRateTooHigh { rate: u64::MAX }));
}

#[test]
fn locked_wallet_cannot_sign() {
    let (_dir, mut wallet) = encrypted();
    let hash = wallet.draw(COIN_TYPE).expect("new");
    let request = payment(vec![coin_of(hash, 1, COIN)], COIN);
    wallet.lock().expect("lock");
    let error = pay(&wallet, &request).expect_err("locked");
    assert!(matches!(error, PaymentError::Wallet(WalletError::Locked)));
    wallet.unlock(PASSPHRASE).expect("unlock");
    assert!(pay(&wallet, &request).is_ok());
}

/// A wrong key from the callback must cause an error, not an invalid transaction.
#[test]
fn a_key_of_another_address_is_not_used() {
    let (_dir, mut wallet) = plain();
    let one = wallet.draw(COIN_TYPE).expect("new");
    let two = wallet.draw(COIN_TYPE).expect("new");
    let request = payment(vec![coin_of(one, 1, COIN)], COIN);
    let result =
        sign_prepared(&ChainSpec::regtest(), prepare(&request).expect("sufficient funds"), |_| {
            wallet.secret_key_for(&two)
        });
    assert!(matches!(result, Err(PaymentError::NotOurs(hash)) if hash == one));
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]
    /// Every fundable payment yields a valid transaction without dust change.
    #[test]
    fn payments_are_valid(
        values in proptest::collection::vec(1_000..COIN, 1..6),
        share in 1..120_u64, fee_rate in 0..50_u64,
    ) {
        let (_dir, path) = temp_wallet_path();
        let mut wallet = Wallet::restore(&path, no_data_dir(), PHRASE, None, cheap()).expect("restore");
        let hash = wallet.draw(COIN_TYPE).expect("new");
        let from: Vec<_> =
            (1_u8..).zip(&values).map(|(tag, units)| coin_of(hash, tag, *units)).collect();
        let units = (values.iter().sum::<u64>() / 100 * share).max(1);
        let request = Payment { fee_rate: FeeRate::per_byte(fee_rate), max_fee: Amount::MAX, ..payment(from.clone(), units) };
        match pay(&wallet, &request) {
            Ok(signed) => {
                assert_valid(&signed, &from);
                prop_assert!(signed.change.is_none_or(|change| change.units() >= DUST_LIMIT));
                let size = u64::try_from(signed.tx.encoded_len()).expect("small");
                prop_assert!(signed.fee.units() >= size * fee_rate);
            }
            Err(PaymentError::NotEnoughFunds { .. }) => {}
            Err(other) => prop_assert!(false, "{other}"),
        }
    }
}
