//! Collects what the operator of a node wants to know: peers, blocks, wallet payments and reorgs.
//!
//! The operator is the user who runs the node, and owns its wallets and its mining address. A
//! reward is what a block's coinbase pays to the operator.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;

use quarry_chain::ChainHandle;
use quarry_chain::events::{ChainEvent, Event, EventReader};
use quarry_core::primitives::{Amount, Block, BlockHash, PubkeyHash, Txid};
use quarry_core::util::format;
use quarry_network::{NetworkHandle, PeerInfo};
use quarry_wallet::service::WalletService;
use quarry_wallet::service::fate::PaymentEvent;
use tokio::sync::broadcast::error::TryRecvError;
use tokio::sync::broadcast::{Receiver, Sender};
use tokio::task::block_in_place;
use tokio_util::sync::CancellationToken;

use super::event_logger::ReorgNotice;

/// Something that has happened at a node and concerns its operator.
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

/// A chain reorganisation, and what it has cost the operator.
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

/// The event streams that [`ActivityWatch::poll`] reads.
struct Subscriptions {
    node_events: EventReader,
    payments: Receiver<Vec<PaymentEvent>>,
}

/// Reports a node's activity, from the creation of the watch on. It needs a multi-threaded runtime.
pub struct ActivityWatch {
    chain: ChainHandle,
    wallets: WalletService,
    network: NetworkHandle,
    /// The mining address, which need not belong to a wallet.
    payout: Option<PubkeyHash>,
    /// `None` unless a terminal polls the watch, because unread events keep their blocks in memory.
    subscriptions: Option<Subscriptions>,
    /// Reorg notices from the event logger, which `next_reorg` reads.
    notices: Receiver<ReorgNotice>,
    /// Keeps the channel of `notices` open.
    _notice_sender: Sender<ReorgNotice>,
    /// The names of the connected peers, by peer ID.
    peers: BTreeMap<String, String>,
    /// The latest block that this node has mined.
    last_mined: Option<BlockHash>,
    /// The blocks whose rewards the operator has lost in reorgs, unless they have returned.
    lost_blocks: HashSet<BlockHash>,
}

impl ActivityWatch {
    pub(super) fn new(
        chain: ChainHandle,
        wallets: WalletService,
        network: NetworkHandle,
        notices: Sender<ReorgNotice>,
        payout: Option<PubkeyHash>,
        is_polled: bool,
    ) -> Self {
        // The wallets retain their events for the first subscriber. Subscribing even without a
        // terminal releases those events.
        let payments = wallets.subscribe();
        let subscriptions =
            is_polled.then(|| Subscriptions { node_events: chain.subscribe(), payments });
        Self {
            subscriptions,
            notices: notices.subscribe(),
            _notice_sender: notices,
            chain,
            wallets,
            network,
            payout,
            peers: BTreeMap::new(),
            last_mined: None,
            lost_blocks: HashSet::new(),
        }
    }

    /// Returns how many of the rewards that [`Self::poll`] has reported as lost are still lost.
    pub fn lost_rewards(&self) -> usize {
        self.lost_blocks.len()
    }

    /// Waits for a reorg. Returns `None` once the node stops.
    pub async fn next_reorg(&mut self, stop: &CancellationToken) -> Option<Reorg> {
        loop {
            // The channel stays open while `self` exists, so an error means skipped reorgs.
            if let Ok(notice) = stop.run_until_cancelled(self.notices.recv()).await? {
                return block_in_place(|| {
                    self.describe_reorg(notice.fork_height, notice.old_tip, stop)
                });
            }
        }
    }

    /// Returns what has happened since the last call.
    pub async fn poll(&mut self, stop: &CancellationToken) -> Vec<Activity> {
        let events = block_in_place(|| self.read_events(stop));
        // The peers are listed after the events are read, so that a later change of the peers leaves
        // an unread event, which ends `wait`.
        let mut activities = self.peer_changes().await;
        activities.extend(events);
        activities
    }

    /// Waits until [`Self::poll`] may find something.
    pub async fn wait(&mut self) {
        let Some(Subscriptions { node_events, payments }) = &mut self.subscriptions else {
            return std::future::pending().await;
        };
        // Wait on a second receiver, so that the payment that ends the wait stays unread.
        let mut later_payments = payments.resubscribe();
        if payments.is_empty() {
            tokio::select! {
                () = node_events.readable() => {}
                _ = later_payments.recv() => {}
            }
        }
    }

    async fn peer_changes(&mut self) -> Vec<Activity> {
        let peers = self.network.peers().await.into_iter().map(|peer| {
            let name = peer_name(&peer);
            (peer.peer_id, name)
        });
        let before = std::mem::replace(&mut self.peers, peers.collect());

        let mut activities = Vec::new();
        for (id, name) in &before {
            if !self.peers.contains_key(id) {
                activities.push(Activity::Peer { name: name.clone(), has_joined: false });
            }
        }
        for (id, name) in &self.peers {
            if !before.contains_key(id) {
                activities.push(Activity::Peer { name: name.clone(), has_joined: true });
            }
        }
        activities
    }

    /// Converts the pending chain and wallet events into activities. Blocking.
    fn read_events(&mut self, stop: &CancellationToken) -> Vec<Activity> {
        let Some(Subscriptions { node_events, payments }) = &mut self.subscriptions else {
            return Vec::new();
        };
        // Payments are read first and listed last, so that a payment follows its block.
        let payments = read_payments(payments);

        // Stop at the events published so far, so that a busy node cannot keep this loop running.
        let end = self.chain.events().next_number();
        let mut activities = Vec::new();
        let mut mined: HashSet<_> = self.last_mined.into_iter().collect();
        let mut events = Vec::new();
        while node_events.position() < end
            && let Some(next) = node_events.try_next()
        {
            let Ok(published) = next else {
                activities.push(Activity::Skipped);
                continue;
            };
            match *published.event {
                Event::BlockSeen(seen) if seen.mined => {
                    self.last_mined = Some(seen.hash);
                    mined.insert(seen.hash);
                }
                _ => events.push(published.event),
            }
        }

        activities.extend(self.describe_chain_events(&events, &mined, stop));
        activities.extend(payments);
        activities
    }

