//! Many independent sums of points, computed together in affine coordinates.
//!
//! Each round adds the points of every sum in pairs and shares one inversion among all the slopes.
//! An addition then costs six multiplications instead of eleven.

use super::field::{Element, invert_all};
use super::point::Affine;

/// Puts one point, or its negation, into one sum.
#[derive(Clone, Copy, Default, Debug)]
pub(super) struct Summand {
    sum: u32,
    point: u32,
    is_negated: bool,
}

impl Summand {
    #[inline]
    pub(super) fn new(sum: usize, point: usize, is_negated: bool) -> Self {
        let narrow = |index| u32::try_from(index).expect("batches are bounded");
        Self { sum: narrow(sum), point: narrow(point), is_negated }
    }
}

/// Returns `count` sums of `points`, with `None` for infinity. All points must be on the curve.
pub(super) fn sum_all(
    count: usize,
    points: &[Affine],
    summands: &[Summand],
) -> Vec<Option<Affine>> {
    let (sorted, mut lengths) = sort(count, summands);
    let fetch = |summand: &Summand| points[summand.point as usize].negate_if(summand.is_negated);
    let mut points: Vec<_> = sorted.iter().map(fetch).collect();
    while lengths.iter().any(|length| *length > 1) {
        add_pairs(&mut points, &mut lengths);
    }
    let mut points = points.into_iter();
    let take = |length: &usize| if *length == 0 { None } else { points.next() };
    lengths.iter().map(take).collect()
}

/// Orders the summands by their sum (a counting sort), and returns the number in each sum.
fn sort(count: usize, summands: &[Summand]) -> (Vec<Summand>, Vec<usize>) {
    let mut lengths = vec![0; count];
    for summand in summands {
        lengths[summand.sum as usize] += 1;
    }
    let mut next = Vec::with_capacity(count);
    let mut total = 0;
    for length in &lengths {
        next.push(total);
        total += length;
    }
    let mut sorted = vec![Summand::default(); total];
    for summand in summands {
        let slot = &mut next[summand.sum as usize];
        sorted[*slot] = *summand;
        *slot += 1;
    }
    (sorted, lengths)
}

/// Halves every sum. `points` holds the sums one after another, and `lengths` delimits them.
fn add_pairs(points: &mut Vec<Affine>, lengths: &mut [usize]) {
    let mut inverses = Vec::with_capacity(points.len() / 2);
    let mut start = 0;
    for length in &*lengths {
        let (pairs, _) = points[start..][..*length].as_chunks();
        inverses.extend(pairs.iter().map(|[p, q]| slope_denominator(p, q)));
        start += length;
    }
    invert_all(&mut inverses);

    let mut inverses = inverses.iter();
    let (mut read, mut written) = (0, 0);
    for length in lengths {
        let first = written;
        for inverse in inverses.by_ref().take(*length / 2) {
            let (p, q) = (&points[read], &points[read + 1]);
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

/// The matching numerator, or `None` if the points cancel.
#[inline(always)]
fn slope_numerator(p: &Affine, q: &Affine) -> Option<Element> {
    if p.x != q.x {
        return Some(q.y - p.y);
    }
    let square = p.x.square();
    (p.y == q.y).then_some(square + square + square)
}
