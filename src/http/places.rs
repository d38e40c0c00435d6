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
pub struct Places {
    free: Arc<Semaphore>,
    count: u32,
    patience: Duration,
}

/// One or more permits of a [`PermitPool`], held until dropped or until the work run on them ends.
#[derive(Debug)]
pub struct Place(RefCell<Option<OwnedSemaphorePermit>>);

impl Places {
    /// Creates a pool of `count` permits. A request waits at most `acquire_timeout` for its
    /// permits.
    pub fn new(count: u16, patience: Duration) -> Self {
        Self {
            free: Arc::new(Semaphore::new(count.into())),
            count: count.into(),
            patience,
        }
    }

    /// Acquires one permit, or returns `None` on timeout.
    pub async fn take(&self) -> Option<Place> {
        self.take_many(1).await
    }

    /// Acquires `wanted` permits at once, capped at the size of the pool, or returns `None` on
    /// timeout. Requests are served in FIFO order.
    pub async fn take_many(&self, wanted: u32) -> Option<Place> {
        let permit = Arc::clone(&self.free).acquire_many_owned(wanted.min(self.count));
        let permit = timeout(self.patience, permit).await.ok()?.ok()?;
        Some(Place(RefCell::new(Some(permit))))
    }
}

impl Place {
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
        spawn_blocking(move || work(&self)).await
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
        let free = Arc::clone(permit.semaphore());
        drop(permit);
        let found = wait();
        // The semaphore is never closed.
        let again = Handle::current().block_on(free.acquire_many_owned(count));
        self.0.replace(again.ok());
        found
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::mpsc;

    /// Simulates a client that disconnects while its handler is still running.
    #[tokio::test]
    async fn work_keeps_its_place_when_nobody_waits_for_it() {
        let places = Places::new(1, Duration::from_millis(50));
        let (finish, finished) = mpsc::channel::<()>();
        let place = places.take().await.expect("it is free");
        let work = place.run(move || finished.recv().is_ok());
        let gone = timeout(Duration::from_millis(10), work).await;
        assert!(gone.is_err(), "the work goes on");
        assert!(places.take().await.is_none());
        finish.send(()).expect("the work waits for it");
        let patient = Places {
            patience: Duration::from_secs(20),
            ..places
        };
        assert!(patient.take().await.is_some());
    }

    #[tokio::test]
    async fn work_that_waits_lends_its_place() {
        let places = Places::new(1, Duration::from_secs(20));
        let (finish, finished) = mpsc::channel::<()>();
        let place = places.take().await.expect("it is free");
        let waiting = tokio::spawn(place.run_lending(move |place| {
            let waited = place.lend(|| finished.recv().is_ok());
            (waited, place.0.borrow().is_some())
        }));
        let other = places.take().await.expect("it is lent");
        finish.send(()).expect("the work waits for it");
        drop(other);
        let ended = waiting.await.expect("no panic").expect("no panic");
        assert_eq!(ended, (true, true));
        assert!(places.take().await.is_some(), "and given back");
    }

    #[tokio::test]
    async fn large_work_runs_alone() {
        let places = Places::new(4, Duration::from_millis(20));
        let large = places.take_many(3).await.expect("they are free");
        assert!(places.take_many(3).await.is_none());
        let small = places.take().await.expect("one is left");
        large.shrink(1);
        let others = places.take_many(2).await.expect("it was less than said");
        assert!(places.take().await.is_none());
        drop((large, small, others));
        assert!(places.take_many(u32::MAX).await.is_some(), "all of them");
    }
}
