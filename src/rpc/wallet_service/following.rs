//! Wallet sync: builds a wallet's transaction store by rescanning, then keeps it current from chain
//! and mempool events.
//!
//! A wallet syncs whenever it is used. A background task also syncs idle wallets; otherwise they
//! would miss events and rescan while a caller waits, and a transaction evicted from the mempool
//! would not be rebroadcast until the next use.

use std::cell::RefCell;
use std::collections::{BTreeSet, HashSet};
use std::fmt;
use std::sync::Arc;

use crate::chain::{ChainEvent, Event, EventReader, MempoolEvent};
use crate::primitives::{PubkeyHash, Transaction, Txid};
use crate::rpc::context::RpcContext;
use crate::rpc::error::{RpcError, code, stored};
use crate::wallet::{Book, Extent, GAP_LIMIT, Outgoing, Wallet, coinbase_confirmations};

use super::joint::rule_out_joint;
use super::reading;
use super::sent::{note_outgoing, send_again};

/// Maximum sync attempts. An attempt is repeated if events were missed or more wallet addresses
/// were discovered, and each one leaves less to scan.
const TRIES: u32 = 100;

/// A wallet's transaction store and the state needed to keep it in sync.
pub(super) struct Following {
    pub(super) book: Book,
    events: EventReader,
    /// Events buffered until the next `TipChanged`, so that each tip change is applied atomically.
    unfinished: Vec<Arc<Event>>,
    /// Whether a rescan ran since events were last processed. If so, the store's tip may be below
    /// the blocks that created the inputs of its mempool transactions.
    was_read: bool,
    /// The wallet's revealed address counts when `lookahead` was computed.
    extent: Extent,
    /// Addresses that are watched but not yet revealed.
    ahead: HashSet<PubkeyHash>,
    /// Transactions that spend the wallet's coins but may be missing from its journal, because they
    /// were broadcast as raw transactions or by another copy of the wallet.
    found: Vec<(Txid, Arc<Transaction>)>,
}

impl fmt::Debug for Following {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Following")
            .field("tip", &self.book.tip())
            .field("transactions", &self.book.transaction_count())
            .finish_non_exhaustive()
    }
}

/// Outcome of processing the pending events.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum State {
    UpToDate,
    /// Events were missed, so blocks must be rescanned.
    Lost,
}

