//! Results of the wallet methods that fund, send or replace a transaction.

use quarry_core::primitives::Txid;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::results::fields::nullable;
use crate::results::{DecimalAmount, SentTxid};

/// The payment that was sent.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct SendFrom {
    /// The transaction id.
    pub txid: Txid,
    /// The fee, in coins.
    pub fee: DecimalAmount,
    /// The amount that returns to the wallet as change, in coins.
    pub change: DecimalAmount,
    /// The txids of earlier payments with the same recipient and amount: those that are waiting,
    /// and the last one if it is lost or dropped. Empty if the call repeats an `id`.
    pub earlier: Vec<Txid>,
    /// The height of a block with fewer than 6 confirmations whose loss would erase this payment.
    /// Present if there is such a block, unless the call repeats an `id`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub shallow_origin: Option<u32>,
    /// Present and true if an earlier call with the same `id` made the payment, so that nothing new
    /// was sent.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub repeated: Option<bool>,
}

/// The outcome of the merge.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct MergeOutputs {
    /// The id of the transaction that was sent, or null if there is nothing to merge.
    #[serde(deserialize_with = "nullable")]
    pub txid: Option<Txid>,
    /// The number of outputs that were merged.
    pub inputs: usize,
    /// The fee, in coins.
    pub fee: DecimalAmount,
    /// False if another call would merge more outputs.
    pub complete: bool,
}

/// The payment that was sent.
// Also the result of `sendmany`.
#[derive(Debug, Serialize, JsonSchema)]
#[serde(untagged)]
pub(crate) enum SendToAddressResult {
    /// If `verbose` is false: the transaction id.
    Txid(SentTxid),
    /// If `verbose` is true: the transaction id and the fee.
    Verbose(SendToAddress),
}

/// A sent transaction and its fee.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct SendToAddress {
    /// The transaction id.
    pub(crate) txid: Txid,
    /// Quarry: the fee, in coins.
    pub(crate) fee: DecimalAmount,
    /// Quarry: the amount that returns to the wallet as change, in coins.
    pub(crate) change: DecimalAmount,
    /// Where the fee rate came from.
    pub(crate) fee_reason: FeeReason,
}

/// Where a fee rate came from.
// The names are those of Bitcoin Core's `StringForFeeReason`.
#[derive(Debug, Clone, Copy, Serialize, JsonSchema)]
pub(crate) enum FeeReason {
    /// The caller gave the rate.
    #[serde(rename = "User Specified Fee")]
    Explicit,
    /// The fee estimator chose the rate for the caller's confirmation target.
    #[serde(rename = "Fee Rate Estimator")]
    Estimate,
    /// The mempool's minimum applies, because there is no estimate or the estimate is lower.
    #[serde(rename = "Mempool Min Fee")]
    MempoolMinimum,
    /// The default of zero: no estimate was requested, or none is available.
    #[serde(rename = "Fallback fee")]
    Fallback,
}

/// The transaction, which was either broadcast or is returned as a PSBT.
// The result of `send` and `sendall`.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct SendOutcome {
    /// The transaction id. Present if the transaction is complete.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) txid: Option<Txid>,
    /// Whether the wallet signed every input. False if it lacks a key.
    pub(crate) complete: bool,
    /// Quarry: the fee, in coins.
    pub(crate) fee: DecimalAmount,
    /// The signed transaction, in hex. Present if it is complete but was not broadcast.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) hex: Option<String>,
    /// The PSBT, in Base64. Present if the transaction was not broadcast. It is incomplete if the
    /// wallet lacks a key.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) psbt: Option<String>,
}

/// The replacement that was sent.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct BumpFee {
    /// The id of the replacement transaction.
    pub(crate) txid: Txid,
    #[serde(flatten)]
    pub(crate) fees: ReplacementFees,
}

/// The unsigned replacement.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct PsbtBumpFee {
    /// The replacement as an unsigned PSBT, in Base64.
    pub(crate) psbt: String,
    #[serde(flatten)]
    pub(crate) fees: ReplacementFees,
}

/// The fees of a transaction and its replacement.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct ReplacementFees {
    /// The fee of the original transaction, in coins.
    pub(crate) origfee: DecimalAmount,
    /// The fee of the replacement, in coins.
    pub(crate) fee: DecimalAmount,
    /// Always empty; a failure is reported as an error.
    pub(crate) errors: Vec<String>,
}

/// The child transaction that was sent.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct BumpFeeByChild {
    /// The id of the child transaction.
    pub(crate) txid: Txid,
    /// The fee of the child transaction alone, in coins.
    pub(crate) fee: DecimalAmount,
}

/// The funded transaction.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct FundRawTransaction {
    /// The transaction with the added inputs and change, in hex.
    pub(crate) hex: String,
    /// The fee, in coins.
    pub(crate) fee: DecimalAmount,
    /// The 0-based index of the change output, or -1 if there is none.
    pub(crate) changepos: i64,
}

/// The funded PSBT.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct WalletCreateFundedPsbt {
    /// The unsigned PSBT, in Base64.
    pub(crate) psbt: String,
    /// The fee, in coins.
    pub(crate) fee: DecimalAmount,
    /// The 0-based index of the change output, or -1 if there is none.
    pub(crate) changepos: i64,
}
