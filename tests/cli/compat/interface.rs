//! Every documented name in `tests/releases/interface.txt` still works with this binary.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use serde_json::{Value, json};
use test_support::cli::DataDir;

use super::{CLASS, RunningLab};

type Facts = BTreeSet<String>;

/// The short forms of commands that the manual shows. Other prefixes may change with new commands.
const ABBREVIATIONS: [&str; 8] = ["c", "g", "i", "l", "p", "s", "st", "u"];

#[test]
fn released_interface_is_still_available() {
    let mut facts = Facts::new();
    add_command(&DataDir::new(), &[], &mut facts);
    add_abbreviations(&mut facts);
    let mut datadir = DataDir::new();
    datadir.set("QUARRY_CHAIN", "regtest");
    let address = add_offline_json(&datadir, &mut facts);
    add_running_node(&datadir, &address, &mut facts);
    add_running_lab(&mut facts);
    add_class(&mut facts);
    add_scenarios(&mut facts);

    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/releases/interface.txt");
    let released = fs::read_to_string(&file).unwrap();
    let missing: Vec<_> = released.lines().filter(|fact| !facts.contains(*fact)).collect();
    assert!(missing.is_empty(), "missing {missing:#?}");
    if std::env::var_os("QUARRY_WRITE_INTERFACE").is_some() {
        let lines = facts.iter().flat_map(|fact| [fact, "\n"]);
        fs::write(file, lines.collect::<String>()).unwrap();
    }
}

/// Adds the command that each documented abbreviation selects.
fn add_abbreviations(facts: &mut Facts) {
    let datadir = DataDir::new();
    for typed in ABBREVIATIONS {
        let help = datadir.run(&[typed, "--help"]).ok();
        let (_, usage) = help.split_once("Usage: quarry ").unwrap();
        let command = usage.split_whitespace().next().unwrap();
        facts.insert(format!("abbreviation {typed} = {command}"));
    }
}

/// Adds a command's flags and variables, then its subcommands.
fn add_command(datadir: &DataDir, path: &[&str], facts: &mut Facts) {
    let help = datadir.run(&[path, &["--help"]].concat()).stdout;
    let name = [&["quarry"], path].concat().join(" ");
    facts.insert(format!("command {name}"));
    for rest in help.split("[env: ").skip(1) {
        facts.insert(format!("env {}", rest.split(['=', ']']).next().unwrap()));
    }
    for line in help.lines().filter(|line| line.starts_with(' ')) {
        let mut words =
            line.split_whitespace().skip_while(|word| word.len() == 3 && word.ends_with(','));
        if let Some(flag) = words.next().filter(|word| word.starts_with("--")) {
            let flag = flag.split(['[', '=']).next().unwrap();
            facts.insert(format!("flag {name} {flag}"));
        }
        if let Some(child) = subcommand(line).filter(|_| path.len() < 2) {
            add_command(datadir, &[path, &[child]].concat(), facts);
        }
    }
}

/// Returns the name in a help line of the form `  name  Description`.
fn subcommand(line: &str) -> Option<&str> {
    let (name, _) = line.strip_prefix("  ")?.split_once("  ")?;
    let is_name = name.starts_with(|c: char| c.is_ascii_lowercase()) && !name.contains(' ');
    (is_name && name != "help").then_some(name)
}

/// Adds the `--json` keys of the commands that need no node. Returns a funded address.
fn add_offline_json(datadir: &DataDir, facts: &mut Facts) -> String {
    let mut add = |line: &str| {
        let words: Vec<_> = line.split(' ').collect();
        add_json_keys(&datadir.json(&words), words[0], facts);
    };
    add("create-wallet");
    add("mine 101");
    let addresses = datadir.run(&["list-addresses"]).ok();
    let address = addresses.lines().next().unwrap();
    add(&format!("send --from {address} --to {address} --amount 1"));
    for line in [
        "get-balance",
        "list-addresses",
        "print-blockchain --full",
        "verify-chain",
        "doctor",
        "reindex",
        "chain show",
        "wallet history",
    ] {
        add(line);
    }
    address.to_owned()
}

/// Adds `status`, the RPC methods, and the explorer's routes and metrics.
fn add_running_node(datadir: &DataDir, address: &str, facts: &mut Facts) {
    let node = datadir.up(&["--no-mine"]);
    add_json_keys(&datadir.json(&["status"]), "status", facts);
    for method in datadir.json(&["rpc", "rpc.discover"])["methods"].as_array().unwrap() {
        let name = method["name"].as_str().unwrap();
        facts.insert(format!("rpc {name}"));
        for (index, param) in method["params"].as_array().unwrap().iter().enumerate() {
            facts.insert(format!("param {name} {index} {}", param["name"].as_str().unwrap()));
        }
        add_schema_keys(&method["result"]["schema"], name, facts);
    }
    let hash = datadir.run(&["rpc", "getbestblockhash"]).ok();
    let block = datadir.json(&["rpc", "getblock", &hash]);
    for route in [
        "/",
        "/blocks",
        "/block/{hash}",
        "/block/1",
        "/tx/{txid}",
        "/address/{address}",
        "/search?q=1",
        "/healthy",
        "/ready",
        "/metrics",
        "/forks",
        "/peers",
        "/api/blocks",
        "/api/blocks/tip/height",
        "/api/blocks/tip/hash",
        "/api/block/{hash}",
        "/api/block/{hash}/txs",
        "/api/block/{hash}/status",
        "/api/tx/{txid}",
        "/api/tx/{txid}/outspends",
        "/api/tx/{txid}/merkle-proof",
        "/api/address/{address}",
        "/api/address/{address}/txs",
        "/api/address/{address}/utxo",
        "/api/mempool",
        "/api/fee-estimates",
    ] {
        let path = route
            .replace("{hash}", &hash)
            .replace("{txid}", block["tx"][0].as_str().unwrap())
            .replace("{address}", address);
        // `page` panics unless the request succeeds.
        let page = node.page(&path[1..]);
        facts.insert(format!("route {route}"));
        for metric in page.lines().filter_map(|line| line.strip_prefix("# TYPE ")) {
            facts.insert(format!("metric {}", metric.split(' ').next().unwrap()));
        }
    }
}