impl Following {
    /// Brings the sync state up to date, creating it with a full rescan if it is `None`.
    ///
    /// # Errors
    /// Disk I/O fails, or the chain changes faster than the wallet can rescan.
    pub(super) fn up_to_date<'a>(
        following: &'a mut Option<Self>,
        context: &RpcContext,
        wallet: &mut Wallet,
    ) -> Result<&'a mut Self, RpcError> {
        let coin_type = context.spec().coin_type;
        for _ in 0..TRIES {
            let paid = RefCell::new(BTreeSet::new());
            let mut current = match following.take() {
                Some(current) => current,
                None => match Self::begin(context, wallet, &paid)? {
                    Some(made) => made,
                    None => continue,
                },
            };
            if !current.look_ahead(context, wallet)? {
                continue;
            }
            let is_lost = current.take_in(context, wallet, &paid) == State::Lost;
            if is_lost && !current.catch_up(context, wallet, &paid)? {
                continue;
            }
            let paid: Vec<PubkeyHash> = paid.into_inner().into_iter().collect();
            let has_more = !paid.is_empty() && wallet.take_up(coin_type, &paid)?;
            if has_more || is_lost {
                // The new lookahead addresses may already have a history.
                let is_whole = current.look_ahead(context, wallet)?;
                *following = is_whole.then_some(current);
                continue;
            }
            current.note_found(context, wallet);
            return Ok(following.insert(current));
        }
        let message = "Wallet is currently rescanning. Abort existing rescan or wait.";
        Err(RpcError::new(code::WALLET_ERROR, message))
    }

    /// Runs a full rescan. Returns `None` if it must be retried because of a reorg or newly
    /// discovered addresses.
    fn begin(
        context: &RpcContext,
        wallet: &mut Wallet,
        paid: &RefCell<BTreeSet<PubkeyHash>>,
    ) -> Result<Option<Self>, RpcError> {
        let spec = context.spec();
        let coin_type = spec.coin_type;
        let ahead: HashSet<PubkeyHash> = wallet.ahead(coin_type).into_iter().collect();
        let mut failure = None;
        let mut is_used = |hash: &PubkeyHash| match context.is_used(hash) {
            Ok(used) => used,
            Err(error) => {
                failure.get_or_insert(error);
                false
            }
        };
        let more = BTreeSet::from_iter(wallet.undiscovered(coin_type, &mut is_used)?);
        let has_more = !more.is_empty();
        if has_more {
            wallet.discover(coin_type, |hash| more.contains(hash))?;
        }
        // Discover imported ranges up front: each rescan finds only one gap limit of addresses, and
        // there may be thousands.
        wallet.discover_imported(coin_type, &mut is_used)?;
        if let Some(error) = failure {
            return Err(error);
        }
        if has_more {
            return Ok(None);
        }
        let mut made = Self {
            book: Book::new(spec.genesis_block().hash(), 0, coinbase_confirmations(spec)),
            events: context.chain.subscribe(),
            unfinished: Vec::new(),
            was_read: false,
            extent: wallet.extent(coin_type),
            ahead,
            found: Vec::new(),
        };
        let is_whole = made.read_from(0, context, wallet, paid)?;
        Ok(is_whole.then_some(made))
    }

    /// Rewinds the store to the active chain and rescans from there. Returns `false` if a full
    /// rescan is needed.
    fn catch_up(
        &mut self,
        context: &RpcContext,
        wallet: &Wallet,
        paid: &RefCell<BTreeSet<PubkeyHash>>,
    ) -> Result<bool, RpcError> {
        let reader = context.reader();
        loop {
            let (hash, height) = self.book.tip();
            if reader.hash_at(height) == Some(hash) {
                return self.read_from(height.saturating_add(1), context, wallet, paid);
            }
            let Some(block) = stored(reader.block(&hash))? else {
                return Ok(false);
            };
            self.book.disconnect(&hash, height, &block);
        }
    }

    /// Rescans from `height`, loads the mempool, and resubscribes to events. Returns `false` if a
    /// reorg went below the starting block.
    fn read_from(
        &mut self,
        height: u32,
        context: &RpcContext,
        wallet: &Wallet,
        paid: &RefCell<BTreeSet<PubkeyHash>>,
    ) -> Result<bool, RpcError> {
        // Subscribe before scanning, so that concurrent changes are seen twice rather than missed.
        self.events = context.chain.subscribe();
        self.unfinished.clear();
        let coin_type = context.spec().coin_type;
        let watched = wallet.watched(coin_type).chain(self.ahead.iter().copied());
        let after = self.book.tip();
        let Some(touching) = reading::touching(context, watched, height, after)? else {
            return Ok(false);
        };
        let ahead = &self.ahead;
        let owns = |hash: &PubkeyHash| owns(wallet, coin_type, ahead, paid, hash);
        if !reading::read(context, touching, &mut self.book, &owns)? {
            return Ok(false);
        }
        self.was_read = true;
        // Load the mempool first, as the wallet's own transactions may depend on it.
        self.take_in_waiting(context, wallet, paid);
        self.take_in_sent(context, wallet);
        Ok(true)
    }

    /// Loads the wallet's outgoing transactions and rebroadcasts those that are neither confirmed
    /// nor in the mempool.
    fn take_in_sent(&mut self, context: &RpcContext, wallet: &Wallet) {
        let coin_type = context.spec().coin_type;
        let owns = |hash: &PubkeyHash| wallet.watches(coin_type, hash);
        for sent in wallet.outgoing(&context.spec().chain_id()) {
            let (txid, time) = (sent.txid, sent.time);
            self.book.sent(&sent.tx, txid, time, sent.abandoned, &owns);
        }
        rule_out_joint(context, wallet, &mut self.book);
        send_again(context, wallet, &self.book);
    }

    /// Records externally broadcast spends in the journal, so that their inputs stay reserved if
    /// they leave the mempool.
    fn note_found(&mut self, context: &RpcContext, wallet: &mut Wallet) {
        let chain = context.spec().chain_id();
        let coin_type = context.spec().coin_type;
        let mut seen = HashSet::new();
        self.found.retain(|(txid, _)| {
            seen.insert(*txid) && wallet.outgoing_payment(&chain, txid).is_none()
        });
        if self.found.is_empty() {
            return;
        }
        let now = context.now();
        let found = self.found.iter();
        let found: Vec<Outgoing> = found
            .map(|(_, tx)| Outgoing::new((**tx).clone(), now))
            .collect();
        if let Err(error) = note_outgoing(context, wallet, &self.book, &found) {
            tracing::warn!(%error, "cannot record transactions that spend wallet coins; will retry at the next sync");
            return;
        }
        self.found.clear();
        let owns = |hash: &PubkeyHash| wallet.watches(coin_type, hash);
        for sent in &found {
            self.book.sent(&sent.tx, sent.txid, now, false, &owns);
        }
    }

    /// Queues a transaction for recording if it spends wallet coins but was not sent by this
    /// wallet.
    fn find(&mut self, txid: &Txid, tx: &Arc<Transaction>) {
        let known = self.book.transaction(txid);
        if known.is_some_and(|known| !known.is_own && !known.debits.is_empty()) {
            self.found.push((*txid, Arc::clone(tx)));
        }
    }

    /// Replaces the store's mempool state with the wallet's transactions now in the mempool.
    fn take_in_waiting(
        &mut self,
        context: &RpcContext,
        wallet: &Wallet,
        paid: &RefCell<BTreeSet<PubkeyHash>>,
    ) {
        let coin_type = context.spec().coin_type;
        self.book.forget_waiting();
        for (txid, tx, time) in context.mempool.transactions_blocking() {
            let owns = |hash: &PubkeyHash| owns(wallet, coin_type, &self.ahead, paid, hash);
            self.book.seen(&tx, txid, time, &owns);
            self.find(&txid, &tx);
        }
    }

    /// Extends the lookahead after addresses were revealed or imported. Returns `false` if a new
    /// address may have history that the store lacks, which requires a full rescan.
    fn look_ahead(&mut self, context: &RpcContext, wallet: &Wallet) -> Result<bool, RpcError> {
        let coin_type = context.spec().coin_type;
        let extent = wallet.extent(coin_type);
        if extent == self.extent {
            return Ok(true);
        }
        let Some(imported) = wallet.imported_since(coin_type, &self.extent) else {
            return Ok(false);
        };
        // Every newly revealed address must have been in the lookahead. The lookahead is empty if
        // the wallet had no account for this network, and a restored phrase may have old history
        // there.
        let (reach, ahead) = match self.ahead.is_empty() {
            true => (0, wallet.ahead(coin_type)),
            false => (GAP_LIMIT, wallet.ahead_since(coin_type, &self.extent)),
        };
        let was_seen =
            |now: u32, before: u32| now.checked_sub(before).is_some_and(|new| new <= reach);
        if !was_seen(extent.external, self.extent.external)
            || !was_seen(extent.change, self.extent.change)
        {
            return Ok(false);
        }
        for hash in ahead.iter().chain(&imported) {
            if context.is_used(hash)? {
                return Ok(false);
            }
        }
        self.ahead.retain(|hash| !wallet.watches(coin_type, hash));
        self.ahead.extend(ahead);
        self.extent = extent;
        Ok(true)
    }

    /// Applies all pending chain and mempool events.
    fn take_in(
        &mut self,
        context: &RpcContext,
        wallet: &Wallet,
        paid: &RefCell<BTreeSet<PubkeyHash>>,
    ) -> State {
        let (mut reorganised, mut is_in_step) = (false, true);
        let before = self.book.tip();
        while let Some(event) = self.events.try_next() {
            let Ok((_, event)) = event else {
                return State::Lost;
            };
            let new_tip = match &*event {
                Event::Chain(ChainEvent::TipChanged { hash, height }) => Some((*hash, *height)),
                Event::Chain(_) | Event::Mempool(_) | Event::Peer(_) => None,
            };
            let begins_change = matches!(
                &*event,
                Event::Chain(ChainEvent::Connected { .. } | ChainEvent::Disconnected { .. })
            );
            if !begins_change && self.unfinished.is_empty() {
                self.apply(context, wallet, &event, paid);
                continue;
            }
            self.unfinished.push(event);
            if let Some(new_tip) = new_tip {
                for event in std::mem::take(&mut self.unfinished) {
                    reorganised |= self.apply(context, wallet, &event, paid);
                }
                // A rescan that ran before these events were published leaves the store ahead of
                // them.
                let tip = self.book.tip();
                let is_ahead = tip.1 >= new_tip.1 && context.reader().hash_at(tip.1) == Some(tip.0);
                // After a rescan during a reorg, the store may only match a later tip change.
                is_in_step = tip == new_tip || is_ahead;
                reorganised |= !is_in_step;
            }
        }
        if !is_in_step {
            return State::Lost;
        }
        let was_behind = std::mem::take(&mut self.was_read) && self.book.tip() != before;
        if reorganised || was_behind {
            // The mempool processes the tip change before it responds to this query.
            self.take_in_waiting(context, wallet, paid);
        }
        State::UpToDate
    }

    /// Applies one event. Returns `true` if it disconnected a block.
    fn apply(
        &mut self,
        context: &RpcContext,
        wallet: &Wallet,
        event: &Event,
        paid: &RefCell<BTreeSet<PubkeyHash>>,
    ) -> bool {
        let coin_type = context.spec().coin_type;
        let ahead = &self.ahead;
        let owns = |hash: &PubkeyHash| owns(wallet, coin_type, ahead, paid, hash);
        match event {
            Event::Chain(ChainEvent::Connected {
                hash,
                height,
                block,
            }) => {
                // A block that does not extend the store's tip was already covered by the rescan.
                if block.header.prev_block == self.book.tip().0 {
                    self.book.connect(*hash, *height, block, &owns);
                }
                false
            }
            Event::Chain(ChainEvent::Disconnected {
                hash,
                height,
                block,
            }) => {
                let is_tip = *hash == self.book.tip().0;
                if is_tip {
                    self.book.disconnect(hash, *height, block);
                }
                is_tip
            }
            Event::Mempool(MempoolEvent::Added { tx, txid, .. }) => {
                self.book.seen(tx, *txid, context.now(), &owns);
                self.find(txid, tx);
                false
            }
            Event::Mempool(MempoolEvent::Removed { txid, .. }) => {
                self.book.left(txid);
                false
            }
            Event::Chain(
                ChainEvent::Reorg { .. }
                | ChainEvent::TipChanged { .. }
                | ChainEvent::HeadersAdvanced { .. }
                | ChainEvent::Rejected { .. },
            )
            | Event::Peer(_) => false,
        }
    }
}

