//! Runs futures without an executor.
//!
//! The code that plays a scenario is async only for the browser. A web worker must not block, so
//! there that code yields whenever it would wait, and is polled again later. Elsewhere it blocks,
//! and finishes in a single poll.

use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::task::{Context, Poll, Waker};

/// Returns to the caller of [`poll`] once.
pub(crate) async fn yield_now() {
    let mut has_yielded = false;
    poll_fn(|_| {
        if has_yielded {
            return Poll::Ready(());
        }
        has_yielded = true;
        Poll::Pending
    })
    .await;
}

/// Runs a future until it yields or ends.
pub fn poll<F: Future + ?Sized>(future: Pin<&mut F>) -> Poll<F::Output> {
    future.poll(&mut Context::from_waker(Waker::noop()))
}

/// Runs a future to its end in one poll. Panics if the future yields.
pub(crate) fn complete<F: Future>(future: F) -> F::Output {
    match poll(pin!(future)) {
        Poll::Ready(output) => output,
        Poll::Pending => unreachable!("a back end that blocks never yields"),
    }
}
