//! Mempool policy: local limits on top of the consensus rules. Nodes may differ in policy.

use crate::primitives::Amount;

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
    /// Maximum signature operations (P2PKH outputs) per transaction (BIP54).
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
            max_tx_sigops: 2500,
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
