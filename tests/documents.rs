//! Keeps documentation and code consistent in both directions: `docs/reference/consensus.md` with
//! the consensus rules, `tests/faults.md` with the tests, and `docs/rpc.md` with the RPC
//! table. Also checks the manual's generated tables and links, and that tests start their processes
//! through the harness.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::PathBuf;

use quarry_core::consensus::RuleError;
use quarry_core::keys::ScriptSigError;
use quarry_core::primitives::{
    Amount, AmountError, CompactTarget, MerkleRoot, OutPoint, PubkeyHash, TargetError,
};
use test_support::harness;

fn root() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR"))
}

fn read(path: &str) -> String {
    fs::read_to_string(root().join(path)).unwrap_or_else(|error| panic!("{path}: {error}"))
}

/// Returns one value of every `RuleError` variant.
fn one_of_each() -> Vec<RuleError> {
    let (bits, root) = (CompactTarget(1), MerkleRoot::ZERO);
    let (outpoint, zero) = (OutPoint::NULL, Amount::ZERO);
    let hash = PubkeyHash::ZERO;
    vec![
        RuleError::TargetInvalid { bits, reason: TargetError::Zero },
        RuleError::TargetAboveLimit { found: bits, limit: bits },
        RuleError::HighHash { bits },
        RuleError::WrongBits { expected: bits, found: bits },
        RuleError::TimeTooOld { time: 0, median: 0 },
        RuleError::TimeTooNew { time: 0, limit: 0 },
        RuleError::VersionTooOld(0),
        RuleError::MerkleRootMismatch { expected: root, found: root },
        RuleError::MerkleTreeMutated,
        RuleError::SixtyFourByteTransaction { index: 0 },
        RuleError::BlockTooLarge { found: 0, limit: 0 },
        RuleError::TooManySigops { found: 0, limit: 0 },
        RuleError::CoinbaseMissing,
        RuleError::CoinbaseNotFirst { index: 0 },
        RuleError::CoinbaseHeight { height: 0 },
        RuleError::CoinbaseAmount { paid: zero, allowed: zero },
        RuleError::TransactionVersion(0),
        RuleError::NoInputs,
        RuleError::NoOutputs,
        RuleError::TransactionTooLarge { found: 0, limit: 0 },
        RuleError::OutputValue { index: 0, reason: AmountError::TooLarge { units: 0 } },
        RuleError::OutputSum,
        RuleError::OutputScript { index: 0 },
        RuleError::DuplicateInput { outpoint },
        RuleError::CoinbaseScriptLength { found: 0 },
        RuleError::NullInput { index: 0 },
        RuleError::NotFinal { lock_time: 0 },
        RuleError::SequenceLock { index: 0 },
        RuleError::MissingCoin { outpoint },
        RuleError::ImmatureCoinbase { outpoint, depth: 0, maturity: 0 },
        RuleError::InputSum,
        RuleError::InputsBelowOutputs { inputs: zero, outputs: zero },
        RuleError::FeeSum,
        RuleError::InputScript { index: 0, reason: ScriptSigError::NotTwoPushes },
        RuleError::WrongKey { index: 0, expected: hash, found: hash },
        RuleError::BadSignature { index: 0 },
    ]
}

/// Returns the cells of the Markdown table in the section `heading`.
fn table(document: &str, heading: &str) -> Vec<Vec<String>> {
    let section = document
        .split("\n## ")
        .find(|section| section.starts_with(heading))
        .unwrap_or_else(|| panic!("no section '{heading}'"));
    let rows = section.lines().filter(|line| line.starts_with("| "));
    let cells = |line: &str| -> Vec<String> {
        let inner = line.trim().trim_matches('|');
        inner.split(" | ").map(|cell| cell.trim().to_owned()).collect()
    };
    // Skip the header row.
    rows.skip(1).map(cells).collect()
}

/// Returns the backquoted spans of a table cell.
fn quoted(cell: &str) -> Vec<&str> {
    cell.split('`').skip(1).step_by(2).collect()
}

#[test]
fn every_rule_has_a_name() {
    let named: Vec<&str> = one_of_each().iter().map(RuleError::name).collect();
    assert_eq!(named, RuleError::NAMES, "one_of_each() is not complete");
}

#[test]
fn rule_table_matches_the_code() {
    let document = read("docs/reference/consensus.md");
    let rows = table(&document, "Rules\n");
    let reasons: BTreeMap<&str, &str> =
        one_of_each().iter().map(|rule| (rule.name(), rule.reject_reason())).collect();
    let mut listed = BTreeSet::new();
    for row in &rows {
        let [rule, variant, reason, source, location] = &row[..] else {
            panic!("five columns expected: {row:?}")
        };
        assert!(!rule.is_empty() && !source.is_empty(), "{row:?}");
        let [variant] = quoted(variant)[..] else { panic!("expected one rule per row: {row:?}") };
        let expected = reasons.get(variant);
        let expected = expected.unwrap_or_else(|| panic!("there is no rule '{variant}'"));
        assert_eq!(quoted(reason), [*expected], "{variant}");
        let [file, function] = quoted(location)[..] else {
            panic!("expected a file and a function: {row:?}")
        };
        let code = read(&format!("src/core/consensus/{file}"));
        let start = code.find(&format!("fn {function}("));
        let body = &code[start.unwrap_or_else(|| panic!("no {function} in {file}"))..];
        let body = body.split("\n}\n").next().unwrap_or(body);
        let names_it = body.contains(&format!("RuleError::{variant}"));
        assert!(names_it, "{function} in {file} does not check {variant}");
        assert!(listed.insert(variant), "{variant} has two rows");
    }
    let all: BTreeSet<&str> = RuleError::NAMES.iter().copied().collect();
    assert_eq!(listed, all);
}

