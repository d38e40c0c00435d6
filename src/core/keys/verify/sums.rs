//! Many independent sums of points, computed together in affine coordinates.
//!
//! Each round adds the points of every sum in pairs and shares one inversion among all the slopes.
//! An addition then costs six multiplications instead of eleven.

use super::field::{Element, invert_all};
use super::point::Affine;

/// Puts one point, or its negation, into one sum.
#[derive(Clone, Copy, Default, Debug)]
pub(super) struct Summand {
    sum_index: u32,
    point_index: u32,
    is_negated: bool,
}

impl Summand {
    #[inline]
    pub(super) fn new(sum_index: usize, point_index: usize, is_negated: bool) -> Self {
        let narrow = |index| u32::try_from(index).expect("batches are bounded");
        Self { sum_index: narrow(sum_index), point_index: narrow(point_index), is_negated }
    }

    /// Returns a summand that is not negated.
    #[inline]
    pub(super) fn positive(sum_index: usize, point_index: usize) -> Self {
        Self::new(sum_index, point_index, false)
    }
}

/// Returns `count` sums of `points`, with `None` for infinity. All points must be on the curve.
pub(super) fn sum_all(
    count: usize,
    points: &[Affine],
    summands: &[Summand],
) -> Vec<Option<Affine>> {
    let (sorted, mut lengths) = sort_by_sum(count, summands);
    let mut terms: Vec<_> = sorted
        .iter()
        .map(|summand| points[summand.point_index as usize].negate_if(summand.is_negated))
        .collect();
    while lengths.iter().any(|length| *length > 1) {
        add_pairs(&mut terms, &mut lengths);
    }

    // One term is left of each sum, unless the sum is infinity.
    let mut finite_sums = terms.into_iter();
    lengths.iter().map(|length| if *length == 0 { None } else { finite_sums.next() }).collect()
}

/// Orders the summands by their sum (a counting sort), and returns the number in each sum.
fn sort_by_sum(count: usize, summands: &[Summand]) -> (Vec<Summand>, Vec<usize>) {
    let mut lengths = vec![0; count];
    for summand in summands {
        lengths[summand.sum_index as usize] += 1;
    }
    let mut next_slots = Vec::with_capacity(count);
    let mut total = 0;
    for length in &lengths {
        next_slots.push(total);
        total += length;
    }
    let mut sorted = vec![Summand::default(); total];
    for summand in summands {
        let slot = &mut next_slots[summand.sum_index as usize];
        sorted[*slot] = *summand;
        *slot += 1;
    }
    (sorted, lengths)
}

/// Halves the number of terms in every sum by adding them in pairs. `points` holds the terms of one
/// sum after another, and `lengths` holds the number of terms in each sum.
fn add_pairs(points: &mut Vec<Affine>, lengths: &mut [usize]) {
    let mut inverses = Vec::with_capacity(points.len() / 2);
    let mut start = 0;
    for length in &*lengths {
        let (pairs, _) = points[start..][..*length].as_chunks();
        inverses.extend(pairs.iter().map(|[p, q]| slope_denominator(p, q)));
        start += length;
    }
    invert_all(&mut inverses);

    // Replace each pair by its sum, in place. `written` never overtakes `read`. A pair of opposite
    // points leaves nothing, and an unpaired last term is kept for the next round.
    let mut inverses = inverses.iter();
    let mut read = 0;
    let mut written = 0;
    for length in lengths {
        let first = written;
        for inverse in inverses.by_ref().take(*length / 2) {
            let p = &points[read];
            let q = &points[read + 1];
            read += 2;
            if let Some(numerator) = slope_numerator(p, q) {
                points[written] = p.add_along(q, numerator * *inverse);
                written += 1;
            }
        }
        if *length % 2 == 1 {
            points[written] = points[read];
            read += 1;
            written += 1;
        }
        *length = written - first;
    }
    points.truncate(written);
}

/// The denominator of the chord's slope, or of the tangent's if the x coordinates are equal.
#[inline(always)]
fn slope_denominator(p: &Affine, q: &Affine) -> Element {
    let dx = q.x - p.x;
    if dx.is_zero() { p.y + p.y } else { dx }
}

/// The numerator of the chord's or the tangent's slope, or `None` if the points cancel.
#[inline(always)]
fn slope_numerator(p: &Affine, q: &Affine) -> Option<Element> {
    if p.x != q.x {
        return Some(q.y - p.y);
    }
    let square = p.x.square();
    (p.y == q.y).then_some(square + square + square)
}
