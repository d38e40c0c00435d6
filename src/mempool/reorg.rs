//! Blocks that are connected and disconnected.
//!
//! A block that is connected takes its transactions out, and with them whatever spends the same coins. Blocks that are
//! disconnected are kept until the tip stands still: then their transactions come back, oldest block first, and whatever the change
//! can have touched is judged anew against the new tip, since coins may have gone, matured less or be locked again.
//!
//! A block can hold a chain of thousands of payments, and the work for each grows with the number of those it depends on. So of a
//! longer chain the first part comes back at once; the rest waits outside, and each block that confirms some lets in as many more.

use std::collections::{BTreeSet, HashSet, VecDeque};
use std::sync::Arc;

use super::admission::ChainView;
use super::entry::{Arrival, Candidate, Entry, Occasion};
use super::error::{RejectClass, RejectError};
use super::pool::Pool;
use super::saved::Saved;
use crate::chain::{MempoolEvent, RemovalReason};
use crate::consensus::{ChainSpec, RuleError};
use crate::primitives::{Block, BlockHash, Encode, OutPoint, Transaction, Txid};

/// The most bytes of disconnected blocks that are kept (Bitcoin Core, `MAX_DISCONNECTED_TX_POOL_BYTES`). Beyond it a very deep
/// reorganisation loses the transactions of the highest blocks; their senders must send them again.
const MAX_RETURNED_BYTES: usize = 20_000_000;
/// The most confirmed transactions that are remembered as made here: as many as can come back.
const MAX_OWN_CONFIRMED: usize = MAX_RETURNED_BYTES / 200;

/// What asks to be let in after the chain has changed.
#[derive(Debug, Default)]
pub(super) struct Returned {
    /// Disconnected blocks, the lowest first, with their bytes.
    blocks: VecDeque<(Arc<Block>, usize)>,
    bytes: usize,
    /// Whether anything was disconnected, kept or not.
    any: bool,
    /// Whether it is not known what the change has touched: a block was not kept, or events were missed.
    lacks_some: bool,
    /// What is to be judged by [`Pool::settle`], in order.
    queue: Vec<Comeback>,
    /// What depends on too many to come back yet, in order.
    later: Later,
}

#[derive(Debug, Default)]
struct Later {
    queue: Vec<Comeback>,
    txids: HashSet<Txid>,
    bytes: usize,
}

/// A transaction that asks to be let in again.
#[derive(Debug)]
struct Comeback {
    tx: Arc<Transaction>,
    txid: Txid,
    arrival: Arrival,
    /// Its number in the order of arrival; after everything where there is none.
    number: Option<i64>,
    /// The height of the tip when it came, if it has waited until now.
    waits_since: Option<u32>,
}

impl Pool {
    /// The block at `height` has become the tip. Its coinbase is passed over: nothing here can spend what it spends.
    pub fn block_connected(&mut self, hash: BlockHash, height: u32, block: &Block) {
        self.tip = hash;
        self.estimator.block(height);
        if self.entries.is_empty() && self.priorities.is_empty() {
            return;
        }
        for tx in block.transactions.iter().skip(1) {
            let txid = tx.txid();
            self.priorities.remove(&txid);
            self.confirm(&txid, height);
            for input in &tx.inputs {
                if let Some(other) = self.spends.get(&input.previous_output).copied() {
                    self.remove_with_descendants(&other, RemovalReason::Conflict);
                }
            }
        }
    }

    /// Takes out what a block confirms, and before it what must then have been confirmed too.
    fn confirm(&mut self, txid: &Txid, height: u32) {
        let Some(entry) = self.entries.get(txid) else {
            return;
        };
        let mut confirmed = self.ancestors_of(&entry.parents);
        confirmed.sort_by_key(|txid| self.entries[txid].ancestors.count);
        confirmed.push(*txid);
        for txid in confirmed {
            self.estimator.confirmed(&txid, height);
            if self.unlink(&txid).is_some_and(|entry| entry.local) {
                self.own_confirmed.push_back(txid);
            }
            self.events.push(MempoolEvent::Removed {
                txid,
                reason: RemovalReason::Confirmed,
            });
        }
        let surplus = self.own_confirmed.len().saturating_sub(MAX_OWN_CONFIRMED);
        self.own_confirmed.drain(..surplus);
    }

