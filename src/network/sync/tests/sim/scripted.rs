//! Runs one host against peers that only respond. The test sets their chains and behaviour.

use quarry_core::consensus::ChainSpec;
use quarry_core::primitives::{BlockHash, BlockHeader};

use super::chain::{BlockStore, Chain};
use super::host::Host;
use super::links::{Link, Message, Session};
use super::plan::Behaviour;
use super::world::{SimEvent, World};
use crate::sync::{PeerKey, Reconstructing, RequestId, Sync, SyncEvent};
use crate::testing::ms;

fn new_host(number: usize, behaviour: Behaviour, store: &BlockStore) -> Host {
    let mut host = Host::new(number, behaviour, 0, store, Chain::new(store.genesis));
    host.sends_ranges = true;
    host
}

impl World {
    pub(crate) fn scripted(spec: ChainSpec) -> Self {
        let store = BlockStore::new(spec);
        let host = new_host(0, Behaviour::Honest, &store);
        let mut world = Self::of(store, vec![host]);
        world.is_scripted = true;
        world.at(0, SimEvent::Tick(0, 0));
        world
    }

    pub(crate) fn sync(&mut self) -> &mut Sync {
        &mut self.hosts[0].sync
    }

    pub(crate) fn event(&mut self, event: SyncEvent) {
        self.sync_event(0, event);
    }

    /// The number of stored headers, without that of the genesis block.
    pub(crate) fn header_count(&self) -> usize {
        self.hosts[0].chain.header_count() - 1
    }

    pub(crate) fn tip(&self) -> (u32, BlockHash) {
        let tip = self.hosts[0].chain.tip();
        (self.block_store.height(&tip), tip)
    }

    /// Adds blocks directly to the host's chain.
    pub(crate) fn own(&mut self, chain: &[BlockHeader]) {
        self.hosts[0].chain.extend(&mut self.block_store, chain);
        self.dispatch(SimEvent::Snapshot(0, 0));
    }

    /// Simulates `invalidateblock`.
    pub(crate) fn invalidate(&mut self, hash: BlockHash) {
        let Host { chain, sync, .. } = &mut self.hosts[0];
        chain.invalidate(&self.block_store, hash);
        sync.on_validity_changed(|hash| chain.invalid.contains(hash));
        self.dispatch(SimEvent::Snapshot(0, 0));
    }

    /// Simulates `reconsiderblock` for all invalid blocks.
    pub(crate) fn reconsider(&mut self) {
        self.block_store.invalid_bodies.clear();
        self.hosts[0].chain.invalid.clear();
        self.hosts[0].chain.choose_tips(&self.block_store);
        self.sync().on_validity_changed(|_| false);
        self.dispatch(SimEvent::Snapshot(0, 0));
    }

    pub(crate) fn set_reconstructions(&mut self, list: Vec<Reconstructing>) {
        let actions = self.hosts[0].sync.set_reconstructions(ms(self.now), list);
        self.execute_all(0, actions);
    }

    /// Adds a peer. Peers are numbered from 1, and a peer's key is its host number.
    pub(crate) fn connect(&mut self, chain: &[BlockHeader], behaviour: Behaviour) -> PeerKey {
        let number = self.hosts.len();
        let keys = [PeerKey(number as u64); 2];
        self.hosts.push(new_host(number, behaviour, &self.block_store));
        self.hosts[0].peers.insert(keys[0], self.links.len());
        self.links.push(Link {
            ends: [0, number],
            session: Some(Session { number: 0, keys }),
            ..Link::default()
        });
        self.set_chain(keys[0], chain);
        keys[0]
    }

    pub(crate) fn disconnect(&mut self, peer: PeerKey) {
        self.in_flight.retain(|_, to| *to != peer);
        self.close(self.hosts[0].peers[&peer]);
        self.run(self.now);
    }

    pub(crate) fn peer(&mut self, peer: PeerKey) -> &mut Host {
        &mut self.hosts[peer.0 as usize]
    }

    /// Replaces a peer's chain, and delivers its new status.
    pub(crate) fn set_chain(&mut self, peer: PeerKey, chain: &[BlockHeader]) {
        self.set_chain_silently(peer, chain);
        let status = self.hosts[peer.0 as usize].advertised_status(&self.block_store);
        self.event(SyncEvent::PeerStatus { peer, status });
    }

    pub(crate) fn set_chain_silently(&mut self, peer: PeerKey, headers: &[BlockHeader]) {
        let mut chain = Chain::new(self.block_store.genesis);
        chain.extend(&mut self.block_store, headers);
        self.peer(peer).chain = chain;
    }

    /// Builds the response at once, and delivers it after the peer's delay. Returns whether there is one.
    pub(crate) fn request_from_script(
        &mut self,
        peer: PeerKey,
        id: RequestId,
        request: Message,
    ) -> bool {
        self.in_flight.insert(id, peer);
        self.report.max_requests = self.report.max_requests.max(self.in_flight.len());
        if let Message::GetBlocks { hashes, .. } = &request {
            *self.requested.entry(peer).or_default() += hashes.len();
        }
        let Some(message) = self.respond(peer.0 as usize, request) else {
            return false;
        };
        let (link, delay) = (self.hosts[0].peers[&peer], self.peer(peer).delay);
        let delivery = SimEvent::Deliver { link, session: 0, to: 0, message };
        self.after(delay, delivery);
        true
    }
}
