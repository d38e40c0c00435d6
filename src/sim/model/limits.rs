//! The limits of the lab's two back ends, real nodes and the simulator. They are checked after
//! parsing, because a flag or a request does not say which back end will get its value.

use std::ops::RangeInclusive;
use std::time::Duration;

use quarry_core::util::units::{format_bandwidth, format_duration};

use super::action::Action;
use super::config::{BackendKind, LabConfig, NODES};
use super::values::LinkShape;
use crate::error::LabError;

/// Maximum number of nodes in the simulator.
pub const MAX_SIMULATED_NODES: usize = 100_000;
/// Maximum number of links in the simulator: a mesh of 2,000 nodes, or `random:40` on the most nodes.
pub(crate) const MAX_SIMULATED_LINKS: usize = 2_000_000;
/// The longest delay in the simulator. Its clock can add many of these without an overflow.
pub(crate) const YEAR: Duration = Duration::from_secs(365 * 86_400);
/// The end of a message about a value that only the simulator can honour.
pub(crate) const TRY_SIMULATOR: &str = "; that limit applies to real nodes, so add --simulate";
/// The message about a key that real nodes cannot honour at all.
pub(crate) const ONLY_SIMULATED: &str = "real nodes cannot honour this, so add --simulate";
/// The message about an action that needs signed payments, in a simulation without them.
pub(crate) const NO_TRANSACTIONS: &str = "the payments of this simulation have no bytes, signature or fee; \
    start a scenario with a `fee`, such as the lesson fees, or use real nodes";
/// The message about what a simulation with signed payments lacks.
pub(crate) const NOT_WITH_TRANSACTIONS: &str = "a simulation with `fee`, `inspect` or `tamper` cannot \
    have `traffic`, `block_size` or `retarget`";

/// The largest and smallest values that one back end supports.
struct Limits {
    nodes: usize,
    links: usize,
    block_times: RangeInclusive<Duration>,
    /// A link's latency plus its jitter.
    delay: Duration,
    /// In bits per second.
    min_bandwidth: u64,
    /// Background payments per second.
    traffic: f64,
    /// The total hash rate, as a multiple of that at the start.
    hash_rates: RangeInclusive<f64>,
}

const REAL: Limits = Limits {
    nodes: *NODES.end() as usize,
    // Each link is a TCP connection with buffers at both ends.
    links: 2_500,
    // A node needs a few milliseconds for each block.
    block_times: Duration::from_millis(20)..=Duration::from_secs(3600),
    // A node accepts no slower link.
    delay: Duration::from_secs(2),
    min_bandwidth: 10_000,
    traffic: 1_000.0,
    // With blocks of a second, the highest rate keeps a slow core busy.
    hash_rates: 0.01..=100.0,
};

const SIMULATED: Limits = Limits {
    nodes: MAX_SIMULATED_NODES,
    links: MAX_SIMULATED_LINKS,
    // The clock counts microseconds, and rounding would distort shorter intervals.
    block_times: Duration::from_millis(1)..=YEAR,
    delay: YEAR,
    min_bandwidth: 1,
    // The payments of the longest run can still be counted in 64 bits.
    traffic: 1e6,
    // The difficulty adjustment can follow a hash rate in this range.
    hash_rates: 0.01..=1_000.0,
};

/// Fails with the message of `explain` unless `fits` accepts the limits of `backend`. If the
/// simulator would accept the value, the message also suggests `--simulate`.
fn check(
    backend: BackendKind,
    fits: impl Fn(&Limits) -> bool,
    explain: impl FnOnce(&Limits) -> String,
) -> Result<(), LabError> {
    let limits = match backend {
        BackendKind::Nodes => &REAL,
        BackendKind::Simulator => &SIMULATED,
    };
    if fits(limits) {
        return Ok(());
    }
    let hint = if fits(&SIMULATED) { TRY_SIMULATOR } else { "" };
    Err(LabError::invalid(explain(limits) + hint))
}

