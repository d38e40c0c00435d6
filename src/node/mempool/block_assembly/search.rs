//! Branch-and-bound search that reselects the transactions near the cutoff of a full block.

use super::chunks::{Chunk, fill};
use super::closure::{MAX_ITEMS, bits};
use super::items::{Capacity, CostModel, Item};

/// Maximum search nodes to visit, a few milliseconds of work.
const WORK_BUDGET: u32 = 100_000;
/// The search is skipped if it could raise the fees by at most one part in this many.
const MIN_GAIN_DIVISOR: i128 = 2_000;

/// The greedy selection for a full block, and the inputs it was made from.
pub(super) struct GreedySelection<'a> {
    pub(super) items: &'a [Item<'a>],
    pub(super) chunks: &'a [Chunk],
    /// Index of the first chunk that did not fit.
    pub(super) cutoff: usize,
    pub(super) capacity: Capacity,
    pub(super) cost_model: &'a CostModel,
    /// The greedy selection to improve on.
    pub(super) filled: &'a [bool],
    /// The items selected before the cutoff, and the capacity they use.
    pub(super) prefix: (Vec<bool>, Capacity),
}

/// A transaction near the cutoff.
struct Candidate {
    item: usize,
    fee: i128,
    cost: u64,
    used: Capacity,
    /// Bitset of its parents among the earlier candidates.
    parents: u64,
    /// Index of its chunk.
    chunk: usize,
}

struct Search {
    candidates: Vec<Candidate>,
    /// Fee and cost of each chunk.
    chunks: Vec<(i128, i128)>,
    capacity: Capacity,
    /// Upper bound on the cost that the remaining capacity can hold.
    cost: i128,
    work: u32,
    best: (i128, u64),
}

/// A partial selection, in which the candidates up to some index are decided.
#[derive(Clone, Copy, Default)]
struct PartialSelection {
    set: u64,
    used: Capacity,
    cost: i128,
    fee: i128,
    /// Fee and cost selected so far from the chunk being decided.
    open: (i128, i128),
}

/// Returns a selection with higher fees than `greedy.filled`, if the possible gain justifies a
/// search and the search finds one.
pub(super) fn improve(greedy: &GreedySelection<'_>) -> Option<Vec<bool>> {
    let filled = fees(greedy.filled, greedy.items);
    if greedy.fee_upper_bound() - filled <= filled / MIN_GAIN_DIVISOR {
        return None;
    }
    let (first, last) = greedy.search_range();
    let (mut taken, mut used) = greedy.prefix.clone();
    for chunk in &greedy.chunks[first..greedy.cutoff] {
        for item in &chunk.items {
            taken[*item] = false;
        }
        used.bytes -= chunk.bytes;
        used.sigops -= chunk.sigops;
    }
    let mut search = Search::new(greedy, &greedy.chunks[first..last], used, &taken);
    search.decide(0, PartialSelection::default());
    for index in bits(search.best.1) {
        let Candidate {
            item, used: own, ..
        } = &search.candidates[index];
        taken[*item] = true;
        used = used.with(own.bytes, own.sigops);
    }
    // Chunks after the searched range may still fit in the remaining space.
    fill(
        &greedy.chunks[last..],
        greedy.items,
        &mut taken,
        &mut used,
        greedy.capacity,
    );
    (fees(&taken, greedy.items) > filled).then_some(taken)
}

fn fees(taken: &[bool], items: &[Item<'_>]) -> i128 {
    let chosen = taken.iter().zip(items).filter(|(taken, _)| **taken);
    chosen.map(|(_, item)| item.fee).sum()
}

impl GreedySelection<'_> {
    /// Returns an upper bound on the fees of any selection, from the fractional knapsack.
    fn fee_upper_bound(&self) -> i128 {
        let before = &self.chunks[..self.cutoff];
        let fees: i128 = before.iter().map(|chunk| chunk.fee).sum();
        let cost: i128 = before.iter().map(|chunk| i128::from(chunk.cost)).sum();
        bound(
            fees,
            i128::from(self.cost_model.limit) - cost,
            self.chunks[self.cutoff..]
                .iter()
                .map(|chunk| (chunk.fee, chunk.cost.into())),
        )
    }

    /// Returns the range of chunks to search: up to [`MAX_ITEMS`] transactions, about half of them
    /// before the cutoff.
    fn search_range(&self) -> (usize, usize) {
        let mut count = 0;
        let mut first = self.cutoff;
        while first > 0 && count + self.chunks[first - 1].items.len() <= MAX_ITEMS / 2 {
            first -= 1;
            count += self.chunks[first].items.len();
        }
        let mut last = self.cutoff;
        while last < self.chunks.len() && count + self.chunks[last].items.len() <= MAX_ITEMS {
            count += self.chunks[last].items.len();
            last += 1;
        }
        // Extend backwards with any slots left, so that a small window is searched completely.
        while first > 0 && count + self.chunks[first - 1].items.len() <= MAX_ITEMS {
            first -= 1;
            count += self.chunks[first].items.len();
        }
        (first, last)
    }
}

