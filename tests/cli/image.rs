//! What the container image imposes on a node: layers, a loopback of its own, and a shared log.

use std::fs;

use test_support::cli::{DataDir, wait_until};
use test_support::harness::skipped;

fn regtest() -> DataDir {
    let mut datadir = DataDir::new();
    datadir.set("QUARRY_CHAIN", "regtest");
    datadir
}

fn log(datadir: &DataDir) -> String {
    fs::read_to_string(datadir.file("test.log")).unwrap()
}

#[test]
fn failed_reindex_in_an_image_layer_leaves_the_chain_usable() {
    // The mounts end with the shell's namespace. The layers are in memory, because they cannot be
    // on another overlayfs.
    const MOUNT: &str = r#"cd "$QUARRY_DATADIR" && mount -t tmpfs tmpfs . && cd "$PWD" &&
        mkdir image upper work merged && "$quarry" --datadir image/data mine 2 > out &&
        mount -t overlay -o lowerdir=image,upperdir=upper,workdir=work,redirect_dir=off overlay merged"#;
    let datadir = regtest();
    let in_container = |line: &str| datadir.shell(&format!("unshare -m sh -c '{MOUNT} && {line}'"));
    if in_container("true").status != 0 {
        return skipped("a chain in an image's layer", "overlayfs needs root");
    }
    let run = in_container(
        r#"export QUARRY_DATADIR=merged/data && ! "$quarry" reindex && "$quarry" mine 1 > out &&
        "$quarry" --json status"#,
    );
    assert!(run.stderr.contains("part of a container's image"), "{run:?}");
    assert!(run.ok().contains(r#""height": 3"#));
}

/// A file that is a mount point cannot be replaced.
#[test]
fn reset_accepts_a_wallet_file_that_is_mounted_by_itself() {
    const MOUNT: &str = r#"cd "$QUARRY_DATADIR" && mount --bind wallet.json wallet.json"#;
    let datadir = regtest();
    datadir.run(&["mine", "2"]).ok();
    assert!(datadir.file("wallet.json").exists());
    let in_container = |line: &str| datadir.shell(&format!("unshare -m sh -c '{MOUNT} && {line}'"));
    if in_container("true").status != 0 {
        return skipped("a mounted wallet file", "a bind mount needs root");
    }
    in_container(r#""$quarry" reset --yes"#).ok();
    assert_eq!(datadir.json(&["status"])["height"], 0);
}

#[test]
fn node_in_a_container_says_how_to_publish_its_explorer() {
    for is_container in [false, true] {
        let mut datadir = regtest();
        if is_container {
            datadir.set("QUARRY_CONTAINER", "1");
        }
        let _node = datadir.up(&[]);
        wait_until("the summary", || log(&datadir).contains("node is up"));
        assert_eq!(log(&datadir).contains("--explorer-listen 0.0.0.0:"), is_container);
    }
}

#[test]
fn replica_logs_the_page_of_the_entrance_instead_of_its_own_addresses() {
    let mut datadir = regtest();
    datadir.set("QUARRY_REPLICA", "1");
    datadir.set("QUARRY_PUBLISHED_PORT", "0");
    datadir.set("QUARRY_PUBLISHED_EXPLORER", "192.0.2.7:7659");
    let _node = datadir.up(&["--faucet", "1"]);
    wait_until("the summary", || log(&datadir).contains("node is up"));
    let log = log(&datadir);
    assert!(log.contains("http://192.0.2.7:7659/connect"), "{log}");
    assert!(!log.contains("docker port") && !log.contains("invitation="), "{log}");
}

#[test]
fn replica_logs_one_line_for_a_block_that_it_has_mined() {
    let mut datadir = regtest();
    datadir.set("QUARRY_REPLICA", "1");
    let _node = datadir.up(&["--hash-rate", "20"]);
    wait_until("two blocks", || log(&datadir).contains("height=2 "));
    let log = log(&datadir);
    let lines: Vec<_> = log.lines().filter(|it| it.contains("height=1 ")).collect();
    assert!(matches!(lines[..], [line] if line.ends_with("mined=true")), "{log}");
}
