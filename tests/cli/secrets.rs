//! Secrets do not leak into logs, output, process lists or freed memory (rows R13 and W10 of
//! `tests/faults.md`).

use std::fs::{self, File};
use std::io::{Read, Seek, SeekFrom};

use quarry_core::primitives::ChainId;
use quarry_wallet::Branch;
use quarry_wallet::{KdfParams, Wallet};
use test_support::cli::DataDir;

const PASSPHRASE: &str = "correct horse battery staple";
const NEXT_PASSPHRASE: &str = "nobody knows this one either";
const WRONG_PASSPHRASE: &str = "a wrong one is secret too";
/// A regtest private key. `BAD_WIF` is the same key with one character changed.
const WIF: &str = "cMahea7zqjxrtgAbB7LSGbcQUr1uX1ojuat9jZodMN87JcbXMTcA";
const BAD_WIF: &str = "cMahea7zqjxrtgAbB7LSGbcQUr1uX1ojuat9jZodMN87JcbXMTcB";

/// Returns the command lines of all processes, which every local user can read.
fn command_lines() -> Vec<String> {
    let processes = fs::read_dir("/proc").expect("list /proc");
    let lines = processes.flatten().filter_map(|entry| {
        // The process may have exited since the listing.
        let bytes = fs::read(entry.path().join("cmdline")).ok()?;
        Some(String::from_utf8_lossy(&bytes).replace('\0', " "))
    });
    lines.collect()
}

