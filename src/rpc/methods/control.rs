//! Control methods: help, logging, shutdown, and the hidden methods that test harnesses call.

use std::fs;
use std::time::Duration;

use serde_json::json;

use super::{by_category, find, reason};
use crate::consensus::ChainSpec;
use crate::keys::Address;
use crate::rpc::error::{RpcError, truncated};
use crate::rpc::method::{Call, Kind, Method, RpcResult, SAMPLE_ADDRESS, SAMPLE_BLOCK, optional};
use crate::rpc::openrpc::openrpc;

pub(super) static METHODS: &[Method] = &[
    Method {
        name: "getmemoryinfo",
        params: &[
            optional("mode", Kind::Text, "Only \"stats\" is supported").with_default(r#""stats""#)
        ],
        description: "Returns memory usage. No memory is locked, so all `locked` values are 0. Quarry: `resident` is the resident set size in bytes, if the operating system reports it.",
        result: "{\"locked\": {\"used\": n, \"free\": n, \"total\": n, \"locked\": n, \"chunks_used\": n, \"chunks_free\": n}, \
\"resident\": n|null} (object)",
        run: getmemoryinfo,
    },
    Method {
        name: "getrpcinfo",
        params: &[],
        description: "Returns the RPC calls in flight, oldest first, with their running time in microseconds.",
        result: "{\"active_commands\": [{\"method\": \"str\", \"duration\": n}, ...], \"logpath\": \"str\" (always empty; logs go to standard error)} (object)",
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
        description: "Returns an OpenRPC document that describes all methods, parameters and results.",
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
];

fn help(call: &Call<'_>) -> RpcResult {
    let Some(name) = call.args.text("command").filter(|name| !name.is_empty()) else {
        return Ok(json!(overview()));
    };
    match find(name) {
        Some(method) => Ok(json!(of_network(
            method.help().trim_end(),
            call.context.spec()
        ))),
        // As in Bitcoin Core, this is not an error: clients probe for methods by reading the text.
        None => {
            let rendered = truncated(name);
            let note =
                reason(name).map_or_else(String::new, |why| format!(" (not supported: {why})"));
            Ok(json!(format!("help: unknown command: {rendered}{note}")))
        }
    }
}

/// Replaces the regtest address and genesis hash in the examples with this network's.
fn of_network(text: &str, spec: &ChainSpec) -> String {
    let (address, block) = (
        SAMPLE_ADDRESS.trim_matches('"'),
        SAMPLE_BLOCK.trim_matches('"'),
    );
    let first = spec.genesis_block().hash().to_string();
    let text = text.replace(block, &first);
    match Address::parse(address, ChainSpec::regtest().address_version) {
        Ok(sample) => {
            let ours = Address::new(sample.pubkey_hash(), spec.address_version);
            text.replace(address, &ours.to_string())
        }
        Err(_) => text,
    }
}

fn getrpcinfo(call: &Call<'_>) -> RpcResult {
    let active = call.context.active.list();
    let rendered = active
        .into_iter()
        .map(|(method, duration)| json!({ "method": method, "duration": micros(duration) }));
    Ok(json!({ "active_commands": rendered.collect::<Vec<_>>(), "logpath": "" }))
}

fn micros(duration: Duration) -> u64 {
    u64::try_from(duration.as_micros()).unwrap_or(u64::MAX)
}

fn getmemoryinfo(call: &Call<'_>) -> RpcResult {
    if let Some(mode) = call.args.text("mode").filter(|mode| *mode != "stats") {
        let mode: String = mode.chars().take(40).collect();
        return Err(RpcError::invalid_parameter(format!("unknown mode {mode}")));
    }
    let locked = json!({
        "used": 0, "free": 0, "total": 0, "locked": 0, "chunks_used": 0, "chunks_free": 0,
    });
    Ok(json!({ "locked": locked, "resident": resident_bytes() }))
}

/// The resident set size from `/proc`; `None` on other systems than Linux.
fn resident_bytes() -> Option<u64> {
    let status = fs::read_to_string("/proc/self/status").ok()?;
    let line = status
        .lines()
        .find_map(|line| line.strip_prefix("VmRSS:"))?;
    let kilobytes: u64 = line.trim().trim_end_matches(" kB").parse().ok()?;
    kilobytes.checked_mul(1024)
}

fn discover(_: &Call<'_>) -> RpcResult {
    Ok(openrpc())
}

fn overview() -> String {
    let section = |(category, methods): (&str, Vec<&Method>)| {
        let lines: Vec<String> = methods.into_iter().map(Method::usage).collect();
        format!("== {category} ==\n{}", lines.join("\n"))
    };
    let sections: Vec<String> = by_category().into_iter().map(section).collect();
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
