//! Invalid input produces an error that names the value and the remedy, and changes nothing. The
//! exit code is 2 for a usage error and 1 for any other failure.

use super::support::Folder;

/// A valid `regtest` address, which other networks must reject.
const OF_REGTEST: &str = "mipcBbFg9gMiCh81Kj8tqqdgoZub1ZJRfn";

#[test]
fn wrong_calls() {
    let folder = Folder::new();
    for words in [
        &[][..],
        &["no-such-command"],
        &["send"],
        &["--no-such-flag", "status"],
        &["r"],
        &["rpc"],
    ] {
        let run = folder.run(words);
        assert_eq!(
            (run.status, run.stdout.as_str()),
            (2, ""),
            "{words:?}: {run:?}"
        );
    }
    // QUARRY_DATADIR is set here, but the usage line must not list --datadir as required.
    for (words, usage) in [
        (&["--no-such-flag"][..], "quarry [OPTIONS] <COMMAND>"),
        (
            &["send"],
            "quarry send [OPTIONS] --from <ADDRESS> --to <ADDRESS> --amount <COINS>",
        ),
        (&["peers", "add"], "quarry peers add [OPTIONS] <ADDRESS>"),
    ] {
        let line = format!("\nUsage: {usage}\n");
        folder.run(words).fails(2, &[&line]);
    }
    folder
        .run(&["--chain", "testnet", "status"])
        .fails(2, &["'testnet'", "neither dev nor regtest"]);
    folder
        .run(&["--log-level", "lowd", "status"])
        .fails(2, &["'lowd'", "debug"]);
    folder
        .run(&["up", "--rpc-listen", "here"])
        .fails(2, &["'here'", "IP:PORT"]);
    folder
        .run(&["up", "--threads", "0"])
        .fails(2, &["--threads"]);
    folder
        .run(&["rpc", "getblockhash", "five"])
        .fails(2, &["'five'"]);
    assert_eq!(folder.snapshot(), []);
}

/// By default, clap prints only "subcommand missing" if a variable such as QUARRY_DATADIR is set.
#[test]
fn whoever_says_nothing_is_shown_the_help() {
    let folder = Folder::new();
    for words in [&[][..], &["wallet"]] {
        let help = folder.run(&[words, &["-h"]].concat()).ok();
        folder.run(words).fails(2, &[&help]);
    }
}

/// A suggested command must also work from another working directory.
#[test]
fn a_data_folder_is_shown_by_its_full_path() {
    let folder = Folder::new();
    let line = "cd \"$QUARRY_DATADIR\" && \"$quarry\" --datadir near status";
    let full = folder
        .path()
        .canonicalize()
        .expect("the path exists")
        .join("near");
    let next = format!("`quarry --datadir {} up`", full.display());
    folder.shell(line).fails(1, &["no chain", &next]);
}

#[test]
fn wrong_addresses() {
    let (folder, a, b) = Folder::with_network();
    let before = folder.snapshot();
    // Swap two adjacent characters that differ.
    let at = (5..30)
        .find(|&at| a.as_bytes()[at] != a.as_bytes()[at + 1])
        .expect("some adjacent characters differ");
    let mut mistyped = a.clone().into_bytes();
    mistyped.swap(at, at + 1);
    let mistyped = String::from_utf8(mistyped).expect("ASCII");
    let cut = &a[..a.len() - 3];
    for (wrong, why) in [
        (mistyped.as_str(), "checksum"),
        (OF_REGTEST, "another network"),
        ("1O", "Base58"),
        ("", "bytes"),
        (cut, "bytes"),
    ] {
        folder
            .run(&["get-balance", "--address", wrong])
            .fails(2, &["--address", wrong, why]);
        folder
            .run(&["send", "--from", &a, "--to", wrong, "--amount", "1"])
            .fails(2, &["--to", wrong, why]);
        folder
            .run(&["send", "--from", wrong, "--to", &a, "--amount", "1"])
            .fails(2, &["--from", wrong, why]);
        folder
            .run(&["init-blockchain", "--address", wrong])
            .fails(2, &["--address", wrong, why]);
        if !wrong.is_empty() {
            folder
                .run(&["up", "--mining-address", wrong])
                .fails(2, &["--mining-address", wrong, why]);
        }
    }
    // A valid address from another wallet cannot be the sender.
    let foreign = Folder::new().new_address();
    folder
        .run(&["send", "--from", &foreign, "--to", &b, "--amount", "1"])
        .fails(1, &[&foreign, "list-addresses"]);
    assert_eq!(
        (folder.snapshot(), folder.balance(&a)),
        (before, "50".into())
    );
}

