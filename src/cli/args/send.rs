//! Command-line syntax of `send` and `wallet consolidate`.

use std::num::{NonZeroU32, NonZeroU64};

use quarry_core::primitives::Amount;
use quarry_core::util::input;
use quarry_wallet::FeeRate;

use super::connect::ConnectArgs;
use super::value_parsers::one_or_more;

/// Converts a parsed fee rate to sat/kvB. A fractional rate in sat/vB is read by the parser for
/// coin amounts, which multiplies it by 10^8. The rate 0.001 sat/vB, or 1 sat/kvB, thus parses as
/// this number.
const PARSED_PER_SAT_KVB: u64 = 100_000;

#[derive(Debug, clap::Args)]
pub(crate) struct SendArgs {
    /// Wallet address to spend from; it also receives the change [default: the whole wallet, with
    /// change to a new address]
    #[arg(long, value_name = "ADDRESS")]
    pub(crate) from: Option<String>,
    /// Recipient address
    #[arg(long, value_name = "ADDRESS")]
    pub(crate) to: String,
    /// Amount in coins, with at most 8 decimals
    #[arg(long, value_name = "COINS", value_parser = positive_amount, allow_hyphen_values = true)]
    pub(crate) amount: Amount,
    /// Fee rate in satoshis per byte, with at most 3 decimals (1 satoshi = 0.00000001 coins)
    #[arg(long, value_name = "SAT/B", default_value = "0", value_parser = fee_rate)]
    pub(crate) fee_rate: FeeRate,
    /// Return only when the payment has N confirmations, and fail if it is lost [default N: 1]
    #[arg(long, value_name = "N", num_args = 0..=1, default_missing_value = "1", value_parser = one_or_more::<NonZeroU32>)]
    pub(crate) wait: Option<NonZeroU32>,
    /// Pay only once for this ID, such as an order number; a repeat prints the first receipt
    #[arg(long, value_name = "ID", value_parser = quarry_node::check_payment_id)]
    pub(crate) id: Option<String>,
    #[command(flatten)]
    pub(crate) remote: ConnectArgs,
}

#[derive(Debug, clap::Args)]
pub(crate) struct ConsolidateArgs {
    /// Merge only the outputs of this address, and keep them there [default: the whole wallet, into
    /// its first address]
    #[arg(long, value_name = "ADDRESS")]
    pub(crate) address: Option<String>,
    /// Merge the outputs that are worth at most this much [default: twice the first block reward]
    #[arg(long, value_name = "COINS", value_parser = positive_amount, allow_hyphen_values = true)]
    pub(crate) up_to: Option<Amount>,
    /// Stop after this many transactions, of which each merges up to 600 outputs
    #[arg(long, value_name = "N", default_value = "100", value_parser = one_or_more::<NonZeroU64>)]
    pub(crate) max_transactions: NonZeroU64,
    /// Fee rate in satoshis per byte, with at most 3 decimals (1 satoshi = 0.00000001 coins)
    #[arg(long, value_name = "SAT/B", default_value = "0", value_parser = fee_rate)]
    pub(crate) fee_rate: FeeRate,
}

/// Parses a fee rate in satoshis per byte, with at most three decimals.
fn fee_rate(text: &str) -> Result<FeeRate, String> {
    let text = input::clean(text);
    // Whole numbers bypass the amount parser, whose limit on amounts makes no sense for a rate. An
    // excessive rate is rejected later, when the fee is computed.
    if let Ok(whole) = text.parse::<u64>() {
        return Ok(FeeRate::per_byte(whole));
    }
    match text.parse().map(Amount::units) {
        Ok(units) if units.is_multiple_of(PARSED_PER_SAT_KVB) => {
            Ok(FeeRate::per_kilobyte(units / PARSED_PER_SAT_KVB))
        }
        _ => {
            Err("expected satoshis per byte with at most 3 decimals, such as 0, 2 or 1.5"
                .to_owned())
        }
    }
}

fn positive_amount(text: &str) -> Result<Amount, String> {
    match input::clean(text).parse() {
        Ok(Amount::ZERO) => {
            Err("the amount must be positive: the minimum is 0.00000001".to_owned())
        }
        Ok(amount) => Ok(amount),
        Err(error) => Err(format!("{error}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fee_rate_has_up_to_three_decimals() {
        for (text, rate) in [("0", 0), ("2", 2_000), ("1.5", 1_500), (" 0.001\r", 1)] {
            assert_eq!(fee_rate(text), Ok(FeeRate::per_kilobyte(rate)), "{text}");
        }
        for text in ["0.0005", "-1", "1,5", "fast", ""] {
            let error = fee_rate(text).unwrap_err();
            assert!(error.contains("at most 3 decimals"), "{error}");
        }
    }
}
