//! What the long-running commands share: the async runtime, signal handlers and the log.

use std::io::{self, IsTerminal};
use std::num::NonZeroUsize;
use std::sync::Arc;
use std::thread::available_parallelism;
use std::time::Duration;

use quarry_core::os::pod::is_replica;
use tokio::runtime::Builder;
use tokio_util::sync::CancellationToken;

use super::bounded_log;
use super::context::Context;
use super::detach::Caller;
use super::error::{CliResult, Context as _};
use super::term::screen::{Screen, is_foreground};
use super::term::stream;

/// Maximum number of tokio worker threads. Few are needed, because mining and validation have their
/// own threads.
const MAX_WORKERS: usize = 4;

/// The default log filter on an interactive terminal. It hides the log lines of reorgs, payments
/// and diagnosed problems, which the screen reports in its own words. A directive matches by
/// prefix, so the last one restores the warnings of the modules below `diagnosis`.
const SCREEN_FILTER: &str = "warn,reorg=off,quarry::wallet_service::fate=off,\
    quarry::network::diagnosis=off,quarry::network::diagnosis::=warn";

/// The default log filter of a node in a Docker Compose network. Compose shows the logs of all
/// nodes together, so the miner's line for a new block is hidden, and only `block connected`
/// remains.
const REPLICA_FILTER: &str = "info,quarry::miner::cpu::controller=warn";

/// Shutdown timeout of the tokio runtime, after the work has ended.
const RUNTIME_SHUTDOWN_TIMEOUT: Duration = Duration::from_millis(500);

/// Runs `work` on a new tokio runtime. Signal handlers that cancel its token are installed before
/// `work` starts.
pub(crate) fn run_until_stopped<W: Future<Output = CliResult>>(
    work: impl FnOnce(CancellationToken) -> W,
) -> CliResult {
    let cores = available_parallelism().map_or(1, NonZeroUsize::get);
    run_with_workers(cores.min(MAX_WORKERS), work)
}

/// Like [`run_until_stopped`], with this many worker threads.
pub(crate) fn run_with_workers<W: Future<Output = CliResult>>(
    workers: usize,
    work: impl FnOnce(CancellationToken) -> W,
) -> CliResult {
    let runtime = Builder::new_multi_thread()
        .worker_threads(workers)
        .enable_all()
        .build()
        .or_fail_to("start the async runtime")?;
    let stop = CancellationToken::new();
    let result = runtime.block_on(async {
        quarry_node::stop_on_signals(stop.clone()).or_fail_to("install signal handlers")?;
        work(stop).await
    });
    // A blocking DNS lookup for a peer may still be in progress; do not wait for it.
    runtime.shutdown_timeout(RUNTIME_SHUTDOWN_TIMEOUT);
    result
}

/// Initializes logging. Returns the screen if the command runs interactively: in the foreground of
/// a terminal, and with neither `--json` nor `--detach`.
pub(crate) fn start_output(
    context: &Context,
    caller: Option<&Caller>,
) -> CliResult<Option<Arc<Screen>>> {
    let is_detached = caller.is_some();
    let caller_stderr = caller.map(Caller::errors).unwrap_or_default();
    let on_terminal = !is_detached && io::stdin().is_terminal() && io::stdout().is_terminal();
    let is_interactive = !context.out.is_json() && on_terminal && is_foreground(io::stdin());
    let screen = is_interactive.then(|| Arc::new(Screen::default()));
    let colours = !is_detached && io::stderr().is_terminal();

    stream::never_block();
    if colours && let Some(screen) = screen.clone() {
        context.log_to(SCREEN_FILTER, colours, caller_stderr, move |line| screen.styled(line))?;
    } else {
        let log_files = [context.network().log_file(), context.datadir.lab_log_file()];
        let filter = if is_replica() { REPLICA_FILTER } else { "info" };
        let print = move |line: &str| bounded_log::write(&log_files, line);
        context.log_to(filter, colours, caller_stderr, print)?;
    }
    Ok(screen)
}

#[cfg(test)]
mod tests {
    use tracing::{Level, enabled};
    use tracing_subscriber::EnvFilter;
    use tracing_subscriber::layer::SubscriberExt;

    use super::*;

    #[test]
    fn screen_hides_the_log_of_conditions_but_not_that_of_submodules() {
        let filter = EnvFilter::try_new(SCREEN_FILTER).unwrap();
        let _guard = tracing::subscriber::set_default(tracing_subscriber::registry().with(filter));
        assert!(!enabled!(target: "quarry::network::diagnosis", Level::WARN));
        assert!(enabled!(target: "quarry::network::diagnosis::reporter", Level::WARN));
        assert!(!enabled!(target: "quarry::network::diagnosis::reporter", Level::INFO));
    }
}
