//! Branch-and-bound search for a changeless coin selection.
//!
//! A change output costs fees now and again when it is spent, and reveals which output is the
//! sender's. A selection that exceeds the target by less than that cost can give the excess to the
//! miner and be no worse. This follows Bitcoin Core's `SelectCoinsBnB` (after M. Erhardt, "An
//! Evaluation of Coin Selection Strategies").

/// Maximum number of search nodes. Small sets are searched exhaustively; for large ones the search
/// stops after a few milliseconds.
const MAX_NODES: u32 = 100_000;

/// Finds a subset of `values` whose sum is in `min..=max`, as close to `min` as the search gets and
/// with no redundant member. `values` must be in descending order. Returns ascending indexes.
pub(super) fn search(values: &[u64], min: u64, max: u64) -> Option<Vec<usize>> {
    // Precompute suffix sums and the position of the next smaller value, so that a node takes
    // constant time even among many equal values, such as block rewards.
    let mut suffix_sums = vec![0; values.len() + 1];
    let mut next_smaller = vec![0; values.len()];
    for (index, value) in values.iter().enumerate().rev() {
        suffix_sums[index] = suffix_sums[index + 1] + value;
        next_smaller[index] =
            if values.get(index + 1) == Some(value) { next_smaller[index + 1] } else { index + 1 };
    }
    let total = suffix_sums[0];
    if total < min || min == 0 {
        return None;
    }

    let mut chosen: Vec<usize> = Vec::new();
    let mut sum = 0_u64;
    let mut next = 0;
    // The lowest sum within the range so far, and the indexes of its values.
    let mut best: Option<(u64, Vec<usize>)> = None;
    for _ in 0..MAX_NODES {
        let is_new_best =
            (min..=max).contains(&sum) && best.as_ref().is_none_or(|(best_sum, _)| sum < *best_sum);
        if is_new_best {
            best = Some((sum, chosen.clone()));
            if sum == min {
                break;
            }
        }
        if sum < min && sum + suffix_sums[next] >= min {
            // Inclusion branch.
            sum += values[next];
            chosen.push(next);
            next += 1;
            continue;
        }
        // Backtrack: exclude the last value included.
        let Some(last) = chosen.pop() else {
            break;
        };
        sum -= values[last];
        // Skip equal values, which would only repeat the same selection.
        next = next_smaller[last];
    }
    let (sum, chosen) = best?;
    Some(remove_redundant(values, chosen, sum, min))
}

/// Removes the values that are not needed to reach `min`, smallest first.
fn remove_redundant(values: &[u64], mut chosen: Vec<usize>, mut sum: u64, min: u64) -> Vec<usize> {
    for index in (0..chosen.len()).rev() {
        let value = values[chosen[index]];
        if sum - value >= min {
            sum -= value;
            chosen.remove(index);
        }
    }
    chosen
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn exact_sums_are_found() {
        assert_eq!(search(&[50, 30, 20, 10], 60, 60), Some(vec![0, 3]));
        assert_eq!(search(&[50, 30, 20, 10], 110, 110), Some(vec![0, 1, 2, 3]));
        assert_eq!(search(&[50, 30, 20, 10], 45, 49), None);
        assert_eq!(search(&[50, 30, 20, 10], 111, 200), None);
        assert_eq!(search(&[], 1, 1), None);
    }

    /// Equal values must not cause an exponential number of equivalent branches.
    #[test]
    fn equal_values_do_not_exhaust_search() {
        let mut values = vec![7; 5_000];
        values.extend([4, 3]);
        assert_eq!(search(&values, 7 * 3_000 + 4, 7 * 3_000 + 4).map(|c| c.len()), Some(3_001));
        assert_eq!(search(&vec![2; 100_000], 3, 3), None);
    }

    proptest! {
        /// On small inputs, the result matches brute force and has no redundant member.
        #[test]
        fn finds_the_best_of_all_subsets(
            values in proptest::collection::vec(1_u64..60, 0..11), min in 1_u64..300, more in 0_u64..20,
        ) {
            let mut values = values;
            values.sort_unstable();
            values.reverse();
            let sum = |mask: u32| -> u64 {
                values.iter().enumerate().filter(|(at, _)| (mask >> at) & 1 == 1).map(|(_, value)| value).sum()
            };
            let best = (0_u32..1 << values.len()).map(sum).filter(|sum| (min..=min + more).contains(sum)).min();
            let found = search(&values, min, min + more);
            let found_sum = found.as_ref().map(|chosen| chosen.iter().map(|at| values[*at]).sum::<u64>());
            prop_assert_eq!(found_sum, best);
            for at in found.iter().flatten() {
                prop_assert!(found_sum.unwrap_or(0) - values[*at] < min);
            }
        }
    }
}
