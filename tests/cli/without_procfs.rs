//! What macOS needs instead of `/proc`, tested in a mount namespace that hides it.

use std::path::Path;

use test_support::cli::DataDir;
use test_support::harness::skipped;

fn hidden(line: &str) -> String {
    format!("exec unshare --mount sh -c 'mount -t tmpfs none /proc && {line}'")
}

#[test]
fn hangup_is_graceful_unless_ignored_and_the_lock_has_a_holder() {
    let (datadir, ..) = DataDir::with_network();
    if datadir.shell(&format!("({}) || echo no", hidden("true"))).ok().contains("no") {
        return skipped("a system without /proc", "unshare --mount needs root");
    }
    if !Path::new("/bin/ps").exists() {
        return skipped("a system without /proc", "ps is not installed");
    }
    let up = |wrapper: &str| {
        let mut node = datadir.spawn_shell(&hidden(&format!(
            "exec {wrapper} \"$quarry\" up --json --no-mdns --no-mine --listen 127.0.0.1:0 \
             --rpc-listen 127.0.0.1:0 --explorer-listen 127.0.0.1:0"
        )));
        assert!(node.lines().any(|line| line == "}"), "the node starts");
        node.signal("-HUP");
        node
    };
    assert_eq!(up("env --default-signal=HUP").wait(), Some(0));

    let mut node = up("nohup");
    // Without the node's file, only the lock shows who has the database.
    let doctor = "cd \"$QUARRY_DATADIR\"/*/db/.. && mv node.json away; \"$quarry\" doctor; mv away node.json";
    let report = datadir.shell(&hidden(doctor)).ok();
    assert!(report.contains(&format!("process {}", node.pid())), "{report}");
    datadir.shell(&hidden("\"$quarry\" stop && \"$quarry\" verify-chain")).ok();
    assert_eq!(node.wait(), Some(0));
}
