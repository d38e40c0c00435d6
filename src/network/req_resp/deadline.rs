//! The timeout of a message in transit, which moves as its bytes are transferred.

use std::io;
use std::time::Duration;

use tokio::time::{Instant, timeout_at};

use crate::limits::MinRate;

/// The lowest rate at which a transfer does not time out. It lets two transfers share the slowest
/// link that traffic shaping can simulate. A lower rate would let a peer hold memory longer.
const SLOWEST_TRANSFER: MinRate = MinRate { kbit_per_second: 4 };
/// How far transferred bytes can extend a deadline.
const MAX_CREDIT: Duration = Duration::from_secs(30);

/// When a transfer times out, unless more of it is done by then.
#[derive(Debug)]
pub(super) struct Deadline {
    at: Instant,
}

impl Deadline {
    pub(super) fn after(timeout: Duration) -> Self {
        Self { at: Instant::now() + timeout }
    }

    /// Awaits one read or write, which returns its number of bytes, and extends the deadline.
    ///
    /// # Errors
    /// [`io::ErrorKind::TimedOut`] at the deadline, or the error of `step`.
    pub(super) async fn transfer(
        &mut self,
        step: impl Future<Output = io::Result<usize>>,
    ) -> io::Result<usize> {
        let bytes = timeout_at(self.at, step).await??;
        let extended = self.at + SLOWEST_TRANSFER.earned_by(bytes);
        self.at = extended.min(Instant::now() + MAX_CREDIT);
        Ok(bytes)
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::sleep;

    use super::*;
    use crate::testing::ms;

    /// Runs up to 30 steps of 20 ms and `bytes` each, with an initial timeout of 200 ms.
    async fn transfer(bytes: usize) -> io::Result<()> {
        let mut deadline = Deadline::after(ms(200));
        for _ in 0..30 {
            let step = async {
                sleep(ms(20)).await;
                Ok(bytes)
            };
            deadline.transfer(step).await?;
        }
        Ok(())
    }

    #[tokio::test]
    async fn transfer_outlasts_its_timeout_only_while_it_makes_progress() {
        assert!(transfer(16 << 10).await.is_ok());
        let error = transfer(1).await.unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::TimedOut);
    }
}
