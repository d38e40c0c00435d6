//! Scenario W8: Bitcoin Core's script verifier accepts the wallet's signatures.

use bitcoinkernel::{
    PrecomputedTransactionData, ScriptPubkey, Transaction, TxOut, VERIFY_ALL_PRE_TAPROOT, verify,
};
use quarry_core::consensus::ChainSpec;
use quarry_core::primitives::{
    Amount, COIN, ChainId, Coin, Encode, OutPoint, PubkeyHash, Script, Txid,
};
use quarry_wallet::{Branch, FeeRate, Payment, Wallet, WalletCoin, prepare, sign_prepared};
use rand_chacha::ChaCha20Rng;
use rand_chacha::rand_core::{RngCore, SeedableRng};

/// Number of transactions to sign.
const TRANSACTIONS: u64 = 200;

/// Extracts R and S from the DER signature of a P2PKH scriptSig.
fn numbers(script: &Script) -> (Vec<u8>, Vec<u8>) {
    let bytes = script.as_bytes();
    let der = &bytes[1..usize::from(bytes[0])];
    let length = usize::from(der[3]);
    let (r, s) = (&der[4..4 + length], &der[6 + length..]);
    (r.to_vec(), s.to_vec())
}

/// Half the order of the curve.
const HALF: [u8; 32] = [
    0x7f, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff,
    0x5d, 0x57, 0x6e, 0x73, 0x57, 0xa4, 0x50, 0x1d, 0xdf, 0xe9, 0x2f, 0x46, 0x68, 0x1b, 0x20, 0xa0,
];

/// Covers scenario W8.
#[test]
fn signatures_are_low_s_deterministic_and_accepted_by_core() {
    let spec = ChainSpec::regtest();
    let dir = tempfile::tempdir().expect("a directory can be created");
    let mut wallet = Wallet::create(dir.path().join("wallet.json"), None).expect("a wallet");
    let owned: Vec<PubkeyHash> = (0..20)
        .map(|_| {
            wallet.new_address(ChainId::ZERO, spec.coin_type, Branch::External).expect("an address")
        })
        .collect();
    let mut random = ChaCha20Rng::seed_from_u64(8);
    let mut inputs = 0;
    for number in 0..TRANSACTIONS {
        let coins: Vec<WalletCoin> = (0..1 + number % 4)
            .map(|at| {
                let mut txid = [0; 32];
                random.fill_bytes(&mut txid);
                WalletCoin {
                    outpoint: OutPoint {
                        txid: Txid::from_bytes(txid),
                        vout: random.next_u32() % 100,
                    },
                    coin: Coin {
                        value: Amount::from_units(COIN + random.next_u64() % COIN)
                            .expect("the value is small"),
                        pubkey_hash: owned[(number + 7 * at) as usize % owned.len()],
                        height: 1,
                        is_coinbase: false,
                    },
                    confirmations: 1,
                }
            })
            .collect();
        let to = PubkeyHash::from_bytes([random.next_u32() as u8; 20]);
        let paid =
            Amount::from_units(1 + random.next_u64() % (COIN / 2)).expect("the value is small");
        let mut payment = Payment::new(vec![(to, paid)], FeeRate::ZERO, owned[0], Vec::new());
        payment.preselected.clone_from(&coins);
        let [signed, again] = [(); 2].map(|()| {
            let prepared = prepare(&payment).expect("the wallet can fund the transaction");
            sign_prepared(&spec, prepared, |hash| wallet.secret_key_for(hash))
                .expect("the wallet has the keys")
        });
        assert_eq!(signed.tx, again.tx, "RFC 6979: no randomness");
        let tx = Transaction::new(&signed.tx.to_bytes()).expect("Bitcoin Core decodes it");
        let data = PrecomputedTransactionData::new(&tx, &Vec::<TxOut>::new()).expect("legacy");
        for (index, input) in signed.tx.inputs.iter().enumerate() {
            let mut spent = coins.iter();
            let coin = spent.find(|coin| coin.outpoint == input.previous_output);
            let owner = coin.expect("the input is one of the supplied coins").coin.pubkey_hash;
            let script = ScriptPubkey::try_from(Script::p2pkh(&owner).as_bytes());
            let script = script.expect("Bitcoin Core decodes it");
            let flags = Some(VERIFY_ALL_PRE_TAPROOT);
            verify(&script, None, &tx, index, flags, &data).expect("the signature verifies");
            let (r, s) = numbers(&input.script_sig);
            assert!(r.len() <= 33 && s.len() <= 32, "S is low, so it has no padding");
            let padded = [vec![0; 32 - s.len()], s].concat();
            assert!(padded.as_slice() <= HALF.as_slice(), "S is low");
            inputs += 1;
        }
    }
    assert_eq!(inputs, TRANSACTIONS * 5 / 2, "one to four inputs each");
}
