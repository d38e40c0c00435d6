//! Invalid input produces an error that names the value and the remedy, and changes nothing. The
//! exit code is 2 for a usage error and 1 for any other failure.

use test_support::cli::DataDir;

/// A valid `regtest` address, which other networks must reject.
const OF_REGTEST: &str = "mipcBbFg9gMiCh81Kj8tqqdgoZub1ZJRfn";

#[test]
fn usage_errors_exit_with_2() {
    let datadir = DataDir::new();
    for words in
        [&[][..], &["no-such-command"], &["send"], &["--no-such-flag", "status"], &["r"], &["rpc"]]
    {
        let run = datadir.run(words);
        assert_eq!((run.status, run.stdout.as_str()), (2, ""), "{words:?}: {run:?}");
    }
    // QUARRY_DATADIR is set here, but the usage line must not list --datadir as required.
    for (words, usage) in [
        (&["--no-such-flag"][..], "quarry [OPTIONS] <COMMAND>"),
        (&["send"], "quarry send [OPTIONS] --to <ADDRESS> --amount <COINS>"),
        (&["peers", "add"], "quarry peers add [OPTIONS] <ADDRESS>"),
    ] {
        let line = format!("\nUsage: {usage}\n");
        datadir.run(words).fails(2, &[&line]);
    }
    datadir
        .run(&["--chain", "testnet", "status"])
        .fails(2, &["'testnet'", "neither dev nor regtest"]);
    datadir.run(&["--log-level", "lowd", "status"]).fails(2, &["'lowd'", "debug"]);
    datadir.run(&["up", "--rpc-listen", "here"]).fails(2, &["'here'", "IP:PORT"]);
    datadir.run(&["up", "--threads", "0"]).fails(2, &["--threads"]);
    datadir.run(&["rpc", "getblockhash", "five"]).fails(2, &["'five'"]);
    assert_eq!(datadir.snapshot(), []);
}

/// By default, clap prints only "subcommand missing" if a variable such as QUARRY_DATADIR is set.
#[test]
fn missing_command_prints_the_help() {
    let datadir = DataDir::new();
    for words in [&[][..], &["wallet"]] {
        let help = datadir.run(&[words, &["-h"]].concat()).ok();
        datadir.run(words).fails(2, &[&help]);
    }
}

/// A suggested command must also work from another working directory.
#[test]
fn suggested_commands_use_an_absolute_datadir() {
    let datadir = DataDir::new();
    let line = "cd \"$QUARRY_DATADIR\" && \"$quarry\" --datadir near status";
    let full = datadir.path().canonicalize().expect("the path exists").join("near");
    let next = format!("`quarry --datadir {} up`", full.display());
    datadir.shell(line).fails(1, &["no chain", &next]);
}

#[test]
fn invalid_addresses_are_rejected() {
    let (datadir, a, b) = DataDir::with_network();
    let before = datadir.snapshot();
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
        datadir.run(&["get-balance", "--address", wrong]).fails(2, &["--address", wrong, why]);
        datadir
            .run(&["send", "--from", &a, "--to", wrong, "--amount", "1"])
            .fails(2, &["--to", wrong, why]);
        datadir
            .run(&["send", "--from", wrong, "--to", &a, "--amount", "1"])
            .fails(2, &["--from", wrong, why]);
        datadir.run(&["init-blockchain", "--address", wrong]).fails(2, &["--address", wrong, why]);
        if !wrong.is_empty() {
            datadir
                .run(&["up", "--mining-address", wrong])
                .fails(2, &["--mining-address", wrong, why]);
        }
    }
    // A valid address from another wallet cannot be the sender.
    let foreign = DataDir::new().new_address();
    datadir
        .run(&["send", "--from", &foreign, "--to", &b, "--amount", "1"])
        .fails(1, &[&foreign, "list-addresses"]);
    assert_eq!((datadir.snapshot(), datadir.balance(&a)), (before, "50".into()));
}

