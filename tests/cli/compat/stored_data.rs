//! The data directories in a release's `datadir-*.tar.gz` open and give the recorded results, and
//! its scenario files still run.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde::Deserialize;
use serde_json::{Value, json};
use test_support::cli::{DataDir, wait_until};
use test_support::harness::sized;

use super::{CLASS, RunningLab};

/// One entry of an archive's `expected.json`.
#[derive(Deserialize)]
struct Case {
    /// Directory in the archive.
    datadir: String,
    /// Arguments that select the network.
    chain: Vec<String>,
    env: BTreeMap<String, String>,
    /// Command lines, each with the output that the release gave. Without an output, the command
    /// only has to succeed. An argument is a string or a number.
    answers: Vec<(Vec<Value>, Option<Value>)>,
}

/// An archive's `lab.json`, which describes the stopped lab in the directory `lab`.
#[derive(Deserialize)]
struct StoredLab {
    /// The flags of `quarry network`.
    flags: Vec<String>,
    /// For each node, RPC methods with the results that the release gave.
    nodes: Vec<BTreeMap<String, Value>>,
}

/// The sample is the latest release.
fn archives() -> Vec<PathBuf> {
    let prefix = sized("datadir-7dfcfa2", "datadir-");
    let releases = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/releases");
    let files: Vec<_> = fs::read_dir(releases)
        .unwrap()
        .map(Result::unwrap)
        .filter(|entry| entry.file_name().to_string_lossy().starts_with(prefix))
        .map(|entry| entry.path())
        .collect();
    assert!(!files.is_empty(), "tests/releases has no {prefix}* file");
    files
}

#[test]
fn released_data_directories_open_with_all_their_data() {
    for archive in archives() {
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

#[test]
fn released_labs_start_with_their_chains_and_wallets() {
    for datadir in extract_archives_with("lab.json") {
        let stored = fs::read(datadir.file("lab.json")).unwrap();
        let stored: StoredLab = serde_json::from_slice(&stored).unwrap();
        let flags: Vec<_> = stored.flags.iter().map(String::as_str).collect();
        fs::rename(datadir.file("lab/network"), datadir.file("network")).unwrap();
        let lab = RunningLab::start(&datadir, &flags);
        for (number, results) in (1..).zip(&stored.nodes) {
            let node = format!("{number}");
            for (method, expected) in results {
                let words = ["network", "exec", &node, "--", "rpc", method];
                let actual = parse(&datadir.run(&words).ok());
                assert!(
                    includes(&actual, expected),
                    "node {node}: {method} gives {actual}, expected {expected}"
                );
            }
        }
        lab.stop();
    }
}

/// An archive's `students.json` pairs the tokens of the stopped class in the directory `class` with
/// what the release showed to each student.
#[test]
fn released_classes_start_with_their_students_and_coins() {
    for datadir in extract_archives_with("students.json") {
        let students = fs::read(datadir.file("students.json")).unwrap();
        let students: Vec<(String, Value)> = serde_json::from_slice(&students).unwrap();
        assert!(!students.is_empty());
        fs::rename(datadir.file("class/network"), datadir.file("network")).unwrap();
        let lab = RunningLab::start(&datadir, &CLASS);
        for (token, expected) in students {
            wait_until(&format!("a student's page has {expected}"), || {
                let page = lab.request("/api/class/me", &token, None);
                page.is_ok_and(|page| includes(&page, &expected))
            });
        }
        lab.stop();
    }
}

#[test]
fn released_scenario_files_run_and_pass() {
    run_scenarios("scenarios", &[]);
}

#[test]
fn released_scenario_files_pass_in_the_simulator() {
    run_scenarios("simulated", &["--simulate", "--record", "summary"]);
}

fn run_scenarios(directory: &str, flags: &[&str]) {
    for datadir in extract_archives_with(directory) {
        let entries = fs::read_dir(datadir.file(directory)).unwrap();
        let mut files: Vec<_> = entries.map(|entry| entry.unwrap().path()).collect();
        // The other files are tables that the scenarios read.
        files.retain(|file| file.extension().is_some_and(|it| it == "toml"));
        assert!(!files.is_empty());
        for file in files {
            let out = file.with_extension("results");
            let (file, out) = (file.to_str().unwrap(), out.to_str().unwrap());
            let words = ["network", "run", file, "--out", out];
            let summary = datadir.json(&[&words, flags].concat());
            assert_eq!(summary["status"], "passed", "{file}");
        }
    }
}

/// Extracts each archive that has the entry `name` into a directory of its own.
fn extract_archives_with(name: &str) -> Vec<DataDir> {
    let mut directories = Vec::new();
    for archive in archives() {
        let directory = DataDir::new();
        extract(&archive, &[], directory.path());
        if directory.file(name).exists() {
            directories.push(directory);
        }
    }
    assert!(!directories.is_empty(), "no archive has {name}");
    directories
}

fn word(argument: &Value) -> String {
    match argument {
        Value::String(text) => text.clone(),
        other => other.to_string(),
    }
}

/// Reads a command's output as JSON, or else as one string.
fn parse(output: &str) -> Value {
    serde_json::from_str(output).unwrap_or_else(|_| json!(output))
}

fn extract(archive: &Path, selection: &[&str], target: &Path) {
    let mut tar = Command::new("tar");
    tar.arg("-xzof").arg(archive).arg("-C").arg(target);
    assert!(tar.args(selection).status().unwrap().success());
}

fn check(archive: &Path, case: Case) {
    let mut datadir = DataDir::new();
    extract(archive, &["--strip-components=1", &case.datadir], datadir.path());
    let chain: Vec<_> = case.chain.iter().map(String::as_str).collect();
    let mut node = datadir.up(&[&chain[..], &["--no-mine"]].concat());
    for (name, value) in case.env {
        datadir.set(name.leak(), value);
    }
    for (arguments, expected) in &case.answers {
        let words: Vec<String> = arguments.iter().map(word).collect();
        let words: Vec<_> = words.iter().map(String::as_str).collect();
        let output = datadir.run(&[&chain[..], &words].concat()).ok();
        let Some(expected) = expected else { continue };
        let actual = parse(&output);
        assert!(
            includes(&actual, expected),
            "{}: {words:?} gives {actual}, expected {expected}",
            case.datadir
        );
    }
    node.signal("-TERM");
    assert_eq!(node.wait(), Some(0));
    datadir.run(&[&chain[..], &["verify-chain", "--full"]].concat()).ok();
}

/// Compares two results. Objects may have gained keys, and arrays may be in another order.
fn includes(actual: &Value, expected: &Value) -> bool {
    match (actual, expected) {
        (Value::Object(actual), Value::Object(expected)) => expected
            .iter()
            .all(|(key, value)| actual.get(key).is_some_and(|found| includes(found, value))),
        (Value::Array(actual), Value::Array(expected)) => {
            actual.len() == expected.len()
                && expected.iter().all(|value| actual.iter().any(|found| includes(found, value)))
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
