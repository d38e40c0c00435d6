//! A node among other programs and users: readers of its output, root, and a settings file.

use std::fs;

use quarry_core::consensus::ChainSpec;
use quarry_core::primitives::PubkeyHash;

use super::harness::{has_exited, signal};
use super::support::{DataDir, FREE_PORTS, wait_until};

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
        datadir
            .run(&["rpc", "--wait", "generatetoaddress", "3", ADDRESS])
            .ok();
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
    let spec = spec.with_mined_genesis().to_toml();
    fs::write(datadir.file("network.toml"), &spec).unwrap();
    let shown = safe(datadir.run(&["chain", "show"]).ok());
    fs::write(datadir.file("network.toml"), shown).unwrap();
    safe(datadir.run(&["chain", "show", "--json"]).ok());
    assert_eq!(datadir.json(&["chain", "show"])["spec"], spec);

    datadir.set("QUARRY_CHAIN", "regtest");
    let inner = datadir.file(&format!("\u{1b}{HOSTILE}"));
    let inner = inner.to_str().unwrap();
    safe(
        datadir
            .run(&["--datadir", inner, "network-key", "new"])
            .ok(),
    );
    for format in ["text", "json"] {
        let _node = datadir.up(&["--datadir", inner, "--log-format", format]);
        safe(fs::read_to_string(datadir.file("test.log")).unwrap());
    }
}