    /// The tip was taken off the chain; `parent` is the tip now. The pool is right again after [`Pool::settle`].
    pub fn block_disconnected(&mut self, parent: BlockHash, block: Arc<Block>) {
        self.tip = parent;
        let returned = &mut self.returned;
        returned.any = true;
        let bytes = block.encoded_len();
        returned.bytes += bytes;
        returned.blocks.push_front((block, bytes));
        while returned.bytes > MAX_RETURNED_BYTES {
            let Some((_, bytes)) = returned.blocks.pop_back() else {
                break;
            };
            returned.bytes -= bytes;
            returned.lacks_some = true;
        }
    }

    /// Whether [`Pool::settle`] has something to do.
    pub const fn is_unsettled(&self) -> bool {
        self.returned.any
    }

    /// Whether [`Pool::readmit`] may have something to do after a block.
    pub fn has_more_to_return(&self) -> bool {
        !self.returned.later.queue.is_empty()
    }

    /// The coins of the chain that [`Pool::settle`], after [`Pool::doubt`], and [`Pool::readmit`] need.
    pub fn wanted_coins_to_return(&self) -> HashSet<OutPoint> {
        let returned = self.returned.queue.iter();
        returned
            .chain(&self.returned.later.queue)
            .flat_map(|comeback| Self::wanted_coins(&comeback.tx, comeback.txid))
            .collect()
    }

    /// What waits and what a reorganisation may bring back, each after all that it depends on. `now` is in seconds since 1970.
    pub fn to_save(&self, now: u64) -> Vec<Saved> {
        let own: HashSet<&Txid> = self.own_confirmed.iter().collect();
        let blocks = self.returned.blocks.iter();
        let disconnected = blocks
            .flat_map(|(block, _)| block.transactions.iter().skip(1))
            .map(|tx| (Arc::new(tx.clone()), now, own.contains(&tx.txid())));
        // In the order of arrival, which decides among equals: no transaction arrives before what it depends on.
        let mut entries: Vec<_> = self.entries.values().collect();
        entries.sort_unstable_by_key(|entry| entry.arrival);
        let waiting = entries.into_iter();
        let waiting = waiting.map(|entry| (Arc::clone(&entry.tx), entry.time, entry.local));
        let taken_out = self.returned.queue.iter();
        let taken_out = taken_out.chain(&self.returned.later.queue);
        let taken_out = taken_out
            .map(|Comeback { tx, arrival, .. }| (Arc::clone(tx), arrival.time, arrival.local));
        let all = disconnected.chain(waiting).chain(taken_out);
        all.map(|(tx, time, local)| Saved {
            time,
            priority: self.priority_of(&tx.txid()),
            local,
            tx,
        })
        .collect()
    }

    /// Lets in what depended on too many before the latest block. The arguments are those of [`Pool::settle`].
    pub fn readmit(
        &mut self,
        view: &ChainView<'_>,
        now: u64,
        verify: &mut dyn FnMut(&Candidate) -> Result<(), RuleError>,
    ) {
        let later = std::mem::take(&mut self.returned.later);
        for comeback in later.queue {
            match self.judge_comeback(&comeback, view, now, verify) {
                Ok(candidate) => {
                    // Where it is the least worth keeping it was told so, and nobody waits for the answer.
                    let _ = self.insert(candidate, now);
                }
                Err(error) => self.returned.later.put_off(comeback, &error),
            }
        }
    }

    fn judge_comeback(
        &self,
        comeback: &Comeback,
        view: &ChainView<'_>,
        now: u64,
        verify: &mut dyn FnMut(&Candidate) -> Result<(), RuleError>,
    ) -> Result<Candidate, RejectError> {
        let Comeback {
            tx, txid, arrival, ..
        } = comeback;
        let candidate = self.check_arrival(Arc::clone(tx), *txid, view, *arrival, now)?;
        verify(&candidate)?;
        Ok(candidate)
    }

