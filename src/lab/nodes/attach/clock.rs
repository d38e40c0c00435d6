//! The offset of another host's clock, estimated from RPC round trips (Cristian's algorithm).

/// The factor by which an estimate's error bound grows with each later sample, so that the estimate
/// follows a clock that drifts.
const AGEING: f64 = 1.05;

/// How far a node's clock is ahead of the lab's. All values are in seconds.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Clock {
    /// The offset and its error bound.
    best: Option<(f64, f64)>,
}

impl Clock {
    /// Adds a call that was sent and answered at these times of the lab, and in which the node's
    /// clock showed `theirs`.
    pub(crate) fn add(&mut self, sent: f64, theirs: f64, answered: f64) {
        let (offset, error) = (theirs - sent.midpoint(answered), (answered - sent).abs() / 2.0);
        self.best = match self.best {
            // Estimates that exclude each other mean that one of the clocks has been set.
            Some((old, bound)) if bound < error && (old - offset).abs() <= bound + error => {
                Some((old, bound * AGEING))
            }
            _ => Some((offset, error)),
        };
    }

    /// Returns the offset, or 0 if it is within its error bound. Containers on one host share a
    /// clock, and a correction would only add noise.
    pub(crate) fn offset(self) -> f64 {
        let certain = self.best.filter(|(offset, bound)| offset.abs() > *bound);
        certain.map_or(0.0, |(offset, _)| offset)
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
