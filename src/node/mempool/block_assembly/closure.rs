//! Optimal linearization of a small cluster, by repeatedly finding its ancestor-closed subset with
//! the highest fee rate.
//!
//! For a fee rate r, give each transaction the weight fee − r × cost. The subset that beats r by
//! the most is then a maximum-weight closure, which a minimum cut finds (Picard 1976). Repeating
//! with the fee rate of that subset converges on the highest rate in a few steps (Dinkelbach 1967).

use super::items::Item;
use crate::mempool::rate::FeeRate;

/// Maximum cluster size for optimal linearization. Subsets are stored as `u64` bitsets.
pub(super) const MAX_ITEMS: usize = 64;

/// A cluster whose items are indexed from 0.
struct Cluster {
    fees: Vec<i128>,
    costs: Vec<i128>,
    /// For each item, the bitset of itself and its ancestors.
    ancestors: Vec<u64>,
}

/// Splits `cluster`, which must be topologically sorted, into chunks of decreasing fee rate, each
/// in window order. If the `work` budget runs out, the best sets found so far are used, and a later
/// set may then have a higher fee rate than an earlier one.
pub(super) fn best_chunks(
    cluster: &[usize],
    items: &[Item<'_>],
    work: &mut u32,
) -> Vec<Vec<usize>> {
    let mut ancestors = Vec::with_capacity(cluster.len());
    for (index, item) in cluster.iter().enumerate() {
        let mut needed = 1_u64 << index;
        for parent in &items[*item].parents {
            // The cluster is sorted by window index and contains every parent.
            if let Ok(parent) = cluster.binary_search(parent) {
                needed |= ancestors[parent];
            }
        }
        ancestors.push(needed);
    }
    let numbers = Cluster {
        fees: cluster.iter().map(|item| items[*item].fee).collect(),
        costs: cluster
            .iter()
            .map(|item| items[*item].cost.into())
            .collect(),
        ancestors,
    };
    let mut left = u64::MAX >> (MAX_ITEMS - cluster.len());
    let mut chunks = Vec::new();
    while left != 0 {
        let best = numbers.highest_rate(left, work);
        chunks.push(bits(best).map(|index| cluster[index]).collect());
        left &= !best;
    }
    chunks
}

impl Cluster {
    fn sums(&self, set: u64) -> (i128, i128) {
        bits(set).fold((0, 0), |(fee, cost), index| {
            (fee + self.fees[index], cost + self.costs[index])
        })
    }

    /// Returns the non-empty, ancestor-closed subset of `left` with the highest fee rate.
    fn highest_rate(&self, left: u64, work: &mut u32) -> u64 {
        let packages = bits(left).map(|index| self.ancestors[index] & left);
        let by_rate = |set: &u64| {
            let (fee, cost) = self.sums(*set);
            FeeRate::new(fee, u64::try_from(cost).unwrap_or(u64::MAX))
        };
        let mut best = packages.max_by_key(by_rate).unwrap_or(left);
        loop {
            let (fee, cost) = self.sums(best);
            let weights: Vec<i128> = (0..self.fees.len())
                .map(|index| self.fees[index] * cost - fee * self.costs[index])
                .collect();
            match self.max_weight_closure(&weights, left, work) {
                Some(better) => best = better,
                None => return best,
            }
        }
    }

    /// Returns the maximum-weight ancestor-closed subset of `left`, if its weight is positive.
    ///
    /// Computes a maximum flow from positive-weight items to their negative-weight ancestors. The
    /// result is the positive-weight items still reachable in the residual graph, with their
    /// ancestors.
    fn max_weight_closure(&self, weights: &[i128], left: u64, work: &mut u32) -> Option<u64> {
        let mut flow = Flow::new(weights, left, &self.ancestors);
        while let Some(path) = flow.augmenting_path() {
            flow.augment(&path);
            *work = work.checked_sub(1)?;
        }
        let sources = flow.reached & flow.sources;
        let set = bits(sources).fold(0, |set, index| set | self.ancestors[index] & left);
        (set != 0).then_some(set)
    }
}

/// A bipartite flow from positive-weight items (sources) to their negative-weight ancestors
/// (sinks).
struct Flow {
    /// Bitset of the items with positive weight.
    sources: u64,
    /// Remaining supply of each source, or remaining capacity of each sink.
    rest: Vec<i128>,
    /// For each source, the bitset of its sinks.
    sinks: Vec<u64>,
    /// Flow from each source to each sink.
    sent: Vec<Vec<i128>>,
    /// For each sink, the bitset of sources that send flow to it.
    senders: Vec<u64>,
    /// Bitset of the items visited by the last search for an augmenting path.
    reached: u64,
}

impl Flow {
    fn new(weights: &[i128], left: u64, ancestors: &[u64]) -> Self {
        let select = |condition: &dyn Fn(i128) -> bool| {
            bits(left)
                .filter(|index| condition(weights[*index]))
                .fold(0, |set, index| set | 1 << index)
        };
        let sources: u64 = select(&|weight| weight > 0);
        let below: u64 = select(&|weight| weight < 0);
        Self {
            sources,
            rest: weights.iter().map(|weight| weight.abs()).collect(),
            sinks: ancestors.iter().map(|needed| needed & below).collect(),
            sent: vec![vec![0; weights.len()]; weights.len()],
            senders: vec![0; weights.len()],
            reached: 0,
        }
    }

    /// Finds an augmenting path by breadth-first search. It alternates between sources and sinks,
    /// from a source with supply left to a sink with capacity left.
    fn augmenting_path(&mut self) -> Option<Vec<usize>> {
        let with_supply = bits(self.sources).filter(|index| self.rest[*index] > 0);
        let mut queue: Vec<usize> = with_supply.collect();
        let mut from = vec![usize::MAX; self.rest.len()];
        self.reached = queue.iter().fold(0, |set, index| set | 1 << index);
        let mut at = 0;
        while let Some(index) = queue.get(at).copied() {
            at += 1;
            let is_source = self.sources >> index & 1 == 1;
            if !is_source && self.rest[index] > 0 {
                let mut path = vec![index];
                let mut back = from[index];
                while back != usize::MAX {
                    path.push(back);
                    back = from[back];
                }
                path.reverse();
                return Some(path);
            }
            let next = if is_source {
                self.sinks[index]
            } else {
                self.senders[index]
            };
            for next in bits(next & !self.reached) {
                from[next] = index;
                queue.push(next);
            }
            self.reached |= next;
        }
        None
    }

    /// Augments the flow along `path` by its bottleneck capacity.
    fn augment(&mut self, path: &[usize]) {
        let (first, last) = (path[0], path[path.len() - 1]);
        let steps = path.windows(2);
        // A step from a sink to a source cancels flow on that edge.
        let most = steps
            .clone()
            .filter(|step| self.sources >> step[0] & 1 == 0)
            .map(|step| self.sent[step[1]][step[0]])
            .fold(self.rest[first].min(self.rest[last]), i128::min);
        for step in steps {
            if self.sources >> step[0] & 1 == 1 {
                self.sent[step[0]][step[1]] += most;
                self.senders[step[1]] |= 1 << step[0];
            } else {
                let sent = &mut self.sent[step[1]][step[0]];
                *sent -= most;
                if *sent == 0 {
                    self.senders[step[0]] &= !(1 << step[1]);
                }
            }
        }
        self.rest[first] -= most;
        self.rest[last] -= most;
    }
}

/// Iterates over the indexes of the set bits, lowest first.
pub(super) fn bits(mut set: u64) -> impl Iterator<Item = usize> {
    std::iter::from_fn(move || {
        let index = set.trailing_zeros();
        set &= set.wrapping_sub(1);
        (index < u64::BITS).then_some(index as usize)
    })
}
