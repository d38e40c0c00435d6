//! SIGKILL during wallet file updates and during an offline `send`.

use std::fs;
use std::thread::sleep;
use std::time::Duration;

use quarry_core::os::files::temp_path;
use test_support::harness::output_of;
use test_support::rng::Rng;

use crate::coverage::{Coverage, Hit, Phase};
use crate::fixtures::wallet_template;
use crate::kills::kill_recoveries;
use crate::support::{DataDir, EXTERNAL_ADDRESS, Quarry, watch_for};

/// Passphrase used while the wallet is encrypted.
const PASSPHRASE: &str = "open sesame";
/// Approximate duration of a plain wallet update (`SHORT`), and of a command that runs the KDF or
/// sends a transaction (`LONG`).
const SHORT: Duration = Duration::from_millis(15);
const LONG: Duration = Duration::from_millis(250);
/// Prefix of the output that acknowledges a durably stored address.
const MADE: &str = "New address: ";
/// Approximate duration of a wallet file write.
const WRITE: Duration = Duration::from_millis(4);
/// Timeout for a command to write or to end. If it is too short, a busy machine kills every command
/// before its write.
const FIRST_WRITE: Duration = Duration::from_secs(20);

/// A data directory whose wallet is modified by CLI commands.
pub struct WalletFixture {
    datadir: DataDir,
    phrase: String,
    /// Addresses that commands have printed, and so acknowledged.
    addresses: Vec<String>,
    /// Whole coins known to have been sent.
    paid: u64,
}

impl WalletFixture {
    pub fn new() -> Self {
        let datadir = DataDir::copy_of(&wallet_template().datadir.path);
        let phrase = datadir.ok(&["wallet", "phrase"]);
        Self { datadir, phrase, addresses: vec![wallet_template().address.clone()], paid: 0 }
    }

    /// Starts a command that may need the passphrase.
    fn start(&self, words: &[&str]) -> Quarry {
        let passphrase = format!("QUARRY_PASSPHRASE={PASSPHRASE}");
        self.datadir.start(&["env", &passphrase], words)
    }

    /// Runs a command that may need the passphrase, and asserts that it succeeds.
    fn ok(&self, words: &[&str]) -> String {
        let mut command = self.datadir.command(&[]);
        command.env("QUARRY_PASSPHRASE", PASSPHRASE).args(words);
        let output = output_of(&mut command).expect("the process starts");
        assert!(output.status.success(), "{words:?}: {}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8_lossy(&output.stdout).trim_end().to_owned()
    }

    fn is_encrypted(&self) -> bool {
        !self.datadir.run(&["wallet", "phrase"]).status.success()
    }

    /// Kills a command that creates an address, or that sets or removes the passphrase.
    pub fn kill_change(&mut self, random: &mut Rng, coverage: &mut Coverage) {
        let (words, duration): (&[&str], _) = match random.below(3) {
            0 if self.is_encrypted() => (&["wallet", "passphrase", "--remove"], LONG),
            0 => (&["wallet", "passphrase"], LONG),
            _ => (&["create-wallet"], SHORT),
        };
        let wallet = self.datadir.path.join("wallet.json");
        let (temporary, log) = (temp_path(&wallet), wallet.with_extension("json.sent"));
        let length = || fs::metadata(&log).map_or(0, |file| file.len());
        let before = length();
        // Most new addresses only append a line to the wallet journal.
        let is_writing = || temporary.exists() || length() != before;
        let mut command = self.start(words);
        if random.one_in(4) {
            sleep(random.moment(duration));
        } else {
            watch_for(FIRST_WRITE, || is_writing() || command.exit_status().is_some());
            if random.one_in(2) {
                sleep(random.moment(WRITE));
            }
        }
        let output_text = command.log();
        let ended = command.exit_status();
        assert!(ended.is_none_or(|status| status.success()), "{output_text}");
        let hit = match command.kill() {
            false => Hit::Missed,
            true if is_writing() && !output_text.contains(MADE) => Hit::MidWrite,
            true => Hit::InFlight,
        };
        coverage.count(Phase::Wallet, hit);
        if let Some(address) = output_text.trim().strip_prefix(MADE) {
            self.addresses.push(address.to_owned());
        }
        self.assert_intact();
    }

    /// Kills an offline `send`, which mines a block for its transaction itself.
    pub fn kill_send(&mut self, random: &mut Rng, coverage: &mut Coverage) {
        let before = self.balance();
        assert!(before >= self.paid, "{} coins were sent, but {before} were received", self.paid);
        let recorded_before = self.recorded();
        let from = &wallet_template().address;
        let mut command =
            self.start(&["send", "--from", from, "--to", EXTERNAL_ADDRESS, "--amount", "1"]);
        let log = self.datadir.wal_bytes();
        if random.one_in(3) {
            sleep(random.moment(LONG));
        } else {
            // The WAL is empty after the database opens, and grows when the block is written.
            watch_for(FIRST_WRITE, || {
                let bytes = self.datadir.wal_bytes();
                (bytes > 0 && bytes != log) || command.exit_status().is_some()
            });
            sleep(random.moment(WRITE));
        }
        let output_text = command.log();
        let ended = command.exit_status();
        assert!(ended.is_none_or(|status| status.success()), "{output_text}");
        let alive = command.kill();
        let acknowledged = output_text.contains("Success!");
        let hit = match alive && !acknowledged {
            false => Hit::Missed,
            true if self.datadir.wal_bytes() > 0 => Hit::MidWrite,
            true => Hit::InFlight,
        };
        coverage.count(Phase::Send, hit);
        kill_recoveries(&self.datadir, random, coverage);
        self.datadir.assert_consistent("after a killed send");
        let after = self.balance();
        let recorded = self.recorded();
        let made = u64::from(acknowledged);
        assert!(
            (recorded_before + made..=recorded_before + 1).contains(&recorded)
                && (before + made..=recorded).contains(&after),
            "recorded: {recorded_before}, then {recorded}; received: {before}, then {after}; \
             acknowledged: {acknowledged}"
        );
        self.paid = after;
        self.assert_intact();
    }

    /// Counts the payments in the wallet's history. One that was killed before its block is
    /// delivered by the block of the next.
    fn recorded(&self) -> u64 {
        let history = self.datadir.ok(&["wallet", "history", "--json", "--count", "100000"]);
        history.matches(EXTERNAL_ADDRESS).count() as u64
    }

    fn balance(&self) -> u64 {
        let output_text = self.datadir.ok(&["get-balance", "--address", EXTERNAL_ADDRESS]);
        let line = output_text.lines().next().unwrap_or_default();
        let coins = line.rsplit(' ').next().and_then(|text| text.parse().ok());
        coins.unwrap_or_else(|| panic!("no balance in '{output_text}'"))
    }

    /// Asserts that the wallet opens, has the same recovery phrase, and lists every acknowledged
    /// address exactly once.
    fn assert_intact(&self) {
        assert_eq!(self.ok(&["wallet", "phrase"]), self.phrase);
        let listed = self.datadir.ok(&["list-addresses"]);
        let mut listed: Vec<_> = listed.lines().collect();
        for address in &self.addresses {
            assert!(
                listed.contains(&address.as_str()),
                "the acknowledged address {address} was lost"
            );
        }
        listed.sort_unstable();
        let count = listed.len();
        listed.dedup();
        assert_eq!(listed.len(), count, "an address is listed twice");
    }
}
