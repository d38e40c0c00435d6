//! `quarry doctor` on files other than the database: its findings, and whether its suggested fixes
//! work.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use quarry_chain::storage::Store;
use quarry_core::consensus::ChainSpec;
use serde_json::Value;
use test_support::cli::DataDir;
use test_support::harness;

pub fn text(value: &Value) -> String {
    value.as_str().expect("a string").to_owned()
}

/// Runs a shell command that quarry suggested, and asserts that it succeeds.
pub fn run_suggested(line: &str) {
    let program = harness::binary();
    let line = line.replace("quarry --datadir", &format!("{program} --datadir"));
    harness::stdout_of(harness::command("sh").args(["-c", &line]));
}

/// Returns the findings of `doctor --json`.
fn findings(datadir: &DataDir) -> Vec<Value> {
    let run = datadir.run(&["doctor", "--json"]);
    let mut diagnosis: Value =
        serde_json::from_str(&run.stdout).unwrap_or_else(|error| panic!("{error}: {run:?}"));
    assert_eq!(run.status == 0, diagnosis["sound"] == true, "{run:?}");
    match diagnosis["findings"].take() {
        Value::Array(findings) => findings,
        other => panic!("{other}"),
    }
}

/// Returns the first finding that mentions the file `name`.
fn finding(datadir: &DataDir, name: &str) -> Value {
    let of_file = |finding: &Value| text(&finding["what"]).contains(name);
    let found = findings(datadir).into_iter().find(of_file);
    found.unwrap_or_else(|| panic!("no finding mentions {name}"))
}

/// Returns the suggested fix for each problem that `doctor` finds.
pub fn advice(datadir: &DataDir) -> Vec<String> {
    findings(datadir)
        .iter()
        .filter(|finding| finding["level"] == "problem")
        .map(|finding| text(&finding["mend"]))
        .collect()
}

/// Applies the fixes that `doctor` suggests until it finds no problem.
pub fn follow_advice(datadir: &DataDir, what: &str) {
    for _ in 0..4 {
        match advice(datadir).first() {
            None => return,
            Some(command) => run_suggested(command),
        }
    }
    panic!("{what}: problems remain: {}", datadir.run(&["doctor"]).stdout);
}

#[test]
fn doctor_reports_bad_files_without_changing_them() {
    let (datadir, ..) = DataDir::with_network();
    let cases: [(&str, &[u8], &str, i32); 7] = [
        ("wallet.json", b"{}", "wallet.json", 1),
        ("network.toml", b"name = 5", "network.toml is invalid", 1),
        ("quarry.toml", b"tea = true", "tea", 1),
        ("mine/node.key", b"not a key", "new peer ID", 1),
        ("wallet.json.unfinished", b"half", "interrupted write", 0),
        ("mine/node.json.unfinished", b"half", "interrupted write", 0),
        ("mine/node.json", b"half", "node.json", 0),
    ];
    for (name, content, expected, status) in cases {
        let file = datadir.file(name);
        let whole = fs::read(&file).ok();
        // An existing file keeps its mode; a new one must be made private.
        fs::write(&file, content).expect("write the file");
        if whole.is_none() {
            fs::set_permissions(&file, PermissionsExt::from_mode(0o600))
                .expect("the test owns the file");
        }
        let before = datadir.snapshot();
        let run = datadir.run(&["doctor"]);
        assert!(run.status == status && run.stdout.contains(expected), "{name}: {run:?}");
        assert!(datadir.snapshot() == before, "{name}");
        match whole {
            Some(whole) => fs::write(&file, whole).expect("write the file"),
            None => fs::remove_file(&file).expect("remove the file"),
        }
    }
    assert_eq!(datadir.run(&["doctor"]).status, 0);
    let empty = DataDir::new();
    assert_eq!(empty.run(&["doctor"]).status, 0);
    assert!(empty.run(&["reindex"]).status == 1);
}

/// Merely moving the spec aside would switch the user to another network with an empty chain.
#[test]
fn corrupt_or_missing_spec_is_restored_from_the_database() {
    let (datadir, a, _) = DataDir::with_network();
    let spec = datadir.run(&["chain", "show"]).ok();
    fs::write(datadir.file("network.toml"), "name = 5").expect("write the file");
    datadir.run(&["status"]).fails(1, &["network.toml"]);
    follow_advice(&datadir, "a corrupt spec");
    assert_eq!(datadir.run(&["chain", "show"]).ok(), spec);
    assert_eq!(datadir.balance(&a), "50");

    fs::remove_file(datadir.file("network.toml")).expect("remove the file");
    run_suggested(&text(&finding(&datadir, "network.toml")["mend"]));
    assert_eq!(datadir.run(&["chain", "show"]).ok(), spec);

    // If the database is corrupt too, the spec must come from another node. No fix may switch the
    // network.
    fs::write(datadir.file("network.toml"), "name = 5").expect("write the file");
    fs::write(datadir.file("mine/db/CURRENT"), "").expect("write the file");
    let damaged = finding(&datadir, "network.toml");
    assert_eq!(damaged["mend"], Value::Null, "{damaged}");
    let why = text(&damaged["why"]);
    let chain = datadir.file("mine").display().to_string();
    assert!(why.contains(&chain) && why.contains("chain show"), "{why}");
}