#[test]
fn invalid_amounts_are_rejected() {
    let (datadir, a, b) = DataDir::with_network();
    for (amount, why) in [
        ("0", "minimum is 0.00000001"),
        ("-1", "negative"),
        ("1.123456789", "8 decimals"),
        ("21000000.00000001", "21000000"),
        ("99999999999999999999999999", "21000000"),
        ("1e3", "decimal number"),
        ("", "decimal number"),
    ] {
        datadir
            .run(&["send", "--from", &a, "--to", &b, "--amount", amount])
            .fails(2, &["--amount", why]);
    }
    datadir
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
    assert_eq!(datadir.balance(&a), "50");
}

#[test]
fn invalid_specs_and_config_files_are_rejected() {
    let datadir = DataDir::new();
    let spec = datadir.run(&["chain", "show"]).ok();
    let file = datadir.file("spec.toml");
    let name = file.to_str().expect("valid UTF-8");
    for (from, to, why) in [
        ("target_spacing = 10", "target_spacing = 0", "target_spacing"),
        ("halving_interval", "halving_intervall", "halving_intervall"),
        ("coin_type = 1", "", "coin_type"),
        ("time = 1767225600", "time = 1767225601", "genesis.nonce"),
        ("[genesis]", "[genesis", "TOML"),
        ("name = \"dev\"", "name = \"wallets\"", "invalid network name 'wallets'"),
    ] {
        std::fs::write(&file, spec.replacen(from, to, 1)).expect("write the file");
        datadir.run(&["--chain", name, "status"]).fails(1, &["spec.toml", why]);
        datadir.run(&["--chain", name, "up"]).fails(1, &["spec.toml", why]);
    }
    std::fs::remove_file(&file).expect("remove the file");
    std::fs::write(datadir.file("quarry.toml"), "prot-offset = 5\n").expect("write the file");
    datadir.run(&["status"]).fails(1, &["quarry.toml", "prot-offset"]);
    assert!(!datadir.file("dev").exists() && !datadir.file("wallet.json").exists());
}

#[test]
fn init_rejects_an_existing_network_and_invalid_names() {
    let (datadir, a, _) = DataDir::with_network();
    let before = datadir.snapshot();
    datadir
        .run(&["init-blockchain", "--address", &a])
        .fails(1, &["network.toml exists", "--datadir"]);
    datadir
        .run(&["--chain", "dev", "init-blockchain", "--address", &a])
        .fails(2, &["--chain", "--name"]);
    let empty = DataDir::new();
    for name in ["dev", "regtest", "network", "wallets", "Mine", "../up", ""] {
        empty
            .run(&["init-blockchain", "--address", &a, "--name", name])
            .fails(2, &["--name", "invalid network name", "a-z"]);
    }
    assert_eq!((datadir.snapshot(), empty.snapshot()), (before, vec![]));
}

/// A custom network becomes the default, so it would hide an existing `dev` chain and its coins
/// from commands without `--chain`.
#[test]
fn init_hides_no_running_node_and_says_how_to_return_to_a_chain() {
    let datadir = DataDir::new();
    let a = datadir.new_address();
    let node = datadir.up(&["--no-mine"]);
    let init = ["init-blockchain", "--address", &a];
    datadir.run(&init).fails(1, &["'dev'", "--datadir"]);
    drop(node);
    assert!(datadir.run(&init).stderr.contains("chain use dev`"));
    assert_eq!(datadir.balance(&a), "50");
    datadir.run(&["chain", "use", "dev"]).ok();
    assert_eq!(datadir.json(&["status"])["network"], "dev");
}

#[test]
fn database_of_another_network_is_rejected() {
    let (datadir, ..) = DataDir::with_network();
    let (other, ..) = DataDir::with_network();
    let spec = other.file("network.toml");
    let spec = spec.to_str().expect("valid UTF-8");
    // Both networks are named `mine`, so they map to the same subdirectory.
    datadir
        .run(&["--chain", spec, "print-blockchain"])
        .fails(1, &["another network", "genesis.payout", "--datadir"]);
    datadir
        .run(&["--chain", spec, "up", "--no-mine"])
        .fails(1, &["another network", "genesis.payout"]);
    assert_eq!(datadir.json(&["status"])["height"], 0);
    // A read-only command does not create a missing chain.
    datadir
        .run(&["--chain", "regtest", "print-blockchain"])
        .fails(1, &["no chain", "regtest", "--chain regtest up`"]);
    assert!(!datadir.file("regtest").exists());
}

