//! Filters out short-lived conditions. A *condition* is a problem that a node reports about itself,
//! and its *onset* is the time at which the lab first saw it.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use quarry_sim::model::condition::NodeCondition;

/// A shorter condition is not logged, so that an ordinary start or reconnection shows none.
const MIN_AGE: Duration = Duration::from_millis(1500);

/// The onsets of one node's present conditions.
#[derive(Default)]
pub(super) struct Onsets {
    /// When the lab first saw each of a node's present conditions, by name.
    first_seen: HashMap<String, Instant>,
}

impl Onsets {
    /// Records the present conditions, and keeps those that have lasted.
    pub(super) fn retain_lasting(&mut self, conditions: &mut Vec<NodeCondition>, now: Instant) {
        self.first_seen
            .retain(|name, _| conditions.iter().any(|condition| condition.name == *name));
        conditions.retain(|condition| {
            let onset = *self.first_seen.entry(condition.name.clone()).or_insert(now);
            now - onset >= MIN_AGE
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn condition_is_logged_from_its_second_round_until_its_last() {
        let (mut onsets, begin) = (Onsets::default(), Instant::now());
        let rounds = [true, false, true, true, true, false, true];
        let logged = (0..).zip(rounds).map(|(round, is_behind)| {
            let mut conditions = Vec::from_iter(is_behind.then(|| NodeCondition {
                name: "behind".to_owned(),
                cause: format!("at block {round}"),
                remedy: String::new(),
                blocking: false,
            }));
            onsets.retain_lasting(&mut conditions, begin + Duration::from_secs(2) * round);
            conditions.len()
        });
        assert_eq!(logged.collect::<Vec<_>>(), [0, 0, 0, 1, 1, 0, 0]);
    }
}