/// The fix must restore the spec, not move the chain and its coins aside.
#[test]
fn edited_spec_is_restored_from_the_database() {
    let (datadir, a, _) = DataDir::with_network();
    let file = datadir.file("network.toml");
    let spec = fs::read_to_string(&file).expect("the path exists");
    for (from, to) in
        [("coinbase_maturity = 1", "coinbase_maturity = 2"), ("name = \"mine\"", "name = \"ours\"")]
    {
        let changed = spec.replacen(from, to, 1);
        assert_ne!(changed, spec);
        fs::write(&file, &changed).expect("write the file");
        run_suggested(&text(&finding(&datadir, "network.toml")["mend"]));
        assert_eq!(datadir.balance(&a), "50");
        assert!(advice(&datadir).is_empty());
    }

    // If --chain selects another network's spec, doctor must not suggest moving the existing chain
    // away.
    let (other, ..) = DataDir::with_network();
    let other = other.file("network.toml");
    let asked = ["--chain", other.to_str().expect("valid UTF-8"), "doctor"];
    let run = datadir.run(&asked);
    assert!(
        run.status == 1 && run.stdout.contains("another network") && !run.stdout.contains("mv "),
        "{run:?}"
    );
}

#[test]
fn corrupt_identity_key_is_moved_aside() {
    let (datadir, ..) = DataDir::with_network();
    fs::write(datadir.file("mine/node.key"), "not a key").expect("write the file");
    follow_advice(&datadir, "a corrupt identity key");
    datadir.up(&["--no-mine"]);
}

/// A copy usually gives all files the wrong mode, so one fix covers them.
///
/// Covers scenario W9.
#[test]
fn one_chmod_fixes_all_files_of_a_wallet() {
    let (datadir, a, _) = DataDir::with_network();
    let files = ["wallet.json", "wallet.json.sent"].map(|name| datadir.file(name));
    let fix = format!("chmod 600 {} {}", files[0].display(), files[1].display());
    for wrong in [&files[..1], &files[1..], &files] {
        for file in wrong {
            fs::set_permissions(file, PermissionsExt::from_mode(0o644))
                .expect("the test owns the file");
        }
        assert_eq!(advice(&datadir), [fix.as_str()]);
        follow_advice(&datadir, "a world-readable wallet");
        assert!(datadir.run(&["list-addresses"]).ok().contains(&a));
    }
}

/// A node killed before it writes the genesis block leaves an empty database, which is not
/// corruption.
///
/// Covers scenario D1.
#[test]
fn killed_first_start_is_not_corruption() {
    let datadir = DataDir::new();
    let spec = ChainSpec::dev();
    let database = datadir.file("dev/db");
    drop(Store::open(&database, &spec.chain_id(), &spec.to_toml()).expect("create the database"));
    let run = datadir.run(&["doctor"]);
    assert!(run.status == 0 && run.stdout.contains("no block yet"), "{run:?}");
    assert_eq!(datadir.json(&["status"])["height"], 0);
    let run = datadir.run(&["doctor"]);
    assert!(run.status == 0 && run.stdout.contains("height 0"), "{run:?}");
}

/// An unreadable `node.json` is treated like a stale one from a killed node.
#[test]
fn corrupt_node_json_does_not_block_startup() {
    let (datadir, a, _) = DataDir::with_network();
    fs::write(datadir.file("mine/node.json"), "garbage").expect("write the file");
    assert_eq!(datadir.balance(&a), "50");
    for words in [["rpc", "getblockcount"], ["peers", "list-banned"]] {
        datadir.run(&words).fails(1, &["node.json", "the file is corrupt"]);
    }
    datadir.run(&["health"]).fails(1, &["node.json", "the file is corrupt"]);
    datadir.up(&["--no-mine"]);
}

#[test]
#[cfg(target_os = "linux")]
fn file_system_that_cannot_sync_a_directory_is_named() {
    let datadir = DataDir::new();
    let shared = |words: &str| {
        datadir.shell(&format!(
            "strace -fo /dev/null -e inject=fsync:error=EINVAL -P \"$QUARRY_DATADIR\" \
             \"$quarry\" {words}"
        ))
    };
    if shared("--version").status != 0 {
        return test_support::harness::skipped("a shared folder", "strace is not installed");
    }
    shared("create-wallet").fails(1, &["cannot sync a directory"]);
    let report = shared("doctor");
    assert_eq!(report.status, 1, "{report:?}");
    assert!(report.stdout.contains("file system") && !report.stdout.contains(" up"), "{report:?}");
}

#[test]
fn node_of_another_network_is_named_and_no_second_one_is_advised() {
    let datadir = DataDir::new();
    let _node = datadir.up(&["--chain", "regtest"]);
    let report = datadir.run(&["doctor"]).ok();
    assert!(report.contains("--chain regtest") && !report.contains(" up"), "{report}");
}
