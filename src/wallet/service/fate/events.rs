//! The wallet's events: one for each change in the state of a payment. As in BDK, they are the
//! difference between two syncs.
//!
//! A payment's *fate* is its state together with the cause. Two transactions are *rivals* if they
//! spend the same coin. A *reward* is a coinbase transaction.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::path::PathBuf;
use std::{fmt, fs, io};

use quarry_chain::ChainReader;
use quarry_chain::storage::BodyState;
use quarry_core::os::files::{Readers, create_private_dir_all, write_atomic};
use quarry_core::primitives::{Amount, BlockHash, Txid};
use quarry_core::util::format::count;
use quarry_core::util::log;

use super::{ChangeLog, Direction, Effect, Fate, PaymentState};
use crate::service::active_chain::last_active;
use crate::service::{OpenWallet, WalletContext};
use crate::{MissingAncestor, TxStatus, TxStore, WalletTx};

/// A payment that is first seen deeper in the chain causes no event. Otherwise a download would
/// report the wallet's whole history.
const MAX_NEW_DEPTH: u32 = 1_000;

/// A payment has a new state.
#[derive(Debug, Clone, PartialEq, Eq)]
#[allow(missing_docs)]
pub struct PaymentEvent {
    pub txid: Txid,
    pub direction: Direction,
    pub amount: Amount,
    pub state: PaymentState,
    /// The state in words, with its reason or its block.
    pub description: String,
    /// The state that has ended, if it was one that the owner may have acted on.
    pub was: Option<PaymentState>,
}

impl fmt::Display for PaymentEvent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let who = self.direction.describe();
        let coins = count(self.amount, "coin");
        write!(f, "A payment {who} of {coins} is ")?;
        if let Some(was) = self.was {
            write!(f, "no longer {}: it is ", was.describe(None))?;
        }
        f.write_str(&self.description)
    }
}

/// What the store says about an unconfirmed transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Facts {
    status: TxStatus,
    missing_ancestor: Option<MissingAncestor>,
    /// Whether it lacks an ancestor and is abandoned for good. The status does not show that,
    /// because a missing reward alone makes it [`TxStatus::Abandoned`].
    is_abandoned_orphan: bool,
}

impl Facts {
    fn of(store: &TxStore, tx: &WalletTx) -> Self {
        let missing_ancestor = store.missing_ancestor(&tx.txid);
        Self {
            status: tx.status,
            missing_ancestor,
            is_abandoned_orphan: missing_ancestor.is_some() && store.is_abandoned(&tx.txid),
        }
    }
}

/// The fate of an unconfirmed transaction, and the facts from which it was derived.
#[derive(Debug, Clone, Copy)]
struct KnownFate {
    fate: Fate,
    facts: Facts,
}

impl KnownFate {
    /// Whether a reorg cannot change the fate without also changing the facts.
    fn follows_from_facts(&self) -> bool {
        let lacks_reward = self.facts.missing_ancestor.is_some_and(|ancestor| ancestor.is_reward);
        self.facts.status.conflicting_block().is_some()
            || (matches!(self.fate, Fate::Lost(_)) && lacks_reward)
    }
}

/// How the store's chain has changed since the last sync.
struct TipChange {
    /// The height up to which the chain is unchanged.
    fork_height: u32,
    has_reorg: bool,
}

/// Produces the events of one wallet. It remembers the states that it has reported, and compares
/// them with the transaction store after each sync.
#[derive(Debug)]
pub(crate) struct Reporter {
    /// The hash and height of the store's tip at the last sync.
    tip: (BlockHash, u32),
    /// The greatest height of any branch so far. Below it, a reorg may still be connecting its
    /// blocks.
    highest: u32,
    /// The fates of the unconfirmed transactions at the last sync.
    fates: HashMap<Txid, KnownFate>,
    is_first_sync: bool,
    /// The same changes, for clients that poll with a cursor.
    pub(crate) changes: ChangeLog,
    /// The chain's rollback count at the last sync. Only a reorg brings new evidence of a loss.
    rollbacks: u64,
    /// The reported losses. They are saved in `path`, so that a restart does not report them again.
    lost: BTreeSet<Txid>,
    path: PathBuf,
}

