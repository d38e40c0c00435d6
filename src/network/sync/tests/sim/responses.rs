//! What honest and hostile hosts respond to requests.

use quarry_core::consensus::HeaderChain;
use quarry_core::primitives::{BlockHash, BlockHeader};

use super::super::headers::grow;
use super::chain::Chain;
use super::links::Message;
use super::plan::Behaviour;
use super::world::World;
use crate::sync::RequestId;
use crate::wire::limits::{BLOCKS_SOFT_LIMIT, MAX_HEADERS, MAX_RANGE_BLOCKS, MAX_RANGE_BYTES};

impl World {
    /// Returns `None` if the host lets the request time out.
    pub(crate) fn respond(&mut self, host: usize, message: Message) -> Option<Message> {
        let server = &mut self.hosts[host];
        server.requests += 1;
        let is_limited =
            server.behaviour == Behaviour::RateLimits && server.requests.is_multiple_of(2);
        Some(match message {
            Message::GetHeaders { request, .. } | Message::GetBlocks { request, .. }
                if is_limited =>
            {
                Message::RateLimited(request)
            }
            Message::GetHeaders { request, locator, with_blocks } => {
                assert!(locator.len() <= 64);
                let allows_range = with_blocks || server.behaviour == Behaviour::PushesRanges;
                if allows_range && let Some(range) = self.range_for(host, request, &locator) {
                    return Some(range);
                }
                let headers = self.headers_for(host, locator)?;
                self.hosts[host].headers_sent += headers.len();
                Message::Headers { request, headers }
            }
            Message::GetBlocks { request, hashes } => Message::Blocks {
                request,
                mutated: server.behaviour == Behaviour::Mutates,
                hashes: self.blocks_for(host, hashes)?,
            },
            other => unreachable!("{other:?} is not a request"),
        })
    }

    /// Returns `None` if the host responds with headers instead.
    fn range_for(&self, host: usize, request: RequestId, locator: &[BlockHash]) -> Option<Message> {
        use Behaviour::{Honest, InflatesWork, Mutates, PushesRanges, SendsOnlyRanges};

        let server = &self.hosts[host];
        let is_willing = matches!(
            server.behaviour,
            Honest | InflatesWork | Mutates | PushesRanges | SendsOnlyRanges
        );
        if !server.sends_ranges || !is_willing {
            return None;
        }
        let available = server.chain.blocks_after(&self.block_store, locator);
        let mut bytes = 0;
        let fitting = available.iter().take(MAX_RANGE_BLOCKS).take_while(|hash| {
            bytes += self.block_store.deflated_size(hash);
            bytes <= MAX_RANGE_BYTES as u64
        });
        let hashes: Vec<_> = fitting.copied().collect();
        let has_more = hashes.len() < available.len();
        let is_long_enough = hashes.len() >= if has_more { MAX_HEADERS } else { 1 };
        let mutated = server.behaviour == Mutates;
        is_long_enough.then_some(Message::Range { request, hashes, has_more, mutated })
    }

    fn blocks_for(&self, host: usize, mut hashes: Vec<BlockHash>) -> Option<Vec<BlockHash>> {
        assert!((1..=256).contains(&hashes.len()));
        let server = &self.hosts[host];
        hashes.retain(|hash| server.chain.has_body(hash));
        match server.behaviour {
            Behaviour::Silent | Behaviour::Withholds | Behaviour::Floods => return None,
            Behaviour::SendsNoBlocks | Behaviour::SendsOnlyRanges | Behaviour::Branches => {
                hashes.clear()
            }
            Behaviour::SkipsFirstBlock => _ = hashes.remove(0),
            Behaviour::Unsolicited => hashes.push(self.block_store.genesis),
            _ => {}
        }
        let mut bytes = 0;
        let within_limit = hashes.into_iter().take_while(|hash| {
            let is_within_limit = bytes <= BLOCKS_SOFT_LIMIT as u64;
            bytes += self.block_store.get(hash).bytes;
            is_within_limit
        });
        Some(within_limit.take(server.max_blocks).collect())
    }

    fn headers_for(
        &mut self,
        host: usize,
        mut locator: Vec<BlockHash>,
    ) -> Option<Vec<BlockHeader>> {
        let (server, store) = (&mut self.hosts[host], &mut self.block_store);
        let height = store.height(&server.chain.tip());
        let mut new_chain = |tag, length| {
            let mut start = HeaderChain::from_genesis(&store.spec);
            let headers = grow(&store.spec, &mut start, tag, 10, length);
            let mut chain = Chain::new(store.genesis);
            chain.extend(store, &headers);
            chain
        };
        match server.behaviour {
            Behaviour::Silent => return None,
            Behaviour::Floods => return Some(self.fake_headers(host)),
            Behaviour::Branches => server.chain = new_chain(server.requests, 2_000),
            Behaviour::SwitchesChain if server.requests == 3 => {
                server.chain = new_chain(99, height as usize)
            }
            Behaviour::IgnoresLocator => locator = vec![server.chain.active_at(height - 10)],
            _ => {}
        }
        let mut headers = server.chain.headers_after(store, &locator);
        if server.behaviour == Behaviour::Discontinuous && headers.len() > 2 {
            headers.swap(0, 1);
        }
        Some(headers)
    }

    /// Returns the headers of one of five fabricated branches that fork at genesis.
    fn fake_headers(&mut self, host: usize) -> Vec<BlockHeader> {
        if self.hosts[host].fake_tips.len() < 5 {
            let mut last = self.block_store.genesis;
            let salt = self.rng.next();
            for height in 0..self.rng.between(50, 2_000) {
                last = self.block_store.mine(&last, 1_600_000_000 + height, salt, 300);
            }
            self.hosts[host].fake_tips.push(last);
        }
        let flooder = &mut self.hosts[host];
        flooder.floods += 1;
        let mut at = flooder.fake_tips[flooder.floods % flooder.fake_tips.len()];
        let mut headers = Vec::new();
        while at != self.block_store.genesis {
            let header = self.block_store.get(&at).header;
            headers.push(header);
            at = header.prev_block;
        }
        headers.reverse();
        headers
    }
}
