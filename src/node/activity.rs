//! Collects what the operator of a node wants to know: peers, blocks, own payments and reorgs.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;

use quarry_chain::ChainHandle;
use quarry_chain::events::{ChainEvent, Event, EventReader};
use quarry_core::primitives::{Amount, Block, BlockHash, PubkeyHash, Txid};
use quarry_core::util::format;
use quarry_network::NetworkHandle;
use quarry_wallet::service::WalletService;
use quarry_wallet::service::fate::PaymentEvent;
use tokio::sync::broadcast::error::TryRecvError;
use tokio::sync::broadcast::{Receiver, Sender};
use tokio::task::block_in_place;
use tokio_util::sync::CancellationToken;

use super::event_logger::Notice;

#[derive(Debug, Clone, PartialEq, Eq)]
#[allow(missing_docs)]
pub enum Activity {
    /// A peer has connected or disconnected. `name` has the end of its ID, and its IP address.
    Peer {
        name: String,
        has_joined: bool,
    },
    /// A block was connected. `reward` is what it pays to the operator.
    Block {
        height: u32,
        is_mined_here: bool,
        reward: Amount,
    },
    Payment(PaymentEvent),
    Reorg(Reorg),
    /// Events came faster than they were read.
    Skipped,
}

#[derive(Debug, Clone, PartialEq, Eq)]
#[allow(missing_docs)]
pub struct Reorg {
    pub fork_height: u32,
    pub disconnected: u32,
    /// Whether the old chain was marked invalid, rather than overtaken.
    pub is_invalidated: bool,
    /// The operator's rewards that the active chain lacks.
    pub lost: Vec<(Txid, Amount)>,
}

/// Follows a node from its creation on. It needs a multi-threaded runtime.
pub struct ActivityWatch {
    chain: ChainHandle,
    wallets: WalletService,
    network: NetworkHandle,
    payout: Option<PubkeyHash>,
    /// A subscription keeps blocks in memory until it reads them, so only a terminal has one.
    events: Option<(EventReader, Receiver<Vec<PaymentEvent>>)>,
    notices: Receiver<Notice>,
    /// Keeps the channel of `notices` open.
    _notice_sender: Sender<Notice>,
    /// The names of the connected peers, by peer ID.
    peers: BTreeMap<String, String>,
    /// The latest block that this node has mined.
    mined: Option<BlockHash>,
    /// The blocks whose rewards the operator has lost in reorgs, unless they have returned.
    lost: HashSet<BlockHash>,
}

impl ActivityWatch {
    pub(super) fn new(
        chain: ChainHandle,
        wallets: WalletService,
        network: NetworkHandle,
        notices: Sender<Notice>,
        payout: Option<PubkeyHash>,
        is_polled: bool,
    ) -> Self {
        // Without a terminal, this releases the events that wait for their first subscriber.
        let payments = wallets.subscribe();
        Self {
            events: is_polled.then(|| (chain.subscribe(), payments)),
            notices: notices.subscribe(),
            _notice_sender: notices,
            chain,
            wallets,
            network,
            payout,
            peers: BTreeMap::new(),
            mined: None,
            lost: HashSet::new(),
        }
    }

    /// Returns how many of the rewards that [`Self::poll`] has reported as lost are still lost.
    pub fn lost_rewards(&self) -> usize {
        self.lost.len()
    }

    /// Waits for a reorg. Returns `None` once the node stops.
    pub async fn next_reorg(&mut self, stop: &CancellationToken) -> Option<Reorg> {
        loop {
            // The channel stays open while `self` exists, so an error means skipped reorgs.
            if let Ok(notice) = stop.run_until_cancelled(self.notices.recv()).await? {
                return block_in_place(|| self.reorg(notice.fork_height, notice.old_tip, stop));
            }
        }
    }

    /// Returns what has happened since the last call.
    pub async fn poll(&mut self, stop: &CancellationToken) -> Vec<Activity> {
        let mut found = Vec::new();
        block_in_place(|| self.read_events(&mut found, stop));
        // Only now, so that a later change of the peers leaves an event for `wait`.
        [self.peer_changes().await, found].concat()
    }

    /// Waits until [`Self::poll`] may find something.
    pub async fn wait(&mut self) {
        let Some((reader, payments)) = &mut self.events else {
            return std::future::pending().await;
        };
        let mut later_payments = payments.resubscribe();
        if payments.is_empty() {
            tokio::select! {
                () = reader.readable() => {}
                _ = later_payments.recv() => {}
            }
        }
    }