pub(crate) fn check_node_count(count: usize, backend: BackendKind) -> Result<(), LabError> {
    check(
        backend,
        |limits| (1..=limits.nodes).contains(&count),
        |limits| format!("a network has 1 to {} nodes, not {count}", limits.nodes),
    )
}

pub(crate) fn check_link_count(count: usize, backend: BackendKind) -> Result<(), LabError> {
    let explain = |limits: &Limits| {
        format!(
            "the topology would have {count} links, and the limit is {}; choose a sparser one, \
             such as random:8",
            limits.links
        )
    };
    check(backend, |limits| count <= limits.links, explain)
}

pub fn check_block_time(block_time: Duration, backend: BackendKind) -> Result<(), LabError> {
    let fits = |limits: &Limits| limits.block_times.contains(&block_time);
    check(backend, fits, |limits| {
        let (least, most) = limits.block_times.clone().into_inner();
        let [least, most, given] = [least, most, block_time].map(format_duration);
        format!("the block time must be from {least} to {most}, not {given}")
    })
}

/// Checks a latency or a jitter by itself.
pub(crate) fn check_delay(delay: Duration, backend: BackendKind) -> Result<(), LabError> {
    let explain = |limits: &Limits| {
        let most = format_duration(limits.delay);
        format!("a link's delay can be at most {most}")
    };
    check(backend, |limits| delay <= limits.delay, explain)
}

/// Checks a number of bits per second. `None` is unlimited.
pub(crate) fn check_bandwidth(bits: Option<u64>, backend: BackendKind) -> Result<(), LabError> {
    let fits = |limits: &Limits| bits.is_none_or(|bits| bits >= limits.min_bandwidth);
    check(backend, fits, |limits| {
        let least = format_bandwidth(limits.min_bandwidth);
        format!("a link's bandwidth must be at least {least}")
    })
}

/// Checks a link's latency, jitter and bandwidth.
pub(crate) fn check_shape(shape: LinkShape, backend: BackendKind) -> Result<(), LabError> {
    check_delay(shape.latency.max(shape.jitter), backend)?;
    check_bandwidth(shape.bandwidth, backend)?;
    let fits = |limits: &Limits| shape.latency + shape.jitter <= limits.delay;
    check(backend, fits, |limits| {
        let most = format_duration(limits.delay);
        format!("a link's latency and jitter can add up to at most {most}")
    })
}

/// Checks a number of background payments per second.
pub(crate) fn check_traffic(rate: f64, backend: BackendKind) -> Result<(), LabError> {
    let explain = |limits: &Limits| {
        let most = limits.traffic;
        format!("expected transactions per second, from 0 to {most}")
    };
    check(backend, |limits| rate <= limits.traffic, explain)
}

/// Checks a total hash rate, which is a multiple of that at the start.
pub(crate) fn check_hash_rate(total: f64, backend: BackendKind) -> Result<(), LabError> {
    let explain = |limits: &Limits| {
        let (least, most) = limits.hash_rates.clone().into_inner();
        let total = (total * 1e6).round() / 1e6;
        format!(
            "the total hash rate would be {total} times that at the start, and must stay from \
             {least} to {most} times"
        )
    };
    check(backend, |limits| limits.hash_rates.contains(&total), explain)
}

/// Checks the values of a configuration that do not depend on its topology.
pub fn check_config(config: &LabConfig) -> Result<(), LabError> {
    let backend = config.backend;
    check_node_count(config.nodes.len(), backend)?;
    if let Some(block_time) = config.block_time {
        check_block_time(block_time, backend)?;
    }
    check_shape(config.link, backend)?;
    check_traffic(config.traffic, backend)
}

/// Checks the values of an action that do not depend on the state of the lab.
pub fn check_action(action: &Action, backend: BackendKind) -> Result<(), LabError> {
    match action {
        Action::Traffic { rate } => check_traffic(rate.0, backend),
        Action::Link(change) => {
            for delay in [change.latency, change.jitter].into_iter().flatten() {
                check_delay(delay.0, backend)?;
            }
            check_bandwidth(change.bandwidth.and_then(|bits| bits.0), backend)
        }
        _ => Ok(()),
    }
}
