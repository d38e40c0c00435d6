//! Control methods: help, logging, shutdown, and the hidden methods that test harnesses call.

use std::time::Duration;

use quarry_core::consensus::ChainSpec;
use quarry_core::keys::Address;
use quarry_core::os::process::resident_bytes;
use quarry_core::util::input::{excerpt, trim};
use tracing::{Level, enabled};

use super::{by_category, find};
use crate::error::{RpcError, code};
use crate::results::{
    ActiveCommand, Echo, GetMemoryInfo, GetRpcInfo, GetZmqNotifications, Help, LockedMemory,
    Logging, OrderedMap, RpcDiscover, Stop, Uptime,
};
use crate::schema::core_methods::reason;
use crate::schema::method::{
    AnyMethod, Call, DefaultValue, Kind, Method, Param, RpcResult, SAMPLE_ADDRESS, SAMPLE_BLOCK,
    optional, required,
};
use crate::schema::openrpc::openrpc;

/// Maximum `delta_time` of `mockscheduler`, in seconds.
const MAX_SCHEDULER_DELTA: i64 = 3600;
/// The only supported `mode` of `getmemoryinfo`.
const STATS_MODE: &str = "stats";

/// Declares a parameter of `echo`.
const fn argument(name: &'static str) -> Param {
    optional(name, Kind::Any, "Any value")
}

const ECHO_ARGUMENTS: &[Param] = &[
    argument("arg0"),
    argument("arg1"),
    argument("arg2"),
    argument("arg3"),
    argument("arg4"),
    argument("arg5"),
    argument("arg6"),
    argument("arg7"),
    argument("arg8"),
    argument("arg9"),
];

pub(crate) static METHODS: &[&AnyMethod] = &[
    &GETMEMORYINFO,
    &GETRPCINFO,
    &HELP,
    &RPC_DISCOVER,
    &STOP,
    &UPTIME,
    &ECHO,
    &ECHOJSON,
    &GETZMQNOTIFICATIONS,
    &LOGGING,
    &MOCKSCHEDULER,
    &SYNCWITHVALIDATIONINTERFACEQUEUE,
];

pub(crate) const GETMEMORYINFO: Method<GetMemoryInfo> = Method {
    name: "getmemoryinfo",
    params: &[optional("mode", Kind::Text, "Only \"stats\" is supported")
        .with_default(DefaultValue::Text(STATS_MODE))],
    description: "Returns memory usage.",
    run: getmemoryinfo,
};

pub(crate) const GETRPCINFO: Method<GetRpcInfo> = Method {
    name: "getrpcinfo",
    params: &[],
    description: "Returns the RPC calls in flight.",
    run: getrpcinfo,
};

pub(crate) const HELP: Method<Help> = Method {
    name: "help",
    params: &[optional(
        "command",
        Kind::Text,
        "The method to get help on (default: list all methods)",
    )
    .with_example("\"getblock\"")],
    description: "Lists all methods, or returns the help for one method.",
    run: help,
};

pub(crate) const RPC_DISCOVER: Method<RpcDiscover> = Method {
    name: "rpc.discover",
    params: &[],
    description: "Returns an OpenRPC document that describes all methods, parameters and \
        results.",
    run: discover,
};

pub(crate) const STOP: Method<Stop> = Method {
    name: "stop",
    params: &[optional("wait", Kind::Integer, "Ignored; accepted for Bitcoin Core test harnesses")],
    description: "Requests a graceful shutdown of the node.",
    run: stop,
};

pub(crate) const UPTIME: Method<Uptime> = Method {
    name: "uptime",
    params: &[],
    description: "Returns the time since the node started.",
    run: uptime,
};

pub(crate) const ECHO: Method<Echo> = Method {
    name: "echo",
    params: ECHO_ARGUMENTS,
    description: "Returns its arguments unchanged, for testing clients.",
    run: echo,
};

pub(crate) const ECHOJSON: Method<Echo> = Method { name: "echojson", ..ECHO };

pub(crate) const GETZMQNOTIFICATIONS: Method<GetZmqNotifications> = Method {
    name: "getzmqnotifications",
    params: &[],
    description: "Returns an empty array, as ZMQ is not supported. Use the server-sent event \
        stream at `/events` on the explorer port instead.",
    run: |_| Ok(GetZmqNotifications([])),
};

pub(crate) const LOGGING: Method<Logging> = Method {
    name: "logging",
    params: &[
        optional("include", Kind::List, "Categories to enable debug logging for, or \"all\""),
        optional("exclude", Kind::List, "Categories to reset to the `--log-level` setting"),
    ],
    description: "Gets and sets the logging categories that log at debug level.",
    run: logging,
};

pub(crate) const MOCKSCHEDULER: Method<()> = Method {
    name: "mockscheduler",
    params: &[required(
        "delta_time",
        Kind::Integer,
        "The seconds by which to advance the timers, from 1 to 3600",
    )],
    description: "Advances the wallets' rebroadcast and unlock timers, without changing the \
        clock (regtest only).",
    run: mockscheduler,
};

pub(crate) const SYNCWITHVALIDATIONINTERFACEQUEUE: Method<()> = Method {
    name: "syncwithvalidationinterfacequeue",
    params: &[],
    description: "Waits until the mempool has processed all chain events. Mempool and wallet \
        methods already do this implicitly.",
    run: syncwithvalidationinterfacequeue,
};

