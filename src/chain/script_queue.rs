//! The script pool's queue, which groups the inputs of consecutive blocks into units of work.
//!
//! A *job* is the script checks of one block. A hint is untrusted data that speeds up the
//! verification of one input's signature. The *source* of hints is the peer that sent them.
//!
//! Signatures verify faster in large batches, so the inputs of small blocks are held back until
//! they fill a unit, the queue is flushed, or someone waits for them. A unit has the hints of one
//! source at most, so that a wrong hint can be attributed.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

use quarry_core::consensus::{full_batch_size, shared_batch_size};

use super::hints::HintSource;

/// Inputs that one thread verifies together. `J` is the job type, one job per block.
pub(super) struct Unit<J> {
    /// The source of the jobs' hints, or `None` if they have no usable hints.
    pub source: Option<HintSource>,
    /// Ranges of the jobs' inputs, none of them empty.
    pub parts: Vec<(Arc<J>, Range<usize>)>,
}

impl<J> Unit<J> {
    const fn empty(source: Option<HintSource>) -> Self {
        Self { source, parts: Vec::new() }
    }

    fn inputs(&self) -> usize {
        self.parts.iter().map(|(_, range)| range.len()).sum()
    }

    /// Whether the unit has hints that are still worth trying.
    pub(super) fn is_hinted(&self) -> bool {
        self.source.as_ref().is_some_and(|source| !source.has_failed())
    }

    fn has_source(&self, source: Option<&HintSource>) -> bool {
        match (&self.source, source) {
            (Some(unit_source), Some(source)) => unit_source.is_same(source),
            (None, None) => true,
            _ => false,
        }
    }

    /// Appends units of exactly `size` inputs to `full`, and returns the remainder, if any.
    fn split(self, size: usize, full: &mut VecDeque<Self>) -> Option<Self> {
        let mut unit = Self::empty(self.source.clone());
        let mut capacity_left = size;
        for (job, mut range) in self.parts {
            while !range.is_empty() {
                let end = range.end.min(range.start + capacity_left);
                unit.parts.push((Arc::clone(&job), range.start..end));
                capacity_left -= end - range.start;
                range.start = end;
                if capacity_left == 0 {
                    let next = Self::empty(self.source.clone());
                    full.push_back(std::mem::replace(&mut unit, next));
                    capacity_left = size;
                }
            }
        }
        (!unit.parts.is_empty()).then_some(unit)
    }
}

/// The units that no thread has claimed yet.
pub(super) struct ScriptQueue<J> {
    /// The number of threads among which a unit is divided when someone waits for it.
    threads: usize,
    /// Units that threads may claim, oldest first.
    ready: VecDeque<Unit<J>>,
    /// Units that are held back until they are full, one per source.
    filling: Vec<Unit<J>>,
}

impl<J> ScriptQueue<J> {
    pub(super) const fn new(threads: usize) -> Self {
        Self { threads, ready: VecDeque::new(), filling: Vec::new() }
    }

    /// Adds a job's inputs, divided among all threads at once.
    pub(super) fn push_now(&mut self, job: &Arc<J>, inputs: usize, source: Option<&HintSource>) {
        self.share(Unit { source: source.cloned(), parts: vec![(Arc::clone(job), 0..inputs)] });
    }

    /// Adds a job's inputs to those held back for `source`, and releases the units that fill up.
    pub(super) fn push_batched(
        &mut self,
        job: &Arc<J>,
        inputs: usize,
        source: Option<&HintSource>,
    ) {
        let held = self.take_filling(|unit| unit.has_source(source));
        let mut unit = held.unwrap_or_else(|| Unit::empty(source.cloned()));
        unit.parts.push((Arc::clone(job), 0..inputs));
        let size = full_batch_size(unit.is_hinted());
        if unit.inputs() < size {
            self.filling.push(unit);
        } else {
            self.filling.extend(unit.split(size, &mut self.ready));
        }
    }

    /// Releases the unit that holds back inputs of `job`, if any, divided among all threads.
    pub(super) fn release(&mut self, job: &Arc<J>) {
        let has_job =
            |unit: &Unit<J>| unit.parts.iter().any(|(part_job, _)| Arc::ptr_eq(part_job, job));
        if let Some(unit) = self.take_filling(has_job) {
            self.share(unit);
        }
    }

    /// Releases all units that are held back. Nobody waits for them yet, so they stay undivided.
    pub(super) fn flush(&mut self) {
        self.ready.extend(self.filling.drain(..));
    }

    /// Drops the unclaimed inputs of `job`.
    pub(super) fn cancel(&mut self, job: &Arc<J>) {
        let keep = |unit: &mut Unit<J>| {
            unit.parts.retain(|(part_job, _)| !Arc::ptr_eq(part_job, job));
            !unit.parts.is_empty()
        };
        self.ready.retain_mut(keep);
        self.filling.retain_mut(keep);
    }

