//! A wallet's book, made from the blocks that touch its addresses and kept in step by the node's events.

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

/// How often a book is brought on when so much happens meanwhile that the events are gone, or when it shows that the wallet has
/// more addresses. Each time less is left to read.
const TRIES: u32 = 100;

/// The book and what keeps it in step.
pub(super) struct Following {
    pub(super) book: Book,
    events: EventReader,
    /// Events since the last end of a change of the chain: a change is taken in as a whole or not at all.
    unfinished: Vec<Arc<Event>>,
    /// Whether blocks were read since the events were last taken in: the book may have ended below what its waiting payments spend.
    was_read: bool,
    /// How far the wallet's addresses went when `ahead` was made.
    extent: Extent,
    /// Addresses that will be the wallet's next, and are watched already.
    ahead: HashSet<PubkeyHash>,
    /// Payments of the wallet's coins that its log may lack: they were sent by another call, or by another copy of the wallet.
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

/// What a look at the events found.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum State {
    UpToDate,
    /// Events are missing: the blocks must be read.
    Lost,
}

impl Following {
    /// The book as of now, made if there is none.
    ///
    /// # Errors
    /// A failure of a disk, or a chain that changes faster than the wallet's blocks can be read.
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
                // What is ahead now may have been paid before.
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

    /// Makes the book; `None` if the chain went back meanwhile, or shows that the wallet has more addresses.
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
        // All at once: a look at the blocks finds no more than a gap of them, and there may be thousands.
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

    /// Goes on from the book's last block that is still in the chain; `false` if the book must be made anew.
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

    /// Reads the blocks from a height on that touch the wallet, and what waits. The events tell what happens from then on.
    /// `false` if the chain went back before the first block was read.
    fn read_from(
        &mut self,
        height: u32,
        context: &RpcContext,
        wallet: &Wallet,
        paid: &RefCell<BTreeSet<PubkeyHash>>,
    ) -> Result<bool, RpcError> {
        // Before the chain is read: what happens meanwhile is seen twice and not missed.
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
        // First what waits: the wallet's own payments may depend on it.
        self.take_in_waiting(context, wallet, paid);
        self.take_in_sent(context, wallet);
        Ok(true)
    }

    /// The wallet's own payments; those that wait nowhere are sent again.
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

    /// Notes the payments that were found, so that their coins stay reserved when they leave the mempool.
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
            tracing::warn!(%error, "payments of the wallet's coins could not be noted; the next use tries again");
            return;
        }
        self.found.clear();
        let owns = |hash: &PubkeyHash| wallet.watches(coin_type, hash);
        for sent in &found {
            self.book.sent(&sent.tx, sent.txid, now, false, &owns);
        }
    }

    /// Remembers a transaction that spends coins of the wallet and was not sent by it here.
    fn find(&mut self, txid: &Txid, tx: &Arc<Transaction>) {
        let known = self.book.transaction(txid);
        if known.is_some_and(|known| !known.is_own && !known.debits.is_empty()) {
            self.found.push((*txid, Arc::clone(tx)));
        }
    }

    /// Everything in the mempool that touches the wallet, in place of what was known of it.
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

    /// Watches the addresses that come next; `false` if one of them has a history, which the book lacks.
    fn look_ahead(&mut self, context: &RpcContext, wallet: &Wallet) -> Result<bool, RpcError> {
        let coin_type = context.spec().coin_type;
        let extent = wallet.extent(coin_type);
        if extent == self.extent {
            return Ok(true);
        }
        let Some(imported) = wallet.imported_since(coin_type, &self.extent) else {
            return Ok(false);
        };
        // What was handed out must have been watched. Nothing was where the wallet had no keys of this network yet: those of a
        // phrase that was restored may have been paid long ago.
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

    /// Takes in what has happened.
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
                // A book that was read before the change was told is ahead of it.
                let tip = self.book.tip();
                let is_ahead = tip.1 >= new_tip.1 && context.reader().hash_at(tip.1) == Some(tip.0);
                // One that was read while the chain went back fits only a later change.
                is_in_step = tip == new_tip || is_ahead;
                reorganised |= !is_in_step;
            }
        }
        if !is_in_step {
            return State::Lost;
        }
        let was_behind = std::mem::take(&mut self.was_read) && self.book.tip() != before;
        if reorganised || was_behind {
            // The mempool has taken in the change when it answers.
            self.take_in_waiting(context, wallet, paid);
        }
        State::UpToDate
    }

    /// Takes in one event; `true` if blocks were taken back.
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
                // What does not follow was there when the book was made.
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

/// Whether a hash is the wallet's or will be next; what was paid without having been handed out is noted.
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

    /// The node's wallet, with a book that has just been read.
    fn just_read(node: &Node) -> (Wallet, Following) {
        let mut wallet = Wallet::open(node.folder.path().join("wallet.json")).expect("it is there");
        let made = Following::begin(&node.context, &mut wallet, &RefCell::default());
        let made = made.expect("the disk answers");
        (wallet, made.expect("the chain stands still"))
    }

    /// The mempool is asked after the blocks are read, and the chain goes on meanwhile. The spent coin counted as free.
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
