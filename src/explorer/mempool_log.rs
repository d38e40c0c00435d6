//! [`MempoolLog`]: what the explorer needs to know about the mempool beyond the mempool's own
//! indexes, derived from its events.

use std::cmp::Reverse;
use std::collections::hash_map::Entry;
use std::collections::{HashMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard};

use quarry_chain::events::{Event, EventLog, EventReader, MempoolEvent, Published, RemovalReason};
use quarry_core::primitives::{Amount, Encode, PubkeyHash, Transaction, Txid, sha256};
use quarry_core::util::sync::lock;
use quarry_mempool::{MempoolHandle, MempoolStopped, MempoolTx};
use tokio_util::sync::CancellationToken;

/// Maximum total size of the removed transactions that are remembered: about 2,000 ordinary ones.
/// They stay in memory only, because replacements are cheap enough to fill a disk with.
const MAX_REMOVED_BYTES: usize = 512 << 10;
/// Number of transactions in `/mempool/recent`.
const MAX_RECENT: usize = 10;

/// A transaction that entered the mempool, in the format of `/mempool/recent`.
#[derive(Debug, serde::Serialize)]
pub(super) struct Recent {
    txid: Txid,
    fee: Amount,
    vsize: usize,
    /// The sum of the outputs, in satoshis.
    value: u64,
}

/// A transaction that left the mempool without being confirmed.
#[derive(Debug, Clone)]
pub(super) struct Removed {
    pub(super) txid: Txid,
    pub(super) tx: Arc<Transaction>,
    pub(super) reason: RemovalReason,
}

/// A P2PKH script that mempool transactions pay.
struct PaidScript {
    owner: PubkeyHash,
    /// The number of outputs that pay the script.
    outputs: usize,
}

/// The paid scripts, by their SHA-256.
type Scripts = HashMap<[u8; 32], PaidScript>;

/// When a transaction entered the mempool, earliest first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Arrival {
    /// Before the events that the log has seen, at this Unix time.
    Earlier(u64),
    /// With the event of this number.
    Event(u64),
}

/// A copy of the mempool's transaction list, kept up to date from the node's events. It adds their
/// arrival order, a lookup by script hash, and the recently added and removed transactions.
pub(super) struct MempoolLog {
    events: EventLog,
    mempool: MempoolHandle,
    state: Mutex<State>,
}

/// The mempool as of the latest event.
pub(super) struct State {
    /// The events that have not been applied yet.
    unread: EventReader,
    /// The transactions that are in the mempool.
    entries: HashMap<Txid, (Arc<Transaction>, Arrival)>,
    /// Whether `entries` lacks transactions that predate the log or a gap in the events.
    is_partial: bool,
    /// The scripts that `entries` pay. Built on first use.
    scripts: Option<Scripts>,
    /// The transactions that left the mempool unconfirmed, newest first.
    removed: VecDeque<Removed>,
    /// The total serialized size of `removed`.
    removed_bytes: usize,
    /// The transactions that entered the mempool last, newest first.
    recent: VecDeque<Recent>,
}

impl MempoolLog {
    pub(super) fn new(events: &EventLog, mempool: MempoolHandle) -> Self {
        Self {
            events: events.clone(),
            mempool,
            state: Mutex::new(State {
                // The mempool may have loaded its file already.
                unread: events.subscribe_from(0),
                entries: HashMap::new(),
                is_partial: true,
                scripts: None,
                removed: VecDeque::new(),
                removed_bytes: 0,
                recent: VecDeque::new(),
            }),
        }
    }

    /// Applies events as they are published, until `cancel` is triggered.
    pub(super) async fn follow(&self, cancel: CancellationToken) {
        let mut wakeups = self.events.subscribe();
        while cancel.run_until_cancelled(wakeups.next()).await.is_some() {
            // Subscribing again skips the other pending events, which are all applied below.
            wakeups = self.events.subscribe();
            // Do not wait for a request that holds the lock. It may be blocked, and it applies the
            // events itself.
            if let Ok(mut state) = self.state.try_lock() {
                state.apply_events();
            }
        }
    }

    /// Returns the current state. Blocking.
    pub(super) fn current(&self) -> Result<MutexGuard<'_, State>, MempoolStopped> {
        // Only the round trip matters: the mempool thread publishes its pending events before it
        // responds.
        self.mempool.info_blocking()?;
        // Poisoning is harmless: at worst, an entry is missing.
        let mut state = lock(&self.state);
        state.apply_events();
        if state.is_partial {
            let transactions = self.mempool.transactions_blocking()?;
            state.is_partial = false;
            for MempoolTx { txid, tx, time } in transactions {
                state.insert(txid, tx, Arrival::Earlier(time));
            }
            state.apply_events();
        }
        Ok(state)
    }
}

impl State {
    fn apply_events(&mut self) {
        while let Some(next) = self.unread.try_next() {
            match next {
                Ok(published) => self.apply(&published),
                // Events were missed, so `MempoolLog::current` must list the mempool again.
                Err(_) => {
                    self.entries.clear();
                    self.scripts = None;
                    self.is_partial = true;
                }
            }
        }
    }