impl Reporter {
    /// Starts to report the confirmations above the block `tip`.
    pub(crate) fn new(
        context: &WalletContext,
        open: &OpenWallet<'_>,
        tip: (BlockHash, u32),
    ) -> Self {
        let path = open.index.path().with_extension("lost");
        // Without the file, the losses are only reported again.
        let saved = fs::read(&path).unwrap_or_default();
        let lost = serde_json::from_slice(&saved).unwrap_or_default();
        let (_, tip_height) = tip;
        Self {
            tip,
            highest: highest_stored(context.reader(), tip_height),
            fates: HashMap::new(),
            is_first_sync: true,
            changes: ChangeLog::new(),
            rollbacks: 0,
            lost,
            path,
        }
    }

    /// Logs and returns the events since the last call.
    pub(crate) fn update(
        &mut self,
        context: &WalletContext,
        open: &mut OpenWallet<'_>,
        wallet: &str,
    ) -> Vec<PaymentEvent> {
        let changed = open.tx_store.take_changed();
        let events = self.new_events(context, open, changed);
        log_all(wallet, &events);

        let mut have_losses_changed = false;
        for event in &events {
            have_losses_changed |= match event.state {
                PaymentState::Lost => self.lost.insert(event.txid),
                _ => self.lost.remove(&event.txid),
            };
        }
        if have_losses_changed && let Err(error) = self.save() {
            log::debug!(wallet, %error, "cannot save the reported losses");
        }
        events
    }

    fn save(&self) -> io::Result<()> {
        if let Some(dir) = self.path.parent() {
            create_private_dir_all(dir)?;
        }
        write_atomic(&self.path, &serde_json::to_vec(&self.lost)?, Readers::Owner)
    }

    /// Moves to the store's tip, and records any reorg in the change log.
    fn follow_tip(&mut self, context: &WalletContext, store: &TxStore) -> TipChange {
        let rollbacks = context.reader().rollback_count();
        let has_rollback = rollbacks != self.rollbacks;
        self.rollbacks = rollbacks;
        let height = store.tip_height();
        let old_tip = std::mem::replace(&mut self.tip, store.tip());
        if old_tip == self.tip {
            return TipChange { fork_height: height, has_reorg: has_rollback };
        }

        let (_, old_height) = old_tip;
        let (_, common_height) = last_active(context.reader(), old_tip).unwrap_or(self.tip);
        let fork_height = common_height.min(height);
        if fork_height < old_height {
            self.changes.record_fork(fork_height);
        }
        let has_reorg = has_rollback || fork_height < self.highest;
        self.highest = self.highest.max(height);
        TipChange { fork_height, has_reorg }
    }

    /// Compares the store with the last sync. `changed` lists the unconfirmed transactions that
    /// have changed since then, and is `None` for a new store.
    fn new_events(
        &mut self,
        context: &WalletContext,
        open: &OpenWallet<'_>,
        changed: Option<HashSet<Txid>>,
    ) -> Vec<PaymentEvent> {
        let store = &*open.tx_store;
        let TipChange { fork_height, has_reorg } = self.follow_tip(context, store);
        let first_height = fork_height.max(store.tip_height().saturating_sub(MAX_NEW_DEPTH)) + 1;
        let confirmed: Vec<WalletTx> = store.payments_since(first_height).collect();

        let is_new_store = changed.is_none();
        let mut outdated = match changed {
            Some(changed) => outdated_fates(store, &self.fates, changed, &confirmed),
            None => {
                self.changes = ChangeLog::new();
                store.unconfirmed_txids().into_iter().chain(self.fates.keys().copied()).collect()
            }
        };
        if has_reorg {
            let uncertain = self.fates.iter().filter(|(_, known)| !known.follows_from_facts());
            outdated.extend(uncertain.map(|(txid, _)| txid));
        }

        let mut events = Vec::new();
        for (tx, was_confirmed) in store.unconfirmed_among(&outdated) {
            let fate = Fate::of(context, open, tx);
            let known = KnownFate { fate, facts: Facts::of(store, tx) };
            let old_fate = self.fates.insert(tx.txid, known).map(|old| old.fate);
            if is_new_store || old_fate != Some(fate) {
                self.changes.record(tx.txid);
            }
            if self.should_report(&tx.txid, fate, old_fate, was_confirmed) {
                let mut event = self.event(open, tx, fate);
                if was_confirmed && old_fate.is_none() {
                    event.was.get_or_insert(PaymentState::Confirmed);
                }
                events.push(event);
            }
        }

        let mut deeply_confirmed = self.forget_confirmed(store, outdated);
        for tx in &confirmed {
            deeply_confirmed.remove(&tx.txid);
            events.push(self.event(open, tx, Fate::Confirmed));
        }
        for tx in deeply_confirmed.iter().filter_map(|txid| store.transaction(txid)) {
            events.push(self.event(open, &tx, Fate::Confirmed));
        }
        self.is_first_sync = false;
        events
    }