/// Whether `hash` is a wallet or lookahead address. Unrevealed addresses are added to `paid`.
fn owns(
    wallet: &Wallet,
    coin_type: u32,
    ahead: &HashSet<PubkeyHash>,
    paid: &RefCell<BTreeSet<PubkeyHash>>,
    hash: &PubkeyHash,
) -> bool {
    let is_own = wallet.watches(coin_type, hash);
    let is_ahead = !is_own && ahead.contains(hash);
    if is_ahead || (is_own && wallet.is_unissued(coin_type, hash)) {
        paid.borrow_mut().insert(*hash);
    }
    is_own || is_ahead
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::rpc::tests::Node;

    /// Opens the node's wallet and runs a full rescan.
    fn just_read(node: &Node) -> (Wallet, Following) {
        let mut wallet = Wallet::open(node.folder.path().join("wallet.json")).expect("it is there");
        let made = Following::begin(&node.context, &mut wallet, &RefCell::default());
        let made = made.expect("the disk answers");
        (wallet, made.expect("the chain stands still"))
    }

    /// The chain can advance between the rescan and the mempool query. A coin confirmed in that
    /// window must still be seen as spent by its mempool transaction.
    #[test]
    fn w06_what_waits_holds_a_coin_that_came_while_blocks_were_read() {
        let node = Node::new();
        let address = node.call("getnewaddress", json!([]));
        let (wallet, mut following) = just_read(&node);
        node.call("generatetoaddress", json!([101, address]));
        let txid = node.call("sendtoaddress", json!([address, 1]));
        let txid: Txid = txid.as_str().expect("text").parse().expect("an id");
        let paid = RefCell::default();
        following.take_in_waiting(&node.context, &wallet, &paid);
        let state = following.take_in(&node.context, &wallet, &paid);
        assert_eq!(state, State::UpToDate);
        let known = following.book.transaction(&txid).expect("it waits");
        assert_eq!(known.debits.len(), 1);
    }

    #[test]
    fn w06_a_book_that_was_read_up_to_a_fork_goes_on_by_the_events() {
        let node = Node::new();
        let blocks = node.chain.extend(2);
        let (wallet, mut following) = just_read(&node);
        following.book.set_tip(blocks[0].hash(), 1);
        node.chain.extend(1);
        node.call("invalidateblock", json!([blocks[1].hash().to_string()]));
        let state = following.take_in(&node.context, &wallet, &RefCell::default());
        assert_eq!(state, State::UpToDate);
        assert_eq!(following.book.tip(), (blocks[0].hash(), 1));
    }
}