    /// Describes the connected blocks and the reorgs among `events`. `mined` has the blocks that this
    /// node has mined.
    fn describe_chain_events(
        &mut self,
        events: &[Arc<Event>],
        mined: &HashSet<BlockHash>,
        stop: &CancellationToken,
    ) -> Vec<Activity> {
        let blocks = events.iter().filter_map(|event| match &**event {
            Event::Chain(ChainEvent::Connected { block, .. }) => Some(&**block.block()),
            _ => None,
        });
        // One call for all blocks, because each call locks the wallets.
        let addresses = self.operator_addresses(blocks);

        let mut activities = Vec::new();
        for event in events {
            match &**event {
                Event::Chain(ChainEvent::Connected { height, block }) => {
                    self.lost_blocks.remove(&block.hash());
                    activities.push(Activity::Block {
                        height: *height,
                        is_mined_here: mined.contains(&block.hash()),
                        reward: reward(block.block(), &addresses),
                    });
                }
                Event::Chain(ChainEvent::Reorg { fork_height, old_tip, .. }) => {
                    if let Some(reorg) = self.describe_reorg(*fork_height, *old_tip, stop) {
                        activities.push(Activity::Reorg(reorg));
                    }
                }
                _ => {}
            }
        }
        activities
    }

    /// Returns the operator's addresses among those that the blocks reward.
    fn operator_addresses<'a>(
        &self,
        blocks: impl IntoIterator<Item = &'a Block>,
    ) -> HashSet<PubkeyHash> {
        let coin_type = self.chain.reader().spec().coin_type;
        let paid = blocks.into_iter().flat_map(payouts).map(|(hash, _)| hash).collect();
        let mut owned = self.wallets.owned(coin_type, &paid);
        owned.extend(self.payout);
        owned
    }

    /// Reads the disconnected blocks. Returns `None` if the node stops or its database fails.
    fn describe_reorg(
        &mut self,
        fork_height: u32,
        old_tip: BlockHash,
        stop: &CancellationToken,
    ) -> Option<Reorg> {
        let old = self.chain.reader().header_info(&old_tip)?;
        let disconnected = old.height - fork_height;
        let has_addresses = self.payout.is_some() || !self.wallets.names().is_empty();
        let lost = if has_addresses {
            self.find_lost_rewards(old_tip, disconnected, stop)?
        } else {
            Vec::new()
        };
        Some(Reorg { fork_height, disconnected, is_invalidated: old.is_invalid, lost })
    }

    /// Returns the operator's rewards that the active chain lacks, in the `count` blocks up to
    /// `old_tip`, and records their blocks in `lost_blocks`. Returns `None` if the node stops or a
    /// block cannot be read; the reorg is then not reported.
    fn find_lost_rewards(
        &mut self,
        old_tip: BlockHash,
        count: u32,
        stop: &CancellationToken,
    ) -> Option<Vec<(Txid, Amount)>> {
        let reader = self.chain.reader();
        let mut hash = old_tip;
        let mut lost = Vec::new();
        for _ in 0..count {
            let block = reader.block(&hash).ok().flatten()?;
            if stop.is_cancelled() {
                return None;
            }
            let txid = block.transactions.first()?.txid();
            let amount = reward(&block, &self.operator_addresses([&block]));
            if amount > Amount::ZERO && reader.transaction(&txid).ok()?.is_none() {
                lost.push((txid, amount));
                // Only `poll` removes a block that is connected again. Without polling, the set
                // would only grow.
                if self.subscriptions.is_some() {
                    self.lost_blocks.insert(hash);
                }
            }
            hash = block.header.prev_block;
        }
        Some(lost)
    }
}

/// Names a peer by the end of its ID and its IP address.
fn peer_name(peer: &PeerInfo) -> String {
    let short_id = format::peer_id(&peer.peer_id);
    // The multiaddr starts with /ip4/IP or /ip6/IP.
    let ip = peer.address.split('/').nth(2).unwrap_or_default();
    format!("{short_id} at {ip}")
}

/// Reads the wallets' pending events.
fn read_payments(receiver: &mut Receiver<Vec<PaymentEvent>>) -> Vec<Activity> {
    let mut payments = Vec::new();
    loop {
        match receiver.try_recv() {
            Ok(events) => payments.extend(events.into_iter().map(Activity::Payment)),
            Err(TryRecvError::Lagged(_)) => payments.push(Activity::Skipped),
            Err(TryRecvError::Empty | TryRecvError::Closed) => return payments,
        }
    }
}

/// The outputs of a block's coinbase.
fn payouts(block: &Block) -> impl Iterator<Item = (PubkeyHash, Amount)> {
    let coinbase_outputs = block.transactions.iter().take(1).flat_map(|tx| &tx.outputs);
    coinbase_outputs.filter_map(|output| {
        let recipient = output.script_pubkey.as_p2pkh()?;
        let value = output.value.check().ok()?;
        Some((recipient, value))
    })
}

/// Returns what a block's coinbase pays to `addresses`.
fn reward(block: &Block, addresses: &HashSet<PubkeyHash>) -> Amount {
    let paid = payouts(block).filter(|(hash, _)| addresses.contains(hash));
    Amount::checked_sum(paid.map(|(_, value)| value)).unwrap_or(Amount::MAX)
}