    fn apply(&mut self, published: &Published) {
        match &*published.event {
            Event::Mempool(MempoolEvent::Added { tx, txid, fee, .. }) => {
                self.record_recent(*txid, tx, *fee);
                self.insert(*txid, Arc::clone(tx), Arrival::Event(published.number));
            }
            Event::Mempool(MempoolEvent::Removed { txid, reason }) => {
                if let Some(tx) = self.remove(txid)
                    && *reason != RemovalReason::Confirmed
                {
                    self.record_removed(Removed { txid: *txid, tx, reason: *reason });
                }
            }
            _ => {}
        }
    }

    fn insert(&mut self, txid: Txid, tx: Arc<Transaction>, arrival: Arrival) {
        if let Entry::Vacant(slot) = self.entries.entry(txid) {
            if let Some(scripts) = &mut self.scripts {
                add_scripts(scripts, &tx);
            }
            slot.insert((tx, arrival));
        }
    }

    fn remove(&mut self, txid: &Txid) -> Option<Arc<Transaction>> {
        let (tx, _) = self.entries.remove(txid)?;
        if let Some(scripts) = &mut self.scripts {
            remove_scripts(scripts, &tx);
        }
        Some(tx)
    }

    fn record_recent(&mut self, txid: Txid, tx: &Transaction, fee: Amount) {
        let value = tx.outputs.iter().map(|output| output.value.0).sum();
        self.recent.retain(|recent| recent.txid != txid);
        self.recent.truncate(MAX_RECENT - 1);
        self.recent.push_front(Recent { txid, fee, vsize: tx.encoded_len(), value });
    }

    fn record_removed(&mut self, removed: Removed) {
        self.removed_bytes += removed.tx.encoded_len();
        self.removed.push_front(removed);
        while self.removed_bytes > MAX_REMOVED_BYTES
            && let Some(oldest) = self.removed.pop_back()
        {
            self.removed_bytes -= oldest.tx.encoded_len();
        }
    }

    /// Iterates over the latest transactions that left the mempool unconfirmed and are not back in
    /// it, newest first. A block may have confirmed one since.
    pub(super) fn removed(&self) -> impl Iterator<Item = &Removed> {
        self.removed.iter().filter(|removed| !self.entries.contains_key(&removed.txid))
    }

    pub(super) fn find_removed(&self, txid: &Txid) -> Option<Removed> {
        self.removed().find(|removed| removed.txid == *txid).cloned()
    }

    /// Iterates over the IDs of the mempool's transactions and of the removed ones.
    pub(super) fn txids(&self) -> impl Iterator<Item = Txid> {
        let removed = self.removed.iter().map(|removed| removed.txid);
        self.entries.keys().copied().chain(removed)
    }

    /// Returns the key hash of a P2PKH script that a mempool transaction pays, by its SHA-256.
    pub(super) fn script_owner(&mut self, hash: &[u8; 32]) -> Option<PubkeyHash> {
        let scripts = self.scripts.get_or_insert_with(|| {
            let mut scripts = HashMap::new();
            for (tx, _) in self.entries.values() {
                add_scripts(&mut scripts, tx);
            }
            scripts
        });
        scripts.get(hash).map(|script| script.owner)
    }

    /// Returns the transactions that entered the mempool last, newest first. As in electrs, they
    /// include those that have left it since.
    pub(super) const fn recent(&self) -> &VecDeque<Recent> {
        &self.recent
    }

    /// Sorts mempool transactions by arrival, newest first.
    pub(super) fn sort_newest_first<T>(&self, transactions: &mut [(Txid, T)]) {
        let arrival = |txid: &Txid| self.entries.get(txid).map(|(_, arrival)| *arrival);
        transactions.sort_by_cached_key(|(txid, _)| Reverse(arrival(txid)));
    }
}

fn add_scripts(scripts: &mut Scripts, tx: &Transaction) {
    for (hash, owner) in script_hashes(tx) {
        scripts.entry(hash).or_insert(PaidScript { owner, outputs: 0 }).outputs += 1;
    }
}

fn remove_scripts(scripts: &mut Scripts, tx: &Transaction) {
    for (hash, _) in script_hashes(tx) {
        if let Entry::Occupied(mut script) = scripts.entry(hash) {
            script.get_mut().outputs -= 1;
            if script.get().outputs == 0 {
                script.remove();
            }
        }
    }
}

/// Iterates over the SHA-256 and the key hash of each P2PKH script that `tx` pays.
fn script_hashes(tx: &Transaction) -> impl Iterator<Item = ([u8; 32], PubkeyHash)> {
    tx.outputs.iter().filter_map(|output| {
        let owner = output.script_pubkey.as_p2pkh()?;
        Some((sha256(output.script_pubkey.as_bytes()), owner))
    })
}
