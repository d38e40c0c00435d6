//! Tests of coin selection order, fees, change and conservation of value.

use crate::testing::DUST_LIMIT;
use proptest::prelude::*;
use quarry_core::primitives::{COIN, PubkeyHash, Txid};

use super::*;

fn coin(tag: u8, units: u64) -> WalletCoin {
    WalletCoin {
        outpoint: OutPoint { txid: Txid::from_bytes([tag; 32]), vout: 0 },
        coin: Coin {
            value: Amount::from_units(units).expect("amount"),
            pubkey_hash: PubkeyHash::from_bytes([tag; 20]),
            height: 1,
            is_coinbase: false,
        },
        confirmations: 1,
    }
}

fn target(units: u64, fee_rate: u64) -> Target {
    Target {
        amount: Amount::from_units(units).expect("amount"),
        outputs: 1,
        fee_rate: FeeRate::per_byte(fee_rate),
        recipients_pay: false,
        max_bytes: MAX_TX_BYTES,
        dust_limit: DUST_LIMIT,
    }
}

fn values(selection: &Selection) -> Vec<u64> {
    selection.coins.iter().map(|c| c.coin.value.units()).collect()
}

#[test]
fn prefers_changeless_then_smallest_sufficient_then_largest_first() {
    let coins = [coin(1, 10 * COIN), coin(2, 50 * COIN), coin(3, 20 * COIN), coin(4, 30 * COIN)];
    let pick = |units| select_coins(&[], &coins, &target(units, 0)).expect("sufficient funds");
    assert_eq!(values(&pick(20 * COIN)), [20 * COIN]);
    assert_eq!(pick(20 * COIN).change, None);
    assert_eq!(values(&pick(21 * COIN)), [30 * COIN]);
    assert_eq!(pick(21 * COIN).change, Amount::from_units(9 * COIN).ok());
    assert_eq!(values(&pick(60 * COIN)), [50 * COIN, 10 * COIN]);
    assert_eq!(pick(60 * COIN).change, None);
    assert_eq!(values(&pick(61 * COIN)), [50 * COIN, 30 * COIN]);
    assert_eq!(values(&pick(110 * COIN)), [50 * COIN, 30 * COIN, 20 * COIN, 10 * COIN]);
}

/// The recipients receive the amount minus the fee, and the change is the coins minus the amount.
#[test]
fn recipients_can_pay_the_fee() {
    let coins = [coin(1, 50_000), coin(2, 20_000)];
    let subtracted = |units| Target { recipients_pay: true, ..target(units, 10) };
    let exact = select_coins(&[], &coins, &subtracted(70_000)).expect("sufficient funds");
    assert_eq!(exact.fee.units(), 10 * tx_bytes(2, 1).expect("small"));
    assert_eq!(exact.change, None);
    let part = |chosen: &Selection, units| {
        chosen.recipients_part(Amount::from_units(units).expect("amount"))
    };
    assert_eq!(part(&exact, 70_000), exact.fee.units());
    let less = select_coins(&[], &coins, &subtracted(45_000)).expect("sufficient funds");
    assert_eq!(less.fee.units(), 10 * tx_bytes(1, 2).expect("small"));
    assert_eq!(less.change.map(Amount::units), Some(5_000));
    assert_eq!(part(&less, 45_000), less.fee.units());
    // The change would be dust, so it goes to the fee and reduces the recipients' share.
    let dust = select_coins(&[], &coins, &subtracted(49_900)).expect("sufficient funds");
    assert_eq!(dust.change, None);
    assert_eq!(dust.fee.units(), 10 * tx_bytes(1, 1).expect("small"));
    assert_eq!(part(&dust, 49_900), dust.fee.units() - 100);
    // Dust goes to the fee even if that exceeds the requested fee.
    let free = Target { fee_rate: FeeRate::ZERO, ..subtracted(49_900) };
    let free = select_coins(&[], &coins, &free).expect("sufficient funds");
    assert_eq!((free.fee.units(), part(&free, 49_900)), (100, 0));
}

