//! Signal handlers that trigger a graceful shutdown.

use std::io;

use quarry_core::os::signals::stop_signals;
use quarry_core::util::log;
use signal_hook::low_level::signal_name;
use tokio::signal::unix::{SignalKind, signal};
use tokio_util::sync::CancellationToken;

/// Cancels `stop` on SIGINT, SIGTERM or SIGQUIT, and on SIGHUP unless the process ignores it.
///
/// After this call, those signals no longer terminate the process, so call it before any work that
/// must not be interrupted. It must be called inside a tokio runtime, and listens until that
/// runtime shuts down.
///
/// # Errors
/// Fails if a signal handler cannot be installed.
pub fn stop_on_signals(stop: CancellationToken) -> io::Result<()> {
    for number in stop_signals() {
        let mut arrivals = signal(SignalKind::from_raw(number))?;
        let stop = stop.clone();
        tokio::spawn(async move {
            arrivals.recv().await;
            // Cancel first, so that a blocked or failing log write cannot prevent the shutdown.
            stop.cancel();
            log::info!(signal = signal_name(number), "stopping");
        });
    }
    Ok(())
}
