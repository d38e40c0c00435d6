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

    /// Returns the greatest age, in seconds, at which a transaction is downloaded from a peer: 99%
    /// of the expiry.
    ///
    /// Without the margin, a transaction that has just expired here would be downloaded again from
    /// a peer whose copy is slightly younger. A peer could also report false ages, so that its
    /// transactions evict others and then expire before they are mined.
    pub(super) const fn max_download_age(&self) -> u64 {
        self.expiry - self.expiry / 100
    }

    /// Runs the context-free package checks (Bitcoin Core, `IsWellFormedPackage`). Returns the reject
    /// reason, or `None` if the package is well formed.
    pub fn package_error(package: &[TxSubmission], txids: &[Txid]) -> Option<&'static str> {
        if package.len() < 2 {
            return None;
        }
        let bytes: usize = package.iter().map(|submission| submission.tx.encoded_len()).sum();
        if bytes > MAX_PACKAGE_BYTES {
            return Some("package-too-large");
        }
        // The txids that the loop below has not passed yet. A transaction that spends from one of
        // them precedes its parent.
        let mut remaining: HashSet<&Txid> = txids.iter().collect();
        if remaining.len() < txids.len() {
            return Some("package-contains-duplicates");
        }

        let mut spent: HashSet<OutPoint> = HashSet::new();
        for (submission, txid) in package.iter().zip(txids) {
            let outpoints = submission.tx.inputs.iter().map(|input| input.previous_output);
            if outpoints.clone().any(|outpoint| remaining.contains(&outpoint.txid)) {
                return Some("package-not-sorted");
            }
            remaining.remove(txid);
            for outpoint in outpoints {
                if !spent.insert(outpoint) {
                    return Some("conflict-in-package");
                }
            }
        }
        None
    }

    /// Returns whether the last transaction spends from all the others, and no parent spends from
    /// another.
    pub fn is_child_with_parents(package: &[TxSubmission], txids: &[Txid]) -> bool {
        let ([parents @ .., child], [parent_txids @ .., _]) = (package, txids) else {
            return false;
        };
        let spent_by_child = spent_txids(child);
        let spends_from_package =
            |parent: &TxSubmission| spent_txids(parent).iter().any(|txid| txids.contains(txid));
        parent_txids.iter().all(|txid| spent_by_child.contains(txid))
            && !parents.iter().any(spends_from_package)
    }
}

/// Returns the txids of the transactions that a submission spends from.
fn spent_txids(submission: &TxSubmission) -> HashSet<Txid> {
    submission.tx.inputs.iter().map(|input| input.previous_output.txid).collect()
}
