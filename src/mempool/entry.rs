//! Mempool entries, and the submissions and candidates on their way to becoming entries.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::sync::Arc;

use quarry_chain::events::MempoolEvent;
use quarry_core::consensus::{ChainSpec, ScriptChecks, has_relative_lock, is_final};
use quarry_core::primitives::{Amount, Coin, OutPoint, Transaction, TxIn, Txid};

use super::rate::{FeeRate, Rank, saturating_amount};

/// Memory per entry beyond its serialized size: structs, index slots (indexes may be half empty)
/// and allocator overhead. It allows for relatives and for every index, so that real memory use
/// stays within the mempool's limit.
const ENTRY_OVERHEAD: u64 = 1700;
/// Memory per input beyond its serialized size: the spent coin and its slots in the spender and
/// address indexes.
const INPUT_OVERHEAD: u64 = 350;
/// Memory per output beyond its serialized size, including its slot in the address index.
const OUTPUT_OVERHEAD: u64 = 150;

/// A transaction to submit, with an optional fee limit.
#[derive(Debug, Clone)]
pub struct TxSubmission {
    /// The transaction.
    pub tx: Arc<Transaction>,
    /// Reject the transaction if its fee rate exceeds this many sat/kvB (`maxfeerate`).
    pub max_fee_rate: Option<u64>,
}

impl TxSubmission {
    /// Creates a submission without a fee limit.
    pub(crate) const fn new(tx: Arc<Transaction>) -> Self {
        Self { tx, max_fee_rate: None }
    }
}

/// Totals for a set of transactions, such as an entry and its ancestors.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Package {
    /// Number of transactions.
    pub count: u64,
    /// Serialized size in bytes.
    pub size: u64,
    /// Number of signature operations.
    pub sigops: u64,
    /// Modified fees in satoshis: base fees plus `prioritisetransaction` deltas.
    pub fee: i128,
}

impl Package {
    const EMPTY: Self = Self { count: 0, size: 0, sigops: 0, fee: 0 };

    fn single(size: u64, sigops: u64, fee: Amount, fee_delta: i64) -> Self {
        Self { count: 1, size, sigops, fee: i128::from(fee.units()) + i128::from(fee_delta) }
    }

    /// Returns the fee rate of the whole set.
    pub(crate) fn rate(&self) -> FeeRate {
        FeeRate::new(self.fee, self.size)
    }

    /// Returns the fees as an amount, or zero if fee deltas make them negative.
    pub(super) fn paid(&self) -> Amount {
        saturating_amount(self.fee.max(0))
    }

    pub(super) fn add(&mut self, other: &Self) {
        self.count += other.count;
        self.size += other.size;
        self.sigops += other.sigops;
        self.fee += other.fee;
    }

    pub(super) fn subtract(&mut self, other: &Self) {
        self.count -= other.count;
        self.size -= other.size;
        self.sigops -= other.sigops;
        self.fee -= other.fee;
    }
}

/// Why a transaction is being admitted, which determines the policy checks that apply.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum AdmissionKind {
    /// An ordinary submission: all checks apply.
    New,
    /// Part of a CPFP package. Fees are checked for the whole package instead, and RBF is not
    /// allowed.
    InPackage,
    /// Previously confirmed or in the mempool. No minimum fee applies, RBF is not allowed, and the
    /// ancestor limit is higher.
    Readded,
}

/// The circumstances in which a transaction is submitted.
#[derive(Debug, Clone, Copy)]
pub(super) struct Arrival {
    /// Arrival time in Unix seconds.
    pub(super) time: u64,
    /// Whether it was submitted locally (wallet or RPC).
    pub(super) local: bool,
    /// Whether it still has to be announced to peers.
    pub(super) relay: bool,
    /// Whether a user submitted it just now. Only such a submission readmits a transaction that the
    /// regtest `reorg` command dropped.
    pub(super) is_manual: bool,
    pub(super) kind: AdmissionKind,
    /// The submitter's `maxfeerate`, in sat/kvB.
    pub(super) max_fee_rate: Option<u64>,
}

/// A transaction that has passed every admission check except script verification.
#[derive(Debug, Clone)]
pub struct Candidate {
    pub(super) tx: Arc<Transaction>,
    pub(super) txid: Txid,
    pub(super) fee: Amount,
    pub(super) fee_delta: i64,
    pub(super) size: u64,
    pub(super) sigops: u64,
    /// The coins it spends, in input order.
    pub(super) spent: Vec<Coin>,
    pub(super) parents: BTreeSet<Txid>,
    /// The mempool transactions that inserting this one evicts by RBF.
    pub(super) replaced: Replaced,
    pub(super) time: u64,
    pub(super) height: u32,
    pub(super) local: bool,
    pub(super) relay: bool,
}