#[test]
fn wrong_amounts() {
    let (folder, a, b) = Folder::with_network();
    for (amount, why) in [
        ("0", "minimum is 0.00000001"),
        ("-1", "negative"),
        ("1.123456789", "8 decimals"),
        ("21000000.00000001", "21000000"),
        ("99999999999999999999999999", "21000000"),
        ("1e3", "decimal number"),
        ("", "decimal number"),
    ] {
        folder
            .run(&["send", "--from", &a, "--to", &b, "--amount", amount])
            .fails(2, &["--amount", why]);
    }
    folder
        .run(&[
            "send",
            "--from",
            &a,
            "--to",
            &b,
            "--amount",
            "1",
            "--fee-rate",
            "18446744073709551615",
        ])
        .fails(1, &["fee rate"]);
    assert_eq!(folder.balance(&a), "50");
}

#[test]
fn damaged_specs_and_settings() {
    let folder = Folder::new();
    let spec = folder.run(&["chain", "show"]).ok();
    let file = folder.file("spec.toml");
    let name = file.to_str().expect("valid UTF-8");
    for (from, to, why) in [
        (
            "target_spacing = 10",
            "target_spacing = 0",
            "target_spacing",
        ),
        ("halving_interval", "halving_intervall", "halving_intervall"),
        ("coin_type = 1", "", "coin_type"),
        ("time = 1767225600", "time = 1767225601", "genesis.nonce"),
        ("[genesis]", "[genesis", "TOML"),
        (
            "name = \"dev\"",
            "name = \"wallets\"",
            "'wallets' cannot name a network",
        ),
    ] {
        std::fs::write(&file, spec.replacen(from, to, 1)).expect("write the file");
        folder
            .run(&["--chain", name, "status"])
            .fails(1, &["spec.toml", why]);
        folder
            .run(&["--chain", name, "up"])
            .fails(1, &["spec.toml", why]);
    }
    std::fs::remove_file(&file).expect("remove the file");
    std::fs::write(folder.file("quarry.toml"), "prot-offset = 5\n").expect("write the file");
    folder
        .run(&["status"])
        .fails(1, &["quarry.toml", "prot-offset"]);
    assert!(!folder.file("dev").exists() && !folder.file("wallet.json").exists());
}

#[test]
fn a_network_that_is_there_already() {
    let (folder, a, _) = Folder::with_network();
    let before = folder.snapshot();
    folder
        .run(&["init-blockchain", "--address", &a])
        .fails(1, &["network.toml exists", "--datadir"]);
    folder
        .run(&["--chain", "dev", "init-blockchain", "--address", &a])
        .fails(2, &["--chain", "--name"]);
    let empty = Folder::new();
    for name in ["dev", "regtest", "network", "wallets", "Mine", "../up", ""] {
        empty
            .run(&["init-blockchain", "--address", &a, "--name", name])
            .fails(2, &["--name", "cannot name a network", "a-z"]);
    }
    assert_eq!((folder.snapshot(), empty.snapshot()), (before, vec![]));
}

/// A custom network becomes the default, so it would hide an existing `dev` chain and its coins
/// from commands without `--chain`.
#[test]
fn a_new_network_does_not_hide_the_chain_that_is_there() {
    let folder = Folder::new();
    let a = folder.new_address();
    let node = folder.up(&["--no-mine"]);
    let init = ["init-blockchain", "--address", &a];
    folder.run(&init).fails(1, &["'dev'", "--datadir"]);
    drop(node);
    folder.run(&init).fails(1, &["'dev'", "--datadir"]);
    assert_eq!(folder.json(&["chain", "show"])["name"], "dev");
    assert!(!folder.file("network.toml").exists());
}