#[test]
fn documented_restrictions_are_rules() {
    let document = read("docs/reference/consensus.md");
    let rows = table(&document, "Deliberate restrictions\n");
    assert!(rows.len() >= 8);
    for row in rows {
        let variant = quoted(&row[1])[0];
        assert!(RuleError::NAMES.contains(&variant), "{row:?}");
    }
}

/// Returns the path and the text of every Rust file in some directories.
fn sources(dirs: [&str; 2]) -> Vec<(PathBuf, String)> {
    let mut pending = Vec::from(dirs.map(|dir| root().join(dir)));
    let mut files = Vec::new();
    while let Some(path) = pending.pop() {
        if path.is_dir() && !path.ends_with("target") {
            let entries = fs::read_dir(&path).expect("a source directory is readable");
            pending.extend(entries.map(|entry| entry.expect("an entry is readable").path()));
        } else if path.extension().is_some_and(|ending| ending == "rs") {
            let text = fs::read_to_string(&path).expect("a source is readable");
            files.push((path, text));
        }
    }
    files
}

/// A process that another file starts could inherit the host's settings, hang or outlive its test.
#[test]
fn only_the_harness_locates_the_binary_and_spawns_processes() {
    // The pieces are joined here, so that this file does not contain the patterns.
    let patterns = [["CARGO_BIN", "_EXE_"], [".spawn", "()"], ["Command:", ":spawn"]];
    let patterns = patterns.map(|pieces| pieces.concat());
    let mut files = sources(["tests", "benches"]);
    files.retain(|(_, text)| patterns.iter().any(|pattern| text.contains(pattern)));
    let relative = files.iter().filter_map(|(path, _)| path.strip_prefix(root()).ok()?.to_str());
    let expected = [
        // The oracle is a program, which runs copies of itself as workers.
        "tests/oracle/src/run.rs",
        "tests/support/src/harness/command.rs",
        "tests/support/src/harness/process.rs",
    ];
    let hint = "start processes with test_support::harness, as in docs/dev/testing.md";
    assert_eq!(BTreeSet::from_iter(relative), expected.into(), "{hint}");
}

#[test]
fn scenario_index_matches_the_doc_comments_of_tests() {
    let mut tested = BTreeSet::new();
    for (_, text) in sources(["src", "tests"]) {
        let comments = text.lines().map(str::trim_start);
        for ids in comments.filter_map(|line| line.strip_prefix("/// Covers scenario ")) {
            tested.extend(ids.trim_end_matches('.').split(", ").map(str::to_owned));
        }
    }
    let document = read("tests/faults.md");
    let rows = document.lines().filter(|line| line.starts_with("| ")).skip(1);
    let listed: BTreeSet<String> = rows
        .filter_map(|line| line.trim_matches('|').split('|').next())
        .flat_map(|cell| cell.split(',').map(|id| id.trim().to_owned()).collect::<Vec<_>>())
        .collect();
    assert_eq!(tested, listed);
}

/// Set `QUARRY_WRITE_RPC=1` to regenerate `docs/rpc.md`.
#[test]
fn rpc_reference_is_up_to_date() {
    let made = quarry_rpc::reference();
    if std::env::var_os("QUARRY_WRITE_RPC").is_some() {
        fs::write(root().join("docs/rpc.md"), &made).expect("docs is writable");
    }
    let hint = "regenerate it with `make docs`";
    assert!(read("docs/rpc.md") == made, "docs/rpc.md is out of date: {hint}");
}

/// Runs a script of `docs/tools`, which must succeed.
fn run_tool(script: &str, arguments: &[&str]) {
    let mut python = harness::command("python3");
    python.arg("-B").arg(root().join("docs/tools").join(script));
    harness::stdout_of(python.args(arguments));
}

#[test]
fn reference_tables_match_the_binary() {
    run_tool("generate.py", &["--check", harness::binary()]);
}

#[test]
fn links_in_the_manual_have_targets() {
    run_tool("check_links.py", &[]);
}

/// An empty schema would accept any result.
#[test]
fn every_rpc_method_has_a_result_schema() {
    let document = quarry_rpc::openrpc();
    let methods = document["methods"].as_array().expect("a list of methods");
    assert!(methods.len() > 30);
    for method in methods {
        let schema = method["result"]["schema"].as_object().expect("a schema");
        assert!(!schema.is_empty(), "{} does not describe its result", method["name"]);
    }
}

#[test]
fn readme_names_the_version() {
    let sentence = format!("This is version {},", env!("CARGO_PKG_VERSION"));
    assert!(read("README.md").contains(&sentence), "{sentence}");
}

#[test]
fn readme_names_the_rust_version() {
    let phrase = format!("Rust {} or newer", env!("CARGO_PKG_RUST_VERSION"));
    assert!(read("README.md").contains(&phrase), "{phrase}");
}

#[test]
fn changelog_has_a_section_for_the_version() {
    let heading = format!("\n## {}\n", env!("CARGO_PKG_VERSION"));
    assert!(read("CHANGELOG.md").contains(&heading), "{heading}");
}