    /// Whether the fate of an unconfirmed transaction causes an event.
    fn should_report(
        &self,
        txid: &Txid,
        fate: Fate,
        old_fate: Option<Fate>,
        was_confirmed: bool,
    ) -> bool {
        let was_lost = self.lost.contains(txid);
        match fate {
            Fate::Lost(_) => !was_lost,
            Fate::InMempool if self.is_first_sync => true,
            // The payment stays reported as lost. This state only means that the node no longer has
            // the evidence: its blocks are too old to be searched, or the wallet has moved to a new
            // node.
            Fate::Missing(_) | Fate::Dropped if was_lost => false,
            // The earlier state is unknown, so report only the end of a loss or of a confirmation.
            _ if self.is_first_sync => was_lost || was_confirmed,
            _ => old_fate.is_none_or(|old_fate| old_fate.state() != fate.state()),
        }
    }

    /// Forgets the transactions among `outdated` that are no longer unconfirmed, and returns them.
    /// The first sync also returns the saved losses that are no longer unconfirmed. Their
    /// confirmations are reported at any depth.
    fn forget_confirmed(&mut self, store: &TxStore, outdated: HashSet<Txid>) -> BTreeSet<Txid> {
        let mut confirmed = BTreeSet::new();
        for txid in outdated {
            if store.unconfirmed_view(&txid).is_none() && self.fates.remove(&txid).is_some() {
                self.changes.forget(&txid);
                confirmed.insert(txid);
            }
        }
        if self.is_first_sync {
            confirmed.extend(self.lost.iter().filter(|txid| !self.fates.contains_key(*txid)));
        }
        confirmed
    }

    fn event(&self, open: &OpenWallet<'_>, tx: &WalletTx, fate: Fate) -> PaymentEvent {
        let Effect { direction, amount, .. } = Effect::of(open, tx);
        PaymentEvent {
            txid: tx.txid,
            direction,
            amount,
            state: fate.state(),
            description: match tx.status {
                TxStatus::Block { height, .. } => format!("{fate} in block {height}"),
                _ => fate.to_string(),
            },
            was: self.lost.contains(&tx.txid).then_some(PaymentState::Lost),
        }
    }
}

/// Returns the height of the highest stored block, which an `invalidateblock` can leave above the
/// tip.
fn highest_stored(reader: &ChainReader, tip_height: u32) -> u32 {
    let Ok(higher) = reader.side_headers(tip_height.saturating_add(1)..u32::MAX) else {
        return tip_height;
    };
    // Stop at the first header without a block: a download in progress may have millions.
    let stored = higher.flatten().take_while(|(_, hash)| {
        reader.header_info(hash).is_some_and(|info| info.state != BodyState::HeaderOnly)
    });
    stored.last().map_or(tip_height, |(height, _)| height)
}

/// Returns the transactions whose fates may differ from the `known` ones. The others must not be
/// examined, because dead transactions accumulate and their evidence is on disk.
fn outdated_fates(
    store: &TxStore,
    known: &HashMap<Txid, KnownFate>,
    mut changed: HashSet<Txid>,
    confirmed: &[WalletTx],
) -> HashSet<Txid> {
    changed.retain(|txid| {
        let old_facts = known.get(txid).map(|known| known.facts);
        let new_facts = store.unconfirmed_view(txid).map(|tx| Facts::of(store, tx));
        old_facts != new_facts
    });

    // A fate names the rival that replaces the transaction, unless that rival is replaced in turn.
    // A change therefore affects a transaction's rivals, and their rivals too.
    let mut outdated = changed.clone();
    let unconfirmed = changed.iter().filter_map(|txid| store.unconfirmed_view(txid));
    let mut rivals = Vec::new();
    for rival in unconfirmed.chain(confirmed).flat_map(|tx| store.wallet_conflicts(tx)) {
        if outdated.insert(rival) {
            rivals.push(rival);
        }
    }
    for rival in rivals.iter().filter_map(|txid| store.unconfirmed_view(txid)) {
        outdated.extend(store.wallet_conflicts(rival));
    }
    outdated
}

fn log_all(wallet: &str, events: &[PaymentEvent]) {
    // The default wallet's name is empty.
    let wallet = Some(wallet).filter(|name| !name.is_empty());
    for event in events {
        if event.was.is_some() || event.state.has_failed() {
            log::warn!(wallet, txid = %event.txid, "{event}");
        } else {
            log::info!(wallet, txid = %event.txid, "{event}");
        }
    }
}
