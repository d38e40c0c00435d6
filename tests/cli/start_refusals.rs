//! Whatever stops `up` is a problem that `doctor` names, once and without changing anything.

use std::fs;
use std::net::TcpListener;

use serde_json::Value;
use test_support::cli::{DataDir, Run};
use test_support::harness::{free_ports, skipped};

use super::doctor::text;

/// Keeps a node that starts against expectation on loopback, and its miner paused.
const VARIABLES: [(&str, &str); 5] = [
    ("QUARRY_LISTEN", "127.0.0.1:0"),
    ("QUARRY_RPC_LISTEN", "127.0.0.1:0"),
    ("QUARRY_EXPLORER_LISTEN", "127.0.0.1:0"),
    ("QUARRY_NO_MDNS", "true"),
    ("QUARRY_HASH_RATE", "0"),
];

/// A broken data directory.
struct Case {
    /// Shell commands that break the directory, in which they run. Their variables and limits also
    /// apply to `up` and `doctor`.
    damage: String,
    /// The flags of both commands.
    flags: String,
    /// A program that runs both commands, with its arguments.
    wrapper: &'static str,
    /// Part of the error of `up`, and of the problem that `doctor` reports.
    cause: &'static str,
}

fn broken(damage: &str, cause: &'static str) -> Case {
    Case { damage: damage.to_owned(), flags: String::new(), wrapper: "", cause }
}

fn with_flags(flags: &str, cause: &'static str) -> Case {
    broken(":", cause).and_flags(flags)
}

fn with_settings(lines: &str, cause: &'static str) -> Case {
    broken(&format!("echo \"{lines}\" > quarry.toml"), cause)
}

fn under(wrapper: &'static str, cause: &'static str) -> Case {
    Case { wrapper, ..broken(":", cause) }
}

impl Case {
    fn and_flags(self, flags: &str) -> Self {
        let flags = flags.to_owned();
        Self { flags, ..self }
    }

    /// Runs both commands on a broken copy of `healthy`. Returns how they disagree, if they do.
    fn disagreement(&self, healthy: &DataDir) -> Option<String> {
        let Self { damage, flags, wrapper, cause } = self;
        let (datadir, output) = (on_loopback(), DataDir::new());
        let (original, output_dir) = (healthy.path().display(), output.path().display());
        let script = format!(
            r#"set -e; umask 077; cd "$QUARRY_DATADIR"; cp -Rp '{original}/.' .; output='{output_dir}'
            files() {{ find . | sort; find . -type f -exec cksum {{}} + | sort; }}
            {{ {damage}
            }} > "$output/damage"
            files > "$output/before"
            {wrapper} "$quarry" doctor --json {flags} > "$output/report" || echo $? > "$output/status"
            files > "$output/after"
            exec {wrapper} "$quarry" up {flags}"#
        );
        let up = datadir.shell(&script);
        let read = |name| fs::read_to_string(output.file(name)).unwrap_or_default();
        let problems = problems(&read("report"));
        let is_named_once = matches!(&problems[..], [only] if only.contains(cause));
        let fault = if up.status == 0 || !last_error(&up).contains(cause) {
            "up does not name the cause"
        } else if !is_named_once || read("status").trim() != "1" {
            "doctor does not report the cause as its only problem"
        } else if read("before") != read("after") {
            "doctor has changed the directory"
        } else {
            return None;
        };
        Some(format!(
            "{damage} {wrapper} {flags}: {fault}: '{cause}'\n  up: {}\n  doctor: {problems:?}",
            up.stderr
        ))
    }
}

fn on_loopback() -> DataDir {
    let mut datadir = DataDir::new();
    for (name, value) in VARIABLES {
        datadir.set(name, value);
    }
    datadir
}

/// Returns the error with which a command has ended, without the log before it.
fn last_error(run: &Run) -> &str {
    let start = run.stderr.rfind("\nerror: ");
    &run.stderr[start.unwrap_or(0)..]
}

/// Returns the description of each problem in a report of `doctor --json`.
fn problems(report: &str) -> Vec<String> {
    let report: Value = serde_json::from_str(report).unwrap_or_default();
    let findings = report["findings"].as_array().into_iter().flatten();
    let problems = findings.filter(|finding| finding["level"] == "problem");
    problems.map(|problem| text(&problem["what"])).collect()
}

