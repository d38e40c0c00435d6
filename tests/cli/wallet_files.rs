//! Where a wallet's files and secrets may lie.

use std::fs;

use serde_json::json;
use test_support::cli::{DataDir, wait_until};
use test_support::kept_alive::KeptAlive;

use crate::life_cycle::{NOBODY, regtest, run};

/// Returns whether any file in the data directory has the phrase.
fn has_phrase(datadir: &DataDir, phrase: &str) -> bool {
    let search = format!("grep -rqF '{phrase}' \"$QUARRY_DATADIR\"");
    datadir.shell(&search).status == 0
}

/// Returns a directory with coins, the snapshot `old` as 0.7.0 saves it, and the wallet's phrase.
fn with_old_snapshot() -> (DataDir, String) {
    let mut datadir = regtest();
    for line in ["mine 101", "snapshot save old"] {
        run(&datadir, line).ok();
    }
    let saved = datadir.file("regtest/snapshots/old/wallet.json");
    let phrase = run(&datadir, "wallet phrase").ok();
    assert!(!fs::read_to_string(&saved).unwrap().contains(&phrase));
    fs::copy(datadir.file("wallet.json"), saved).unwrap();
    datadir.set("QUARRY_PASSPHRASE", "correct horse");
    (datadir, phrase)
}

#[test]
fn passphrase_leaves_no_clear_phrase_and_old_snapshots_still_work() {
    let (datadir, phrase) = with_old_snapshot();
    let balance = run(&datadir, "get-balance").ok();
    for line in ["snapshot save new", "wallet passphrase"] {
        assert!(has_phrase(&datadir, &phrase));
        run(&datadir, line).ok();
    }
    assert!(!has_phrase(&datadir, &phrase));
    for name in ["old", "new"] {
        run(&datadir, &format!("send --to {NOBODY} --amount 7")).ok();
        run(&datadir, &format!("snapshot restore {name}")).ok();
        assert_eq!(run(&datadir, "get-balance").ok(), balance);
    }
}

#[test]
fn any_command_removes_the_phrase_that_an_old_release_left_in_a_snapshot() {
    let (mut datadir, phrase) = with_old_snapshot();
    let saved = datadir.file("regtest/snapshots/old/wallet.json");
    let with_keys = fs::read(&saved).unwrap();
    let balance = run(&datadir, "get-balance").ok();
    run(&datadir, "wallet passphrase").ok();
    datadir.set("QUARRY_PASSPHRASE", "not the passphrase");
    for line in
        ["list-addresses", "--chain dev mine 1 --address 1BoatSLRHtKNngkdXEeobR76b53LETtpyT"]
    {
        // Release 0.7.0 encrypts the wallet, and leaves the snapshot as it is.
        fs::write(&saved, &with_keys).unwrap();
        assert!(run(&datadir, "doctor").stdout.contains("clear text"));
        run(&datadir, line).ok();
        assert!(!has_phrase(&datadir, &phrase), "{line}");
    }
    run(&datadir, "snapshot restore old").ok();
    assert_eq!(run(&datadir, "get-balance").ok(), balance);
}

#[test]
fn passphrase_is_refused_while_another_file_has_the_phrase() {
    let (datadir, phrase) = with_old_snapshot();
    let _node = datadir.up(&[]);
    run(&datadir, "rpc loadwallet ").ok();
    let copy = datadir.file("copy.bak");
    run(&datadir, &format!("rpc backupwallet {}", copy.display())).ok();
    for line in ["wallet passphrase", "rpc encryptwallet secret"] {
        run(&datadir, line).fails(1, &["copy.bak", "clear text"]);
    }
    fs::remove_file(copy).unwrap();
    run(&datadir, "rpc encryptwallet secret").ok();
    assert!(!has_phrase(&datadir, &phrase));
}

#[test]
fn encrypted_restore_is_refused_while_a_snapshot_has_the_only_copy() {
    let (datadir, phrase) = with_old_snapshot();
    fs::remove_file(datadir.file("wallet.json")).unwrap();
    let restore = datadir.run_with_input(&["restore-wallet", "--encrypt"], &phrase);
    restore.fails(1, &["snapshots/old/wallet.json", "clear text"]);
    run(&datadir, "snapshot restore old").ok();
    assert_eq!(run(&datadir, "wallet phrase").ok(), phrase);
}

