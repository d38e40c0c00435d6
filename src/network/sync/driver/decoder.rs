//! The thread `block-decoder`, which exists only while blocks are being downloaded.
//!
//! Freed memory returns to the heap of the thread that allocated it. If the threads of the blocking
//! pool took turns at decoding, each of them would retain several responses' worth of memory.

use std::io;
use std::sync::mpsc::{self, Sender};
use std::thread;

use quarry_core::util::log;
use tokio::sync::oneshot;

type Job = Box<dyn FnOnce() + Send>;

/// Runs jobs one after another. The caller must bound their number.
#[derive(Default)]
pub(crate) struct Decoder {
    jobs: Option<Sender<Job>>,
}

impl Decoder {
    /// Queues `job`, and starts the thread if necessary. The receiver fails if the thread cannot
    /// start or has panicked.
    pub(crate) fn run<T: Send + 'static>(
        &mut self,
        job: impl FnOnce() -> T + Send + 'static,
    ) -> oneshot::Receiver<T> {
        let (sender, result) = oneshot::channel();
        let job = Box::new(move || drop(sender.send(job())));
        if self.jobs.is_none() {
            match spawn_thread() {
                Ok(jobs) => self.jobs = Some(jobs),
                Err(error) => log::error!(%error, "cannot start the thread that decodes blocks"),
            }
        }
        if let Some(jobs) = &self.jobs
            && jobs.send(job).is_err()
        {
            // The thread has panicked. The next job starts another.
            self.jobs = None;
        }
        result
    }

    /// Lets the thread exit after the queued jobs.
    pub(crate) fn release(&mut self) {
        self.jobs = None;
    }
}

fn spawn_thread() -> io::Result<Sender<Job>> {
    let (jobs, queue) = mpsc::channel::<Job>();
    thread::Builder::new().name("block-decoder".into()).spawn(move || {
        for job in queue {
            job();
        }
    })?;
    Ok(jobs)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn jobs_share_a_thread_until_it_is_released() {
        let mut decoder = Decoder::default();
        let id = || thread::current().id();
        let (first, second) = (decoder.run(id), decoder.run(id));
        decoder.release();
        let ids = [first, second, decoder.run(id)].map(|id| id.blocking_recv().unwrap());
        assert_eq!(ids[0], ids[1]);
        assert_ne!(ids[1], ids[2]);
    }

    #[test]
    fn panic_reaches_the_receiver() {
        let result = Decoder::default().run(|| -> u8 { panic!("boo") });
        assert!(result.blocking_recv().is_err());
    }
}
