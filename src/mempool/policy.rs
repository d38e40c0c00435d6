//! Mempool policy: local limits on top of the consensus rules. Nodes may differ in policy.

use std::collections::HashSet;

use quarry_core::primitives::{Amount, Encode, OutPoint, Txid};

use super::entry::TxSubmission;

/// Maximum package size in bytes (Bitcoin Core, `MAX_PACKAGE_WEIGHT` / 4).
const MAX_PACKAGE_BYTES: usize = 101_000;

/// The configurable limits of the mempool.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Policy {
    /// Minimum relay fee rate, in sat/kvB.
    pub min_relay_fee: u64,
    /// Incremental relay fee rate, in sat/kvB: the margin by which a transaction must outbid one
    /// that it replaces or that was evicted. Without it, an attacker could churn a full mempool for
    /// free.
    pub incremental_fee: u64,
    /// Maximum transaction size in bytes. Larger ones are expensive to validate and make blocks
    /// hard to fill.
    pub max_tx_size: u64,
    /// Maximum signature operations (P2PKH outputs) per transaction (Bitcoin Core,
    /// `MAX_STANDARD_TX_SIGOPS_COST` / 4).
    pub max_tx_sigops: u64,
    /// Minimum output value. A smaller output costs nodes more to store than it is worth.
    pub dust_limit: Amount,
    /// Maximum in-mempool ancestors of a transaction, including itself (Bitcoin Core,
    /// `DEFAULT_ANCESTOR_LIMIT`). Bounds the cost of an insertion.
    pub max_ancestors: u64,
    /// Maximum in-mempool descendants of a transaction, including itself (Bitcoin Core,
    /// `DEFAULT_DESCENDANT_LIMIT`). Bounds the cost of a removal.
    pub max_descendants: u64,
    /// Maximum size in bytes of a transaction with its ancestors, or with its descendants (Bitcoin
    /// Core, `DEFAULT_ANCESTOR_SIZE_LIMIT_KVB`).
    pub max_package_size: u64,
    /// Replaces `max_ancestors` for transactions re-added after a reorg. A block can hold a chain
    /// of thousands, and re-adding all of it at once would take quadratic time.
    pub max_returning_ancestors: u64,
    /// Maximum estimated memory use, in bytes.
    pub max_usage: u64,
    /// Seconds until a transaction expires (Bitcoin Core, `DEFAULT_MEMPOOL_EXPIRY_HOURS`).
    pub expiry: u64,
}

impl Policy {
    /// The greatest age, in seconds, at which a transaction is downloaded from a peer. The margin
    /// before the expiry keeps a slightly younger copy from replacing an expired one. It also keeps
    /// a false age from evicting transactions in favour of some that vanish before they are mined.
    pub(super) const fn max_download_age(&self) -> u64 {
        self.expiry - self.expiry / 100
    }
}

impl Default for Policy {
    /// The default minimum relay fee is zero, which suits a private network.
    fn default() -> Self {
        Self {
            min_relay_fee: 0,
            incremental_fee: 1000,
            max_tx_size: 100_000,
            max_tx_sigops: 4000,
            dust_limit: Amount::from_units(1).expect("1 satoshi is below MAX_MONEY"),
            max_ancestors: 25,
            max_descendants: 25,
            max_package_size: 101_000,
            max_returning_ancestors: 100,
            max_usage: 300_000_000,
            expiry: 336 * 3600,
        }
    }
}

impl Policy {
    /// Maximum transactions per package (Bitcoin Core, `MAX_PACKAGE_COUNT`).
    pub const MAX_PACKAGE_COUNT: usize = 25;
    /// Default `maxfeerate` in sat/kvB (Bitcoin Core, `DEFAULT_MAX_RAW_TX_FEE_RATE`).
    pub const DEFAULT_MAX_FEE_RATE: u64 = 10_000_000;

    /// Context-free package checks (Bitcoin Core, `IsWellFormedPackage`). Returns the reject
    /// reason.
    pub fn package_error(package: &[TxSubmission], txids: &[Txid]) -> Option<&'static str> {
        if package.len() < 2 {
            return None;
        }
        let bytes: usize = package.iter().map(|submission| submission.tx.encoded_len()).sum();
        if bytes > MAX_PACKAGE_BYTES {
            return Some("package-too-large");
        }
        if txids.iter().collect::<HashSet<_>>().len() < txids.len() {
            return Some("package-contains-duplicates");
        }
        let mut later: HashSet<&Txid> = txids.iter().collect();
        let mut spent: HashSet<OutPoint> = HashSet::new();
        for (submission, txid) in package.iter().zip(txids) {
            let inputs = submission.tx.inputs.iter().map(|input| input.previous_output);
            if inputs.clone().any(|outpoint| later.contains(&outpoint.txid)) {
                return Some("package-not-sorted");
            }
            later.remove(txid);
            for outpoint in inputs {
                if !spent.insert(outpoint) {
                    return Some("conflict-in-package");
                }
            }
        }
        None
    }

    /// Whether the last transaction spends from all the others, and no parent spends from another.
    pub fn is_child_with_parents(package: &[TxSubmission], txids: &[Txid]) -> bool {
        let Some(((child, parents), (_, parent_ids))) =
            package.split_last().zip(txids.split_last())
        else {
            return false;
        };
        let sources = |submission: &TxSubmission| -> HashSet<Txid> {
            let inputs = submission.tx.inputs.iter();
            inputs.map(|input| input.previous_output.txid).collect()
        };
        let of_child = sources(child);
        parent_ids.iter().all(|txid| of_child.contains(txid))
            && parents.iter().all(|parent| sources(parent).iter().all(|txid| !txids.contains(txid)))
    }
}
