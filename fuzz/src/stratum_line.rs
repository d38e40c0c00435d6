//! Fuzzes the Stratum request parser. The input is one line.

use quarry_miner::check_line;
use serde_json::Value;

use crate::memory::bounded;

/// Allowed heap bytes per input byte, for the JSON tree and the error message.
const FACTOR: u64 = 200;
const FIXED: u64 = 64 << 10;

/// Runs one input.
pub fn run(line: &[u8]) {
    let is_request = |line: &[u8]| bounded("line", line.len(), FACTOR, FIXED, || check_line(line));
    let outcome = is_request(line);
    // Some miners end lines with CRLF. Surrounding whitespace must not change the result.
    assert_eq!(outcome, is_request(&[b" ", line, b"\r"].concat()));
    if !outcome {
        return;
    }
    let value: Value = serde_json::from_slice(line).expect("a request is JSON");
    let fields = value.as_object().expect("a request is an object");
    let method = fields["method"].as_str().expect("a request has a method");
    assert!(method.starts_with("mining."), "{method}");
    let id = fields.get("id").unwrap_or(&Value::Null);
    assert!(id.is_null() || id.is_number() || id.is_string(), "{id}");
    // The response echoes the ID, so the ID must serialize to single-line JSON.
    let again: Value = serde_json::from_str(&id.to_string()).expect("an id is JSON");
    assert_eq!(again, *id);
    assert!(!id.to_string().contains('\n'));
}

/// Returns each request as real miners send it, and malformed variants.
pub fn seeds() -> Vec<(String, Vec<u8>)> {
    let request = |method: &str, params: &str| {
        format!(r#"{{"id": 1, "method": "mining.{method}", "params": {params}}}"#)
    };
    let submit = r#"["w.1", "1b", "00000001", "6544e7c2", "b2957c02"]"#;
    let rolled = r#"["w.1", "1b", "00000001", "6544e7c2", "b2957c02", "04d46000"]"#;
    let configure = r#"[["version-rolling", "minimum-difficulty", "subscribe-extranonce", "info"], {"version-rolling.mask": "1fffe000", "minimum-difficulty.value": 0.5}]"#;
    let seeds = [
        ("subscribe", request("subscribe", r#"["miner/1", null]"#)),
        ("authorize", request("authorize", r#"["w", "d=0.1"]"#)),
        ("submit", request("submit", submit)),
        ("submit-rolled", request("submit", rolled)),
        ("submit-short", request("submit", r#"["w", "1"]"#)),
        ("submit-number", request("submit", &submit.replace(r#""b2957c02""#, "7"))),
        ("configure", request("configure", configure)),
        ("suggest-difficulty", request("suggest_difficulty", "[1e-9]")),
        ("suggest-negative", request("suggest_difficulty", "[-1]")),
        ("suggest-target", request("suggest_target", &format!("[\"{}\"]", "0f".repeat(32)))),
        ("extranonce", request("extranonce.subscribe", "[]")),
        ("ping", request("ping", "[]")),
        ("version", request("get_version", "[]")),
        ("unknown", request("get_work", "[]")),
        ("id-text", r#"{"id": "a\n", "method": "mining.ping"}"#.to_owned()),
        ("id-object", r#"{"id": {}, "method": "mining.ping"}"#.to_owned()),
        ("answer", r#"{"id": 1, "result": true, "error": null}"#.to_owned()),
        ("http", "GET / HTTP/1.1\r".to_owned()),
        ("nested", "[".repeat(200)),
        ("empty", String::new()),
    ];
    seeds.into_iter().map(|(name, line)| (name.to_owned(), line.into_bytes())).collect()
}