    /// Takes out whatever may not be in the block after the new tip, for [`Pool::settle`] to judge anew, after the transactions of
    /// the disconnected blocks. `tip_height` and `median_time_past` are those of the tip, `now` is in seconds since 1970.
    pub fn doubt(&mut self, spec: &ChainSpec, tip_height: u32, median_time_past: u32, now: u64) {
        let blocks = std::mem::take(&mut self.returned.blocks);
        let blocks = blocks.iter().flat_map(|(block, _)| &block.transactions);
        let disconnected: Vec<(Txid, &Transaction)> = blocks.map(|tx| (tx.txid(), tx)).collect();
        let doubtful = if self.returned.lacks_some {
            let all = self.parents_first().map(Comeback::of_entry).collect();
            self.clear();
            all
        } else {
            let next = tip_height.saturating_add(1);
            let mut touched = self.touched(&disconnected);
            let early = self.entries.values();
            let early = early.filter(|entry| entry.may_be_early(spec, next, median_time_past));
            touched.extend(early.map(|entry| entry.txid));
            self.take_out(touched)
        };
        let mut returned = disconnected;
        returned.retain(|(_, tx)| !tx.is_coinbase());
        // They came before everything that waits.
        self.arrivals.start -= i64::try_from(returned.len()).expect("20 MB hold fewer");
        // Few come back, of up to a hundred thousand that are remembered: those are compared, and not hashed.
        let ids: BTreeSet<&Txid> = returned.iter().map(|(txid, _)| txid).collect();
        let own = self.own_confirmed.iter().filter(|txid| ids.contains(txid));
        let own: HashSet<Txid> = own.copied().collect();
        let returned = (self.arrivals.start..).zip(returned);
        let returned = returned.map(|(number, (txid, tx))| Comeback {
            tx: Arc::new(tx.clone()),
            txid,
            arrival: Arrival {
                time: now,
                local: own.contains(&txid),
                relay: false,
                occasion: Occasion::Returning,
                max_fee_rate: None,
            },
            number: Some(number),
            waits_since: None,
        });
        // Last what waits since the chain changed before it could be judged: it may depend on these, and none of them on it.
        let undecided = std::mem::take(&mut self.returned.queue);
        self.returned.queue = returned.chain(doubtful).chain(undecided).collect();
    }

    /// What spends coins that disconnected transactions made or spent: those may be gone, be in the pool now or in another block.
    fn touched(&self, disconnected: &[(Txid, &Transaction)]) -> HashSet<Txid> {
        let coins = disconnected
            .iter()
            .flat_map(|(txid, tx)| Self::wanted_coins(tx, *txid));
        coins.filter_map(|coin| self.spender(&coin)).collect()
    }

    /// Takes transactions out with all that depends on them, to be judged in the order of the result.
    fn take_out(&mut self, mut txids: HashSet<Txid>) -> Vec<Comeback> {
        let roots: Vec<Txid> = txids.iter().copied().collect();
        txids.extend(roots.iter().flat_map(|txid| self.descendants_of(txid)));
        let entries = self.in_order(txids.iter());
        let taken: Vec<Comeback> = entries.into_iter().map(Comeback::of_entry).collect();
        for comeback in taken.iter().rev() {
            self.unlink(&comeback.txid);
        }
        taken
    }

