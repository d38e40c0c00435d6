//! Limits how fast the class's code can be guessed.
//!
//! The limit covers the whole class, because a proxy can give all clients one address, and a client
//! can forge any header. Right codes wait for their turn too: if they did not, a guesser would take
//! every slow response for a rejection. A wrong code therefore delays the next code, but never causes
//! its rejection.

use std::time::Duration;

use tokio::sync::{Mutex, Semaphore};
use tokio::time::{Instant, sleep_until};

use super::rejection::{Reason, Rejection};

/// The time between a wrong code and the next check. Trying half of all codes then takes 110 days. With
/// a longer pause, a class that has scanned an old QR code would wait longer.
const PAUSE: Duration = Duration::from_millis(100);
/// Maximum codes that wait for their check, each of which holds a connection. This is more than one for
/// each student of the largest class, and bounds the wait to 26 s.
const MAX_WAITING: usize = 256;

/// The queue in which codes are checked.
pub(crate) struct GuessLimit {
    waiting: Semaphore,
    /// The earliest time of the next check. Tokio grants this lock in the order of the requests.
    next_check: Mutex<Instant>,
}

impl GuessLimit {
    pub(super) fn new() -> Self {
        Self { waiting: Semaphore::new(MAX_WAITING), next_check: Mutex::new(Instant::now()) }
    }

    /// Waits for a turn, and then calls `check_code`, which must not block.
    pub(crate) async fn check(
        &self,
        check_code: impl FnOnce() -> Result<(), Rejection>,
    ) -> Result<(), Rejection> {
        let Ok(_waiting) = self.waiting.try_acquire() else {
            let message = "Too many codes are waiting for their check. Try again in a moment.";
            return Err(Reason::TooFast.because(message));
        };
        let mut next_check = self.next_check.lock().await;
        if Instant::now() < *next_check {
            sleep_until(*next_check).await;
        }

        let result = check_code();
        // Store the end of the pause instead of sleeping now, which a disconnect would cancel.
        if matches!(result, Err(Rejection::Class(Reason::WrongCode | Reason::UnknownToken, _))) {
            *next_check = Instant::now() + PAUSE;
        }
        result
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_a_wrong_code_delays_the_next_check() {
        let limit = GuessLimit::new();
        let start = *limit.next_check.lock().await;
        limit.check(|| Ok(())).await.unwrap();
        limit.check(|| Err(Reason::NameTaken.because(""))).await.unwrap_err();
        assert_eq!(*limit.next_check.lock().await, start);

        limit.check(|| Err(Reason::WrongCode.because(""))).await.unwrap_err();
        limit.check(|| Ok(())).await.unwrap();
        assert!(start.elapsed() >= PAUSE);
    }

    #[tokio::test]
    async fn code_is_not_checked_while_the_queue_is_full() {
        let limit = GuessLimit::new();
        let flood: Vec<_> = std::iter::from_fn(|| limit.waiting.try_acquire().ok()).collect();
        assert!(flood.len() > crate::class::MAX_SIZE);
        let rejected = limit.check(|| unreachable!("the queue is full")).await;
        assert!(matches!(rejected, Err(Rejection::Class(Reason::TooFast, _))));
        drop(flood);
        limit.check(|| Ok(())).await.unwrap();
    }
}
