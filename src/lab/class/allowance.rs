//! How many requests one student may make, so that no student can slow the others down.

use std::sync::Arc;
use std::time::Duration;

use quarry_core::util::TokenBucket;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::rejection::{Reason, Rejection};

/// A page makes about two requests per second, and more when blocks or payments arrive.
const REQUESTS: (u64, Duration) = (40, Duration::from_secs(4));
/// Each payment costs every node a signature check.
const ACTIONS: (u64, Duration) = (10, Duration::from_secs(10));
/// A page has at most three requests in flight, and a reload leaves one behind.
const CONCURRENT: usize = 6;

pub(super) struct Allowance {
    requests: TokenBucket,
    actions: TokenBucket,
    in_flight: Arc<Semaphore>,
}

impl Default for Allowance {
    fn default() -> Self {
        Self {
            requests: TokenBucket::new(REQUESTS.0, REQUESTS.1),
            actions: TokenBucket::new(ACTIONS.0, ACTIONS.1),
            in_flight: Arc::new(Semaphore::new(CONCURRENT)),
        }
    }
}

impl Allowance {
    /// Returns a permit that the request holds until it has ended.
    pub(super) fn request(&mut self, now: Duration) -> Result<OwnedSemaphorePermit, Rejection> {
        let permit = Arc::clone(&self.in_flight).try_acquire_owned().ok();
        (permit.filter(|_| self.requests.try_acquire(now, 1)))
            .ok_or_else(|| Reason::TooFast.because("That was too fast. Try again in a moment."))
    }

    pub(super) fn action(&mut self, now: Duration) -> Result<(), Rejection> {
        let message = "You can do that about once a second. Try again in a moment.";
        (self.actions.try_acquire(now, 1).then_some(()))
            .ok_or_else(|| Reason::TooFast.because(message))
    }
}