#[test]
fn database_with_a_newer_schema_is_rejected() {
    let (datadir, ..) = DataDir::with_network();
    let database = datadir.file("mine/db");
    {
        let columns =
            rocksdb::DB::list_cf(&rocksdb::Options::default(), &database).expect("the path exists");
        let db = rocksdb::DB::open_cf(&rocksdb::Options::default(), &database, columns)
            .expect("open the database");
        let meta = db.cf_handle("meta").expect("the meta column family exists");
        db.put_cf(meta, b"schema", 7_000_000_u32.to_be_bytes()).expect("write the entry");
    }
    for words in [&["print-blockchain"][..], &["up", "--no-mine"], &["verify-chain"]] {
        datadir.run(words).fails(1, &["schema version 7000000", "newer quarry"]);
    }
}

#[test]
fn corrupt_wallet_is_rejected_and_left_unchanged() {
    let (datadir, a, b) = DataDir::with_network();
    let file = datadir.file("wallet.json");
    let good = std::fs::read_to_string(&file).expect("the path exists");
    let digit = good.rfind(|c: char| c.is_ascii_digit()).expect("hexadecimal");
    let mut changed = good.clone();
    changed.replace_range(digit..=digit, if &good[digit..=digit] == "1" { "2" } else { "1" });
    for bad in ["", "{", &good[..good.len() / 2], &changed] {
        std::fs::write(&file, bad).expect("the test owns the file");
        for words in [
            &["list-addresses"][..],
            &["create-wallet"],
            &["send", "--from", &a, "--to", &b, "--amount", "1"],
            &["up"],
        ] {
            datadir.run(words).fails(1, &["wallet.json", "corrupt"]);
        }
        assert_eq!(
            std::fs::read_to_string(&file).expect("the path exists"),
            bad,
            "the wallet file is unchanged"
        );
    }
    std::fs::write(&file, good).expect("the test owns the file");
    assert_eq!(datadir.balance(&a), "50");
}

#[test]
fn wrong_passphrase_is_rejected() {
    let mut datadir = DataDir::new();
    datadir.set("QUARRY_PASSPHRASE", "right");
    let (a, b) = (datadir.new_address(), datadir.new_address());
    datadir.run(&["init-blockchain", "--address", &a]).ok();
    assert!(
        !std::fs::read_to_string(datadir.file("wallet.json"))
            .expect("a wallet")
            .contains("phrase\": \"")
    );
    let send = ["send", "--from", &a, "--to", &b, "--amount", "10"];
    datadir.set("QUARRY_PASSPHRASE", "wrong");
    datadir.run(&send).fails(1, &["wrong passphrase"]);
    datadir.run(&["wallet", "phrase"]).fails(1, &["wrong passphrase"]);
    datadir.set("QUARRY_PASSPHRASE", "");
    datadir.run(&send).fails(1, &["--passphrase-file", "QUARRY_PASSPHRASE"]);
    assert_eq!(datadir.balance(&a), "50");
    // Commands that need no private key work with a locked wallet.
    assert_eq!(datadir.run(&["list-addresses"]).ok(), format!("{a}\n{b}"));
    let file = datadir.file("passphrase");
    std::fs::write(&file, "right\nsecond line\n").expect("write the file");
    let with_file =
        [&send[..], &["--passphrase-file", file.to_str().expect("valid UTF-8")]].concat();
    datadir.run(&with_file).ok();
    assert_eq!(datadir.balance(&b), "10");

    let _node = datadir.up(&["--no-mine"]);
    datadir.set("QUARRY_PASSPHRASE", "wrong");
    datadir.run(&send).fails(1, &["wrong passphrase"]);
    datadir.set("QUARRY_PASSPHRASE", "right");
    datadir.run(&send).ok();
}

