//! What test harnesses and tools written for Bitcoin Core call on their way.

use serde_json::{Value, json};
use tracing::{Level, enabled};

use crate::rpc::error::RpcError;
use crate::rpc::method::{Call, Kind, Method, Param, RpcResult, optional};

const fn argument(name: &'static str) -> Param {
    optional(name, Kind::Any, "Any value")
}

const ARGUMENTS: &[Param] = &[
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
    params: ARGUMENTS,
    description: "Returns its arguments unchanged, for testing clients.",
    result: "[*, ...] (array)",
    run: echo,
};

pub(super) static METHODS: &[Method] = &[
    ECHO,
    Method {
        name: "echojson",
        ..ECHO
    },
    Method {
        name: "getzmqnotifications",
        params: &[],
        description: "Returns an empty array, as ZMQ is not supported. Use the server-sent event stream at `/events` on the explorer port instead.",
        result: "[...] (array)",
        run: |_| Ok(json!([])),
    },
    Method {
        name: "logging",
        params: &[
            optional(
                "include",
                Kind::List,
                "Categories to enable debug logging for, or \"all\"",
            ),
            optional(
                "exclude",
                Kind::List,
                "Categories to reset to the `--log-level` setting",
            ),
        ],
        description: "Gets and sets the logging categories that log at debug level.",
        result: "{\"<category>\": true|false, ...} (object)",
        run: logging,
    },
    Method {
        name: "syncwithvalidationinterfacequeue",
        params: &[],
        description: "Waits until the mempool has processed all chain events. Mempool and wallet methods already do this implicitly.",
        result: "null",
        run: syncwithvalidationinterfacequeue,
    },
];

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
log_categories!(
    "chain", "explorer", "http", "mempool", "miner", "network", "node", "rpc"
);

fn logging(call: &Call<'_>) -> RpcResult {
    for (list, debug) in [("include", true), ("exclude", false)] {
        if call.args.list(list).is_none() {
            continue;
        }
        let wanted = call.args.required_texts(list)?;
        let is_all = |name: &str| matches!(name, "all" | "1");
        let unknown = |name: &&&str| !is_all(name) && !LOG_CATEGORIES.contains(*name);
        if let Some(unknown) = wanted.iter().find(unknown) {
            let unknown: String = unknown.chars().take(40).collect();
            let message = format!("unknown logging category {unknown}");
            return Err(RpcError::invalid_parameter(message));
        }
        for category in LOG_CATEGORIES {
            if wanted.iter().any(|name| name == category || is_all(name)) {
                (call.context.set_debug_log)(category, debug);
            }
        }
    }
    Ok(debug_categories())
}

fn syncwithvalidationinterfacequeue(call: &Call<'_>) -> RpcResult {
    // The mempool responds only after processing all earlier events.
    call.context.mempool.info_blocking();
    Ok(Value::Null)
}
