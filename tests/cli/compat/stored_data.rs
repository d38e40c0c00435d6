//! The data directories in a release's `datadir-*.tar.gz` open and give the recorded results.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::process::Command;

use serde::Deserialize;
use serde_json::{Value, json};

use super::release_files;
use crate::support::DataDir;

/// One entry of an archive's `expected.json`.
#[derive(Deserialize)]
struct Case {
    /// Directory in the archive.
    datadir: String,
    /// Arguments that select the network.
    chain: Vec<String>,
    env: BTreeMap<String, String>,
    /// Command lines, each with the output that the release gave.
    answers: Vec<(Vec<String>, Value)>,
}

#[test]
fn released_data_directories_open_with_all_their_data() {
    for archive in release_files("datadir-") {
        let index = DataDir::new();
        extract(&archive, &["expected.json"], index.path());
        let cases = fs::read(index.file("expected.json")).unwrap();
        let cases: Vec<Case> = serde_json::from_slice(&cases).unwrap();
        assert!(!cases.is_empty(), "{}", archive.display());
        for case in cases {
            check(&archive, case);
        }
    }
}

fn extract(archive: &Path, selection: &[&str], target: &Path) {
    let mut tar = Command::new("tar");
    tar.arg("-xzof").arg(archive).arg("-C").arg(target);
    assert!(tar.args(selection).status().unwrap().success());
}

fn check(archive: &Path, case: Case) {
    let mut datadir = DataDir::new();
    extract(
        archive,
        &["--strip-components=1", &case.datadir],
        datadir.path(),
    );
    let chain: Vec<_> = case.chain.iter().map(String::as_str).collect();
    let mut node = datadir.up(&[&chain[..], &["--no-mine"]].concat());
    for (name, value) in case.env {
        datadir.set(name.leak(), value);
    }
    for (words, expected) in &case.answers {
        let words: Vec<_> = words.iter().map(String::as_str).collect();
        let output = datadir.run(&[&chain[..], &words].concat()).ok();
        let actual = serde_json::from_str(&output).unwrap_or_else(|_| json!(output));
        assert!(
            includes(&actual, expected),
            "{}: {words:?} gives {actual}, expected {expected}",
            case.datadir
        );
    }
    node.signal("-TERM");
    assert_eq!(node.wait(), Some(0));
    datadir
        .run(&[&chain[..], &["verify-chain", "--full"]].concat())
        .ok();
}

/// Compares two results. Objects may have gained keys, and arrays may be in another order.
fn includes(actual: &Value, expected: &Value) -> bool {
    match (actual, expected) {
        (Value::Object(actual), Value::Object(expected)) => expected
            .iter()
            .all(|(key, value)| actual.get(key).is_some_and(|found| includes(found, value))),
        (Value::Array(actual), Value::Array(expected)) => {
            actual.len() == expected.len()
                && expected
                    .iter()
                    .all(|value| actual.iter().any(|found| includes(found, value)))
        }
        (Value::Number(actual), Value::Number(expected)) => actual.as_f64() == expected.as_f64(),
        _ => actual == expected,
    }
}

#[test]
fn comparison_allows_new_keys_but_no_lost_or_changed_data() {
    let expected = json!([{ "amount": 1.0 }]);
    assert!(includes(&json!([{ "amount": 1, "new": 2 }]), &expected));
    for actual in [json!([]), json!([{}]), json!([{ "amount": 1.00000001 }])] {
        assert!(!includes(&actual, &expected), "{actual}");
    }
}
