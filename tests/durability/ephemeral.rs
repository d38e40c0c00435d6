//! An ephemeral node waits for the disk only for files that outlive it.

use quarry_rpc::Client;
use serde_json::{Value, json};
use test_support::harness::wait_until;

use crate::strace::{self, Injection};
use crate::support::{DataDir, EXTERNAL_ADDRESS, skipped};

/// Mines, pays and saves a backup, and returns the trace's lines for the syncs of the first two
/// and of the backup.
fn syncs(flags: &[&str], network: &str) -> (Vec<String>, Vec<String>) {
    let (datadir, outside) = (DataDir::new(), DataDir::new());
    let tracer = Injection::new("fsync", "delay_enter=1", "1+", &[]);
    let _node = datadir.up_wrapped(&tracer.wrapper(), flags);
    let network = datadir.path.join(network);
    wait_until("the node is up", || network.join("node.json").exists());
    let client = Client::find(&network).expect("a running node");
    let call = |method: &str, params: Value| client.call_by_name(method, params).expect(method);
    // strace writes each line before the call continues.
    let mut seen = 0;
    let mut new_syncs = || {
        let record = tracer.record();
        let lines = record[seen..].lines().filter(|it| it.contains("sync("));
        let lines: Vec<String> = lines.map(str::to_owned).collect();
        seen = record.len();
        lines
    };
    new_syncs();

    call("createwallet", json!(["test"]));
    let address = call("getnewaddress", json!([]));
    call("generatetoaddress", json!([101, address]));
    call("sendtoaddress", json!([EXTERNAL_ADDRESS, 1]));
    let block = call("generatetoaddress", json!([1, address]));
    call("invalidateblock", block);
    let everyday = new_syncs();

    std::fs::create_dir_all(&outside.path).expect("a directory for the backup");
    call("backupwallet", json!([outside.path.join("backup.json")]));
    (everyday, new_syncs())
}

#[test]
fn only_an_ephemeral_node_skips_fsync_and_only_in_its_own_directory() {
    if let Some(why) = strace::unavailable() {
        return skipped("the syncs of an ephemeral node", &why);
    }
    let has = |lines: &[String], file: &str| lines.iter().any(|line| line.contains(file));
    let (everyday, backup) = syncs(&["--ephemeral"], "regtest.ephemeral/regtest");
    // With the tests' small limits, the wallet creates its index, and RocksDB syncs each new database.
    let own: Vec<_> = everyday.iter().filter(|it| !it.contains("wallet-index")).collect();
    assert!(own.is_empty(), "{own:#?}");
    assert!(has(&backup, "backup.json"), "{backup:#?}");

    let (everyday, _) = syncs(&[], "regtest");
    for file in ["/db/", ".sent", "test.json"] {
        assert!(has(&everyday, file), "{file}: {everyday:#?}");
    }
}
