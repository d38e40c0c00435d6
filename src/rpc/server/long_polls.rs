//! The limit on calls that wait for an event.

use tokio::sync::{Semaphore, SemaphorePermit};

use super::limits;
use crate::error::{RpcError, code};

/// Limits the number of concurrent long polls, which are calls that wait for an event such as a new
/// block. Each holds a connection and a thread. They may use three quarters of the connections, so
/// that the rest stay available for other requests.
#[derive(Debug)]
pub struct LongPolls {
    free: Semaphore,
    limit: usize,
}

impl LongPolls {
    /// Creates the limit for a server whose connections are capped by [`limits`].
    pub fn new(connections: Option<usize>) -> Self {
        let limit = limits(connections).connections * 3 / 4;
        Self { free: Semaphore::new(limit), limit }
    }

    /// Lets long polls occupy every connection.
    #[cfg(test)]
    pub(crate) fn lift_limit(&self) {
        self.free.add_permits(self.limit);
    }

    /// Takes a slot for one long poll, until the permit is dropped. Fails at once if none is free.
    pub(crate) fn acquire(&self) -> Result<SemaphorePermit<'_>, RpcError> {
        self.free.try_acquire().map_err(|_| {
            let message = format!("Too many long polls (maximum {}); retry later", self.limit);
            RpcError::new(code::MISC_ERROR, message)
        })
    }
}