fn settings_cases(busy_port: u16) -> Vec<Case> {
    let busy = format!("127.0.0.1:{busy_port}");
    let password = "--chain regtest --rpc-user ci --rpc-password x";
    vec![
        with_settings("prot-offset = 5", "prot-offset"),
        with_settings("peer=127.0.0.1:19000", "text needs quotes"),
        with_settings("log-level = 'lowd'", "invalid log level 'lowd'"),
        with_settings("mining-address = '1O'", "--mining-address"),
        with_settings("rpc-auth = 'ci'", "--rpc-auth"),
        with_settings("automine = true", "--automine works only on regtest"),
        with_settings("peer = 'a:b:c'", "invalid peer address"),
        with_settings("bootnode = 'a:b:c'", "invalid peer address"),
        with_settings("external-address = '0.0.0.0:1'", "not dialable"),
        with_flags("--config absent.toml", "absent.toml"),
        with_flags("--passphrase-file absent", "find the passphrase file"),
        with_flags("--quic --link '*,latency=1ms'", "--link"),
        with_flags(password, "--rpc-password is no secret"),
        with_flags("--chain regtest --rpc-user ci", "give both --rpc-user"),
        with_flags(&format!("--rpc-listen {busy}"), "is in use"),
        with_flags(&format!("--listen {busy}"), "is in use"),
        with_flags(&format!("--stratum-listen {busy}"), "is in use"),
        with_flags("--rpc-listen 127.0.0.1 --port-offset 60000", "too large"),
        broken("export QUARRY_FUND=1", "--fund works only on regtest"),
        broken("export QUARRY_DATADIR=\"$PWD/new\" QUARRY_MINING_ADDRESS=1O", "--mining-address"),
        broken("ulimit -n 150", "too few open files"),
    ]
}

fn key_cases() -> Vec<Case> {
    let new_key = "\"$quarry\" network-key new --out key";
    let with_key = "--network-key-file key";
    vec![
        broken("echo x > mine/node.key", "node.key is corrupt"),
        with_settings("network-key-file = 'absent.key'", "absent.key"),
        broken(&format!("{new_key}; chmod 644 key"), "chmod 600").and_flags(with_key),
        broken(&format!("{new_key}; export QUARRY_QUIC=1"), "--quic cannot").and_flags(with_key),
        broken("echo x > mine/joined.toml", "joined.toml"),
        broken(
            "echo \"network-key-file = 'absent.key'\" > mine/joined.toml",
            "use the key named in",
        ),
    ]
}

fn wallet_cases() -> Vec<Case> {
    vec![
        broken("echo '{' > wallet.json", "wallet.json is corrupt"),
        broken(": > wallet.json", "wallet.json is corrupt"),
        broken("chmod 644 wallet.json", "wallet.json is accessible"),
        broken("chmod 644 wallet.json.sent", "json.sent is accessible"),
        broken("mv wallet.json old; ln -s old wallet.json", "symbolic link"),
        broken("rm wallet.json; mkdir wallet.json", "not a regular file"),
        broken("rm wallet.json", "its wallet has left"),
        with_flags("--wallet nosuch", "nosuch"),
        with_flags("--wallet watch", "no active descriptor"),
        with_flags("--wallet locked", "provide its passphrase"),
        broken("export QUARRY_PASSPHRASE=wrong", "wrong passphrase").and_flags("--wallet locked"),
        broken("rm wallet.json*; : > empty", "the passphrase is empty")
            .and_flags("--passphrase-file empty"),
    ]
}

fn chain_cases() -> Vec<Case> {
    let edit_spec = "sed 's/^coinbase_maturity = 1/&0/' network.toml > new; mv new network.toml";
    let replace_database = |name: &str| format!("rm -r mine/db; mv {name} mine/db");
    vec![
        with_flags("--chain testnet", "neither dev nor regtest"),
        broken("echo 'name = 5' > network.toml", "network.toml is invalid"),
        broken(edit_spec, "coinbase_maturity"),
        broken(&replace_database("regtest/db"), "another network"),
        broken(&replace_database("newer-schema"), "schema version 99"),
        broken(&replace_database("edited-statistics"), "checksum"),
        broken("rm mine/db/CURRENT", "the CURRENT file"),
        broken(": > mine/db/CURRENT", "CURRENT"),
        broken("rm mine/db/MANIFEST-*", "MANIFEST-"),
        broken("rm mine/db/*.sst", ".sst"),
        broken(
            "mkdir mine/snapshots; printf gone > mine/snapshots/.restoring",
            "no snapshot named 'gone'",
        ),
        broken("mkdir mine/db.rebuild", "reindex"),
        broken("mv mine/db mine/db.rebuild", "reindex"),
    ]
}

fn directory_cases() -> Vec<Case> {
    vec![
        broken("rm -r mine; ln -s absent mine", "is a broken link"),
        broken("rm -r mine; : > mine", "mine is not a directory"),
        broken("rm -r mine/db; : > mine/db", "db is not a directory"),
        broken(": > file", "is not a directory").and_flags("--datadir file --no-mine"),
        broken("ln -s elsewhere mine/.cookie", "is a symbolic link"),
        broken("mkdir mine/.cookie", "is not a regular file"),
        broken("mkdir mine/node.json", "node.json is a directory"),
    ]
}