fn help(call: &Call<'_>) -> RpcResult<Help> {
    let Some(name) = call.args.text("command").map(trim).filter(|name| !name.is_empty()) else {
        return Ok(Help(overview()));
    };
    match find(name) {
        Some(method) => Ok(Help(adapt_examples(method.help().trim_end(), call.context.spec()))),
        // As in Bitcoin Core, this is not an error: clients probe for methods by reading the text.
        None => {
            let quoted = excerpt(name);
            let note =
                reason(name).map_or_else(String::new, |why| format!(" (not supported: {why})"));
            Ok(Help(format!("help: unknown command: {quoted}{note}")))
        }
    }
}

/// Replaces the regtest address and genesis hash in the examples with this network's.
fn adapt_examples(text: &str, spec: &ChainSpec) -> String {
    let regtest_address = SAMPLE_ADDRESS.trim_matches('"');
    let genesis_hash = spec.genesis_block().hash().to_string();
    let text = text.replace(SAMPLE_BLOCK.trim_matches('"'), &genesis_hash);
    match Address::parse(regtest_address, ChainSpec::regtest().address_version) {
        Ok(sample) => {
            let reencoded = Address::new(sample.pubkey_hash(), spec.address_version);
            text.replace(regtest_address, &reencoded.to_string())
        }
        Err(_) => text,
    }
}

fn getrpcinfo(call: &Call<'_>) -> RpcResult<GetRpcInfo> {
    let active_commands = call
        .context
        .active
        .list()
        .into_iter()
        .map(|(method, duration)| ActiveCommand { method, duration: micros(duration) })
        .collect();
    Ok(GetRpcInfo { active_commands, logpath: "" })
}

fn micros(duration: Duration) -> u64 {
    u64::try_from(duration.as_micros()).unwrap_or(u64::MAX)
}

fn getmemoryinfo(call: &Call<'_>) -> RpcResult<GetMemoryInfo> {
    let mode = call.args.text_or_default("mode")?;
    if mode != STATS_MODE {
        let mode = excerpt(mode);
        return Err(RpcError::invalid_parameter(format!("unknown mode {mode}")));
    }
    Ok(GetMemoryInfo { locked: LockedMemory::default(), resident: resident_bytes() })
}

fn discover(_: &Call<'_>) -> RpcResult<RpcDiscover> {
    Ok(RpcDiscover(openrpc()))
}

/// The text of `help` without an argument: the usage line of each method, by category.
fn overview() -> String {
    let mut sections = Vec::new();
    for (category, methods) in by_category() {
        let lines: Vec<String> = methods.into_iter().map(AnyMethod::usage).collect();
        sections.push(format!("== {category} ==\n{}", lines.join("\n")));
    }
    sections.join("\n\n")
}

fn stop(call: &Call<'_>) -> RpcResult<Stop> {
    // The response is still sent, because shutdown waits for requests in flight.
    call.context.stop.cancel();
    Ok(Stop("Quarry stopping".to_owned()))
}

fn uptime(call: &Call<'_>) -> RpcResult<Uptime> {
    Ok(Uptime(call.context.started.elapsed().as_secs()))
}

fn echo(call: &Call<'_>) -> RpcResult<Echo> {
    Ok(Echo(call.args.given().cloned().collect()))
}

/// Defines the logging categories and a function that reports which are at `debug`. This is a macro
/// because `tracing::enabled!` needs a literal target.
macro_rules! log_categories {
    ($($name:literal),+) => {
        const LOG_CATEGORIES: &[&str] = &[$($name),+];

        fn debug_categories() -> Logging {
            Logging(OrderedMap(vec![
                $(($name, enabled!(target: concat!("quarry::", $name), Level::DEBUG))),+
            ]))
        }
    };
}
log_categories!("chain", "explorer", "http", "mempool", "miner", "network", "node", "rpc");

fn logging(call: &Call<'_>) -> RpcResult<Logging> {
    let set_debug_log = call.context.set_debug_log;
    for category in listed_categories(call, "include")? {
        set_debug_log(category, true);
    }
    for category in listed_categories(call, "exclude")? {
        set_debug_log(category, false);
    }
    Ok(debug_categories())
}

/// The logging categories that the argument `param` selects; none if it is omitted.
fn listed_categories(call: &Call<'_>, param: &str) -> Result<Vec<&'static str>, RpcError> {
    if call.args.list(param).is_none() {
        return Ok(Vec::new());
    }
    let mut selects_all = false;
    let names = call.args.required_texts(param)?;
    for name in &names {
        // Bitcoin Core accepts "1" as a synonym of "all".
        if matches!(*name, "all" | "1") {
            selects_all = true;
        } else if !LOG_CATEGORIES.contains(name) {
            let message = format!("unknown logging category {}", excerpt(name));
            return Err(RpcError::invalid_parameter(message));
        }
    }
    let is_selected = |category: &&str| selects_all || names.contains(category);
    Ok(LOG_CATEGORIES.iter().copied().filter(is_selected).collect())
}

fn mockscheduler(call: &Call<'_>) -> RpcResult<()> {
    if call.context.mock_time.is_none() {
        let message = "mockscheduler is for regression testing (--chain regtest) only";
        return Err(RpcError::new(code::MISC_ERROR, message));
    }
    let seconds: i64 = call.args.required_integer("delta_time")?;
    if !(1..=MAX_SCHEDULER_DELTA).contains(&seconds) {
        let message = "delta_time must be between 1 and 3600 seconds (1 hr)";
        return Err(RpcError::new(code::MISC_ERROR, message));
    }
    let elapsed = Duration::from_secs(seconds.unsigned_abs());
    call.context.wallet.advance_timers(&call.wallet_context(), elapsed);
    Ok(())
}

fn syncwithvalidationinterfacequeue(call: &Call<'_>) -> RpcResult<()> {
    // The mempool responds only after processing all earlier events.
    call.context.mempool.info_blocking()?;
    Ok(())
}