impl Search {
    /// Sets up a search over the items of `chunks`, given that the items in `taken` are selected.
    fn new(greedy: &GreedySelection<'_>, chunks: &[Chunk], used: Capacity, taken: &[bool]) -> Self {
        let mut candidates: Vec<Candidate> = Vec::new();
        for (number, chunk) in chunks.iter().enumerate() {
            for index in &chunk.items {
                let item = &greedy.items[*index];
                let mut parents = 0;
                for parent in item.parents.iter().filter(|parent| !taken[**parent]) {
                    let found = candidates.iter().position(|other| other.item == *parent);
                    // Chunks are in topological order, so an unselected parent is an earlier
                    // candidate.
                    parents |= found.map_or(0, |found| 1_u64 << found);
                }
                candidates.push(Candidate {
                    item: *index,
                    fee: item.fee,
                    cost: item.cost,
                    used: Capacity::default().with(item.entry.own.size, item.entry.own.sigops),
                    parents,
                    chunk: number,
                });
            }
        }
        let taken_cost: i128 = taken
            .iter()
            .zip(greedy.items)
            .filter(|(taken, _)| **taken)
            .map(|(_, item)| i128::from(item.cost))
            .sum();
        Self {
            candidates,
            chunks: chunks
                .iter()
                .map(|chunk| (chunk.fee, chunk.cost.into()))
                .collect(),
            capacity: Capacity {
                bytes: greedy.capacity.bytes - used.bytes,
                sigops: greedy.capacity.sigops - used.sigops,
            },
            cost: i128::from(greedy.cost_model.limit) - taken_cost,
            work: WORK_BUDGET,
            best: (0, 0),
        }
    }

    /// Branches on each candidate from `index` on, trying inclusion before exclusion.
    fn decide(&mut self, index: usize, part: PartialSelection) {
        if part.fee > self.best.0 {
            self.best = (part.fee, part.set);
        }
        if index == self.candidates.len()
            || self.work == 0
            || self.bound(index, &part) <= self.best.0
        {
            return;
        }
        self.work -= 1;
        let candidate = &self.candidates[index];
        let is_new_chunk = index == 0 || self.candidates[index - 1].chunk != candidate.chunk;
        let open = if is_new_chunk { (0, 0) } else { part.open };
        let used = part.used.with(candidate.used.bytes, candidate.used.sigops);
        let fits = used.fits_in(self.capacity) && candidate.parents & !part.set == 0;
        let cost = i128::from(candidate.cost);
        let with = PartialSelection {
            set: part.set | 1 << index,
            used,
            cost: part.cost + cost,
            fee: part.fee + candidate.fee,
            open: (open.0 + candidate.fee, open.1 + cost),
        };
        if fits {
            self.decide(index + 1, with);
        }
        self.decide(index + 1, PartialSelection { open, ..part });
    }

    /// Returns an upper bound on the fees of any selection that extends `part`, which is decided up
    /// to `index`.
    ///
    /// No minable subset of a chunk exceeds the chunk's fee rate. That bound covers the selected
    /// and the undecided items of the current chunk together, so the selected items are also valued
    /// at the chunk's rate.
    fn bound(&self, index: usize, part: &PartialSelection) -> i128 {
        let number = self.candidates[index].chunk;
        let (fee, cost) = self.chunks[number];
        let is_open = index > 0 && self.candidates[index - 1].chunk == number;
        let (taken, rest) = if is_open {
            let rest = self.candidates[index..]
                .iter()
                .take_while(|candidate| candidate.chunk == number)
                .map(|candidate| i128::from(candidate.cost))
                .sum();
            (part.open, rest)
        } else {
            ((0, 0), cost)
        };
        let base = part.fee - taken.0 + share(fee, taken.1, cost);
        let open = (share(fee, rest, cost), rest);
        let later = self.chunks[number + 1..].iter().copied();
        bound(
            base,
            self.cost - part.cost,
            std::iter::once(open).chain(later),
        )
    }
}

/// Returns `fee` × `part` / `whole`, rounded up.
const fn share(fee: i128, part: i128, whole: i128) -> i128 {
    let product = fee * part;
    product.div_euclid(whole) + (product.rem_euclid(whole) != 0) as i128
}

/// Returns `fees` plus the fractional knapsack value of `chunks` (fee and cost, best first) within
/// `capacity`.
fn bound(fees: i128, capacity: i128, chunks: impl Iterator<Item = (i128, i128)>) -> i128 {
    let (mut fees, mut capacity) = (fees, capacity);
    for (fee, cost) in chunks {
        if fee <= 0 {
            break;
        }
        if cost > capacity {
            return fees + share(fee, capacity.max(0), cost);
        }
        fees += fee;
        capacity -= cost;
    }
    fees
}
