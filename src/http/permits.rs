//! Concurrency limit for blocking request handlers.
//!
//! # Invariants
//! A permit is released when its handler finishes, not when the client disconnects. Clients
//! therefore cannot pile up work by sending requests and disconnecting.

use std::cell::RefCell;
use std::sync::Arc;
use std::time::Duration;

use tokio::runtime::Handle;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::{JoinError, spawn_blocking};
use tokio::time::timeout;

/// A semaphore with an acquisition timeout, which limits one server's concurrent blocking handlers.
#[derive(Debug)]
pub struct PermitPool {
    semaphore: Arc<Semaphore>,
    /// The total number of permits.
    size: u32,
    acquire_timeout: Duration,
}

/// One or more permits of a [`PermitPool`]. They are released on drop, or when the work passed to
/// [`run`](Self::run) finishes. The cell is empty only while [`lend`](Self::lend) waits.
#[derive(Debug)]
pub struct Permit(RefCell<Option<OwnedSemaphorePermit>>);

impl PermitPool {
    /// Creates a pool of `count` permits. A request waits at most `acquire_timeout` for its
    /// permits.
    pub fn new(count: u16, acquire_timeout: Duration) -> Self {
        let semaphore = Arc::new(Semaphore::new(count.into()));
        Self { semaphore, size: count.into(), acquire_timeout }
    }

    /// Acquires one permit, or returns `None` on timeout.
    pub async fn acquire(&self) -> Option<Permit> {
        self.acquire_many(1).await
    }

    /// Acquires `count` permits at once, capped at the size of the pool, or returns `None` on
    /// timeout. Requests are served in FIFO order.
    pub async fn acquire_many(&self, count: u32) -> Option<Permit> {
        let acquire = Arc::clone(&self.semaphore).acquire_many_owned(count.min(self.size));
        // Only the timeout can fail, because the semaphore is never closed.
        let permit = timeout(self.acquire_timeout, acquire).await.ok()?.ok()?;
        Some(Permit(RefCell::new(Some(permit))))
    }
}

impl Permit {
    /// Runs `work` on a blocking thread. Dropping the future neither cancels the work nor releases
    /// the permit.
    ///
    /// # Errors
    /// Fails if `work` panics.
    pub async fn run<T: Send + 'static>(
        self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, JoinError> {
        self.run_lending(|_| work()).await
    }

    /// Like [`run`](Self::run), but passes the permit to `work` so that it can call
    /// [`lend`](Self::lend).
    ///
    /// # Errors
    /// Fails if `work` panics.
    pub async fn run_lending<T: Send + 'static>(
        self,
        work: impl FnOnce(&Self) -> T + Send + 'static,
    ) -> Result<T, JoinError> {
        // Without the box, tokio's task code is compiled again for each route.
        let work: Box<dyn FnOnce() -> T + Send> = Box::new(move || work(&self));
        spawn_blocking(work).await
    }

    /// Releases all permits in excess of `needed`.
    pub fn shrink(&self, needed: u32) {
        if let Some(permit) = self.0.borrow_mut().as_mut() {
            let spare = permit.num_permits().saturating_sub(needed as usize);
            drop(permit.split(spare));
        }
    }

    /// Releases the permit while `wait` runs (in a long poll, for example), then blocks until it is
    /// reacquired. Call this only from work started by [`run_lending`](Self::run_lending).
    pub fn lend<T>(&self, wait: impl FnOnce() -> T) -> T {
        let Some(permit) = self.0.take() else {
            return wait();
        };
        let count = u32::try_from(permit.num_permits()).unwrap_or(u32::MAX);
        let semaphore = Arc::clone(permit.semaphore());
        drop(permit);
        let result = wait();
        // The semaphore is never closed.
        let reacquired = Handle::current().block_on(semaphore.acquire_many_owned(count));
        self.0.replace(reacquired.ok());
        result
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::mpsc;

    /// Simulates a client that disconnects while its handler is still running.
    #[tokio::test]
    async fn permit_is_held_after_client_disconnects() {
        let pool = PermitPool::new(1, Duration::from_millis(50));
        let (finish, finished) = mpsc::channel::<()>();
        let permit = pool.acquire().await.expect("a permit is available");
        let work = permit.run(move || finished.recv().is_ok());
        let gone = timeout(Duration::from_millis(10), work).await;
        assert!(gone.is_err(), "the handler is still running");
        assert!(pool.acquire().await.is_none());
        finish.send(()).expect("the handler is still running");
        let long_timeout = PermitPool { acquire_timeout: Duration::from_secs(20), ..pool };
        assert!(long_timeout.acquire().await.is_some());
    }

    #[tokio::test]
    async fn lend_releases_permit_while_waiting() {
        let pool = PermitPool::new(1, Duration::from_secs(20));
        let (finish, finished) = mpsc::channel::<()>();
        let permit = pool.acquire().await.expect("a permit is available");
        let waiting = tokio::spawn(permit.run_lending(move |permit| {
            let waited = permit.lend(|| finished.recv().is_ok());
            (waited, permit.0.borrow().is_some())
        }));
        let other = pool.acquire().await.expect("the permit was lent");
        finish.send(()).expect("the handler is still running");
        drop(other);
        let ended = waiting.await.expect("no panic").expect("no panic");
        assert_eq!(ended, (true, true));
        assert!(pool.acquire().await.is_some(), "the permit is released afterwards");
    }

    #[tokio::test]
    async fn acquire_many_and_shrink_respect_pool_size() {
        let pool = PermitPool::new(4, Duration::from_millis(20));
        let large = pool.acquire_many(3).await.expect("the permits are available");
        assert!(pool.acquire_many(3).await.is_none());
        let small = pool.acquire().await.expect("one is left");
        large.shrink(1);
        let others = pool.acquire_many(2).await.expect("shrinking released two permits");
        assert!(pool.acquire().await.is_none());
        drop((large, small, others));
        assert!(pool.acquire_many(u32::MAX).await.is_some(), "capped at the pool size");
    }
}
