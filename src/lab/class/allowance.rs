//! How many requests one student may make, so that no student can slow the others down.

use std::sync::Arc;
use std::time::Duration;

use quarry_core::util::TokenBucket;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::rejection::{Reason, Rejection};

/// Maximum requests within [`REQUEST_PERIOD`]. A page makes about two per second, and more when blocks
/// or payments arrive.
const REQUESTS: u64 = 40;
const REQUEST_PERIOD: Duration = Duration::from_secs(4);
/// Maximum actions within [`ACTION_PERIOD`]. Each payment costs every node a signature check.
const ACTIONS: u64 = 10;
const ACTION_PERIOD: Duration = Duration::from_secs(10);
/// Maximum requests in flight. A page has at most three, and a reload leaves one behind.
const CONCURRENT: usize = 6;

/// The rate limits of one student. An action, such as a payment, also counts as a request.
pub(super) struct Allowance {
    requests: TokenBucket,
    actions: TokenBucket,
    in_flight: Arc<Semaphore>,
}

impl Default for Allowance {
    fn default() -> Self {
        Self {
            requests: TokenBucket::new(REQUESTS, REQUEST_PERIOD),
            actions: TokenBucket::new(ACTIONS, ACTION_PERIOD),
            in_flight: Arc::new(Semaphore::new(CONCURRENT)),
        }
    }
}

impl Allowance {
    /// Counts a request, or fails if the student has made too many. Returns a permit that the
    /// request must hold until it has ended.
    pub(super) fn request(&mut self, now: Duration) -> Result<OwnedSemaphorePermit, Rejection> {
        if let Ok(permit) = Arc::clone(&self.in_flight).try_acquire_owned()
            && self.requests.try_acquire(now, 1)
        {
            return Ok(permit);
        }
        Err(Reason::TooFast.because("That was too fast. Try again in a moment."))
    }

    /// Counts an action, or fails if the student has sent too many.
    pub(super) fn action(&mut self, now: Duration) -> Result<(), Rejection> {
        if self.actions.try_acquire(now, 1) {
            return Ok(());
        }
        Err(Reason::TooFast.because("You can do that about once a second. Try again in a moment."))
    }
}