/// Earlier releases drew such a gap on another network.
#[test]
fn restore_finds_coins_beyond_a_gap_of_a_thousand() {
    let datadir = regtest();
    run(&datadir, "create-wallet").ok();
    let node = datadir.up(&[]);
    let mut client = KeptAlive::connect(&datadir.file("regtest"));
    let draw = || client.call("getnewaddress", json!([]));
    let last = std::iter::repeat_with(draw).nth(1_001).unwrap();
    run(&datadir, &format!("mine 200 --address {NOBODY}")).ok();
    let stale = datadir.file("stale.dat");
    run(&datadir, &format!("export-blocks {}", stale.display())).ok();
    run(&datadir, &format!("mine 101 --address {}", last.as_str().unwrap())).ok();
    let phrase = run(&datadir, "wallet phrase").ok();
    let restore = |name| {
        let restore = ["--wallet", name, "restore-wallet"];
        datadir.run_with_input(&restore, &phrase).ok();
        datadir.json(&["--wallet", name, "get-balance"])["balance"].take()
    };
    // The subsidy has halved at 150 and at 300.
    let rewards = 99 * 25 + 2 * 25 / 2;
    assert_eq!(restore("with-node"), rewards);
    for is_stale in [false, true] {
        let laptop = regtest();
        if is_stale {
            run(&laptop, &format!("import-blocks {}", stale.display())).ok();
        }
        laptop.run_with_input(&["restore-wallet"], &phrase).ok();
        let _laptop = laptop.up(&["--peer", node.summary["p2p"].as_str().unwrap()]);
        wait_until("the download has brought the coins", || {
            laptop.json(&["get-balance"])["balance"] == rewards
        });
    }
    run(&datadir, "stop").ok();
    drop(node);
    assert_eq!(restore("without"), rewards);
}

#[test]
#[cfg(target_os = "linux")]
fn wallet_file_that_is_mounted_by_itself_pays_nothing() {
    let datadir = regtest();
    run(&datadir, "mine 101").ok();
    let mount = r#"cd "$QUARRY_DATADIR" && mount --bind wallet.json wallet.json"#;
    let in_mount = |unshare: &str, line: &str| {
        datadir.shell(&format!(r#"{unshare} sh -c '{mount} && "$0" {line}' "$quarry""#))
    };
    let ways = ["unshare --mount", "unshare --map-root-user --mount"];
    let Some(unshare) = ways.iter().find(|it| in_mount(it, "--version").status == 0) else {
        return test_support::harness::skipped(
            "a mounted wallet file",
            "mount namespaces are not available",
        );
    };
    let send = in_mount(unshare, &format!("send --to {NOBODY} --amount 7"));
    send.fails(1, &["wallet.json is mounted by itself"]);
    assert!(in_mount(unshare, "doctor").stdout.contains("mounted by itself"));
    assert_eq!(datadir.balance(NOBODY), "0");
}

#[test]
fn encrypted_wallet_gets_no_clear_copy_and_doctor_finds_a_backup() {
    let ((datadir, phrase), elsewhere) = (with_old_snapshot(), DataDir::new());
    let (saved, backup) = (datadir.file("regtest/snapshots/old/wallet.json"), elsewhere.file("a"));
    fs::copy(&saved, &backup).unwrap();
    run(&datadir, "wallet passphrase").ok();
    let _node = datadir.up(&[]);
    let restore = format!(r#"echo '{phrase}' | "$quarry" --wallet twin restore-wallet"#);
    let without_passphrase = datadir.shell(&format!("unset QUARRY_PASSPHRASE; {restore}"));
    without_passphrase.fails(1, &["same wallet with a passphrase"]);
    run(&datadir, &format!("rpc restorewallet twin {}", backup.display()))
        .fails(1, &["same wallet with a passphrase"]);
    datadir.shell(&format!("{restore} --encrypt")).ok();
    assert!(!has_phrase(&datadir, &phrase));
    run(&datadir, "doctor").ok();
    fs::copy(backup, datadir.file("copy.bak")).unwrap();
    let found = run(&datadir, "doctor").stdout;
    assert!(found.contains("copy.bak has the recovery phrase"), "{found}");
}

#[test]
fn restored_backup_skips_a_shared_address_that_has_been_paid() {
    let (datadir, elsewhere) = (regtest(), DataDir::new());
    run(&datadir, "create-wallet").ok();
    let _dev = datadir.up(&["--chain", "dev", "--no-mine"]);
    let mut dev = KeptAlive::connect(&datadir.file("dev"));
    let drawn = [(); 102].map(|()| {
        let address = dev.call("getnewaddress", json!([]));
        dev.call("validateaddress", json!([address]))["scriptPubKey"].take()
    });
    let script =
        |address: &str| datadir.json(&["rpc", "validateaddress", address])["scriptPubKey"].take();
    let _node = datadir.up(&[]);
    let copy = elsewhere.file("copy.json");
    run(&datadir, &format!("rpc backupwallet {}", copy.display())).ok();
    let paid = run(&datadir, "rpc getnewaddress").ok();
    assert_eq!(script(&paid), drawn[100]);
    run(&datadir, &format!("mine 1 --address {paid}")).ok();
    run(&datadir, &format!("rpc restorewallet twin {}", copy.display())).ok();
    assert_eq!(script(&run(&datadir, "--wallet=twin rpc getnewaddress").ok()), drawn[101]);
}
