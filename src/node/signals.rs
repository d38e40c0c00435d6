//! Signal handlers that trigger a graceful shutdown.

#[cfg(unix)]
use std::fs;
use std::future::pending;
use std::io;

use tokio_util::sync::CancellationToken;

/// Cancels `stop` on SIGINT, SIGTERM or SIGHUP (on Ctrl-C outside Unix).
///
/// After this call, those signals no longer terminate the process, so call it before any work that
/// must not be interrupted. It must be called inside a tokio runtime, and listens until that
/// runtime shuts down.
///
/// # Errors
/// Fails if a signal handler cannot be installed.
pub fn stop_on_signals(stop: CancellationToken) -> io::Result<()> {
    #[cfg(unix)]
    let signal = {
        use tokio::signal::unix::{SignalKind, signal};
        let mut terminate = signal(SignalKind::terminate())?;
        let mut interrupt = signal(SignalKind::interrupt())?;
        let mut hangup = if ignores_sighup() {
            None
        } else {
            Some(signal(SignalKind::hangup())?)
        };
        async move {
            let on_hangup = async {
                match &mut hangup {
                    Some(hangup) => hangup.recv().await,
                    None => pending().await,
                }
            };
            tokio::select! {
                _ = terminate.recv() => "SIGTERM",
                _ = interrupt.recv() => "SIGINT",
                _ = on_hangup => "SIGHUP",
            }
        }
    };
    #[cfg(not(unix))]
    let signal = async {
        match tokio::signal::ctrl_c().await {
            Ok(()) => "Ctrl-C",
            Err(_) => pending().await,
        }
    };
    tokio::spawn(async move {
        let signal = signal.await;
        // Cancel first, so that a blocked or failing log write cannot prevent the shutdown.
        stop.cancel();
        tracing::info!(signal, "stopping");
    });
    Ok(())
}

/// Returns true if SIGHUP is ignored, as under `nohup`, or if its disposition is unknown. No SIGHUP
/// handler is installed then.
#[cfg(unix)]
fn ignores_sighup() -> bool {
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    // proc_pid_status(5): SigIgn is a hex mask of the ignored signals, and bit 0 is SIGHUP.
    let ignored = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    let ignored = ignored.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok());
    ignored.is_none_or(|mask| mask & 1 == 1)
}