impl Candidate {
    /// Returns the script checks that must pass before insertion. They can run on any thread.
    pub(crate) fn script_checks(&self) -> ScriptChecks<'_> {
        ScriptChecks::new(&self.tx, &self.spent)
    }

    /// Returns the totals for this transaction alone, using its modified fee.
    pub(super) fn totals(&self) -> Package {
        Package::single(self.size, self.sigops, self.fee, self.fee_delta)
    }
}

/// The transactions that a replacement evicts.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Replaced {
    /// Direct conflicts: transactions that spend one of the same coins.
    pub(super) direct: BTreeSet<Txid>,
    /// The direct conflicts and all their descendants.
    pub(super) all: BTreeSet<Txid>,
}

/// A mempool transaction with its links and cached totals (Bitcoin Core's `CTxMemPoolEntry`).
#[derive(Debug, Clone)]
pub(super) struct Entry {
    pub(super) tx: Arc<Transaction>,
    pub(super) txid: Txid,
    pub(super) fee: Amount,
    /// Fee delta from `prioritisetransaction`, in satoshis.
    pub(super) fee_delta: i64,
    size: u32,
    sigops: u32,
    /// The coins it spends, in input order.
    pub(super) spent: Box<[Coin]>,
    /// Arrival time in Unix seconds.
    pub(super) time: u64,
    /// Tip height at arrival.
    pub(super) height: u32,
    pub(super) local: bool,
    /// Whether it had to be announced to peers on arrival.
    pub(super) relay: bool,
    /// Sequence number in arrival order.
    pub(super) arrival_number: i64,
    /// `None` until the entry has a relative. Most entries never have one, and an entry without a
    /// [`Family`] is a third of the size.
    family: Option<Box<Family>>,
}

/// An entry's links to other entries, and its totals with them.
#[derive(Debug, Clone)]
pub(super) struct Family {
    pub(super) parents: BTreeSet<Txid>,
    pub(super) children: BTreeSet<Txid>,
    /// Totals for the in-mempool ancestors, without the entry itself.
    pub(super) ancestors: Package,
    /// Totals for the in-mempool descendants, without the entry itself.
    pub(super) descendants: Package,
}

/// Stands in for the `Family` of every entry that has no relatives.
static NO_FAMILY: Family = Family {
    parents: BTreeSet::new(),
    children: BTreeSet::new(),
    ancestors: Package::EMPTY,
    descendants: Package::EMPTY,
};

impl Entry {
    pub(super) fn new(candidate: Candidate, arrival_number: i64) -> Self {
        let to_u32 = |value| u32::try_from(value).expect("a transaction fits in a block");
        let mut entry = Self {
            tx: candidate.tx,
            txid: candidate.txid,
            fee: candidate.fee,
            fee_delta: candidate.fee_delta,
            size: to_u32(candidate.size),
            sigops: to_u32(candidate.sigops),
            spent: candidate.spent.into(),
            time: candidate.time,
            height: candidate.height,
            local: candidate.local,
            relay: candidate.relay,
            arrival_number,
            family: None,
        };
        if !candidate.parents.is_empty() {
            entry.family_mut().parents = candidate.parents;
        }
        entry
    }

    fn family(&self) -> &Family {
        self.family.as_deref().unwrap_or(&NO_FAMILY)
    }

    /// Returns the links and totals for modification, allocating them on first use.
    pub(super) fn family_mut(&mut self) -> &mut Family {
        self.family.get_or_insert_with(|| NO_FAMILY.clone().into())
    }

    /// Returns the in-mempool parents.
    pub(super) fn parents(&self) -> &BTreeSet<Txid> {
        &self.family().parents
    }

    /// Returns the in-mempool children.
    pub(super) fn children(&self) -> &BTreeSet<Txid> {
        &self.family().children
    }

    /// Returns the serialized size in bytes.
    pub(super) fn size(&self) -> u64 {
        self.size.into()
    }

    pub(super) fn sigops(&self) -> u64 {
        self.sigops.into()
    }

    /// Returns the totals for this transaction alone, using its modified fee.
    pub(super) fn totals(&self) -> Package {
        Package::single(self.size(), self.sigops(), self.fee, self.fee_delta)
    }

    /// Returns the totals for this transaction and its in-mempool ancestors.
    pub(super) fn ancestors(&self) -> Package {
        let mut totals = self.totals();
        totals.add(&self.family().ancestors);
        totals
    }

    /// Returns the totals for this transaction and its in-mempool descendants.
    pub(super) fn descendants(&self) -> Package {
        let mut totals = self.totals();
        totals.add(&self.family().descendants);
        totals
    }

