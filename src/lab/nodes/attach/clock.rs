//! The offset of another host's clock, estimated from RPC round trips (Cristian's algorithm).

/// The factor by which an estimate's error bound grows with each later sample, so that the estimate
/// follows a clock that drifts.
const AGEING: f64 = 1.05;

/// The true offset lies within `error_bound` of `offset`. Both are in seconds.
#[derive(Debug, Clone, Copy)]
struct Estimate {
    offset: f64,
    error_bound: f64,
}

impl Estimate {
    /// Returns true if one offset can lie within the bounds of both estimates.
    fn overlaps(self, other: Self) -> bool {
        (self.offset - other.offset).abs() <= self.error_bound + other.error_bound
    }
}

/// How far a node's clock is ahead of the lab's. All values are in seconds.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Clock {
    best: Option<Estimate>,
}

impl Clock {
    /// Adds the round trip of one call. `sent` and `received` are times of the lab's clock, and
    /// `node_time` is the time in the node's response.
    pub(crate) fn add(&mut self, sent: f64, node_time: f64, received: f64) {
        let sample = Estimate {
            offset: node_time - sent.midpoint(received),
            error_bound: (received - sent).abs() / 2.0,
        };
        match &mut self.best {
            // Estimates that do not overlap mean that one of the clocks has been set.
            Some(best) if best.error_bound < sample.error_bound && best.overlaps(sample) => {
                best.error_bound *= AGEING;
            }
            _ => self.best = Some(sample),
        }
    }

    /// Returns the offset, or 0 if it is within its error bound. Containers on one host share a
    /// clock, and a correction would only add noise.
    pub(crate) fn offset(self) -> f64 {
        match self.best {
            Some(Estimate { offset, error_bound }) if offset.abs() > error_bound => offset,
            _ => 0.0,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shortest_round_trip_decides_until_a_clock_is_set() {
        let mut clock = Clock::default();
        clock.add(0.0, 13.5, 4.0);
        assert_eq!(clock.offset(), 11.5);
        clock.add(5.0, 15.25, 5.5);
        clock.add(6.0, 16.5, 10.0);
        assert_eq!(clock.offset(), 10.0);
        clock.add(20.0, 18.0, 22.0);
        assert_eq!(clock.offset(), -3.0);
    }

    #[test]
    fn shared_clock_is_not_corrected() {
        let mut clock = Clock::default();
        clock.add(1.0, 1.875, 2.0);
        assert_eq!(clock.offset(), 0.0);
    }
}