/// Uses the wallet's secrets in many RPC calls on a node that logs at `trace`. No secret may appear
/// in the output, the log, the metrics or the process list.
///
/// Covers scenario R13.
#[test]
fn no_secret_is_logged_or_printed() {
    let mut datadir = DataDir::new();
    datadir.set("QUARRY_CHAIN", "regtest");
    datadir.set("QUARRY_PASSPHRASE", PASSPHRASE);
    let made = datadir.run(&["create-wallet", "--encrypt", "--show-phrase", "--json"]);
    let made: serde_json::Value = serde_json::from_str(&made.ok()).expect("JSON");
    let phrase =
        made["recovery_phrase"].as_str().expect("--show-phrase prints the phrase").to_owned();
    assert!(phrase.split(' ').count() == 12, "{phrase}");
    let mut node = datadir.up(&["--no-mine", "--log-level", "trace"]);
    let mut reported = Vec::new();
    let mut rpc = |method: &str, lines: &[&str]| {
        let run = datadir.run_with_input(&["rpc", "--stdin", method], &lines.join("\n"));
        reported.push(format!("{} {}", run.stdout, run.stderr));
        reported.extend(command_lines());
        run.status
    };
    assert_ne!(rpc("walletpassphrase", &[WRONG_PASSPHRASE, "60"]), 0);
    assert_eq!(rpc("walletpassphrase", &[PASSPHRASE, "600"]), 0);
    assert_ne!(rpc("importprivkey", &[BAD_WIF]), 0);
    assert_eq!(rpc("importprivkey", &[WIF]), 0);
    let request = format!(r#"[{{"desc": "pkh({BAD_WIF})#aaaaaaaa", "timestamp": 0}}]"#);
    assert_eq!(rpc("importdescriptors", &[&request]), 0, "the error is reported inside the result");
    assert_eq!(rpc("getnewaddress", &[]), 0);
    assert_ne!(rpc("signrawtransactionwithkey", &["00", &format!("[\"{WIF}\"]")]), 0);
    assert_ne!(rpc("walletpassphrasechange", &[WRONG_PASSPHRASE, NEXT_PASSPHRASE]), 0);
    assert_eq!(rpc("walletpassphrasechange", &[PASSPHRASE, NEXT_PASSPHRASE]), 0);
    assert_eq!(rpc("getwalletinfo", &[]), 0);
    reported.push(node.page("metrics"));
    node.signal("-INT");
    node.wait();
    let log = fs::read_to_string(datadir.file("test.log")).expect("the node's log");
    assert!(log.contains("TRACE"), "trace logging is enabled");
    reported.push(log);
    let passphrases = [PASSPHRASE, NEXT_PASSPHRASE, WRONG_PASSPHRASE];
    for text in &reported {
        for secret in passphrases.into_iter().chain([phrase.as_str(), WIF, BAD_WIF]) {
            assert!(!text.contains(secret), "'{secret}' is in {text}");
        }
    }
}

/// The search patterns are XORed with this mask, so that the memory scan does not find the patterns
/// themselves.
const MASK: u8 = 0xa5;
/// Overlap between consecutive memory chunks, so that no match is split. A phrase of twelve words
/// has at most 107 bytes.
const OVERLAP: u64 = 128;

/// Counts the occurrences of each masked pattern in this process's writable memory.
fn count_in_memory(wanted: &[Vec<u8>]) -> Vec<usize> {
    let maps = fs::read_to_string("/proc/self/maps").expect("read /proc/self/maps");
    let mut memory = File::open("/proc/self/mem").expect("open /proc/self/mem");
    let mut buffer = vec![0; 1 << 20];
    let own = buffer.as_ptr() as u64..buffer.as_ptr() as u64 + buffer.len() as u64;
    let mut counts = vec![0; wanted.len()];
    for line in maps.lines().filter(|line| line.contains(" rw-p ")) {
        let (range, _) = line.split_once(' ').expect("valid maps line");
        let (start, end) = range.split_once('-').expect("valid maps line");
        let number = |hex| u64::from_str_radix(hex, 16).expect("hex");
        let (mut at, end) = (number(start), number(end));
        while at < end {
            let length = (end - at).min(buffer.len() as u64) as usize;
            let is_read = memory.seek(SeekFrom::Start(at)).is_ok()
                && memory.read_exact(&mut buffer[..length]).is_ok();
            if is_read {
                for (text, count) in wanted.iter().zip(&mut counts) {
                    let windows = buffer[..length].windows(text.len()).enumerate();
                    *count += windows
                        .filter(|(offset, window)| {
                            let is_own = own.contains(&(at + *offset as u64));
                            !is_own && window.iter().zip(text).all(|(a, b)| a ^ MASK == *b)
                        })
                        .count();
                }
            }
            buffer.fill(0);
            at += if length < buffer.len() { length as u64 } else { length as u64 - OVERLAP };
        }
    }
    counts
}

/// Covers scenario W10.
#[test]
fn no_secret_stays_in_memory_when_a_wallet_is_locked_or_dropped() {
    let datadir = tempfile::tempdir().expect("create a directory");
    let path = datadir.path().join("wallet.json");
    let cheap = KdfParams::new(8, 1, 1).expect("valid KDF parameters");
    // Use a random phrase, because a fixed one would be found among the test's own constants.
    let (entropy, phrase) = {
        let wallet = Wallet::create_with(&path, Some("pass"), cheap, 0).expect("create the wallet");
        let phrase = wallet.recovery_phrase().expect("the wallet is unlocked");
        let mnemonic: Vec<u8> = phrase.bytes().map(|byte| byte ^ MASK).collect();
        let entropy = bip39::Mnemonic::parse_in_normalized(bip39::Language::English, &phrase);
        let entropy = zeroize::Zeroizing::new(entropy.expect("a phrase").to_entropy());
        (entropy.iter().map(|byte| byte ^ MASK).collect::<Vec<u8>>(), mnemonic)
    };
    let wanted = [entropy, phrase];
    let mut wallet = Wallet::open(&path).expect("open the wallet");
    assert_eq!(count_in_memory(&wanted), [0, 0], "created and dropped");
    wallet.unlock("pass").expect("correct passphrase");
    wallet.new_address(ChainId::ZERO, 1, Branch::External).expect("valid address");
    assert!(count_in_memory(&wanted)[0] > 0, "the scan finds the entropy of an unlocked wallet");
    wallet.lock().expect("the wallet is encrypted");
    assert_eq!(count_in_memory(&wanted), [0, 0], "locked");
    wallet.unlock("pass").expect("correct passphrase");
    drop(wallet);
    assert_eq!(count_in_memory(&wanted), [0, 0], "dropped");
}

/// A new data directory has mode 0700, regardless of the umask.
#[test]
fn new_datadir_is_private() {
    use std::os::unix::fs::PermissionsExt;
    let datadir = DataDir::new();
    let line = "umask 0; \"$quarry\" --datadir \"$QUARRY_DATADIR/new\" network-key new";
    datadir.shell(line).ok();
    let found = fs::metadata(datadir.file("new")).expect("the directory was created");
    assert_eq!(found.permissions().mode() & 0o777, 0o700);
}