    pub(super) fn has_ready(&self) -> bool {
        !self.ready.is_empty()
    }

    /// Claims the oldest released unit.
    pub(super) fn pop(&mut self) -> Option<Unit<J>> {
        self.ready.pop_front()
    }

    /// Removes and returns the first held-back unit that `matches`.
    fn take_filling(&mut self, matches: impl Fn(&Unit<J>) -> bool) -> Option<Unit<J>> {
        let index = self.filling.iter().position(matches)?;
        Some(self.filling.swap_remove(index))
    }

    /// Releases a unit, divided among all threads.
    fn share(&mut self, unit: Unit<J>) {
        let size = shared_batch_size(unit.inputs(), self.threads, unit.is_hinted());
        let rest = unit.split(size, &mut self.ready);
        self.ready.extend(rest);
    }
}

#[cfg(test)]
mod tests {
    use quarry_core::keys::{HINTED_BATCH, UNHINTED_BATCH};

    use super::*;

    /// Claims all released units and returns their parts as `(job, start, end)`.
    fn drain(queue: &mut ScriptQueue<char>) -> Vec<Vec<(char, usize, usize)>> {
        let part = |(job, range): &(Arc<char>, Range<usize>)| (**job, range.start, range.end);
        let units = std::iter::from_fn(|| queue.pop());
        units.map(|unit| unit.parts.iter().map(part).collect()).collect()
    }

    #[test]
    fn small_blocks_fill_one_unit_per_source() {
        let mut queue = ScriptQueue::new(2);
        let (one, other) = (HintSource::default(), HintSource::default());
        let [a, b, c, d] = ['a', 'b', 'c', 'd'].map(Arc::new);
        queue.push_batched(&a, HINTED_BATCH - 10, Some(&one));
        queue.push_batched(&b, 12, Some(&other));
        queue.push_batched(&c, UNHINTED_BATCH - 1, None);
        assert!(!queue.has_ready());
        queue.push_batched(&d, 15, Some(&one));
        let full = [('a', 0, HINTED_BATCH - 10), ('d', 0, 10)];
        assert_eq!(drain(&mut queue), [full]);
        queue.release(&a);
        assert!(!queue.has_ready());
        queue.release(&d);
        queue.release(&b);
        assert_eq!(drain(&mut queue), [[('d', 10, 15)], [('b', 0, 12)]]);
    }

    #[test]
    fn flushed_inputs_do_not_share_a_unit_with_later_ones() {
        let mut queue = ScriptQueue::new(2);
        let source = HintSource::default();
        let [a, b, c] = ['a', 'b', 'c'].map(Arc::new);
        queue.push_batched(&a, 900, Some(&source));
        queue.push_batched(&b, 70, None);
        queue.flush();
        queue.push_batched(&c, HINTED_BATCH - 1, Some(&source));
        assert_eq!(drain(&mut queue), [[('a', 0, 900)], [('b', 0, 70)]]);
    }

    #[test]
    fn awaited_inputs_are_divided_among_all_threads() {
        let mut queue = ScriptQueue::new(2);
        let source = HintSource::default();
        let [a, b] = ['a', 'b'].map(Arc::new);
        queue.push_now(&a, 101, Some(&source));
        assert_eq!(drain(&mut queue), [[('a', 0, 51)], [('a', 51, 101)]]);
        queue.push_batched(&a, 30, None);
        queue.push_batched(&b, 70, None);
        queue.release(&a);
        let first = vec![('a', 0, 30), ('b', 0, 20)];
        assert_eq!(drain(&mut queue), [first, vec![('b', 20, 70)]]);
    }

    #[test]
    fn queued_hints_of_a_failed_source_are_ignored() {
        let mut queue = ScriptQueue::new(1);
        let source = HintSource::default();
        queue.push_batched(&Arc::new('a'), 2 * HINTED_BATCH, Some(&source));
        assert!(queue.pop().unwrap().is_hinted());
        source.mark_failed();
        assert!(!queue.pop().unwrap().is_hinted());
    }

    #[test]
    fn cancelled_job_leaves_the_queue() {
        let mut queue = ScriptQueue::new(2);
        let [a, b] = ['a', 'b'].map(Arc::new);
        queue.push_batched(&a, 5, None);
        queue.push_batched(&b, 2 * UNHINTED_BATCH, None);
        queue.cancel(&b);
        assert_eq!(Arc::strong_count(&b), 1);
        assert_eq!(drain(&mut queue), [[('a', 0, 5)]]);
    }
}