    async fn peer_changes(&mut self) -> Vec<Activity> {
        let peers = self.network.peers().await.into_iter().map(|peer| {
            let end = format::peer_id(&peer.peer_id);
            // The multiaddr starts with /ip4/IP or /ip6/IP.
            let at = peer.address.split('/').nth(2).unwrap_or_default();
            let name = format!("{end} at {at}");
            (peer.peer_id, name)
        });
        let before = std::mem::replace(&mut self.peers, peers.collect());
        let mut found = Vec::new();
        for (with, without, has_joined) in
            [(&before, &self.peers, false), (&self.peers, &before, true)]
        {
            let changed = with.iter().filter(|(id, _)| !without.contains_key(*id));
            found
                .extend(changed.map(|(_, name)| Activity::Peer { name: name.clone(), has_joined }));
        }
        found
    }

    fn read_events(&mut self, found: &mut Vec<Activity>, stop: &CancellationToken) {
        let Some((reader, wallet_events)) = &mut self.events else {
            return;
        };
        // These are read first and listed last, so that a payment follows its block.
        let mut payments = Vec::new();
        loop {
            match wallet_events.try_recv() {
                Ok(events) => payments.extend(events.into_iter().map(Activity::Payment)),
                Err(TryRecvError::Lagged(_)) => payments.push(Activity::Skipped),
                Err(TryRecvError::Empty | TryRecvError::Closed) => break,
            }
        }
        let end = self.chain.events().next_number();
        let mut mined: HashSet<_> = self.mined.into_iter().collect();
        let mut events: Vec<Arc<Event>> = Vec::new();
        while reader.position() < end
            && let Some(published) = reader.try_next()
        {
            match published.map(|it| it.event) {
                Ok(event) => match *event {
                    Event::BlockSeen(seen) if seen.mined => {
                        mined.insert(*self.mined.insert(seen.hash));
                    }
                    _ => events.push(event),
                },
                Err(_) => found.push(Activity::Skipped),
            }
        }
        // One call for all events, because each call locks the wallets.
        let blocks = events.iter().filter_map(|event| match &**event {
            Event::Chain(ChainEvent::Connected { block, .. }) => Some(&**block.block()),
            _ => None,
        });
        let owned = self.owned(blocks);
        for event in &events {
            match &**event {
                Event::Chain(ChainEvent::Connected { height, block }) => {
                    self.lost.remove(&block.hash());
                    found.push(Activity::Block {
                        height: *height,
                        is_mined_here: mined.contains(&block.hash()),
                        reward: reward(block.block(), &owned),
                    });
                }
                Event::Chain(ChainEvent::Reorg { fork_height, old_tip, .. }) => {
                    found.extend(self.reorg(*fork_height, *old_tip, stop).map(Activity::Reorg));
                }
                _ => {}
            }
        }
        found.extend(payments);
    }

    /// Returns the operator's addresses among those that the blocks reward.
    fn owned<'a>(&self, blocks: impl IntoIterator<Item = &'a Block>) -> HashSet<PubkeyHash> {
        let coin_type = self.chain.reader().spec().coin_type;
        let paid = blocks.into_iter().flat_map(payouts).map(|(hash, _)| hash).collect();
        let mut owned = self.wallets.owned(coin_type, &paid);
        owned.extend(self.payout);
        owned
    }

    /// Reads the disconnected blocks. Returns `None` if the node stops or its database fails.
    fn reorg(
        &mut self,
        fork_height: u32,
        old_tip: BlockHash,
        stop: &CancellationToken,
    ) -> Option<Reorg> {
        let reader = self.chain.reader();
        let old = reader.header_info(&old_tip)?;
        let disconnected = old.height - fork_height;
        let has_addresses = self.payout.is_some() || !self.wallets.names().is_empty();
        let (mut hash, mut lost) = (old_tip, Vec::new());
        for _ in (0..disconnected).take_while(|_| has_addresses) {
            let block = reader.block(&hash).ok()?.filter(|_| !stop.is_cancelled())?;
            let txid = block.transactions.first()?.txid();
            let amount = reward(&block, &self.owned([&block]));
            if amount > Amount::ZERO && reader.transaction(&txid).ok()?.is_none() {
                lost.push((txid, amount));
                self.lost.extend(self.events.is_some().then_some(hash));
            }
            hash = block.header.prev_block;
        }
        Some(Reorg { fork_height, disconnected, is_invalidated: old.is_invalid, lost })
    }
}

/// The outputs of a block's coinbase.
fn payouts(block: &Block) -> impl Iterator<Item = (PubkeyHash, Amount)> {
    let outputs = block.transactions.iter().take(1).flat_map(|tx| &tx.outputs);
    outputs.filter_map(|it| it.script_pubkey.as_p2pkh().zip(it.value.check().ok()))
}

fn reward(block: &Block, owned: &HashSet<PubkeyHash>) -> Amount {
    let paid = payouts(block).filter(|(hash, _)| owned.contains(hash));
    Amount::checked_sum(paid.map(|(_, value)| value)).unwrap_or(Amount::MAX)
}