#[test]
fn a_folder_of_another_network() {
    let (folder, ..) = Folder::with_network();
    let (other, ..) = Folder::with_network();
    let spec = other.file("network.toml");
    let spec = spec.to_str().expect("valid UTF-8");
    // Both networks are named `mine`, so they map to the same subdirectory.
    folder
        .run(&["--chain", spec, "print-blockchain"])
        .fails(1, &["another network", "genesis.payout", "--datadir"]);
    folder
        .run(&["--chain", spec, "up", "--no-mine"])
        .fails(1, &["another network", "genesis.payout"]);
    assert_eq!(folder.json(&["status"])["height"], 0);
    // A read-only command does not create a missing chain.
    folder
        .run(&["--chain", "regtest", "print-blockchain"])
        .fails(1, &["no chain", "regtest", "--chain regtest up`"]);
    assert!(!folder.file("regtest").exists());
}

#[test]
fn a_folder_of_a_newer_schema() {
    let (folder, ..) = Folder::with_network();
    let database = folder.file("mine/db");
    {
        let columns =
            rocksdb::DB::list_cf(&rocksdb::Options::default(), &database).expect("the path exists");
        let db = rocksdb::DB::open_cf(&rocksdb::Options::default(), &database, columns)
            .expect("open the database");
        let meta = db.cf_handle("meta").expect("the meta column family exists");
        db.put_cf(meta, b"schema", 7_000_000_u32.to_be_bytes())
            .expect("write the entry");
    }
    for words in [
        &["print-blockchain"][..],
        &["up", "--no-mine"],
        &["verify-chain"],
    ] {
        folder
            .run(words)
            .fails(1, &["schema version 7000000", "newer quarry"]);
    }
}

#[test]
fn a_corrupt_wallet() {
    let (folder, a, b) = Folder::with_network();
    let file = folder.file("wallet.json");
    let good = std::fs::read_to_string(&file).expect("the path exists");
    let digit = good
        .rfind(|c: char| c.is_ascii_digit())
        .expect("hexadecimal");
    let mut changed = good.clone();
    changed.replace_range(
        digit..=digit,
        if &good[digit..=digit] == "1" {
            "2"
        } else {
            "1"
        },
    );
    for bad in ["", "{", &good[..good.len() / 2], &changed] {
        std::fs::write(&file, bad).expect("the test owns the file");
        for words in [
            &["list-addresses"][..],
            &["create-wallet"],
            &["send", "--from", &a, "--to", &b, "--amount", "1"],
            &["up"],
        ] {
            folder.run(words).fails(1, &["wallet.json", "damaged"]);
        }
        assert_eq!(
            std::fs::read_to_string(&file).expect("the path exists"),
            bad,
            "the wallet file is unchanged"
        );
    }
    std::fs::write(&file, good).expect("the test owns the file");
    assert_eq!(folder.balance(&a), "50");
}

#[test]
fn a_wrong_passphrase() {
    let mut folder = Folder::new();
    folder.set("QUARRY_PASSPHRASE", "right");
    let (a, b) = (folder.new_address(), folder.new_address());
    folder.run(&["init-blockchain", "--address", &a]).ok();
    assert!(
        !std::fs::read_to_string(folder.file("wallet.json"))
            .expect("a wallet")
            .contains("phrase\": \"")
    );
    let send = ["send", "--from", &a, "--to", &b, "--amount", "10"];
    folder.set("QUARRY_PASSPHRASE", "wrong");
    folder.run(&send).fails(1, &["wrong passphrase"]);
    folder
        .run(&["wallet", "phrase"])
        .fails(1, &["wrong passphrase"]);
    folder.set("QUARRY_PASSPHRASE", "");
    folder
        .run(&send)
        .fails(1, &["--passphrase-file", "QUARRY_PASSPHRASE"]);
    assert_eq!(folder.balance(&a), "50");
    // Commands that need no private key work with a locked wallet.
    assert_eq!(folder.run(&["list-addresses"]).ok(), format!("{a}\n{b}"));
    let file = folder.file("passphrase");
    std::fs::write(&file, "right\nsecond line\n").expect("write the file");
    let with_file = [
        &send[..],
        &["--passphrase-file", file.to_str().expect("valid UTF-8")],
    ]
    .concat();
    folder.run(&with_file).ok();
    assert_eq!(folder.balance(&b), "10");

    let _node = folder.up(&["--no-mine"]);
    folder.set("QUARRY_PASSPHRASE", "wrong");
    folder.run(&send).fails(1, &["wrong passphrase"]);
    folder.set("QUARRY_PASSPHRASE", "right");
    folder.run(&send).ok();
}

