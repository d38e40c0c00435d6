//! Terminal handling: background jobs, closed terminals, `nohup` and Ctrl-C at a prompt.

use std::fs;
use std::thread::sleep;
use std::time::Duration;

use test_support::cli::{DataDir, wait_until};

use super::development::RECIPIENT;

/// Shell command that runs a node. `timeout` ends it even if the test fails, and `env` restores the
/// default SIGHUP disposition in case the tests run under `nohup`.
const UP: &str = "timeout --foreground 120 env --default-signal=HUP \"$quarry\" up --no-mine --no-mdns \
                  --listen 127.0.0.1:0 --rpc-listen 127.0.0.1:0 --explorer-listen 127.0.0.1:0";

/// Waits until the node is up and returns its process ID.
fn process(datadir: &DataDir) -> String {
    wait_until("the node is up", || datadir.file("dev/node.json").exists());
    datadir.json(&["status"])["node"]["pid"].to_string()
}

/// Waits until `text` appears on the terminal.
fn wait_for(datadir: &DataDir, text: &str) {
    wait_until(text, || {
        let shown = fs::read(datadir.file("terminal.log")).unwrap_or_default();
        String::from_utf8_lossy(&shown).contains(text)
    });
}

#[test]
fn terminal_reports_peers_blocks_payments_and_the_losses_of_a_reorg() {
    let [watched, other] = [(); 2].map(|()| {
        let mut datadir = DataDir::new();
        datadir.set("QUARRY_CHAIN", "regtest");
        datadir
    });
    watched.run(&["mine", "2"]).ok();
    other.run(&["mine", "101"]).ok();
    let [address, other_address] = [&watched, &other].map(|it| it.run(&["list-addresses"]).ok());
    let peer = other.up(&[]);
    // A paused miner, so that the status line has a count of blocks.
    let up = UP.replace("--no-mine", "--hash-rate 0");
    let _terminal = watched.on_terminal(&format!("stty cols 200; exec {up}"));
    wait_for(&watched, "stops the node");
    watched.run(&["mine", "1"]).ok();
    wait_for(&watched, "This node found block 3. Your reward is 50 coins.");

    watched.run(&["peers", "add", peer.summary["p2p"].as_str().unwrap()]).ok();
    wait_for(&watched, "at 127.0.0.1 joined.");
    wait_for(
        &watched,
        "more work replaced 3 blocks after height 0. You lost 150 coins from 3 block rewards.",
    );
    wait_for(&watched, " found (3 lost)");
    watched.run(&["rpc", "waitforblockheight", "101"]).ok();
    other.run(&["rpc", "sendtoaddress", &address, "12.5"]).ok();
    wait_for(&watched, "A payment to you of 12.5 coins is pending");
    other.run(&["mine", "1"]).ok();
    wait_for(&watched, "to you of 12.5 coins is confirmed in block 102");

    let tip = other.run(&["rpc", "getbestblockhash"]).ok();
    other.run(&["rpc", "invalidateblock", &tip]).ok();
    wait_until("a node without a terminal logs its losses", || {
        let log = fs::read_to_string(other.file("test.log")).unwrap();
        log.contains("marked invalid. You lost 50 coins from 1 block reward.")
            && log.contains("from you of 12.5 coins is no longer confirmed: it is pending")
    });
    drop(peer);
    let txid = watched.run(&["rpc", "sendtoaddress", &other_address, "2"]).ok();
    watched.run(&["rpc", "bumpfee", &txid]).ok();
    wait_for(&watched, "A payment from you of 2 coins is replaced");
    wait_for(&watched, "at 127.0.0.1 left.");
    wait_for(&watched, "alone: no peers are connected");
}

#[test]
fn send_shows_its_txid_once_on_a_terminal() {
    let mut datadir = DataDir::new();
    datadir.set("QUARRY_CHAIN", "regtest");
    datadir.run(&["mine", "101"]).ok();
    let send = format!("\"$quarry\" send --to {RECIPIENT} --amount 1 --wait");
    assert_eq!(datadir.on_terminal(&send).wait(), Some(0));
    let shown = fs::read_to_string(datadir.file("terminal.log")).unwrap();
    let (_, receipt) = shown.split_once("Success!").expect("a receipt");
    let txid = receipt.split_whitespace().next().unwrap();
    assert_eq!((txid.len(), shown.matches(txid).count()), (64, 1), "{shown}");
    assert!(shown.contains(&format!("Sent the payment …{}.", &txid[52..])), "{shown}");
}

#[test]
fn long_wait_shows_a_spinner() {
    let datadir = DataDir::new();
    let _terminal = datadir.on_terminal("exec \"$quarry\" rpc --wait uptime");
    wait_for(&datadir, "Waiting for the node");
}

/// It would overwrite the shell's prompt.
#[test]
fn background_job_shows_no_spinner() {
    let datadir = DataDir::new();
    let _terminal =
        datadir.on_terminal("set -m; \"$quarry\" rpc --wait=3s uptime & wait; echo ended $?");
    wait_for(&datadir, "ended 0");
    let shown = fs::read_to_string(datadir.file("terminal.log")).unwrap();
    assert!(shown.contains("error") && !shown.contains("Waiting for the node"), "{shown}");
}

/// The OS suspends a background job that reads the keyboard, so such a node must not enter
/// interactive mode.
#[test]
fn background_node_is_not_suspended() {
    let datadir = DataDir::new();
    let _terminal = datadir.on_terminal(&format!("set -m; {UP} & wait"));
    process(&datadir);
    // A non-interactive node logs this line instead of printing a banner.
    wait_for(&datadir, "node is up");
    datadir.run(&["rpc", "stop"]).ok();
    assert!(!datadir.file("dev/node.json").exists());
}

