//! Ends the wait for a remote call whose connection has gone silent.
//!
//! A call may take any time, so it cannot have a timeout. TCP keepalive does not help either,
//! because the near end of a tunnel acknowledges it. The client therefore asks the node, on another
//! connection, whether it is still working on the call.

use std::io::{self, Read};
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::{Duration, Instant};

use quarry_core::util::limits::small_in_tests;
use quarry_core::util::sync::lock;
use serde_json::Value;

/// How often a call is probed within one [`silence_timeout`], so that a few probes may fail.
const PROBES_PER_TIMEOUT: u32 = 5;

/// How long a call may show no sign of life. With less, a call or a probe could be given up during
/// the 30 s that it may wait in the server's queue. With more, a command would hang for longer.
fn silence_timeout() -> Duration {
    small_in_tests(Duration::from_secs(45), Duration::from_secs(5))
}

/// The time of a call's last sign of life. Clones share it.
#[derive(Clone)]
pub(super) struct Heartbeat(Arc<Mutex<Instant>>);

impl Heartbeat {
    pub(super) fn new() -> Self {
        Self(Arc::new(Mutex::new(Instant::now())))
    }

    /// Makes each read from `reader` a sign of life, so that a large response may arrive slowly.
    pub(super) fn on_reads<R: Read>(&self, reader: R) -> impl Read + use<R> {
        BeatingReader { reader, heartbeat: self.clone() }
    }

    fn beat(&self) {
        *lock(&self.0) = Instant::now();
    }

    /// Returns the time until the call is given up.
    fn remaining(&self) -> Duration {
        silence_timeout().saturating_sub(lock(&self.0).elapsed())
    }
}

struct BeatingReader<R> {
    reader: R,
    heartbeat: Heartbeat,
}

impl<R: Read> Read for BeatingReader<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.reader.read(buffer)?;
        self.heartbeat.beat();
        Ok(count)
    }
}

/// Runs `call` on a thread, and returns its result, or `None` once it has been silent for too long.
/// The thread is then left behind, because a blocked read cannot be cancelled.
///
/// `is_in_progress` probes the node. It gets the age of the call, and a timeout.
pub(super) fn watch<T: Send + 'static>(
    call: impl FnOnce(&Heartbeat) -> T + Send + 'static,
    is_in_progress: impl Fn(Duration, Duration) -> bool,
) -> Option<T> {
    let start = Instant::now();
    let heartbeat = Heartbeat::new();
    let (sender, result) = channel();
    let shared = heartbeat.clone();
    thread::spawn(move || {
        // The receiver is gone if the call has been given up.
        let _ = sender.send(call(&shared));
    });

    let interval = silence_timeout() / PROBES_PER_TIMEOUT;
    let mut has_failed_a_probe = false;
    loop {
        match result.recv_timeout(interval.min(heartbeat.remaining())) {
            Err(RecvTimeoutError::Timeout) => {}
            received => return received.ok(),
        }
        // The time alone is no evidence, because this process may have been suspended.
        let remaining = heartbeat.remaining();
        if remaining.is_zero() && has_failed_a_probe {
            return None;
        }
        has_failed_a_probe = !is_in_progress(start.elapsed(), remaining.max(interval));
        if !has_failed_a_probe {
            heartbeat.beat();
        }
    }
}

/// Whether `info`, the result of `getrpcinfo`, lists a call of `method` that can be the one sent
/// `age` ago. A much younger call is another client's.
pub(super) fn lists_call(info: &Value, method: &str, age: Duration) -> bool {
    let mut calls = info["active_commands"].as_array().into_iter().flatten();
    calls.any(|call| {
        let duration = Duration::from_micros(call["duration"].as_u64().unwrap_or(0));
        call["method"] == method && duration + silence_timeout() >= age
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn newer_call_of_the_same_method_is_no_sign_of_life() {
        let info = json!({ "active_commands": [{ "method": "sendfrom", "duration": 1_000_000 }] });
        let second = Duration::from_secs(1);
        assert!(lists_call(&info, "sendfrom", second));
        assert!(!lists_call(&info, "sendmany", second));
        assert!(!lists_call(&info, "sendfrom", silence_timeout() + 2 * second));
    }
}
