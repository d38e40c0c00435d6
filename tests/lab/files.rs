//! Which files a lab deletes and replaces, and what it finds again when it starts.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;

use serde_json::json;
use test_support::cli::DataDir;

use super::support::Lab;

const START: [&str; 6] =
    ["network", "--no-mine", "--detach", "--fresh", "--dashboard-listen", "127.0.0.1:0"];

fn plant(path: &Path) {
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(path, "mine").unwrap();
}

#[track_caller]
fn assert_intact(path: &Path) {
    let text = fs::read_to_string(path).ok();
    assert_eq!(text.as_deref(), Some("mine"), "{}", path.display());
}

#[test]
fn fresh_deletes_chains_and_wallets_and_nothing_else() {
    let lab = Lab::start("--nodes 3 --no-mine");
    lab.ok("mine 1");
    let address = lab.rpc(1, "listaddresses")[0].clone();
    lab.rpc(1, "createwallet savings");
    let datadir = lab.down();
    let foreign = [
        "node-1/notes.txt",
        "node-1/wallet.json.bak",
        "node-1/wallets/list.json",
        "node-1/dev/blocks.dat",
        "node-9/wallet.json",
        "node-9/node.log",
        "node-9/dev/db/CURRENT",
        "node-9/dev/node.key",
    ]
    .map(|name| datadir.file(&format!("network/{name}")));
    foreign.iter().for_each(|path| plant(path));
    let settings = datadir.file("network/node-1/quarry.toml");
    fs::write(&settings, "threads = 1").unwrap();

    let lab = Lab::start_in(datadir, "--nodes 2 --no-mine --fresh");
    assert_eq!(lab.column("height"), json!([0, 0]));
    lab.ok("mine 1");
    assert_ne!(lab.rpc(1, "listaddresses")[0], address);
    foreign.iter().for_each(|path| assert_intact(path));
    assert!(settings.exists());
    for gone in ["node-1/wallets/savings.json", "node-3"] {
        assert!(!lab.datadir.file(&format!("network/{gone}")).exists());
    }
}

#[test]
fn lab_does_not_replace_the_files_of_another_program() {
    for name in ["lock", "lab.json", "lab.log", "node-2/node.log", "node-2/network.toml"] {
        let datadir = DataDir::new();
        let path = datadir.file(&format!("network/{name}"));
        plant(&path);
        let error = datadir.run(&START).stderr;
        assert!(error.contains(&format!("{name} was not written by Quarry")), "{error}");
        assert_intact(&path);
    }
}

#[test]
fn fresh_deletes_nothing_through_a_link() {
    let lab = Lab::start("--nodes 1 --no-mine");
    lab.ok("mine 1");
    let real = lab.down();
    let datadir = DataDir::new();
    fs::create_dir_all(datadir.file("network")).unwrap();
    symlink(real.file("network/node-1"), datadir.file("network/node-1")).unwrap();
    let error = datadir.run(&START).stderr;
    assert!(error.contains("is a symbolic link"), "{error}");
    assert!(real.file("network/node-1/wallet.json").exists());
    assert!(real.file("network/node-1/dev/db/CURRENT").exists());
}

#[test]
fn added_nodes_return_with_the_lab_until_it_is_fresh() {
    let flags = "--nodes 2 --no-mine";
    let lab = Lab::start(flags);
    lab.ok("add");
    lab.ok("mine 3");
    lab.ok("heal");
    let lab = Lab::start_in(lab.down(), flags);
    assert_eq!(lab.column("height"), json!([1, 1, 1]));
    assert_eq!(lab.column("peers"), json!([[2, 3], [1, 3], [1, 2]]));
    assert_eq!(lab.rpc(3, "getbalance").as_f64(), Some(50.0));

    let lab = Lab::start_in(lab.down(), "--nodes 1 --no-mine");
    let notes = json!(lab.events("note")).to_string();
    assert!(notes.contains("only with --nodes 3"), "{notes}");
    let lab = Lab::start_in(lab.down(), &format!("{flags} --fresh"));
    assert_eq!(lab.column("height"), json!([0, 0]));
}
