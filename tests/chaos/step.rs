//! The steps of a walk.

use std::time::Duration;

use crate::topology::{Link, NodeId};

/// The delay and the rate of a link, in both directions.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Shape {
    pub latency: Duration,
    pub jitter: Duration,
    pub bits_per_second: u64,
}

/// What a reorg does to a payment that was confirmed just before it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Removal {
    Drop,
    DoubleSpend,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Step {
    Burst {
        node: NodeId,
        blocks: usize,
    },
    Payment {
        node: NodeId,
        recipient: NodeId,
        fee_rate: usize,
        /// With a lock time, a node that is a block behind rejects the transaction as not final.
        has_lock_time: bool,
    },
    /// Raises the fee of the transaction that step number `of` made.
    Replacement {
        node: NodeId,
        of: usize,
        fee_rate: usize,
    },
    LargeBlock {
        node: NodeId,
        /// The first of the consecutive stock coins that the transactions spend.
        first_coin: usize,
        transactions: usize,
        /// Whether the transactions go through the mempool first. If not, the peers lack them.
        is_broadcast: bool,
    },
    /// Broadcasts a transaction of 85 kB, which spends that stock coin.
    LargePayment {
        node: NodeId,
        coin: usize,
    },
    /// The miner is away during a large payment. Its links then open again, with a delay, while it
    /// mines several blocks per round trip. The step fails unless one of them confirms the payment.
    QuickBlocks {
        miner: NodeId,
        payer: NodeId,
        coin: usize,
    },
    Reorg {
        node: NodeId,
        depth: usize,
        removal: Option<Removal>,
    },
    Invalidate {
        node: NodeId,
        depth: usize,
    },
    /// Reverses the invalidation of step number `of`.
    Reconsider {
        node: NodeId,
        of: usize,
    },
    /// Cuts links between allowed peers.
    Cut(Vec<Link>),
    Heal(Vec<Link>),
    /// Disables the networking of an ordinary node.
    Isolate(NodeId),
    Rejoin(NodeId),
    Shape(Vec<Link>, Shape),
    Unshape(Vec<Link>),
    /// Sets clocks to `offset` seconds after the start of the walk. 0 is the system clock.
    MockTime {
        nodes: Vec<NodeId>,
        offset: i64,
    },
    Stop(NodeId),
    Kill(NodeId),
    Start(NodeId),
}

impl Step {
    /// The name under which the step is counted.
    pub fn kind(&self) -> &'static str {
        match self {
            Self::Burst { .. } => "burst",
            Self::Payment { .. } => "payment",
            Self::Replacement { .. } => "replacement",
            Self::LargeBlock { .. } => "large block",
            Self::LargePayment { .. } => "large payment",
            Self::QuickBlocks { .. } => "quick blocks",
            Self::Reorg { .. } => "reorg",
            Self::Invalidate { .. } => "invalidate",
            Self::Reconsider { .. } => "reconsider",
            Self::Cut(_) | Self::Isolate(_) => "cut",
            Self::Heal(_) | Self::Rejoin(_) => "heal",
            Self::Shape(..) | Self::Unshape(_) => "link shape",
            Self::MockTime { .. } => "mock time",
            Self::Stop(_) => "stop",
            Self::Kill(_) => "kill",
            Self::Start(_) => "start",
        }
    }

    /// Whether a correct node may reject the step, for a reason that the seed does not determine: a
    /// transaction has confirmed or has too many ancestors, or no block is left above the funding.
    pub fn may_be_rejected(&self) -> bool {
        matches!(
            self,
            Self::Payment { .. }
                | Self::Replacement { .. }
                | Self::Reorg { .. }
                | Self::Invalidate { .. }
        )
    }
}

/// When the step after this one starts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Pace {
    /// After the network has converged and passed the checks.
    Checked,
    /// As soon as this step's commands have returned.
    Unchecked,
    /// While this step's commands still run.
    Concurrent,
}
