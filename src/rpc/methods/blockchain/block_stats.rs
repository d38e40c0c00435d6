//! Per-block statistics for `getblockstats` (Bitcoin Core, `rpc/blockchain.cpp`).

use quarry_core::primitives::{Block, Coin, Encode, Script, TxOut};
use serde_json::{Map, Value, json};

use crate::json::core_types;
use crate::json::core_types::WITNESS_SCALE_FACTOR;

/// Bitcoin Core's `PER_UTXO_OVERHEAD` in bytes: outpoint, height and coinbase flag.
const PER_UTXO_OVERHEAD: i64 = 41;

/// The reported fee rate percentiles, weighted by transaction size.
const PERCENTILES: [u64; 5] = [10, 25, 50, 75, 90];

/// Size of a UTXO set entry whose output serializes to `output_size` bytes.
pub(crate) fn utxo_bytes(output_size: usize) -> i64 {
    PER_UTXO_OVERHEAD.saturating_add(i64::try_from(output_size).unwrap_or(i64::MAX))
}

/// Statistics of one block. The lists are sorted, and exclude the coinbase.
#[derive(Default)]
pub(crate) struct BlockStats {
    /// The fee of each transaction, in satoshis.
    fees: Vec<u64>,
    /// Fee rate (sat/vB) and size of each transaction.
    rates: Vec<(u64, u64)>,
    /// The size of each transaction, in bytes.
    sizes: Vec<u64>,
    /// The value of all outputs except the coinbase's, in satoshis.
    total_out: u64,
    /// The number of inputs, without the coinbase's.
    inputs: usize,
    /// The number of outputs, including the coinbase's.
    outputs: usize,
    /// Net change in the number of UTXOs.
    pub(crate) utxo_increase: i64,
    /// Net change in the size of the UTXO set, in bytes.
    pub(crate) utxo_bytes: i64,
}

impl BlockStats {
    /// Computes the statistics from a block and its undo data. `None` if the two do not match.
    pub(crate) fn of(block: &Block, spent: &[Coin]) -> Option<Self> {
        let mut stats = Self::default();
        let mut remaining_coins = spent;
        for tx in &block.transactions {
            stats.outputs += tx.outputs.len();
            for output in &tx.outputs {
                stats.utxo_increase += 1;
                stats.utxo_bytes += utxo_bytes(output.encoded_len());
            }
            if tx.is_coinbase() {
                continue;
            }

            let coins = remaining_coins.split_off(..tx.inputs.len())?;
            for coin in coins {
                let output = TxOut {
                    value: coin.value.into(),
                    script_pubkey: Script::p2pkh(&coin.pubkey_hash),
                };
                stats.utxo_increase -= 1;
                stats.utxo_bytes -= utxo_bytes(output.encoded_len());
            }

            let fee = core_types::fee(tx, coins)?.units();
            let size = u64::try_from(tx.encoded_len()).ok()?;
            for output in &tx.outputs {
                stats.total_out = stats.total_out.checked_add(output.value.0)?;
            }
            stats.inputs += tx.inputs.len();
            stats.fees.push(fee);
            stats.sizes.push(size);
            stats.rates.push((fee / size.max(1), size));
        }

        stats.fees.sort_unstable();
        stats.sizes.sort_unstable();
        stats.rates.sort_unstable();
        remaining_coins.is_empty().then_some(stats)
    }

    /// The members of the `getblockstats` result that follow from the transactions alone. For a
    /// block with only a coinbase, the fee and size statistics are 0.
    pub(crate) fn to_json(&self) -> Map<String, Value> {
        let count = u64::try_from(self.fees.len()).unwrap_or(u64::MAX);
        let total_fee: u64 = self.fees.iter().sum();
        let total_size: u64 = self.sizes.iter().sum();
        let average = |sum: u64, count: u64| sum.checked_div(count).unwrap_or(0);
        let min_fee = self.fees.first().copied().unwrap_or(0);
        let max_fee = self.fees.last().copied().unwrap_or(0);
        let min_size = self.sizes.first().copied().unwrap_or(0);
        let max_size = self.sizes.last().copied().unwrap_or(0);
        let min_rate = self.rates.first().map_or(0, |(rate, _)| *rate);
        let max_rate = self.rates.last().map_or(0, |(rate, _)| *rate);
        let percentiles = PERCENTILES.map(|percent| self.percentile(percent, total_size));

        let mut fields = Map::new();
        let mut put = |name: &str, value: Value| fields.insert(name.to_owned(), value);
        put("avgfee", json!(average(total_fee, count)));
        put("avgfeerate", json!(average(total_fee, total_size)));
        put("avgtxsize", json!(average(total_size, count)));
        put("feerate_percentiles", json!(percentiles));
        put("ins", json!(self.inputs));
        put("maxfee", json!(max_fee));
        put("maxfeerate", json!(max_rate));
        put("maxtxsize", json!(max_size));
        put("medianfee", json!(median(&self.fees)));
        put("mediantxsize", json!(median(&self.sizes)));
        put("minfee", json!(min_fee));
        put("minfeerate", json!(min_rate));
        put("mintxsize", json!(min_size));
        put("outs", json!(self.outputs));
        for witness in ["swtotal_size", "swtotal_weight", "swtxs"] {
            put(witness, json!(0));
        }
        put("total_out", json!(self.total_out));
        put("total_size", json!(total_size));
        put("total_weight", json!(total_size.saturating_mul(WITNESS_SCALE_FACTOR as u64)));
        put("totalfee", json!(total_fee));
        // `count` excludes the coinbase.
        put("txs", json!(count + 1));
        put("utxo_increase", json!(self.utxo_increase));
        put("utxo_size_inc", json!(self.utxo_bytes));
        fields
    }

    /// The fee rate at which the cheapest transactions make up `percent` of `total_size`.
    fn percentile(&self, percent: u64, total_size: u64) -> u64 {
        let mut cumulative_size = 0;
        for (rate, size) in &self.rates {
            cumulative_size += size;
            if cumulative_size * 100 >= total_size * percent {
                return *rate;
            }
        }
        self.rates.last().map_or(0, |(rate, _)| *rate)
    }
}

/// The median of a sorted slice; 0 if it is empty.
fn median(sorted: &[u64]) -> u64 {
    if sorted.is_empty() {
        return 0;
    }
    let middle = sorted.len() / 2;
    if sorted.len().is_multiple_of(2) {
        sorted[middle - 1].midpoint(sorted[middle])
    } else {
        sorted[middle]
    }
}
