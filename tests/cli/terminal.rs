//! Terminal handling: background jobs, closed terminals, `nohup` and Ctrl-C at a prompt.

use std::fs;
use std::thread::sleep;
use std::time::Duration;

use super::support::{Folder, wait_until};

/// Shell command that runs a node. `timeout` ends it even if the test fails, and `env` restores the
/// default SIGHUP disposition in case the tests run under `nohup`.
const UP: &str = "timeout --foreground 120 env --default-signal=HUP \"$quarry\" up --no-mine --no-mdns \
                  --listen 127.0.0.1:0 --rpc-listen 127.0.0.1:0 --explorer-listen 127.0.0.1:0";

/// Waits until the node is up and returns its process ID.
fn process(folder: &Folder) -> String {
    wait_until("the node is up", || folder.file("dev/node.json").exists());
    folder.json(&["status"])["node"]["pid"].to_string()
}

/// Waits until `text` appears on the terminal.
fn wait_for(folder: &Folder, text: &str) {
    wait_until(text, || {
        let shown = fs::read(folder.file("terminal.log")).unwrap_or_default();
        String::from_utf8_lossy(&shown).contains(text)
    });
}

/// The OS suspends a background job that reads the keyboard, so such a node must not enter
/// interactive mode.
#[test]
fn a_node_in_the_background_goes_on() {
    let folder = Folder::new();
    let _terminal = folder.on_terminal(&format!("set -m; {UP} & wait"));
    process(&folder);
    // A non-interactive node logs this line instead of printing a banner.
    wait_for(&folder, "node is up");
    folder.run(&["rpc", "stop"]).ok();
    assert!(!folder.file("dev/node.json").exists());
}

#[test]
fn a_terminal_that_goes_away_stops_its_node_in_order() {
    let folder = Folder::new();
    let mut terminal = folder.on_terminal(&format!("exec {UP}"));
    let process = process(&folder);
    // This is the banner's last line; the keyboard reader starts after it.
    wait_for(&folder, "stops the node");
    terminal.signal("-KILL");
    assert_eq!(terminal.wait(), None);
    // A zombie process has an empty command line.
    let command_line = || fs::read(format!("/proc/{process}/cmdline")).unwrap_or_default();
    wait_until("the node has exited", || command_line().is_empty());
    for left in ["node.json", ".cookie"] {
        assert!(!folder.file("dev").join(left).exists(), "{left}");
    }
}

/// Ctrl-C at a prompt must restore echo and signal handling, and must also interrupt the calling
/// script.
#[test]
fn ctrl_c_at_a_prompt_ends_the_command_and_leaves_the_terminal_as_it_was() {
    let folder = Folder::new();
    folder.new_address();
    // Tests run as a background job ignore SIGINT, and child processes would inherit that.
    let line = "env --default-signal=INT sh -c 'trap \"echo interrupted\" INT; \"$quarry\" wallet passphrase; stty -a; echo over'";
    let mut terminal = folder.on_terminal(line);
    wait_for(&folder, "New passphrase: ");
    terminal.type_in("secret\x03");
    // The log starts with the command line, so match "over" only at the start of a line.
    wait_for(&folder, "\nover");
    let shown = fs::read_to_string(folder.file("terminal.log")).expect("read the terminal log");
    assert!(
        shown.contains("\ninterrupted") && !shown.contains("secret"),
        "{shown}"
    );
    for mode in ["isig", "icanon", "echo "] {
        let is_off = shown.contains(&format!("-{mode}"));
        assert!(shown.contains(mode) && !is_off, "{mode}: {shown}");
    }
    fs::remove_file(folder.file("terminal.log")).expect("the test owns the file");
    folder.run(&["wallet", "phrase"]).ok();

    let mut terminal = folder.on_terminal("\"$quarry\" wallet passphrase");
    for prompt in ["New passphrase: ", "Repeat passphrase: "] {
        wait_for(&folder, prompt);
        terminal.type_in("secret\r");
    }
    assert_eq!(terminal.wait(), Some(0));
    folder
        .run(&["wallet", "phrase"])
        .fails(1, &["the wallet is encrypted"]);
}

/// `nohup` starts its command with SIGHUP ignored.
#[test]
fn a_node_that_is_to_outlive_its_terminal_does() {
    let folder = Folder::new();
    let up = UP.replace("--default-signal=HUP", "--ignore-signal=HUP");
    let _terminal = folder.on_terminal(&format!("exec {up}"));
    let process = process(&folder);
    folder.shell(&format!("kill -HUP {process}")).ok();
    // Long enough for the node to react to the signal, if it were going to.
    sleep(Duration::from_millis(500));
    folder.run(&["rpc", "stop"]).ok();
}