#[test]
fn fixed_coins_are_used_first_and_others_only_if_needed() {
    let fixed = [coin(1, 30_000), coin(2, 1_000)];
    let others = [coin(3, 50_000), coin(4, 8_000)];
    let pick = |units| select_coins(&fixed, &others, &target(units, 0)).expect("sufficient funds");
    assert_eq!(values(&pick(10_000)), [30_000, 1_000]);
    assert_eq!(values(&pick(39_000)), [30_000, 1_000, 8_000]);
    assert_eq!(values(&pick(40_000)), [30_000, 1_000, 50_000]);
    let twice = select_coins(&fixed, &fixed, &target(1, 0));
    assert!(matches!(twice, Err(PaymentError::DuplicateCoin(_))));
}

/// As in the README's walk-through: with 50 coins and no fee, sending 50 succeeds and 51 fails.
#[test]
fn entire_balance_is_spendable_at_zero_fee() {
    let coins = [coin(1, 50 * COIN)];
    let all = select_coins(&[], &coins, &target(50 * COIN, 0)).expect("sufficient funds");
    assert_eq!((all.fee, all.change), (Amount::ZERO, None));
    let error = select_coins(&[], &coins, &target(51 * COIN, 0)).expect_err("insufficient funds");
    let (available, needed) = (coins[0].coin.value, Amount::from_units(51 * COIN).expect("amount"));
    assert_eq!(error.to_string(), PaymentError::NotEnoughFunds { available, needed }.to_string());
    assert!(matches!(
        select_coins(&[], &[], &target(1, 0)),
        Err(PaymentError::NotEnoughFunds { .. })
    ));
}

#[test]
fn change_at_the_dust_limit_is_made_and_below_it_is_not() {
    let with_rest = |rest| {
        select_coins(&[], &[coin(1, COIN + rest)], &target(COIN, 0)).expect("sufficient funds")
    };
    assert_eq!(with_rest(DUST_LIMIT).change, Amount::from_units(DUST_LIMIT).ok());
    assert_eq!(with_rest(DUST_LIMIT - 1).change, None);
    assert_eq!(with_rest(DUST_LIMIT - 1).fee.units(), DUST_LIMIT - 1);
}

/// The size limit must not count a change output that is never created.
#[test]
fn size_limit_ignores_absent_change_output() {
    let coins = [coin(1, COIN)];
    let exact = Target { max_bytes: tx_bytes(1, 1).expect("small"), ..target(COIN, 0) };
    let chosen = select_coins(&coins, &[], &exact).expect("the transaction fits the size limit");
    assert_eq!(chosen.change, None);
    let less = Target { amount: Amount::from_units(COIN / 2).expect("amount"), ..exact };
    assert!(matches!(select_coins(&coins, &[], &less), Err(PaymentError::TooLarge { .. })));
}

#[test]
fn invalid_targets_and_duplicate_coins_are_rejected() {
    let coins = [coin(1, 50 * COIN)];
    let refused = |target| select_coins(&[], &coins, &target).expect_err("must be rejected");
    assert!(matches!(refused(target(1, u64::MAX)), PaymentError::FeeRateTooHigh { .. }));
    assert!(matches!(refused(target(Amount::MAX.units(), 1)), PaymentError::SumOverflow));
    let many = Target { outputs: u64::MAX - 1, ..target(1, 0) };
    assert!(matches!(refused(many), PaymentError::TooLarge { .. }));
    let twice = select_coins(&[], &[coins[0], coins[0]], &target(1, 0));
    assert!(matches!(twice, Err(PaymentError::DuplicateCoin(point)) if point == coins[0].outpoint));
}

#[test]
fn rejects_selection_over_size_limit() {
    let coins: Vec<_> = (0..800_u32)
        .map(|vout| {
            let mut coin = coin(1, COIN);
            coin.outpoint.vout = vout;
            coin
        })
        .collect();
    assert!(select_coins(&[], &coins, &target(600 * COIN, 1)).is_ok());
    let error = select_coins(&[], &coins, &target(790 * COIN, 1)).expect_err("must be rejected");
    assert!(matches!(error, PaymentError::TooLarge { .. }), "{error}");
    let error = select_coins(&[], &coins, &target(801 * COIN, 1)).expect_err("must be rejected");
    assert!(matches!(error, PaymentError::NotEnoughFunds { .. }), "{error}");
}

#[test]
fn skips_uneconomical_coins() {
    let coins = [coin(1, 100_000), coin(2, 1_000), coin(3, 90_000)];
    let chosen = select_coins(&[], &coins, &target(150_000, 10)).expect("sufficient funds");
    assert_eq!(values(&chosen), [100_000, 90_000]);
    let error = select_coins(&[], &coins, &target(187_000, 10)).expect_err("insufficient funds");
    assert!(matches!(error, PaymentError::NotEnoughFunds { .. }));
}

