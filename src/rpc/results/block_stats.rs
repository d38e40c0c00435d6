//! The statistics of one block.

use quarry_core::primitives::BlockHash;
use schemars::{JsonSchema, Schema};
use serde::Serialize;

/// The statistics that `stats` selects, in that order, or else all of them. Fees, fee rates and
/// transaction sizes exclude the coinbase, and are 0 if the block has no other transaction.
#[derive(Debug, Serialize, JsonSchema)]
#[schemars(transform = make_keys_optional)]
pub(crate) struct GetBlockStats {
    /// The average fee, in satoshis.
    pub(crate) avgfee: u64,
    /// The total fee divided by the total size, in sat/vB.
    pub(crate) avgfeerate: u64,
    /// The average transaction size, in bytes.
    pub(crate) avgtxsize: u64,
    /// The block's hash.
    pub(crate) blockhash: BlockHash,
    /// The fee rates at the 10th, 25th, 50th, 75th and 90th percentile by size, in sat/vB.
    pub(crate) feerate_percentiles: [u64; 5],
    /// The block's height.
    pub(crate) height: u32,
    /// The number of inputs, excluding the coinbase's.
    pub(crate) ins: usize,
    /// The highest fee, in satoshis.
    pub(crate) maxfee: u64,
    /// The highest fee rate, in sat/vB.
    pub(crate) maxfeerate: u64,
    /// The size of the largest transaction, in bytes.
    pub(crate) maxtxsize: u64,
    /// The median fee, in satoshis.
    pub(crate) medianfee: u64,
    /// The median timestamp of the block and the ten before it, in Unix time.
    pub(crate) mediantime: u32,
    /// The median transaction size, in bytes.
    pub(crate) mediantxsize: u64,
    /// The lowest fee, in satoshis.
    pub(crate) minfee: u64,
    /// The lowest fee rate, in sat/vB.
    pub(crate) minfeerate: u64,
    /// The size of the smallest transaction, in bytes.
    pub(crate) mintxsize: u64,
    /// The number of outputs, including the coinbase's.
    pub(crate) outs: usize,
    /// The block subsidy, in satoshis.
    pub(crate) subsidy: u64,
    /// The total size of segwit transactions, which is always 0.
    pub(crate) swtotal_size: u64,
    /// The total weight of segwit transactions, which is always 0.
    pub(crate) swtotal_weight: u64,
    /// The number of segwit transactions, which is always 0.
    pub(crate) swtxs: u64,
    /// The block's timestamp, in Unix time.
    pub(crate) time: u32,
    /// The total value of the outputs, excluding the coinbase's, in satoshis.
    pub(crate) total_out: u64,
    /// The total size of the transactions, excluding the coinbase, in bytes.
    pub(crate) total_size: u64,
    /// The total weight of the transactions, which is four times `total_size`.
    pub(crate) total_weight: u64,
    /// The sum of the fees, in satoshis.
    pub(crate) totalfee: u64,
    /// The number of transactions, including the coinbase.
    pub(crate) txs: u64,
    /// The change in the number of unspent outputs, including the coinbase's.
    pub(crate) utxo_increase: i64,
    /// The change in the number of unspent outputs, excluding unspendable ones.
    pub(crate) utxo_increase_actual: i64,
    /// The change in the size of the UTXO set, including the coinbase's outputs, in bytes.
    pub(crate) utxo_size_inc: i64,
    /// The change in the size of the UTXO set, excluding unspendable outputs, in bytes.
    pub(crate) utxo_size_inc_actual: i64,
}

/// A request can select any subset of the keys.
fn make_keys_optional(schema: &mut Schema) {
    schema.remove("required");
}
