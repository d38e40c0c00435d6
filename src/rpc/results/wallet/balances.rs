//! Results of the methods that report balances and received totals.

use quarry_core::primitives::{Amount, Txid};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::results::{BlockId, DecimalAmount, GetAddressBalance, SignedAmount};

/// The spendable balance, in coins.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct GetBalance(pub DecimalAmount);

/// The wallet's balances.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct GetBalances {
    /// The balances of the wallet's addresses.
    pub mine: WalletBalances,
    /// The wallet's tip at the time of the call.
    pub lastprocessedblock: BlockId,
}

/// The balances of a wallet's addresses.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct WalletBalances {
    /// The value of mature confirmed outputs and of the wallet's own unconfirmed change, in coins.
    pub trusted: DecimalAmount,
    /// The value of mempool outputs that depend on the inputs of others, in coins.
    pub untrusted_pending: DecimalAmount,
    /// The value of coinbase outputs that have too few confirmations to be spent, in coins.
    pub immature: DecimalAmount,
    /// Always 0. The other balances already omit the outputs that wallet transactions outside the
    /// mempool spend, so they need no correction.
    pub(crate) nonmempool: DecimalAmount,
}

/// The wallet's balance and its parts.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct GetWalletBalance {
    /// The confirmed balance, in coins. It is the sum of `spendable`, `immature`, `being_spent`,
    /// `reserved` and `locked`.
    pub balance: DecimalAmount,
    /// The value of confirmed outputs that are mature, and neither spent, reserved nor locked, in
    /// coins.
    pub spendable: DecimalAmount,
    /// The value of coinbase outputs that have too few confirmations to be spent, in coins.
    pub immature: DecimalAmount,
    /// The value of confirmed outputs that mempool transactions spend, in coins.
    pub being_spent: DecimalAmount,
    /// The value of confirmed outputs that the transactions in `reserved_by` spend, in coins.
    pub reserved: DecimalAmount,
    /// The value of mature confirmed outputs that are locked with `lockunspent`, in coins.
    pub locked: DecimalAmount,
    /// The value of the unspent outputs of mempool transactions, in coins.
    pub pending: DecimalAmount,
    /// What a payment can spend, in coins: `spendable` plus the wallet's own unconfirmed change.
    pub available: DecimalAmount,
    /// The ids of the inactive transactions that reserve confirmed outputs. An inactive transaction
    /// is neither confirmed nor in the mempool.
    pub reserved_by: Vec<Txid>,
}

impl From<GetAddressBalance> for GetWalletBalance {
    /// Without a wallet, nothing is reserved or locked, and no unconfirmed output is known as
    /// change.
    fn from(address: GetAddressBalance) -> Self {
        Self {
            balance: address.balance,
            spendable: address.spendable,
            immature: address.immature,
            being_spent: address.being_spent,
            reserved: DecimalAmount(Amount::ZERO),
            locked: DecimalAmount(Amount::ZERO),
            pending: address.pending,
            available: address.spendable,
            reserved_by: Vec::new(),
        }
    }
}

/// The total amount received, in coins.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct TotalReceived(pub DecimalAmount);

/// What an address has received.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct ReceivedByAddressEntry {
    /// The wallet's address.
    pub(crate) address: String,
    /// The total amount received, in coins.
    pub(crate) amount: DecimalAmount,
    /// The confirmations of the most recent transaction that is counted, or 0 if there is none.
    pub(crate) confirmations: i64,
    /// The address's label, or an empty string if it has none.
    pub(crate) label: String,
    /// The ids of the transactions that are counted.
    pub(crate) txids: Vec<Txid>,
}

/// What the addresses with one label have received.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct ReceivedByLabelEntry {
    /// The total amount received, in coins.
    pub(crate) amount: DecimalAmount,
    /// The confirmations of the most recent transaction that is counted, or 0 if there is none.
    pub(crate) confirmations: i64,
    /// The label, or an empty string for the addresses that have none.
    pub(crate) label: String,
}

/// The effect that the transactions would have on the wallet.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct SimulateRawTransaction {
    /// The change in the wallet's balance, in coins. It is negative for a decrease.
    pub(crate) balance_change: SignedAmount,
}
