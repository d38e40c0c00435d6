//! Cluster linearization: splits clusters of related transactions into chunks of decreasing fee
//! rate, and fills a block with chunks.

use std::cmp::Reverse;

use super::closure;
use super::items::{Capacity, Item};
use crate::mempool::rate::FeeRate;

/// Work budget of [`closure`] per template, a few milliseconds. Once it is spent, the remaining
/// clusters keep their window order.
const WORK_BUDGET: u32 = 20_000;

/// Transactions selected as a unit: no subset that could be mined alone has a higher fee rate.
pub(super) struct Chunk {
    /// Window indexes, parents before children.
    pub(super) items: Vec<usize>,
    pub(super) fee: i128,
    pub(super) cost: u64,
    pub(super) bytes: u64,
    pub(super) sigops: u64,
}

impl Chunk {
    fn new(chosen: Vec<usize>, items: &[Item<'_>]) -> Self {
        let mut chunk = Self {
            items: Vec::new(),
            fee: 0,
            cost: 0,
            bytes: 0,
            sigops: 0,
        };
        for item in &chosen {
            let item = &items[*item];
            chunk.fee += item.fee;
            chunk.cost += item.cost;
            chunk.bytes += item.entry.own.size;
            chunk.sigops += item.entry.own.sigops;
        }
        chunk.items = chosen;
        chunk
    }

    fn rate(&self) -> FeeRate {
        FeeRate::new(self.fee, self.cost)
    }

    fn append(&mut self, next: Self) {
        self.items.extend(next.items);
        self.fee += next.fee;
        self.cost += next.cost;
        self.bytes += next.bytes;
        self.sigops += next.sigops;
    }
}

/// Groups all items into chunks, highest fee rate first and parents before children.
pub(super) fn by_rate(items: &[Item<'_>]) -> Vec<Chunk> {
    let mut work = WORK_BUDGET;
    let clusters = clusters(items);
    let mut chunks: Vec<Chunk> = Vec::with_capacity(items.len());
    for cluster in clusters {
        chunks.extend(linearize(cluster, items, &mut work));
    }
    // The sort is stable, so on equal rates a chunk stays after the chunks that hold its ancestors.
    chunks.sort_by_key(|chunk| Reverse(chunk.rate()));
    chunks
}

/// Finds the connected components by union-find. Each is in window order, and they are ordered by
/// their first item.
fn clusters(items: &[Item<'_>]) -> Vec<Vec<usize>> {
    let mut roots: Vec<usize> = (0..items.len()).collect();
    for (index, item) in items.iter().enumerate() {
        for parent in &item.parents {
            let (one, other) = (find_root(&mut roots, index), find_root(&mut roots, *parent));
            roots[one.max(other)] = one.min(other);
        }
    }
    let mut clusters: Vec<Vec<usize>> = vec![Vec::new(); items.len()];
    for index in 0..items.len() {
        clusters[find_root(&mut roots, index)].push(index);
    }
    clusters.retain(|cluster| !cluster.is_empty());
    clusters
}

/// Returns the union-find root of an item: the lowest index known to be in its cluster.
fn find_root(roots: &mut [usize], index: usize) -> usize {
    let mut at = index;
    while roots[at] != at {
        roots[at] = roots[roots[at]];
        at = roots[at];
    }
    at
}

/// Splits a cluster into chunks of non-increasing fee rate. The order matters because chunks are
/// then sorted by fee rate, and ancestors must stay before their descendants.
fn linearize(cluster: Vec<usize>, items: &[Item<'_>], work: &mut u32) -> Vec<Chunk> {
    let has_best_order = cluster.len() > 1
        && cluster.len() <= closure::MAX_ITEMS
        && !is_chain(&cluster, items)
        && *work > 0;
    let sets = if has_best_order {
        closure::best_chunks(&cluster, items, work)
    } else {
        cluster.into_iter().map(|item| vec![item]).collect()
    };
    // Merge each set into its predecessor while it has the higher fee rate, which chunks a given
    // order optimally. The sets from `closure` need this only if the work budget ran out.
    let mut chunks: Vec<Chunk> = Vec::new();
    for set in sets {
        let mut next = Chunk::new(set, items);
        while let Some(before) = chunks.pop() {
            if next.rate() <= before.rate() {
                chunks.push(before);
                break;
            }
            let joined = std::mem::replace(&mut next, before);
            next.append(joined);
        }
        chunks.push(next);
    }
    chunks
}

/// Returns whether the cluster is a simple chain, which has only one valid order.
fn is_chain(cluster: &[usize], items: &[Item<'_>]) -> bool {
    cluster
        .windows(2)
        .all(|pair| items[pair[1]].parents == [pair[0]])
}

pub(super) fn take(chunk: &Chunk, taken: &mut [bool], used: &mut Capacity) {
    for item in &chunk.items {
        taken[*item] = true;
    }
    *used = used.with(chunk.bytes, chunk.sigops);
}

/// Adds each of `chunks`, in order, that still fits and whose parents are already selected.
pub(super) fn fill(
    chunks: &[Chunk],
    items: &[Item<'_>],
    taken: &mut [bool],
    used: &mut Capacity,
    capacity: Capacity,
) {
    for chunk in chunks {
        let fits = used.with(chunk.bytes, chunk.sigops).fits_in(capacity);
        let has_parents = || {
            let mut parents = chunk.items.iter().flat_map(|item| &items[*item].parents);
            parents.all(|parent| taken[*parent] || chunk.items.contains(parent))
        };
        if fits && has_parents() {
            take(chunk, taken, used);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::mempool::Policy;
    use crate::mempool::block_assembly::items::{self, CostModel};
    use crate::mempool::block_assembly::window::window;
    use crate::mempool::tests::model::{COIN_VALUE, Model, initial_coin, make_tx, output};

    /// If the work budget runs out within a cluster, the remainder can have a higher fee rate than
    /// its ancestors. Sorting it ahead of them would make the block invalid.
    ///
    /// ```text
    /// parent (0) ─┬─ child (300)
    ///             ╳
    /// parent (0) ─┴─ child (300)
    /// ```
    #[test]
    fn linearization_is_topological_for_any_work_budget() {
        let mut model = Model::new(Policy::default(), 2);
        let parents = [0, 1].map(|coin| make_tx(&[initial_coin(coin)], &[COIN_VALUE / 2; 2]));
        let children = [0, 1].map(|vout| {
            let coins = parents.each_ref().map(|parent| output(parent, vout));
            make_tx(&coins, &[COIN_VALUE - 300])
        });
        for tx in parents.iter().chain(&children) {
            model.submit(tx).unwrap();
        }
        let window = window(model.pool.graph(), u64::MAX, u64::MAX);
        let whole = Capacity {
            bytes: model.pool.graph().total().size,
            sigops: model.pool.graph().total().sigops,
        };
        let capacity = Capacity {
            bytes: whole.bytes - 1,
            ..whole
        };
        let items = items::of(&window, &CostModel::new(whole, capacity));
        for work in 0..10 {
            let mut left = work;
            let chunks = linearize((0..items.len()).collect(), &items, &mut left);
            assert!(chunks.is_sorted_by_key(|chunk| Reverse(chunk.rate())));
            let order: Vec<usize> = chunks.into_iter().flat_map(|chunk| chunk.items).collect();
            assert_eq!(order.len(), items.len());
            for (index, item) in order.iter().enumerate() {
                let mut parents = items[*item].parents.iter();
                assert!(parents.all(|parent| order[..index].contains(parent)));
            }
        }
    }
}