    /// Returns the sort key for mining, the ancestor score: the lower of the ancestor fee rate and
    /// the entry's own, so that a child gains nothing from a high-fee parent (Bitcoin Core,
    /// `CompareTxMemPoolEntryByAncestorFee`).
    pub(super) fn mining_rank(&self) -> Rank {
        self.mining_rank_in(&self.ancestors())
    }

    /// Returns the ancestor score, given the totals of this entry and its ancestors that are not yet
    /// in the block.
    pub(super) fn mining_rank_in(&self, package: &Package) -> Rank {
        self.rank(self.totals().rate().min(package.rate()))
    }

    /// Returns the sort key for eviction, the descendant score: the higher of the descendant fee
    /// rate and the entry's own (Bitcoin Core, `CompareTxMemPoolEntryByDescendantScore`).
    pub(super) fn eviction_rank(&self) -> Rank {
        self.rank(self.totals().rate().max(self.descendants().rate()))
    }

    const fn rank(&self, rate: FeeRate) -> Rank {
        Rank { rate, arrival: Reverse(self.arrival_number), txid: self.txid }
    }

    /// Returns the totals for this transaction alone, using its base fee.
    pub(super) fn base_totals(&self) -> Package {
        let fee_delta = 0;
        Package::single(self.size(), self.sigops(), self.fee, fee_delta)
    }

    /// Returns an upper estimate of the entry's memory use, in bytes.
    pub(super) fn usage(&self) -> u64 {
        let inputs = self.tx.inputs.len() as u64;
        let outputs = self.tx.outputs.len() as u64;
        ENTRY_OVERHEAD + self.size() + inputs * INPUT_OVERHEAD + outputs * OUTPUT_OVERHEAD
    }

    pub(super) fn spent_outpoints(&self) -> impl Iterator<Item = OutPoint> {
        self.tx.inputs.iter().map(|input| input.previous_output)
    }

    /// Returns whether, after a reorg, a lock time, relative lock or coinbase maturity might bar
    /// this entry from a block at `height`. `median_time_past` is that of the block's parent. The
    /// entry was valid before the reorg, and the chain below the fork point is unchanged.
    pub(super) fn may_be_premature(
        &self,
        spec: &ChainSpec,
        height: u32,
        median_time_past: u32,
    ) -> bool {
        let is_immature = |coin: &Coin| {
            coin.is_coinbase && height.saturating_sub(coin.height) < spec.coinbase_maturity
        };
        let has_sequence_lock = |input: &TxIn| has_relative_lock(self.tx.version, input.sequence);
        !is_final(&self.tx, height, median_time_past)
            || self.tx.inputs.iter().any(has_sequence_lock)
            || self.spent.iter().any(is_immature)
    }

    /// Returns the event that announces this entry's addition.
    pub(super) fn added_event(&self) -> MempoolEvent {
        MempoolEvent::Added {
            tx: Arc::clone(&self.tx),
            txid: self.txid,
            fee: self.fee,
            local: self.local,
            relay: self.relay,
        }
    }

    pub(super) fn mempool_tx(&self) -> MempoolTx {
        MempoolTx { txid: self.txid, tx: Arc::clone(&self.tx), time: self.time }
    }

    pub(super) fn info(&self) -> EntryInfo {
        EntryInfo {
            txid: self.txid,
            fee: self.fee,
            priority: self.fee_delta,
            size: self.size(),
            sigops: self.sigops(),
            time: self.time,
            height: self.height,
            local: self.local,
            depends: self.parents().iter().copied().collect(),
            spent_by: self.children().iter().copied().collect(),
            ancestors: self.ancestors(),
            descendants: self.descendants(),
        }
    }
}

/// A mempool transaction with its txid and arrival time.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MempoolTx {
    /// The txid.
    pub txid: Txid,
    /// The transaction.
    pub tx: Arc<Transaction>,
    /// The arrival time in Unix seconds.
    pub time: u64,
}

/// Details of a mempool transaction, as reported by `getmempoolentry`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EntryInfo {
    /// The txid.
    pub txid: Txid,
    /// The base fee.
    pub fee: Amount,
    /// Fee delta from `prioritisetransaction`, in satoshis.
    pub priority: i64,
    /// Serialized size in bytes.
    pub size: u64,
    /// Number of signature operations.
    pub sigops: u64,
    /// Arrival time in Unix seconds.
    pub time: u64,
    /// Tip height at arrival.
    pub height: u32,
    /// Whether it was submitted locally (wallet or RPC).
    pub local: bool,
    /// In-mempool parents.
    pub depends: Vec<Txid>,
    /// In-mempool children.
    pub spent_by: Vec<Txid>,
    /// Totals for this transaction and its in-mempool ancestors.
    pub ancestors: Package,
    /// Totals for this transaction and its in-mempool descendants.
    pub descendants: Package,
}