    /// Judges what [`Pool::doubt`] took out and the transactions of disconnected blocks, and lets in what passes. `verify` checks
    /// the scripts of one, or knows that they were checked. `now` is in seconds since 1970.
    pub fn settle(
        &mut self,
        view: &ChainView<'_>,
        now: u64,
        verify: &mut dyn FnMut(&Candidate) -> Result<(), RuleError>,
    ) {
        let mut returned = std::mem::take(&mut self.returned);
        if returned.lacks_some {
            // Everything was taken out, so that nothing here was judged against another.
            self.tip = view.tip;
        }
        let before = returned.queue.iter();
        let before = before.filter(|comeback| comeback.waits_since.is_some());
        let before: HashSet<Txid> = before.map(|comeback| comeback.txid).collect();
        returned.queue.append(&mut returned.later.queue);
        let mut newcomers = HashSet::new();
        let mut gone = Vec::new();
        for comeback in returned.queue {
            match self.judge_comeback(&comeback, view, now, verify) {
                Ok(mut candidate) => {
                    if !before.contains(&comeback.txid) {
                        newcomers.insert(comeback.txid);
                    }
                    candidate.height = comeback.waits_since.unwrap_or(candidate.height);
                    let number = comeback.number.unwrap_or_else(|| self.next_arrival());
                    self.insert_as(candidate, number);
                }
                Err(error) => {
                    if comeback.waits_since.is_some() {
                        gone.push((comeback.txid, removal_reason(&error)));
                    }
                    self.returned.later.put_off(comeback, &error);
                }
            }
        }
        let evicted = self.make_room(now).into_iter();
        let evicted = evicted.filter(|txid| !newcomers.contains(txid));
        gone.extend(evicted.map(|txid| (txid, RemovalReason::Evicted)));
        // What has waited may also have come back with its block.
        gone.retain(|(txid, _)| !self.entries.contains_key(txid));
        for (txid, reason) in gone {
            // In which block is not known, so how long it waited is not either.
            if reason == RemovalReason::Confirmed {
                self.estimator.forget(&txid);
            }
            self.estimator.dropped(&txid);
            self.events.push(MempoolEvent::Removed { txid, reason });
        }
        let added = self.in_order(newcomers.iter()).into_iter();
        let added: Vec<_> = added.map(Entry::added).collect();
        self.events.extend(added);
    }

    fn clear(&mut self) {
        self.entries.clear();
        self.spends.clear();
        self.keys.clear();
        self.for_mining.clear();
        self.for_keeping.clear();
        self.total = super::entry::Package::default();
        self.usage = 0;
    }

    /// Asks for everything to be judged anew: events of the chain were missed.
    pub fn unsettle(&mut self) {
        self.returned.any = true;
        self.returned.lacks_some = true;
    }
}

impl Comeback {
    fn of_entry(entry: &Entry) -> Self {
        Self {
            tx: Arc::clone(&entry.tx),
            txid: entry.txid,
            arrival: Arrival {
                time: entry.time,
                local: entry.local,
                relay: entry.relay,
                occasion: Occasion::Returning,
                max_fee_rate: None,
            },
            number: Some(entry.arrival),
            waits_since: Some(entry.height),
        }
    }
}

impl Later {
    /// Keeps what `error` keeps out for now only: it, or one that it spends from, depends on too many.
    fn put_off(&mut self, mut comeback: Comeback, error: &RejectError) {
        let misses_later = |outpoint: &OutPoint| self.txids.contains(&outpoint.txid);
        let is_later = matches!(error, RejectError::TooLongChain { .. })
            || matches!(error, RejectError::MissingInputs { outpoint } if misses_later(outpoint));
        let bytes = comeback.tx.encoded_len();
        if is_later && self.bytes + bytes <= MAX_RETURNED_BYTES {
            self.bytes += bytes;
            self.txids.insert(comeback.txid);
            (comeback.number, comeback.waits_since) = (None, None);
            self.queue.push(comeback);
        }
    }
}

/// Why something that waited is not let in again.
const fn removal_reason(error: &RejectError) -> RemovalReason {
    match error.class() {
        // Connected again on the other branch, or while events were missed.
        RejectClass::InChain => RemovalReason::Confirmed,
        RejectClass::Conflict => RemovalReason::Conflict,
        RejectClass::Invalid
        | RejectClass::MissingInputs
        | RejectClass::AboveFeeLimit
        | RejectClass::NotNow
        | RejectClass::Stopped
        | RejectClass::Storage => RemovalReason::Reorg,
    }
}