#[test]
fn closing_the_terminal_causes_a_graceful_shutdown() {
    let datadir = DataDir::new();
    let mut terminal = datadir.on_terminal(&format!("exec {UP}"));
    let process = process(&datadir);
    // This is the banner's last line.
    wait_for(&datadir, "stops the node");
    terminal.signal("-KILL");
    assert_eq!(terminal.wait(), None);
    // A zombie process has an empty command line.
    let command_line = || fs::read(format!("/proc/{process}/cmdline")).unwrap_or_default();
    wait_until("the node has exited", || command_line().is_empty());
    for left in ["node.json", ".cookie"] {
        assert!(!datadir.file("dev").join(left).exists(), "{left}");
    }
}

/// Ctrl-C at a prompt must restore echo and signal handling, and must also interrupt the calling
/// script.
#[test]
fn ctrl_c_at_a_prompt_exits_and_restores_the_terminal() {
    let datadir = DataDir::new();
    datadir.new_address();
    // Tests run as a background job ignore SIGINT, and child processes would inherit that.
    let line = "env --default-signal=INT sh -c 'trap \"echo interrupted\" INT; \"$quarry\" wallet passphrase; stty -a; echo over'";
    let mut terminal = datadir.on_terminal(line);
    wait_for(&datadir, "New passphrase: ");
    terminal.type_in("secret\x03");
    // The log starts with the command line, so match "over" only at the start of a line.
    wait_for(&datadir, "\nover");
    let shown = fs::read_to_string(datadir.file("terminal.log")).expect("read the terminal log");
    assert!(shown.contains("\ninterrupted") && !shown.contains("secret"), "{shown}");
    for mode in ["isig", "icanon", "echo "] {
        let is_off = shown.contains(&format!("-{mode}"));
        assert!(shown.contains(mode) && !is_off, "{mode}: {shown}");
    }
    fs::remove_file(datadir.file("terminal.log")).expect("the test owns the file");
    datadir.run(&["wallet", "phrase"]).ok();

    let mut terminal = datadir.on_terminal("\"$quarry\" wallet passphrase");
    for prompt in ["New passphrase: ", "Repeat passphrase: "] {
        wait_for(&datadir, prompt);
        terminal.type_in("secret\r");
    }
    assert_eq!(terminal.wait(), Some(0));
    datadir.run(&["wallet", "phrase"]).fails(1, &["the wallet is encrypted"]);
}

/// `nohup` starts its command with SIGHUP ignored.
#[test]
fn node_under_nohup_ignores_sighup() {
    let datadir = DataDir::new();
    let up = UP.replace("--default-signal=HUP", "--ignore-signal=HUP");
    let _terminal = datadir.on_terminal(&format!("exec {up}"));
    let process = process(&datadir);
    datadir.shell(&format!("kill -HUP {process}")).ok();
    // Long enough for the node to react to the signal, if it were going to.
    sleep(Duration::from_millis(500));
    datadir.run(&["rpc", "stop"]).ok();
}

/// The first 12 of these 24 words are a valid phrase too.
fn ambiguous_phrase() -> String {
    let half = "legal winner thank year wave sausage worth useful legal winner thank yellow";
    let mut entropy = bip39::Mnemonic::parse(half).expect("a phrase").to_entropy();
    entropy.resize(32, 0);
    let mut phrases = (0..=u8::MAX).map(|byte| {
        entropy[16] = byte;
        bip39::Mnemonic::from_entropy(&entropy).expect("32 bytes").to_string()
    });
    phrases.find(|phrase| phrase.starts_with(half)).expect("4 bits match")
}

#[test]
fn phrase_pasted_one_word_per_line_is_read_whole_and_never_reaches_the_shell() {
    let datadir = DataDir::new();
    let phrase = ambiguous_phrase();
    let mut terminal = datadir
        .on_terminal("\"$quarry\" restore-wallet; read next; echo \"got:$next\"; cat >/dev/null");
    wait_for(&datadir, "(hidden): ");
    terminal.type_in(&format!("{}\n", phrase.replace(' ', "\n")));
    wait_for(&datadir, "Wallet restored");
    // The command discards input until it has exited.
    wait_until("the shell has read a line", || {
        terminal.type_in("end\n");
        sleep(Duration::from_millis(100));
        let shown = fs::read_to_string(datadir.file("terminal.log")).expect("read the log");
        assert!(!shown.contains("winner"), "{shown}");
        shown.contains("got:end")
    });
    assert_eq!(datadir.run(&["wallet", "phrase"]).ok(), phrase);
}

#[test]
fn phrase_typed_in_parts_ends_with_an_empty_line() {
    let datadir = DataDir::new();
    let mut terminal = datadir.on_terminal("\"$quarry\" restore-wallet");
    let rest = "thank year wave sausage worth useful legal winner thank yellow";
    for (prompt, keys) in [("(hidden): ", "legal winnex\x7fr"), ("far: 2.", rest), ("far: 12.", "")]
    {
        wait_for(&datadir, prompt);
        terminal.type_in(&format!("{keys}\r"));
    }
    assert_eq!(terminal.wait(), Some(0));
    assert_eq!(datadir.run(&["wallet", "phrase"]).ok(), format!("legal winner {rest}"));
}