/// Returns the cases for which the system has the tools and grants the privileges.
fn system_cases() -> Vec<Case> {
    let as_nobody = "setpriv --reuid=65534 --regid=65534 --clear-groups";
    let read_only = r#"unshare --mount sh -c \
        'mount --bind -o ro "$QUARRY_DATADIR" "$QUARRY_DATADIR" && exec "$0" "$@"'"#;
    let mut cases = vec![
        under(as_nobody, "Permission denied"),
        under(read_only, "Read-only file system"),
        under(read_only, "Read-only file system").and_flags("--chain dev"),
    ];
    cases.retain(|case| {
        let probe = DataDir::new().shell(&format!("{} \"$quarry\" --version", case.wrapper));
        if probe.status != 0 {
            skipped(case.cause, &probe.stderr);
        }
        probe.status == 0
    });
    cases
}

/// Returns a healthy data directory, with the wallets and the databases that the cases need.
fn healthy() -> DataDir {
    let (mut datadir, ..) = DataDir::with_network();
    let mut node = datadir.up(&["--no-mine"]);
    datadir.run(&["rpc", "createwallet", "watch", "true"]).ok();
    datadir.run(&["stop"]).ok();
    node.wait();
    datadir.run(&["--chain", "regtest", "mine", "1"]).ok();
    save_edited_database(&datadir, "newer-schema", "schema", |_| 99_u32.to_be_bytes().to_vec());
    save_edited_database(&datadir, "edited-statistics", "coin-stats", |mut value| {
        value[3] ^= 1;
        value
    });
    // This wallet has an address only for another coin type.
    let spec = datadir.run(&["chain", "show"]).ok();
    let other_spec = spec.replace("coin_type = 1", "coin_type = 7");
    assert_ne!(other_spec, spec);
    fs::write(datadir.file("other.toml"), other_spec).expect("write the file");
    datadir.set("QUARRY_PASSPHRASE", "right");
    let create = r#""$quarry" --chain "$QUARRY_DATADIR/other.toml" --wallet locked create-wallet"#;
    datadir.shell(create).ok();
    datadir
}

/// Copies the database to `name`, and edits the entry `key` of the copy's metadata.
fn save_edited_database(datadir: &DataDir, name: &str, key: &str, edit: fn(Vec<u8>) -> Vec<u8>) {
    let copy = format!("cd \"$QUARRY_DATADIR\" && cp -Rp mine/db {name}");
    datadir.shell(&copy).ok();
    let (options, path) = (rocksdb::Options::default(), datadir.file(name));
    let columns = rocksdb::DB::list_cf(&options, &path).expect("list the column families");
    let db = rocksdb::DB::open_cf(&options, &path, columns).expect("open the database");
    let meta = db.cf_handle("meta").expect("the column family exists");
    let value = db.get_cf(meta, key).expect("the read succeeds");
    let value = edit(value.expect("the entry exists"));
    db.put_cf(meta, key, value).expect("write the entry");
}

#[test]
fn up_and_doctor_name_the_same_cause() {
    let healthy = healthy();
    healthy.run(&["doctor"]).ok();
    let busy = TcpListener::bind("127.0.0.1:0").expect("bind a port");
    let busy_port = busy.local_addr().expect("the socket is bound").port();
    let groups = [
        settings_cases(busy_port),
        key_cases(),
        wallet_cases(),
        chain_cases(),
        directory_cases(),
        system_cases(),
    ];
    let cases = groups.iter().flatten();
    let disagreements: Vec<_> = cases.filter_map(|case| case.disagreement(&healthy)).collect();
    assert!(disagreements.is_empty(), "{}", disagreements.join("\n"));
}

#[test]
fn doctor_accepts_the_flags_with_which_up_starts() {
    let (datadir, ..) = DataDir::with_network();
    fs::remove_file(datadir.file("wallet.json")).expect("remove the file");
    assert_eq!(datadir.run(&["doctor"]).status, 1);
    datadir.run(&["doctor", "--no-mine"]).ok();
    let settings = "chain = 'regtest'\nrpc-user = 'ci'\nrpc-password = 'x'";
    fs::write(datadir.file("quarry.toml"), settings).expect("write the file");
    datadir.run(&["doctor", "--ephemeral"]).ok();
    let _node = datadir.up(&["--ephemeral"]);
    datadir.run(&["doctor"]).ok();
}

#[test]
fn ports_of_a_running_node_are_no_problem() {
    let mut datadir = on_loopback();
    let [port] = free_ports();
    datadir.set("QUARRY_RPC_LISTEN", format!("127.0.0.1:{port}"));
    let _node = datadir.up_at(&["--chain", "regtest"]);
    for chain in ["regtest", "dev"] {
        datadir.run(&["doctor", "--chain", chain]).ok();
    }
}

#[test]
fn refused_start_creates_neither_wallet_nor_chain() {
    let datadir = on_loopback();
    let up = datadir.run(&["up", "--network-key-file", "absent.key"]);
    up.fails(1, &["absent.key"]);
    let entries = fs::read_dir(datadir.path()).expect("list the directory");
    assert_eq!(entries.count(), 0);
}
