//! Supervision of the node's named tasks and threads.
//!
//! The node shuts down if any task returns an error, panics or exits early. [`Tasks::next`] reports
//! each exit with the task's name.

use std::any::Any;
use std::collections::HashMap;
use std::error::Error;
use std::future::Future;

use futures::future::BoxFuture;
use tokio::task::{Id, JoinError, JoinSet, spawn_blocking};

/// The error of a task. It keeps its type, so that callers can classify it.
pub(super) type TaskError = Box<dyn Error + Send + Sync>;

/// The outcome of a task that has exited.
#[derive(Debug)]
pub(super) struct TaskExit {
    pub(super) name: &'static str,
    /// The task's result. A panic is converted to an error.
    pub(super) result: Result<(), TaskError>,
}

/// The running async tasks, and those that join OS threads.
#[derive(Debug, Default)]
pub(super) struct Tasks {
    set: JoinSet<Result<(), TaskError>>,
    names: HashMap<Id, &'static str>,
    /// The name of the task into which a test injects a panic.
    #[cfg(test)]
    panic_target: tokio::sync::watch::Sender<&'static str>,
}

impl Tasks {
    /// Spawns and supervises `task`, which may also be the join handle of a running task.
    pub(super) fn spawn<E: Into<TaskError>>(
        &mut self,
        name: &'static str,
        task: impl Future<Output = Result<(), E>> + Send + 'static,
    ) {
        let task = async move { task.await.map_err(Into::into) };
        #[cfg(test)]
        let task = with_panic_injection(name, self.panic_target.subscribe(), task);
        self.supervise(name, Box::pin(task));
    }

    /// Supervises an OS thread. `ended` completes when the thread is about to exit, and returns the
    /// function that joins it. Joining only then avoids blocking a second thread for the life of
    /// the first.
    pub(super) fn spawn_join<E: Into<TaskError>, J: FnOnce() -> Result<(), E> + Send + 'static>(
        &mut self,
        name: &'static str,
        ended: impl Future<Output = J> + Send + 'static,
    ) {
        let task = async move {
            let join = ended.await;
            let joined = spawn_blocking(move || join().map_err(Into::into)).await;
            joined.unwrap_or_else(|error| Err(describe(error).into()))
        };
        self.supervise(name, Box::pin(task));
    }

    /// Spawns a boxed task. Without the box, tokio's task code would be compiled again for each task.
    fn supervise(&mut self, name: &'static str, task: BoxFuture<'static, Result<(), TaskError>>) {
        let id = self.set.spawn(task).id();
        self.names.insert(id, name);
    }

    /// Waits for the next task to exit. Returns `None` if no task is running.
    pub(super) async fn next(&mut self) -> Option<TaskExit> {
        let (id, result) = match self.set.join_next_with_id().await? {
            Ok((id, result)) => (id, result),
            Err(error) => (error.id(), Err(describe(error).into())),
        };
        let name = self.names.remove(&id).unwrap_or("unnamed");
        Some(TaskExit { name, result })
    }

    /// Makes the named task, started with [`Tasks::spawn`], panic when it is next polled.
    #[cfg(test)]
    pub(super) fn panic_in(&self, name: &'static str) {
        self.panic_target.send_replace(name);
    }

    /// Returns the sorted names of the running tasks.
    pub(super) fn running(&self) -> Vec<&'static str> {
        let mut names: Vec<_> = self.names.values().copied().collect();
        names.sort_unstable();
        names
    }
}

/// Runs `task`, but panics as soon as a test sends `name` on the channel.
#[cfg(test)]
async fn with_panic_injection<T>(
    name: &'static str,
    mut panic_target: tokio::sync::watch::Receiver<&'static str>,
    task: impl Future<Output = T>,
) -> T {
    let mut task = std::pin::pin!(task);
    let mut triggered = std::pin::pin!(async move {
        if panic_target.wait_for(|panic_target| *panic_target == name).await.is_err() {
            std::future::pending::<()>().await;
        }
    });
    std::future::poll_fn(|context| {
        if triggered.as_mut().poll(context).is_ready() {
            panic!("injected panic in {name}");
        }
        task.as_mut().poll(context)
    })
    .await
}

/// Describes why a task did not finish, with the panic message if it panicked.
fn describe(error: JoinError) -> String {
    match error.try_into_panic() {
        Ok(panic) => format!("panicked: {}", panic_text(panic.as_ref())),
        Err(error) => error.to_string(),
    }
}

/// Extracts the message from a panic payload.
fn panic_text(panic: &(dyn Any + Send)) -> &str {
    if let Some(text) = panic.downcast_ref::<&str>() {
        text
    } else if let Some(text) = panic.downcast_ref::<String>() {
        text
    } else {
        "no message"
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn errors_and_panics_are_reported_with_the_task_name() {
        let mut tasks = Tasks::default();
        tasks.spawn("wrong", async { Err::<(), _>("no luck") });
        let ended = tasks.next().await.expect("one task");
        assert_eq!(
            (ended.name, ended.result.map_err(|error| error.to_string())),
            ("wrong", Err("no luck".to_owned()))
        );
        tasks.spawn_join("loud", async { || -> Result<(), String> { panic!("boo {}", 1) } });
        let ended = tasks.next().await.expect("one task");
        assert_eq!(
            (ended.name, ended.result.map_err(|error| error.to_string())),
            ("loud", Err("panicked: boo 1".to_owned()))
        );
        assert!(tasks.next().await.is_none() && tasks.running().is_empty());
    }
}
