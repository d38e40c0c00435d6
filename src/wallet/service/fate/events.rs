//! The wallet's events: one for each change in the state of a payment. As in BDK, they are the
//! difference between two syncs.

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
        let (who, coins) = (self.direction.describe(), count(self.amount, "coin"));
        write!(f, "A payment {who} of {coins} is ")?;
        if let Some(was) = self.was {
            write!(f, "no longer {}: it is ", was.describe(None))?;
        }
        f.write_str(&self.description)
    }
}

/// The facts in the store about an unconfirmed transaction: its status and its missing ancestor.
type Facts = (TxStatus, Option<(MissingAncestor, bool)>);

fn facts_of(store: &TxStore, txid: &Txid) -> Option<Facts> {
    Some((store.unconfirmed_view(txid)?.place, store.missing_ancestor(txid)))
}

/// The fate of an unconfirmed transaction, and the facts from which it was derived.
#[derive(Debug, Clone, Copy)]
struct Known {
    fate: Fate,
    facts: Facts,
}

impl Known {
    /// Whether a reorg that changes the fate also changes the facts.
    fn is_settled(&self) -> bool {
        let (place, missing) = self.facts;
        place.conflicting_block().is_some()
            || (matches!(self.fate, Fate::Lost(_)) && missing.is_some_and(|it| it.0.is_reward))
    }
}

/// What has been reported of one wallet.
#[derive(Debug)]
pub(crate) struct Reporter {
    tip: (BlockHash, u32),
    /// The greatest height of any branch so far. Below it, a reorg may still be connecting its blocks.
    highest: u32,
    /// The unconfirmed transactions at the last sync, or `None` before the first.
    known: Option<HashMap<Txid, Known>>,
    pub(crate) changes: ChangeLog,
    /// The chain's rollback count at the last sync. Only a reorg brings new evidence of a loss.
    rollbacks: u64,
    /// The reported losses. They are saved in `path`, so that a start reports only the others.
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
        let lost = serde_json::from_slice(&fs::read(&path).unwrap_or_default()).unwrap_or_default();
        Self {
            tip,
            highest: highest_stored(context.reader(), tip.1),
            known: None,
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
        let events = self.compare(context, open, changed);
        log_all(wallet, &events);
        let mut has_changed = false;
        for event in &events {
            has_changed |= match event.state {
                PaymentState::Lost => self.lost.insert(event.txid),
                _ => self.lost.remove(&event.txid),
            };
        }
        if has_changed && let Err(error) = self.save() {
            log::debug!(wallet, %error, "cannot save the reported losses");
        }
        events
    }

    fn save(&self) -> io::Result<()> {
        self.path.parent().map_or(Ok(()), create_private_dir_all)?;
        write_atomic(&self.path, &serde_json::to_vec(&self.lost)?, Readers::Owner)
    }

    /// Follows the store's tip. Returns the height up to which its chain is unchanged, and whether
    /// there has been a reorg.
    fn follow_tip(&mut self, context: &WalletContext, tip: (BlockHash, u32)) -> (u32, bool) {
        let rollbacks = context.reader().rollback_count();
        let has_rollback = std::mem::replace(&mut self.rollbacks, rollbacks) != rollbacks;
        let old_tip = std::mem::replace(&mut self.tip, tip);
        if old_tip == tip {
            return (tip.1, has_rollback);
        }
        let fork = last_active(context.reader(), old_tip).unwrap_or(tip).1.min(tip.1);
        if fork < old_tip.1 {
            self.changes.record_fork(fork);
        }
        let has_reorg = has_rollback || fork < self.highest;
        self.highest = self.highest.max(tip.1);
        (fork, has_reorg)
    }