#[test]
fn bad_block_files() {
    let (folder, ..) = Folder::with_network();
    let file = folder.file("blocks.dat");
    let name = file.to_str().expect("valid UTF-8");
    folder
        .run(&["import-blocks", name])
        .fails(1, &["blocks.dat"]);
    folder.run(&["export-blocks", name]).ok();
    let good = std::fs::read(&file).expect("the path exists");
    let other = Folder::new();
    other
        .run(&["import-blocks", name])
        .fails(1, &["byte 0", "another network"]);
    assert!(!other.file("dev").exists());
    std::fs::write(&file, &good[..good.len() - 1]).expect("the test owns the file");
    folder
        .run(&["import-blocks", name])
        .fails(1, &["byte 0", "truncated"]);
    folder
        .run(&["export-blocks", "/no/such/directory/blocks.dat"])
        .fails(1, &["/no/such/directory/blocks.dat"]);
}

#[test]
fn a_wallet_with_a_name_must_exist() {
    let folder = Folder::new();
    let advice = "--wallet nosuch create-wallet";
    for words in [
        &["list-addresses"][..],
        &["--chain", "regtest", "mine", "1"],
        &["up"],
    ] {
        folder
            .run(&[&["--wallet", "nosuch"], words].concat())
            .fails(1, &["nosuch.json", advice]);
    }
    assert!(!folder.file("wallets/nosuch.json").exists());
}

/// With two wallets loaded, the caller must select one. An empty name selects the default wallet,
/// as in the RPC path `/wallet/`.
#[test]
fn the_default_wallet_can_be_chosen_among_several() {
    let mut folder = Folder::new();
    folder.new_address();
    folder.run(&["--wallet", "shop", "create-wallet"]).ok();
    let _node = folder.up(&["--no-mine"]);
    folder.run(&["rpc", "loadwallet", "shop"]).ok();
    // Load the default wallet. The call may fail if it is loaded already.
    folder.run(&["rpc", "loadwallet", ""]);
    let name = |folder: &Folder, wallet: &str| {
        folder.json(&["--wallet", wallet, "rpc", "getwalletinfo"])["walletname"].clone()
    };
    folder
        .run(&["rpc", "getwalletinfo"])
        .fails(1, &["error code: -19", "--wallet NAME", "--wallet \"\""]);
    assert_eq!(name(&folder, ""), "");
    assert_eq!(name(&folder, "shop"), "shop");
    folder.set("QUARRY_WALLET", "shop");
    assert_eq!(name(&folder, ""), "", "the flag overrides the variable");
    folder.set("QUARRY_WALLET", "");
    folder
        .run(&["rpc", "getwalletinfo"])
        .fails(1, &["error code: -19"]);
}

#[test]
fn errors_of_the_node_are_told_as_bitcoin_cli_does() {
    let folder = Folder::new();
    folder
        .run(&["rpc", "getblockcount"])
        .fails(1, &["no node", "start one with", " up`"]);
    let _node = folder.up(&["--no-mine"]);
    let run = folder.run(&["rpc", "getblockhash", "99"]);
    assert_eq!(
        run.stderr,
        "error code: -8\nerror message:\nBlock height out of range\n"
    );
    run.fails(1, &[]);
    folder
        .run(&["rpc", "nosuchmethod"])
        .fails(1, &["error code: -32601", "Method not found"]);
}

/// A partly written network would block the next attempt.
#[test]
fn a_network_that_cannot_be_written_leaves_nothing() {
    let folder = Folder::new();
    let address = folder.new_address();
    // A file size limit of 0 simulates a full disk.
    let line =
        format!("trap '' XFSZ; ulimit -f 0; exec \"$quarry\" init-blockchain --address {address}");
    folder.shell(&line).fails(1, &["cannot write"]);
    assert!(!folder.file("network.toml").exists() && !folder.file("mine").exists());
    folder.run(&["init-blockchain", "--address", &address]).ok();
}
