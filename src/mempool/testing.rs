//! Test fixture: a running mempool, for use by any crate's tests.

use std::sync::mpsc::{Sender, channel};
use std::thread;
use std::time::Duration;

use quarry_chain::testing::TestChain;

use super::service::command::Command;
use super::{MempoolHandle, MempoolTask, Policy, spawn};

/// Time allowed for the mempool thread to exit. Only a hang takes this long.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(60);

/// A running mempool that stops on drop. Drop it before its chain.
pub struct Running {
    handle: MempoolHandle,
    task: Option<MempoolTask>,
}

impl Running {
    /// Starts a mempool with the default policy, using the test chain's clock.
    pub fn over(chain: &TestChain) -> Self {
        Self::with_policy(chain, Policy::default())
    }

    /// Starts a mempool with the given policy.
    pub fn with_policy(chain: &TestChain, policy: Policy) -> Self {
        spawn(chain.handle().clone(), policy, chain.as_clock())
            .expect("the mempool thread starts")
            .into()
    }

    pub const fn handle(&self) -> &MempoolHandle {
        &self.handle
    }

    /// Releases the handle and the task. The caller must then join the thread.
    pub fn into_parts(mut self) -> (MempoolHandle, MempoolTask) {
        let task = self.task.take().expect("the task is present until drop");
        (self.handle.clone(), task)
    }
}

impl From<(MempoolHandle, MempoolTask)> for Running {
    fn from((handle, task): (MempoolHandle, MempoolTask)) -> Self {
        Self { handle, task: Some(task) }
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        let Some(task) = self.task.take() else {
            return;
        };
        let handle = self.handle.clone();
        let (sender, receiver) = channel();
        // Join on a helper thread, so that a hang fails the test instead of blocking it.
        thread::spawn(move || {
            handle.stop_blocking();
            drop(sender.send(task.join()));
        });
        let result = receiver.recv_timeout(SHUTDOWN_TIMEOUT);
        assert!(
            matches!(result, Ok(Ok(()))) || thread::panicking(),
            "the mempool did not shut down cleanly: {result:?}"
        );
    }
}

impl MempoolHandle {
    /// Blocks the mempool thread from this call's return until the returned sender is dropped.
    pub fn hold_blocking(&self) -> Sender<()> {
        let (release, released) = channel::<()>();
        let (report_held, held) = channel();
        let query = Command::Query(Box::new(move |_| {
            let _ = report_held.send(());
            // Both a message and a dropped sender release the thread.
            let _ = released.recv();
        }));
        assert!(self.commands.blocking_send(query).is_ok(), "the mempool is running");
        held.recv().expect("the mempool runs the query");
        release
    }

    /// Makes the mempool thread panic, to test panic handling.
    pub async fn panic_on_its_thread(&self) {
        let query = Command::Query(Box::new(|_| panic!("boo in the mempool")));
        let _ = self.commands.send(query).await;
    }
}