    /// `changed` is `None` for a new store.
    fn compare(
        &mut self,
        context: &WalletContext,
        open: &OpenWallet<'_>,
        changed: Option<HashSet<Txid>>,
    ) -> Vec<PaymentEvent> {
        let (store, is_first) = (&*open.tx_store, self.known.is_none());
        let (mut known, mut events) = (self.known.take().unwrap_or_default(), Vec::new());
        let (fork, has_reorg) = self.follow_tip(context, store.tip());
        let lowest = fork.max(self.tip.1.saturating_sub(MAX_NEW_DEPTH)) + 1;
        let confirmed: Vec<WalletTx> = store.payments_since(lowest).collect();
        let is_new_store = changed.is_none();
        let mut outdated = match changed {
            Some(changed) => outdated_fates(store, &known, changed, &confirmed),
            None => {
                self.changes = ChangeLog::new();
                store.unconfirmed_txids().into_iter().chain(known.keys().copied()).collect()
            }
        };
        if has_reorg {
            let unsettled = known.iter().filter(|(_, it)| !it.is_settled());
            outdated.extend(unsettled.map(|(txid, _)| txid));
        }

        for (tx, was_confirmed) in store.unconfirmed_among(&outdated) {
            let fate = Fate::of(context, open, tx);
            let facts = (tx.place, store.missing_ancestor(&tx.txid));
            let old = known.insert(tx.txid, Known { fate, facts }).map(|it| it.fate);
            if is_new_store || old != Some(fate) {
                self.changes.record(tx.txid);
            }
            let was_lost = self.lost.contains(&tx.txid);
            let is_new = match fate {
                Fate::Lost(_) => !was_lost,
                Fate::InMempool if is_first => true,
                // The evidence of a loss has become too old, or a new node lacks the chain.
                Fate::Missing(_) | Fate::Dropped if was_lost => false,
                _ if is_first => was_lost || was_confirmed,
                _ => old.is_none_or(|it| it.state() != fate.state()),
            };
            if is_new {
                events.push(self.event(open, tx, fate, was_confirmed && old.is_none()));
            }
        }

        let mut awaited = BTreeSet::new();
        for txid in outdated {
            if store.unconfirmed_view(&txid).is_none() && known.remove(&txid).is_some() {
                self.changes.forget(&txid);
                awaited.insert(txid);
            }
        }
        if is_first {
            awaited.extend(self.lost.iter().filter(|it| !known.contains_key(*it)));
        }
        for tx in &confirmed {
            awaited.remove(&tx.txid);
            events.push(self.event(open, tx, Fate::Confirmed, false));
        }
        let deep = awaited.iter().filter_map(|txid| store.transaction(txid));
        events.extend(deep.map(|tx| self.event(open, &tx, Fate::Confirmed, false)));
        self.known = Some(known);
        events
    }

    fn event(
        &self,
        open: &OpenWallet<'_>,
        tx: &WalletTx,
        fate: Fate,
        was_confirmed: bool,
    ) -> PaymentEvent {
        let Effect { direction, amount, .. } = Effect::of(open, tx);
        let was_lost = self.lost.contains(&tx.txid).then_some(PaymentState::Lost);
        PaymentEvent {
            txid: tx.txid,
            direction,
            amount,
            state: fate.state(),
            description: match tx.place {
                TxStatus::Block { height, .. } => format!("{fate} in block {height}"),
                _ => fate.to_string(),
            },
            was: was_lost.or(was_confirmed.then_some(PaymentState::Confirmed)),
        }
    }
}

/// Returns the height of the highest stored block, which an `invalidateblock` can leave above the tip.
fn highest_stored(reader: &ChainReader, tip: u32) -> u32 {
    let higher =
        reader.side_headers(tip.saturating_add(1)..u32::MAX).into_iter().flatten().flatten();
    // A download in progress may have millions of headers.
    let stored = higher.take_while(|(_, hash)| {
        reader.header_info(hash).is_some_and(|it| it.state != BodyState::HeaderOnly)
    });
    stored.last().map_or(tip, |(height, _)| height)
}

/// Returns the transactions whose fates may differ from the `known` ones. Dead transactions accumulate,
/// and their evidence is on disk, so the others must cost nothing.
fn outdated_fates(
    store: &TxStore,
    known: &HashMap<Txid, Known>,
    mut changed: HashSet<Txid>,
    confirmed: &[WalletTx],
) -> HashSet<Txid> {
    changed.retain(|txid| known.get(txid).map(|it| it.facts) != facts_of(store, txid));
    // A fate names the rival that replaces a transaction, unless that rival is replaced in turn.
    let mut latest = changed.clone();
    for confirmed in [confirmed, &[]] {
        let unconfirmed = latest.iter().filter_map(|txid| store.unconfirmed_view(txid));
        let rivals = unconfirmed.chain(confirmed).flat_map(|tx| store.wallet_conflicts(tx));
        latest = rivals.filter(|txid| changed.insert(*txid)).collect();
    }
    changed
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
