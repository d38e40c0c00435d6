//! Log setup: writes `tracing` events as text or JSON lines, with a filter that can be changed at
//! runtime.

use std::collections::BTreeSet;
use std::sync::{Mutex, OnceLock};
use std::time::{Duration, Instant};

use quarry_core::util::TokenBucket;
use quarry_core::util::input::escape_controls;
use quarry_core::util::sync::lock;
use serde::Deserialize;
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::EnvFilter;
use tracing_subscriber::field::RecordFields;
use tracing_subscriber::fmt::format::{DefaultFields, FormatFields, Writer};
use tracing_subscriber::fmt::writer::BoxMakeWriter;
use tracing_subscriber::layer::{self, Layer, SubscriberExt};
use tracing_subscriber::util::SubscriberInitExt;

/// Default filters for dependencies that are noisy at `info`. Two are also noisy at `warn`:
/// gossipsub when a block received by gossip is not republished, and yamux when a connection is
/// lost before it is closed. mDNS logs an error for every packet on an interface without multicast,
/// which the network reports once. Request-response warns whenever a slow link delays a few streams.
const QUIET_DIRECTIVES: [&str; 8] = [
    "libp2p=warn",
    "libp2p_gossipsub=error",
    "libp2p_gossipsub::protocol=warn",
    "libp2p_mdns=off",
    "libp2p_request_response=error",
    "multistream_select=warn",
    "yamux=error",
    "netlink=warn",
];

/// Limits the warnings of gossipsub's decoder, which any peer can trigger. They are the only report
/// of a message that is dropped for having an author, a signature or a sequence number.
struct GossipLogLimit {
    lines: Mutex<TokenBucket>,
    started: Instant,
}

impl GossipLogLimit {
    const LINES_PER_HOUR: u64 = 10;

    fn new() -> Self {
        let lines = TokenBucket::new(Self::LINES_PER_HOUR, Duration::from_secs(3_600));
        Self { lines: Mutex::new(lines), started: Instant::now() }
    }
}

impl<S: Subscriber> Layer<S> for GossipLogLimit {
    fn event_enabled(&self, event: &Event<'_>, _: layer::Context<'_, S>) -> bool {
        let metadata = event.metadata();
        let is_limited =
            metadata.target() == "libp2p_gossipsub::protocol" && *metadata.level() == Level::WARN;
        !is_limited || lock(&self.lines).try_acquire(self.started.elapsed(), 1)
    }
}

/// Escapes the control characters of all fields. [`DefaultFields`] does that only for the message.
struct EscapedFields;

impl<'w> FormatFields<'w> for EscapedFields {
    fn format_fields<R: RecordFields>(&self, mut out: Writer<'w>, fields: R) -> std::fmt::Result {
        let mut text = String::new();
        DefaultFields::new().format_fields(Writer::new(&mut text), fields)?;
        out.write_str(&escape_controls(&text))
    }
}

/// The log output format.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize, clap::ValueEnum)]
#[serde(rename_all = "lowercase")]
pub enum LogFormat {
    /// Human-readable text.
    #[default]
    Text,
    /// One JSON object per line.
    Json,
}

/// Logging cannot be initialized.
#[derive(Debug, thiserror::Error)]
pub enum TelemetryError {
    /// The level or filter directives are invalid.
    #[error(
        "invalid log level '{text}' ({reason}): expected error, warn, info, debug or trace, or \
         directives such as info,quarry::network=debug"
    )]
    Level {
        /// The rejected input.
        text: String,
        /// The parse error.
        reason: String,
    },
    /// A global subscriber is already installed.
    #[error("logging is already initialized")]
    AlreadyInitialized,
}

/// The process-wide log filter and its reload handle.
static FILTER: OnceLock<Filter> = OnceLock::new();

/// Replaces the filter of the installed subscriber.
type ReloadFilter = Box<dyn Fn(EnvFilter) + Send + Sync>;

struct Filter {
    /// The directives configured at startup.
    directives: String,
    /// Modules for which debug logging was enabled at runtime.
    debug_modules: Mutex<BTreeSet<&'static str>>,
    reload: ReloadFilter,
}

/// Enables debug logging for a top-level module such as `network`, or restores its startup level.
pub(super) fn set_debug(module: &'static str, debug: bool) {
    let Some(filter) = FILTER.get() else {
        return;
    };
    let mut debug_modules = lock(&filter.debug_modules);
    if debug {
        debug_modules.insert(module);
    } else {
        debug_modules.remove(module);
    }
    let mut directives = filter.directives.clone();
    for module in &*debug_modules {
        directives += &format!(",quarry::{module}=debug");
    }
    // This cannot fail: the startup directives parsed, and only module names were appended.
    if let Ok(env_filter) = EnvFilter::try_new(directives) {
        (filter.reload)(env_filter);
    }
}

/// Fails if [`init`] would reject `level`.
///
/// # Errors
/// [`TelemetryError::Level`].
pub fn check_log_level(level: &str) -> Result<(), TelemetryError> {
    parse_level(level).map(drop)
}

/// Returns the filter for a level or a list of filter directives, and the text of that filter.
fn parse_level(level: &str) -> Result<(EnvFilter, String), TelemetryError> {
    let invalid = |reason: String| TelemetryError::Level { text: level.to_owned(), reason };
    // A typo such as "inof" would parse as a module name and silence all logging.
    let is_bare_level = !level.contains(['=', ',']);
    if is_bare_level && level.parse::<tracing::level_filters::LevelFilter>().is_err() {
        return Err(invalid("unknown level".to_owned()));
    }
    let quiet = QUIET_DIRECTIVES.join(",");
    // The last directive for a target wins, so the user's directives come last.
    let directives = match level {
        "debug" | "trace" => level.to_owned(),
        _ => format!("{quiet},{level}"),
    };
    let filter = EnvFilter::try_new(&directives).map_err(|error| invalid(error.to_string()))?;
    Ok((filter, directives))
}

/// Installs the global log subscriber, which writes to `writer`. `level` is a level or a list of
/// filter directives.
///
/// # Errors
/// [`TelemetryError`] if `level` is invalid or logging is already initialized.
pub fn init(
    level: &str,
    format: LogFormat,
    colours: bool,
    writer: BoxMakeWriter,
) -> Result<(), TelemetryError> {
    let (filter, directives) = parse_level(level)?;
    let builder = tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_writer(writer)
        // Drop log lines that cannot be written (closed pipe, full disk). Reporting the error on
        // the same stream would panic.
        .log_internal_errors(false)
        .with_ansi(colours);
    // Reloading fails only if the subscriber has been dropped, so its error is ignored.
    let reload: ReloadFilter;
    let installed = match format {
        LogFormat::Text => {
            let builder =
                builder.fmt_fields(EscapedFields).with_target(false).with_filter_reloading();
            let handle = builder.reload_handle();
            reload = Box::new(move |filter| drop(handle.reload(filter)));
            builder.finish().with(GossipLogLimit::new()).try_init()
        }
        LogFormat::Json => {
            let builder = builder.json().flatten_event(true).with_filter_reloading();
            let handle = builder.reload_handle();
            reload = Box::new(move |filter| drop(handle.reload(filter)));
            builder.finish().with(GossipLogLimit::new()).try_init()
        }
    };
    installed.map_err(|_| TelemetryError::AlreadyInitialized)?;
    // `FILTER` is still unset, because a second initialization would have failed above.
    let _ = FILTER.set(Filter { directives, debug_modules: Mutex::default(), reload });
    Ok(())
}
