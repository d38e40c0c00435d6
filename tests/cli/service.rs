//! A node among other programs and users: readers of its output, and root.

use std::fs;

use quarry_core::consensus::ChainSpec;
use quarry_core::primitives::PubkeyHash;
use test_support::cli::{DataDir, FREE_PORTS, wait_until};
use test_support::harness::skipped;
use test_support::harness::{has_exited, signal};

const ADDRESS: &str = "mfWxJ45yp2SFn7UciZyNpvDKrzbhyfKrY8";

fn regtest() -> DataDir {
    let mut datadir = DataDir::new();
    datadir.set("QUARRY_CHAIN", "regtest");
    datadir
}

#[test]
fn node_mines_and_stops_while_nobody_reads_its_pipe_or_terminal() {
    let up = format!("exec \"$quarry\" up {}", FREE_PORTS.join(" "));
    let (piped, paused) = (regtest(), regtest());
    // `dd` ends when the pipe is full.
    let _node = piped.spawn_shell(&format!(
        "cd \"$QUARRY_DATADIR\"; mkfifo log; exec 7<>log; \
         dd if=/dev/zero of=log oflag=nonblock; {up} >log 2>&1"
    ));
    let mut terminal = paused.on_terminal(&format!("read line; {up} --log-level info"));
    // Ctrl-S
    terminal.type_in("\x13\n");
    let pids = [&piped, &paused].map(|datadir| {
        datadir.run(&["rpc", "--wait", "generatetoaddress", "3", ADDRESS]).ok();
        let pid = datadir.json(&["status"])["node"]["pid"].to_string();
        signal(&pid, "-TERM");
        pid
    });
    for (datadir, pid) in [&piped, &paused].iter().zip(&pids) {
        wait_until("the node has exited", || has_exited(pid));
        assert!(!datadir.file("regtest/node.json").exists());
    }
}

#[test]
fn text_json_toml_and_logs_escape_control_characters() {
    const HOSTILE: &str = "\"a\u{9b}2J\u{202e}";
    let safe = |text: String| {
        assert!(text.contains("2J"), "{text:?}");
        assert!(!text.contains(['\u{1b}', '\u{9b}', '\u{202e}']), "{text:?}");
        text
    };
    let mut datadir = DataDir::new();
    let mut spec = ChainSpec::draft("club", PubkeyHash::from_bytes([1; 20]), 1_700_000_000);
    spec.genesis.message = HOSTILE.to_owned();
    let spec = quarry_miner::mine_genesis(spec).to_toml();
    fs::write(datadir.file("network.toml"), &spec).unwrap();
    let shown = safe(datadir.run(&["chain", "show"]).ok());
    fs::write(datadir.file("network.toml"), shown).unwrap();
    safe(datadir.run(&["chain", "show", "--json"]).ok());
    assert_eq!(datadir.json(&["chain", "show"])["spec"], spec);

    datadir.set("QUARRY_CHAIN", "regtest");
    let inner = datadir.file(&format!("\u{1b}{HOSTILE}"));
    let inner = inner.to_str().unwrap();
    safe(datadir.run(&["--datadir", inner, "network-key", "new"]).ok());
    for format in ["text", "json"] {
        let _node = datadir.up(&["--datadir", inner, "--log-format", format]);
        safe(fs::read_to_string(datadir.file("test.log")).unwrap());
    }
}

#[test]
fn root_leaves_no_file_in_the_data_directory_of_another_user() {
    let datadir = regtest();
    let chown = |flags: &str| datadir.shell(&format!("chown {flags} 65534 \"$QUARRY_DATADIR\""));
    if !rustix::process::geteuid().is_root() || chown("").status != 0 {
        return skipped("another user's data directory", "this needs root");
    }
    let run = |line: &str| datadir.shell(&format!("\"$quarry\" {line}"));
    let rejected = |line: &str| run(line).fails(1, &["sudo -u '#65534'"]);
    let files_of_root = || datadir.shell("find \"$QUARRY_DATADIR\" -user 0").ok();
    // As in a container's volume, the data is root's so far.
    run("mine 1").ok();
    let mut node = datadir.up(&[]);
    run("get-balance").ok();
    chown("-R").ok();
    for line in
        ["status", "get-balance", "list-addresses", "wallet phrase", "snapshot list", "doctor"]
    {
        run(line).ok();
    }
    rejected("create-wallet");
    assert_eq!(files_of_root(), "");

    run("stop").ok();
    node.wait();
    let report = run("doctor").stdout;
    assert!(report.contains("sudo chown -R 65534 "), "{report}");
    chown("-R").ok();
    let up = format!("up {}", FREE_PORTS.join(" "));
    for line in [
        up.as_str(),
        "status",
        "mine 1",
        "reindex",
        "wallet passphrase",
        "snapshot restore a",
        "network-key new",
    ] {
        rejected(line);
    }
    run("doctor").ok();
    assert_eq!(files_of_root(), "");
}