/// Coins worth less than their input fee still count if the recipients pay that fee.
#[test]
fn small_coins_help_where_the_recipients_pay_the_fee() {
    let small = (2..12).map(|tag| coin(tag, 100));
    let coins: Vec<WalletCoin> = small.chain([coin(1, 100_000)]).collect();
    let subtracted = Target { recipients_pay: true, ..target(100_550, 10) };
    let chosen = select_coins(&[], &coins, &subtracted).expect("sufficient funds");
    assert_eq!(values(&chosen).iter().sum::<u64>(), 100_600);
}

fn coins_strategy() -> impl Strategy<Value = Vec<WalletCoin>> {
    let value = prop_oneof![1..2_000_u64, 1..COIN, 1..50 * COIN];
    proptest::collection::vec((value, 0..5_u32), 0..30).prop_map(|values| {
        let tags = 0_u8..;
        tags.zip(values)
            .map(|(tag, (units, confirmations))| WalletCoin { confirmations, ..coin(tag, units) })
            .collect()
    })
}

proptest! {
    /// For every selection: value is conserved, the fee covers the size, change is not dust, coins
    /// are distinct and come from the input, no coin is redundant, and input order is irrelevant.
    #[test]
    fn selection_invariants_hold(
        coins in coins_strategy(), amount in 1..100 * COIN, fee_rate in 0..200_u64,
        outputs in 1..5_u64, rotate in 0..30_usize,
    ) {
        let target = Target { outputs, ..target(amount, fee_rate) };
        let result = select_coins(&[], &coins, &target);

        let mut other_order = coins.clone();
        if !other_order.is_empty() {
            let by = rotate % other_order.len();
            other_order.rotate_left(by);
        }
        let again = select_coins(&[], &other_order, &target);
        prop_assert_eq!(result.as_ref().ok(), again.as_ref().ok());

        match result {
            Ok(chosen) => {
                let sum: u64 = values(&chosen).iter().sum();
                let change = chosen.change.map_or(0, Amount::units);
                prop_assert_eq!(sum, amount + chosen.fee.units() + change);
                let inputs = count(&chosen.coins);
                let made = outputs + u64::from(chosen.change.is_some());
                prop_assert!(chosen.fee.units() >= tx_bytes(inputs, made).expect("small") * fee_rate);
                prop_assert!(chosen.change.is_none_or(|change| change.units() >= DUST_LIMIT));
                // The overpayment is bounded by the dust limit and the cost of a change output.
                let bare = tx_bytes(inputs, outputs).expect("small") * fee_rate;
                let change_costs = (OUTPUT_BYTES + INPUT_BYTES + 2) * fee_rate;
                prop_assert!(chosen.fee.units() < bare + DUST_LIMIT.max(change_costs) + 36 * fee_rate + 1);
                let points: HashSet<_> = chosen.coins.iter().map(|c| c.outpoint).collect();
                prop_assert_eq!(points.len(), chosen.coins.len());
                prop_assert!(chosen.coins.iter().all(|c| coins.contains(c)));
                let min = values(&chosen).iter().min().copied().unwrap_or(0);
                if chosen.coins.len() > 1 {
                    let bare_less = tx_bytes(inputs - 1, outputs).expect("small") * fee_rate;
                    prop_assert!(sum - min < amount + bare_less);
                }
            }
            Err(PaymentError::NotEnoughFunds { available, needed }) => {
                let sum: u64 = coins.iter().map(|c| c.coin.value.units()).sum();
                prop_assert_eq!(available.units(), sum);
                // Even all coins with a positive effective value do not cover the target.
                let worth: Vec<u64> = coins.iter().map(|c| c.coin.value.units())
                    .filter(|units| *units > INPUT_BYTES * fee_rate).collect();
                let inputs = u64::try_from(worth.len()).expect("the count is small").max(1);
                let cost = amount + tx_bytes(inputs, outputs).expect("small") * fee_rate;
                prop_assert!(worth.iter().sum::<u64>() < cost);
                prop_assert!(needed.units() >= amount);
            }
            Err(other) => prop_assert!(false, "{other}"),
        }
    }
}