#[test]
fn invalid_block_files_are_rejected() {
    let (datadir, ..) = DataDir::with_network();
    let file = datadir.file("blocks.dat");
    let name = file.to_str().expect("valid UTF-8");
    datadir.run(&["import-blocks", name]).fails(1, &["blocks.dat"]);
    datadir.run(&["export-blocks", name]).ok();
    let good = std::fs::read(&file).expect("the path exists");
    let other = DataDir::new();
    other.run(&["import-blocks", name]).fails(1, &["byte 0", "another network"]);
    assert!(!other.file("dev").exists());
    std::fs::write(&file, &good[..good.len() - 1]).expect("the test owns the file");
    datadir.run(&["import-blocks", name]).fails(1, &["byte 0", "truncated"]);
    datadir
        .run(&["export-blocks", "/no/such/directory/blocks.dat"])
        .fails(1, &["/no/such/directory/blocks.dat"]);
}

#[test]
fn named_wallet_must_exist() {
    let datadir = DataDir::new();
    let advice = "--wallet nosuch create-wallet";
    for words in [&["list-addresses"][..], &["--chain", "regtest", "mine", "1"], &["up"]] {
        datadir.run(&[&["--wallet", "nosuch"], words].concat()).fails(1, &["nosuch.json", advice]);
    }
    assert!(!datadir.file("wallets/nosuch.json").exists());
}

/// With two wallets loaded, the caller must select one. An empty name selects the default wallet,
/// as in the RPC path `/wallet/`.
#[test]
fn the_default_wallet_can_be_chosen_among_several() {
    let mut datadir = DataDir::new();
    datadir.new_address();
    datadir.run(&["--wallet", "shop", "create-wallet"]).ok();
    let _node = datadir.up(&["--no-mine"]);
    datadir.run(&["rpc", "loadwallet", "shop"]).ok();
    // Load the default wallet. The call may fail if it is loaded already.
    datadir.run(&["rpc", "loadwallet", ""]);
    let name = |datadir: &DataDir, wallet: &str| {
        datadir.json(&["--wallet", wallet, "rpc", "getwalletinfo"])["walletname"].clone()
    };
    datadir
        .run(&["rpc", "getwalletinfo"])
        .fails(1, &["error code: -19", "--wallet NAME", "--wallet \"\""]);
    assert_eq!(name(&datadir, ""), "");
    assert_eq!(name(&datadir, "shop"), "shop");
    datadir.set("QUARRY_WALLET", "shop");
    assert_eq!(name(&datadir, ""), "", "the flag overrides the variable");
    datadir.set("QUARRY_WALLET", "");
    datadir.run(&["rpc", "getwalletinfo"]).fails(1, &["error code: -19"]);
}

#[test]
fn rpc_errors_are_printed_like_bitcoin_cli() {
    let datadir = DataDir::new();
    datadir.run(&["rpc", "getblockcount"]).fails(1, &["no node", "start one with", " up`"]);
    let _node = datadir.up(&["--no-mine"]);
    let run = datadir.run(&["rpc", "getblockhash", "99"]);
    assert_eq!(run.stderr, "error code: -8\nerror message:\nBlock height out of range\n");
    run.fails(1, &[]);
    datadir.run(&["rpc", "nosuchmethod"]).fails(1, &["error code: -32601", "Method not found"]);
}

/// A partly written network would block the next attempt.
#[test]
fn failed_init_leaves_no_files() {
    let datadir = DataDir::new();
    let address = datadir.new_address();
    // A file size limit of 0 simulates a full disk.
    let line =
        format!("trap '' XFSZ; ulimit -f 0; exec \"$quarry\" init-blockchain --address {address}");
    datadir.shell(&line).fails(1, &["cannot write"]);
    assert!(!datadir.file("network.toml").exists() && !datadir.file("mine").exists());
    datadir.run(&["init-blockchain", "--address", &address]).ok();
}
