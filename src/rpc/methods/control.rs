//! Control methods: help, logging, shutdown, and the hidden methods that test harnesses call.

use std::time::Duration;

use quarry_core::consensus::ChainSpec;
use quarry_core::keys::Address;
use quarry_core::os::process::resident_bytes;
use quarry_core::util::input::{excerpt, trim};
use serde_json::{Value, json};
use tracing::{Level, enabled};

use super::{by_category, find};
use crate::error::{RpcError, code};
use crate::schema::core_methods::reason;
use crate::schema::method::{
    Call, Kind, Method, Param, RpcResult, SAMPLE_ADDRESS, SAMPLE_BLOCK, optional, required,
};
use crate::schema::openrpc::openrpc;

/// Maximum `delta_time` of `mockscheduler`, in seconds.
const MAX_SCHEDULER_DELTA: i64 = 3600;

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

const ECHO: Method = Method {
    name: "echo",
    params: ECHO_ARGUMENTS,
    description: "Returns its arguments unchanged, for testing clients.",
    result: "[*, ...] (array)",
    run: echo,
};

pub(crate) static METHODS: &[Method] = &[
    Method {
        name: "getmemoryinfo",
        params: &[
            optional("mode", Kind::Text, "Only \"stats\" is supported").with_default(r#""stats""#)
        ],
        description: "Returns memory usage. No memory is locked, so all `locked` values are 0. \
            Quarry: `resident` is the resident set size in bytes, if the operating system reports \
            it.",
        result: "{\"locked\": {\"used\": n, \"free\": n, \"total\": n, \"locked\": n, \
            \"chunks_used\": n, \"chunks_free\": n}, \"resident\": n|null} (object)",
        run: getmemoryinfo,
    },
    Method {
        name: "getrpcinfo",
        params: &[],
        description: "Returns the RPC calls in flight, oldest first, with their running time in \
            microseconds.",
        result: "{\"active_commands\": [{\"method\": \"str\", \"duration\": n}, ...], \
            \"logpath\": \"str\" (always empty; logs go to standard error)} (object)",
        run: getrpcinfo,
    },
    Method {
        name: "help",
        params: &[optional(
            "command",
            Kind::Text,
            "The method to get help on (default: list all methods)",
        )
        .with_example("\"getblock\"")],
        description: "Lists all methods, or returns the help for one method.",
        result: "\"str\" (string) the help text",
        run: help,
    },
    Method {
        name: "rpc.discover",
        params: &[],
        description: "Returns an OpenRPC document that describes all methods, parameters and \
            results.",
        result: "{...} (object) the document",
        run: discover,
    },
    Method {
        name: "stop",
        params: &[optional(
            "wait",
            Kind::Integer,
            "Ignored; accepted for Bitcoin Core test harnesses",
        )],
        description: "Requests a graceful shutdown of the node.",
        result: "\"str\" (string) a confirmation message",
        run: stop,
    },
    Method {
        name: "uptime",
        params: &[],
        description: "Returns the time since the node started.",
        result: "n (numeric) seconds",
        run: uptime,
    },
    ECHO,
    Method { name: "echojson", ..ECHO },
    Method {
        name: "getzmqnotifications",
        params: &[],
        description: "Returns an empty array, as ZMQ is not supported. Use the server-sent event \
            stream at `/events` on the explorer port instead.",
        result: "[...] (array)",
        run: |_| Ok(json!([])),
    },
    Method {
        name: "logging",
        params: &[
            optional("include", Kind::List, "Categories to enable debug logging for, or \"all\""),
            optional("exclude", Kind::List, "Categories to reset to the `--log-level` setting"),
        ],
        description: "Gets and sets the logging categories that log at debug level.",
        result: "{\"<category>\": true|false, ...} (object)",
        run: logging,
    },
    Method {
        name: "mockscheduler",
        params: &[required(
            "delta_time",
            Kind::Integer,
            "The seconds by which to advance the timers, from 1 to 3600",
        )],
        description: "Advances the wallets' rebroadcast and unlock timers, without changing the \
            clock (regtest only).",
        result: "null",
        run: mockscheduler,
    },
    Method {
        name: "syncwithvalidationinterfacequeue",
        params: &[],
        description: "Waits until the mempool has processed all chain events. Mempool and wallet \
            methods already do this implicitly.",
        result: "null",
        run: syncwithvalidationinterfacequeue,
    },
];

fn help(call: &Call<'_>) -> RpcResult {
    let Some(name) = call.args.text("command").map(trim).filter(|name| !name.is_empty()) else {
        return Ok(json!(overview()));
    };
    match find(name) {
        Some(method) => Ok(json!(adapt_examples(method.help().trim_end(), call.context.spec()))),
        // As in Bitcoin Core, this is not an error: clients probe for methods by reading the text.
        None => {
            let quoted = excerpt(name);
            let note =
                reason(name).map_or_else(String::new, |why| format!(" (not supported: {why})"));
            Ok(json!(format!("help: unknown command: {quoted}{note}")))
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

fn getrpcinfo(call: &Call<'_>) -> RpcResult {
    let commands: Vec<Value> = call
        .context
        .active
        .list()
        .into_iter()
        .map(|(method, duration)| json!({ "method": method, "duration": micros(duration) }))
        .collect();
    Ok(json!({ "active_commands": commands, "logpath": "" }))
}

fn micros(duration: Duration) -> u64 {
    u64::try_from(duration.as_micros()).unwrap_or(u64::MAX)
}

fn getmemoryinfo(call: &Call<'_>) -> RpcResult {
    if let Some(mode) = call.args.text("mode").filter(|mode| *mode != "stats") {
        let mode = excerpt(mode);
        return Err(RpcError::invalid_parameter(format!("unknown mode {mode}")));
    }
    let locked = json!({
        "used": 0, "free": 0, "total": 0, "locked": 0, "chunks_used": 0, "chunks_free": 0,
    });
    Ok(json!({ "locked": locked, "resident": resident_bytes() }))
}

fn discover(_: &Call<'_>) -> RpcResult {
    Ok(openrpc())
}

/// The text of `help` without an argument: the usage line of each method, by category.
fn overview() -> String {
    let mut sections = Vec::new();
    for (category, methods) in by_category() {
        let lines: Vec<String> = methods.into_iter().map(Method::usage).collect();
        sections.push(format!("== {category} ==\n{}", lines.join("\n")));
    }
    sections.join("\n\n")
}

fn stop(call: &Call<'_>) -> RpcResult {
    // The response is still sent, because shutdown waits for requests in flight.
    call.context.stop.cancel();
    Ok(json!("Quarry stopping"))
}

fn uptime(call: &Call<'_>) -> RpcResult {
    Ok(json!(call.context.started.elapsed().as_secs()))
}

fn echo(call: &Call<'_>) -> RpcResult {
    Ok(call.args.given().cloned().collect())
}

/// Defines the logging categories and a function that reports which are at `debug`. This is a macro
/// because `tracing::enabled!` needs a literal target.
macro_rules! log_categories {
    ($($name:literal),+) => {
        const LOG_CATEGORIES: &[&str] = &[$($name),+];

        fn debug_categories() -> Value {
            json!({ $($name: enabled!(target: concat!("quarry::", $name), Level::DEBUG)),+ })
        }
    };
}
log_categories!("chain", "explorer", "http", "mempool", "miner", "network", "node", "rpc");

fn logging(call: &Call<'_>) -> RpcResult {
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

fn mockscheduler(call: &Call<'_>) -> RpcResult {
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
    Ok(Value::Null)
}

fn syncwithvalidationinterfacequeue(call: &Call<'_>) -> RpcResult {
    // The mempool responds only after processing all earlier events.
    call.context.mempool.info_blocking()?;
    Ok(Value::Null)
}
