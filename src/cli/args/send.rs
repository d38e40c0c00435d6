//! Command-line syntax of `send`.

use crate::primitives::Amount;

#[derive(Debug, clap::Args)]
pub(crate) struct SendArgs {
    /// Wallet address to spend from; it also receives the change
    #[arg(long, value_name = "ADDRESS")]
    pub(crate) from: String,
    /// Recipient address
    #[arg(long, value_name = "ADDRESS")]
    pub(crate) to: String,
    /// Amount in coins, with at most 8 decimals
    #[arg(long, value_name = "COINS", value_parser = positive_amount, allow_hyphen_values = true)]
    pub(crate) amount: Amount,
    /// Fee rate in satoshis per byte (1 satoshi = 0.00000001 coins)
    #[arg(long, value_name = "SAT/B", default_value_t = 0, value_parser = fee_rate)]
    pub(crate) fee_rate: u64,
}

fn fee_rate(text: &str) -> Result<u64, String> {
    text.parse()
        .map_err(|_| "expected a whole number of satoshis per byte, such as 0 or 1".to_owned())
}

fn positive_amount(text: &str) -> Result<Amount, String> {
    match text.parse() {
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
    fn invalid_fee_rate_is_rejected_with_the_expected_format() {
        let error = fee_rate("0.5").unwrap_err();
        assert!(error.contains("whole number of satoshis"), "{error}");
    }
}
