//! The wallet's events: one for each change in the state of a payment. As in BDK, they are the
//! difference between two syncs.

use std::collections::{BTreeSet, HashMap};
use std::path::PathBuf;
use std::{fmt, fs, io};

use quarry_core::os::files::{Readers, create_private_dir_all, write_atomic};
use quarry_core::primitives::{Amount, BlockHash, Txid};
use quarry_core::util::format::count;
use quarry_core::util::log;

use super::{Direction, Effect, Fate, PaymentState};
use crate::wallet::{MissingAncestor, TxStatus, WalletTx};
use crate::wallet_service::active_chain::last_active;
use crate::wallet_service::{OpenWallet, WalletContext};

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

/// The state of an unconfirmed transaction, and the facts in the store from which it follows.
#[derive(Debug, Clone, Copy)]
struct Known {
    state: PaymentState,
    place: TxStatus,
    missing: Option<(MissingAncestor, bool)>,
}

/// What has been reported of one wallet.
#[derive(Debug)]
pub(crate) struct Reporter {
    tip: (BlockHash, u32),
    /// The unconfirmed transactions at the last sync, or `None` before the first.
    known: Option<HashMap<Txid, Known>>,
    /// The chain's rollback count at the last sync. Only a reorg brings new evidence of a loss.
    rollbacks: u64,
    /// The reported losses. They are saved in `path`, so that a start reports only the others.
    lost: BTreeSet<Txid>,
    path: PathBuf,
}

impl Reporter {
    /// Starts to report the confirmations above the block `tip`.
    pub(crate) fn new(open: &OpenWallet<'_>, tip: (BlockHash, u32)) -> Self {
        let path = open.index.path().with_extension("lost");
        // Without the file, the losses are only reported again.
        let lost = serde_json::from_slice(&fs::read(&path).unwrap_or_default()).unwrap_or_default();
        Self {
            tip,
            known: None,
            rollbacks: 0,
            lost,
            path,
        }
    }

    /// Logs and returns the events since the last call.
    pub(crate) fn update(
        &mut self,
        context: &WalletContext,
        open: &OpenWallet<'_>,
        wallet: &str,
    ) -> Vec<PaymentEvent> {
        let events = self.compare(context, open);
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

    fn compare(&mut self, context: &WalletContext, open: &OpenWallet<'_>) -> Vec<PaymentEvent> {
        let (store, is_first) = (&*open.tx_store, self.known.is_none());
        let (mut known, mut events) = (self.known.take().unwrap_or_default(), Vec::new());
        let rollbacks = context.reader().rollback_count();
        let has_reorg = std::mem::replace(&mut self.rollbacks, rollbacks) != rollbacks;
        let mut unconfirmed = 0;
        for (tx, was_confirmed, missing) in store.unconfirmed_views() {
            unconfirmed += 1;
            let old = known.get(&tx.txid).copied();
            // Dead transactions accumulate, and their evidence is on disk.
            let is_current = |old: Known| {
                let follows_rival = old.state == PaymentState::Replaced
                    || tx.place == TxStatus::Conflicted { with: None };
                let is_settled = tx.place.conflicting_block().is_some()
                    || (old.state == PaymentState::Lost
                        && missing.is_some_and(|it| it.0.is_reward));
                (old.place, old.missing) == (tx.place, missing)
                    && (is_settled || !(has_reorg || follows_rival))
            };
            if old.is_some_and(is_current) {
                continue;
            }
            let fate = Fate::of(context, open, tx);
            let (state, was_lost) = (fate.state(), self.lost.contains(&tx.txid));
            let place = tx.place;
            known.insert(
                tx.txid,
                Known {
                    state,
                    place,
                    missing,
                },
            );
            let is_new = match fate {
                Fate::Lost(_) => !was_lost,
                Fate::InMempool if is_first => true,
                // The evidence of a loss has become too old, or a new node lacks the chain.
                Fate::Missing(_) | Fate::Dropped if was_lost => false,
                _ if is_first => was_lost || was_confirmed,
                _ => old.is_none_or(|it| it.state != state),
            };
            if is_new {
                events.push(self.event(open, tx, fate, was_confirmed && old.is_none()));
            }
        }

        let mut awaited = BTreeSet::new();
        if known.len() > unconfirmed {
            let has_confirmed = known.extract_if(|txid, _| !store.is_unconfirmed(txid));
            awaited.extend(has_confirmed.map(|(txid, _)| txid));
        }
        awaited.extend(
            self.lost
                .iter()
                .filter(|it| is_first && !known.contains_key(*it)),
        );
        let old_tip = std::mem::replace(&mut self.tip, store.tip());
        let fork = last_active(context.reader(), old_tip).unwrap_or(self.tip).1;
        for tx in store.payments_since(fork.max(self.tip.1.saturating_sub(MAX_NEW_DEPTH)) + 1) {
            awaited.remove(&tx.txid);
            events.push(self.event(open, &tx, Fate::Confirmed, false));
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
        let Effect {
            direction, amount, ..
        } = Effect::of(open, tx);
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