/// Adds the keys of `network status`.
fn add_running_lab(facts: &mut Facts) {
    let datadir = DataDir::new();
    let lab = RunningLab::start(&datadir, &["--nodes", "2", "--no-mine"]);
    add_json_keys(&lab.status, "network status", facts);
    lab.stop();
}

/// Adds the keys of the class API and of a class's status, and the columns of its export.
fn add_class(facts: &mut Facts) {
    let datadir = DataDir::new();
    let lab = RunningLab::start(&datadir, &CLASS);
    let mut add = |route: &str, token: &str, body| {
        let response = lab.request(route, token, body).unwrap();
        let keys = response.as_object().unwrap().keys();
        facts.extend(keys.map(|key| format!("json {route}.{key}")));
        response
    };
    let join = json!({ "code": lab.status["class"]["code"], "name": "student" });
    let seat = add("/api/class/join", "", Some(join));
    let token = seat["token"].as_str().unwrap();
    add("/api/class/me", token, None);
    add("/api/class/work", token, Some(json!({})));
    let status = datadir.json(&["network", "status"]);
    add_json_keys(&status["class"], "network status.class", facts);
    let export = datadir.run(&["network", "class", "export"]).ok();
    add_columns(&export, "class export", facts);
    lab.stop();
}

/// Adds the built-in scenarios, the files of sweeps, and the keys of a lesson's event log.
fn add_scenarios(facts: &mut Facts) {
    let datadir = DataDir::new();
    for scenario in datadir.json(&["network", "scenarios"]).as_array().unwrap() {
        facts.insert(format!("scenario {}", scenario["name"].as_str().unwrap()));
    }
    let run = |scenario: &str, more: &[&str]| {
        let out = datadir.file(scenario);
        let words = ["network", "run", scenario, "--out", out.to_str().unwrap()];
        datadir.run(&[&words, more].concat()).ok();
        out
    };
    let sweep = ["--set", "blocks=5", "--set", "latency=1ms,2ms"];
    let out = run("stale-rate", &sweep);
    add_result_files(&out, "", facts);
    add_result_files(&out, "run-1/", facts);

    let out = run("selfish-mining", &["--simulate", "--set", "alpha=0.3,0.4"]);
    let mut simulated = Facts::new();
    add_result_files(&out, "", &mut simulated);
    add_result_files(&out, "run-1/", &mut simulated);
    // Only Quarry reads that file.
    simulated.retain(|fact| !fact.contains("quarry-state.json"));
    facts.extend(simulated.iter().map(|fact| format!("simulated {fact}")));

    let events = run("double-spend", &[]).join("events.jsonl");
    for line in fs::read_to_string(events).unwrap().lines() {
        let record: Value = serde_json::from_str(line).unwrap();
        let kind = record["type"].as_str().unwrap();
        // Whether a run has records of these types depends on timing.
        if !matches!(kind, "note" | "mempool") {
            let keys = record.as_object().unwrap().keys();
            facts.extend(keys.map(|key| format!("event {kind}.{key}")));
        }
    }
}

/// Adds the files in one directory of a run's results, with their CSV columns and JSON keys.
fn add_result_files(out: &Path, directory: &str, facts: &mut Facts) {
    let entries = fs::read_dir(out.join(directory)).unwrap();
    for entry in entries.map(Result::unwrap) {
        if entry.path().is_dir() {
            continue;
        }
        let name = format!("{directory}{}", entry.file_name().display());
        let text = fs::read_to_string(entry.path()).unwrap();
        facts.insert(format!("file {name}"));
        if name.ends_with(".csv") {
            add_columns(&text, &name, facts);
        } else if name.ends_with(".json") {
            add_json_keys(&serde_json::from_str(&text).unwrap(), &name, facts);
        }
    }
}

fn add_columns(csv: &str, name: &str, facts: &mut Facts) {
    let columns = csv.lines().next().unwrap().split(',').enumerate();
    facts.extend(columns.map(|(index, column)| format!("column {name} {index} {column}")));
}

fn add_json_keys(value: &Value, path: &str, facts: &mut Facts) {
    for (key, member) in value.as_object().into_iter().flatten() {
        facts.insert(format!("json {path}.{key}"));
        add_json_keys(member, &format!("{path}.{key}"), facts);
    }
    for element in value.as_array().into_iter().flatten() {
        add_json_keys(element, &format!("{path}[]"), facts);
    }
}

fn add_schema_keys(schema: &Value, path: &str, facts: &mut Facts) {
    for (keyword, value) in schema.as_object().into_iter().flatten() {
        match keyword.as_str() {
            "properties" => {
                for (key, property) in value.as_object().unwrap() {
                    facts.insert(format!("result {path}.{key}"));
                    add_schema_keys(property, &format!("{path}.{key}"), facts);
                }
            }
            "items" | "additionalProperties" => add_schema_keys(value, path, facts),
            "oneOf" | "anyOf" => {
                for alternative in value.as_array().unwrap() {
                    add_schema_keys(alternative, path, facts);
                }
            }
            _ => {}
        }
    }
}
