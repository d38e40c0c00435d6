//! Per-block statistics for `getblockstats` (Bitcoin Core, `rpc/blockchain.cpp`).

use quarry_chain::HeaderInfo;
use quarry_core::primitives::{Amount, Block, Coin, Encode, Script, TxOut};

use crate::json::core_types;
use crate::json::core_types::WITNESS_SCALE_FACTOR;
use crate::results::GetBlockStats;

/// Bitcoin Core's `PER_UTXO_OVERHEAD` in bytes: outpoint, height and coinbase flag.
const PER_UTXO_OVERHEAD: i64 = 41;

/// The reported fee rate percentiles, weighted by transaction size.
const PERCENTILES: [u64; 5] = [10, 25, 50, 75, 90];

/// Size of a UTXO set entry whose output serializes to `output_size` bytes.
fn utxo_bytes(output_size: usize) -> i64 {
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
    utxo_increase: i64,
    /// Net change in the size of the UTXO set, in bytes.
    utxo_bytes: i64,
    /// The number of unspendable outputs. Only the genesis block can have one.
    unspendable: i64,
    /// The part of `utxo_bytes` that the unspendable outputs account for.
    unspendable_bytes: i64,
}

impl BlockStats {
    /// Computes the statistics from a block and its undo data. `None` if the two do not match.
    pub(crate) fn of(block: &Block, spent: &[Coin]) -> Option<Self> {
        let mut stats = Self::default();
        let mut remaining_coins = spent;
        for tx in &block.transactions {
            stats.outputs += tx.outputs.len();
            for output in &tx.outputs {
                let bytes = utxo_bytes(output.encoded_len());
                stats.utxo_increase += 1;
                stats.utxo_bytes += bytes;
                if output.script_pubkey.as_p2pkh().is_none() {
                    stats.unspendable += 1;
                    stats.unspendable_bytes += bytes;
                }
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

    /// The full result of `getblockstats` for the block that `info` describes.
    pub(crate) fn to_result(&self, info: &HeaderInfo, subsidy: Amount) -> GetBlockStats {
        let count = u64::try_from(self.fees.len()).unwrap_or(u64::MAX);
        let total_fee: u64 = self.fees.iter().sum();
        let total_size: u64 = self.sizes.iter().sum();
        let average = |sum: u64, count: u64| sum.checked_div(count).unwrap_or(0);
        GetBlockStats {
            avgfee: average(total_fee, count),
            avgfeerate: average(total_fee, total_size),
            avgtxsize: average(total_size, count),
            blockhash: info.hash,
            feerate_percentiles: PERCENTILES.map(|percent| self.percentile(percent, total_size)),
            height: info.height,
            ins: self.inputs,
            maxfee: self.fees.last().copied().unwrap_or(0),
            maxfeerate: self.rates.last().map_or(0, |(rate, _)| *rate),
            maxtxsize: self.sizes.last().copied().unwrap_or(0),
            medianfee: median(&self.fees),
            mediantime: info.median_time_past,
            mediantxsize: median(&self.sizes),
            minfee: self.fees.first().copied().unwrap_or(0),
            minfeerate: self.rates.first().map_or(0, |(rate, _)| *rate),
            mintxsize: self.sizes.first().copied().unwrap_or(0),
            outs: self.outputs,
            subsidy: subsidy.units(),
            swtotal_size: 0,
            swtotal_weight: 0,
            swtxs: 0,
            time: info.header.time,
            total_out: self.total_out,
            total_size,
            total_weight: total_size.saturating_mul(WITNESS_SCALE_FACTOR as u64),
            totalfee: total_fee,
            // `count` excludes the coinbase.
            txs: count + 1,
            utxo_increase: self.utxo_increase,
            utxo_increase_actual: self.utxo_increase - self.unspendable,
            utxo_size_inc: self.utxo_bytes,
            utxo_size_inc_actual: self.utxo_bytes - self.unspendable_bytes,
        }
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
