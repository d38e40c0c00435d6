//! Input as people type, paste and save it gives the same result as its clean form.

use std::fs;

use test_support::cli::DataDir;

const ADDRESS: &str = "mipcBbFg9gMiCh81Kj8tqqdgoZub1ZJRfn";
const PHRASE: &str = "legal winner thank year wave sausage worth useful legal winner thank yellow";

fn regtest() -> DataDir {
    let mut datadir = DataDir::new();
    datadir.set("QUARRY_CHAIN", "regtest");
    datadir
}

#[test]
fn tilde_means_the_home_directory_unless_data_is_stored_under_it() {
    let datadir = regtest();
    let run = |line: &str| {
        datadir.shell(&format!("cd \"$QUARRY_DATADIR\" && export HOME=\"$PWD/home\" && {line}"))
    };
    run("\"$quarry\" --datadir=~/flag create-wallet").ok();
    run("QUARRY_DATADIR='~/variable' \"$quarry\" create-wallet").ok();
    run("\"$quarry\" chain show > home/spec && \"$quarry\" '--chain=~/spec' chain show").ok();
    assert!(datadir.file("home/flag/wallet.json").exists());
    assert!(datadir.file("home/variable/wallet.json").exists());
    assert!(!datadir.file("~").exists());

    let made = run("\"$quarry\" --datadir ./~/old create-wallet").ok();
    let listed = run("\"$quarry\" '--datadir=~/old' list-addresses");
    assert!(listed.stderr.contains("really named '~'"), "{listed:?}");
    assert_eq!(made, format!("New address: {}", listed.ok()));
}

#[test]
fn pasted_addresses_and_network_names_are_accepted() {
    let mut datadir = DataDir::new();
    let uri = format!("bitcoin:{ADDRESS}?label=x");
    let mined = datadir.json(&["--chain", "Regtest", "mine", "1", "--address", &uri]);
    assert_eq!(mined["address"], ADDRESS);
    datadir.set("QUARRY_CHAIN", "\"regtest\"\r");
    datadir.set("QUARRY_LOG_FORMAT", "json\r");
    assert_eq!(
        datadir.json(&["get-balance", "--address", &format!("\u{a0}'{ADDRESS}'\r")]),
        datadir.json(&["get-balance", "--address", ADDRESS])
    );
    assert_eq!(datadir.json(&["--chain", "dev", "chain", "show"])["name"], "dev");
}

#[test]
fn byte_order_mark_is_not_part_of_a_passphrase() {
    let datadir = regtest();
    let file = datadir.file("passphrase");
    fs::write(&file, "\u{feff}secret\r\n").expect("write the file");
    let file = file.to_str().expect("valid UTF-8");
    let restore = ["restore-wallet", "--passphrase-file", file];
    datadir.run_with_input(&restore, &format!("\u{feff}{}", PHRASE.replace(' ', ",\r\n"))).ok();
    let mut wallet = quarry_wallet::Wallet::open(datadir.file("wallet.json")).expect("a wallet");
    for passphrase in ["secret", "\u{feff}secret"] {
        wallet.unlock(passphrase).expect("the mark does not count");
    }
    let piped = "echo secret | \"$quarry\" --passphrase-file /dev/stdin wallet phrase";
    assert_eq!(datadir.shell(piped).ok(), PHRASE);
    let spaced = datadir.shell(&piped.replace("secret", "'secret '"));
    spaced.fails(1, &["wrong passphrase", "white space"]);
}

#[test]
fn errors_never_print_raw_escape_codes() {
    let datadir = DataDir::new();
    let spec = datadir.run(&["chain", "show"]).ok();
    let file = datadir.file("spec.toml");
    fs::write(&file, spec.replace("\"dev\"", "\"a\\u001b[2J\"")).expect("write the file");
    let _node = datadir.up(&["--no-mine"]);
    for words in [
        &["--chain", file.to_str().expect("valid UTF-8"), "status"][..],
        &["get-balance", "--address", "a\x1b[2J"],
        &["rpc", "a\x1b[2J"],
        &["up", "--listen", "a\x1b[2J"],
        &["a\x1b[2J"],
    ] {
        let run = datadir.run(words);
        assert!(!run.stderr.contains('\x1b'), "{run:?}");
        assert!(run.stderr.contains("a\\u{1b}[2J"), "{run:?}");
    }
}

#[test]
fn deeply_nested_toml_gives_a_one_line_error() {
    let datadir = DataDir::new();
    let nested = format!("peer = {}", "[".repeat(30_000));
    for name in ["network.toml", "quarry.toml"] {
        fs::write(datadir.file(name), &nested).expect("write the file");
        let run = datadir.run(&["status"]);
        assert!(run.stderr.len() < 400 && run.stderr.lines().count() == 1, "{run:?}");
        run.fails(1, &[name, "line 1"]);
    }
}

#[test]
fn obfuscated_block_file_is_imported_and_one_of_zeros_is_not() {
    let source = regtest();
    source.run(&["mine", "3", "--address", ADDRESS]).ok();
    let path = source.file("blk00000.dat");
    let name = path.to_str().expect("valid UTF-8");
    source.run(&["export-blocks", name]).ok();
    let key = [1, 2, 3, 4, 5, 6, 7, 8];
    let plain = fs::read(&path).expect("read the file");
    let masked = plain.iter().zip(key.iter().cycle()).map(|(a, b)| a ^ b);
    fs::write(&path, masked.chain([0; 100]).collect::<Vec<u8>>()).expect("write the file");
    let target = regtest();
    target.run(&["import-blocks", name]).fails(1, &["xor.dat"]);
    fs::write(source.file("xor.dat"), key).expect("write the key");
    assert_eq!(target.json(&["import-blocks", name])["height"], 3);

    fs::write(&path, [0; 1000]).expect("write the file");
    target.run(&["import-blocks", name]).fails(1, &["only zeros"]);
}

#[test]
fn values_from_a_windows_file_mean_what_the_file_shows() {
    const PAYEE: &str = "mipcBbFg9gMiCh81Kj8tqqdgoZub1ZJRfn";
    let mut datadir = DataDir::new();
    datadir.set("QUARRY_CHAIN", "regtest\r");
    datadir.set("QUARRY_PASSPHRASE", "\r");
    datadir.run(&["mine", "1\r"]).ok();
    datadir.set("QUARRY_PASSPHRASE", "granite 42\r");
    datadir.run(&["--wallet", "shop\r", "create-wallet", "--encrypt\r"]).ok();
    datadir.set("QUARRY_PASSPHRASE", "granite 42");
    datadir.run(&["wallet", "phrase"]).ok();
    datadir.set("QUARRY_WALLET", "shop");
    datadir.run(&["mine", "101"]).ok();
    let send = |id| datadir.run(&["send", "--to", PAYEE, "--amount", "2", "--id", id]).ok();
    assert_eq!(send("क्रम 42\r"), send("क्रम 42"));
    let history = datadir.run(&["wallet", "history"]).ok();
    assert_eq!(history.matches("ID \"क्रम 42\"").count(), 1, "{history}");
}
