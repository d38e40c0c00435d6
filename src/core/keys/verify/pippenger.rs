//! Multi-scalar multiplication by Pippenger's bucket method, for 128-bit scalars.
//!
//! Each scalar is cut into *windows* of a few bits, and each window is read as a signed digit.
//! Within a window, all points whose digits have the same magnitude are summed in one *bucket*, so
//! that only the bucket has to be multiplied by that magnitude. A *pass* handles several windows
//! together, so that their additions share field inversions.

use std::ops::RangeInclusive;

use super::point::{Affine, Jacobian};
use super::scalar::{SIGNED_BITS, window_digit};
use super::sums::{Summand, sum_all};

/// Number of points up to which several windows share their inversions. More would spill from the
/// second-level cache.
const POINTS_PER_PASS: usize = 8192;

/// The window widths in bits, of which the cheapest is chosen.
const WINDOW_WIDTHS: RangeInclusive<usize> = 2..=13;

/// Returns Σ `scalars[i]` · `points[i]`. All points must be on the curve.
pub(super) fn linear_combination(points: &[Affine], scalars: &[u128]) -> Jacobian {
    // A window costs an addition for each point and about two for each bucket.
    let cost = |width: &usize| SIGNED_BITS.div_ceil(*width) * (points.len() + (1 << width));
    let width = WINDOW_WIDTHS.min_by_key(cost).expect("the range is not empty");
    let window_starts: Vec<_> = (0..SIGNED_BITS).step_by(width).rev().collect();
    // Adding 1 avoids a division by zero, and gives every pass at least one window.
    let windows_per_pass = POINTS_PER_PASS / (points.len() + 1) + 1;

    let mut total = Jacobian::INFINITY;
    for pass in window_starts.chunks(windows_per_pass) {
        let buckets = fill_buckets(points, scalars, pass, width);
        append_windows(&mut total, &buckets, width);
    }
    total
}

/// Number of buckets in a window: one for each magnitude of a digit. Bucket 0 stays empty.
fn bucket_count(width: usize) -> usize {
    (1 << (width - 1)) + 1
}

/// For the window at each of `starts`, sums the points whose digits have the same magnitude.
fn fill_buckets(
    points: &[Affine],
    scalars: &[u128],
    starts: &[usize],
    width: usize,
) -> Vec<Option<Affine>> {
    let mut summands = Vec::with_capacity(starts.len() * points.len());
    for (window, start) in starts.iter().enumerate() {
        for (point_index, scalar) in scalars.iter().enumerate() {
            let digit = window_digit(*scalar, *start, width);
            if digit != 0 {
                let bucket = window * bucket_count(width) + digit.unsigned_abs() as usize;
                summands.push(Summand::new(bucket, point_index, digit < 0));
            }
        }
    }
    sum_all(starts.len() * bucket_count(width), points, &summands)
}

/// For each window, multiplies `total` by 2^`width` and adds Σ magnitude · bucket.
///
/// The usual running sum is sequential and cannot share inversions. Instead the buckets form a grid
/// in which magnitude = row · columns + column. Only the sums of the rows and of the columns then
/// need a weight, which double-and-add applies.
fn append_windows(total: &mut Jacobian, buckets: &[Option<Affine>], width: usize) {
    let columns = 1 << (width / 2);
    let rows = bucket_count(width).div_ceil(columns);
    // A line is a column or a row of the grid. The columns come first.
    let weights: Vec<_> = (0..columns).chain((0..rows).map(|row| row * columns)).collect();

    let mut points = Vec::with_capacity(buckets.len());
    let mut summands = Vec::with_capacity(2 * buckets.len());
    for (window, buckets) in buckets.chunks(bucket_count(width)).enumerate() {
        for (magnitude, bucket) in buckets.iter().enumerate() {
            let Some(point) = bucket else { continue };
            for line in [magnitude % columns, columns + magnitude / columns] {
                summands.push(Summand::positive(window * weights.len() + line, points.len()));
            }
            points.push(*point);
        }
    }
    let windows = buckets.len() / bucket_count(width);
    let line_sums = sum_all(windows * weights.len(), &points, &summands);

    for window_sums in line_sums.chunks(weights.len()) {
        for bit in (0..width).rev() {
            total.double();
            for (line_sum, weight) in window_sums.iter().zip(&weights) {
                if let Some(line_sum) = line_sum
                    && (weight >> bit) & 1 == 1
                {
                    total.add(line_sum);
                }
            }
        }
    }
}
