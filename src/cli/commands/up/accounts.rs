//! The test accounts of `up --fund`: their wallet, and their part of the startup summary.

use quarry_node::NodeView;
use quarry_wallet::{Branch, KdfParams, LOOKAHEAD, TEST_PHRASE, Wallet, test_keys};
use serde::Serialize;
use serde_json::Value;

use crate::cli::context::Context;
use crate::cli::error::{CliResult, Context as _};
use crate::cli::term::output::coins;

/// Creates the default wallet of an ephemeral node from the public test phrase, if `--fund` is
/// given.
///
/// Call this only for an ephemeral node, whose data is temporary. A stored default wallet serves
/// every network, so it must never get publicly known keys.
pub(super) fn create_wallet(context: &Context) -> CliResult {
    let count = context.settings.test_accounts();
    if count == 0 {
        return Ok(());
    }
    let keys = test_keys(Branch::External, count);
    let hashes: Vec<_> = keys.iter().map(|key| key.public_key().pubkey_hash()).collect();

    let action = "create the wallet of the test accounts";
    let datadir = &context.datadir;
    let coin_type = context.spec.coin_type;
    let passphrase = None;
    let mut wallet = Wallet::restore(
        datadir.wallet_file(),
        datadir.path(),
        TEST_PHRASE,
        passphrase,
        KdfParams::DEFAULT,
    )
    .or_fail_to(action)?;
    wallet.ensure_account(coin_type).or_fail_to(action)?;
    wallet.discover(coin_type, LOOKAHEAD, |hash| hashes.contains(hash)).or_fail_to(action)?;
    Ok(())
}

/// The funded accounts. The serialized fields are part of the output of `up --json`.
#[derive(Debug, Serialize)]
pub(super) struct Accounts {
    recovery_phrase: &'static str,
    accounts: Vec<Account>,
}

#[derive(Debug, Serialize)]
struct Account {
    address: String,
    private_key: String,
    /// The BIP44 derivation path.
    path: String,
    /// The spendable amount, in coins.
    balance: Value,
}

impl Accounts {
    /// Lists the accounts with their spendable coins, or returns `None` without `--fund`. Blocking.
    pub(super) fn read(context: &Context, view: &NodeView) -> CliResult<Option<Self>> {
        let count = context.settings.test_accounts();
        if count == 0 {
            return Ok(None);
        }
        let mut accounts = Vec::new();
        for (index, key) in test_keys(Branch::External, count).iter().enumerate() {
            let hash = key.public_key().pubkey_hash();
            accounts.push(Account {
                address: context.address_of(hash).to_string(),
                private_key: key.to_wif(context.spec.wif_version).to_string(),
                path: format!("m/44'/{}'/0'/0/{index}", context.spec.coin_type),
                balance: coins(view.spendable(&hash).or_fail_to("read a test account")?),
            });
        }
        Ok(Some(Self { recovery_phrase: TEST_PHRASE, accounts }))
    }

    /// Formats the accounts as a table.
    pub(super) fn lines(&self) -> Vec<String> {
        let mut lines = vec![
            "Test accounts (these keys are public; never use them for anything of value):"
                .to_owned(),
            format!("  phrase: {}", self.recovery_phrase),
        ];
        lines.extend(self.accounts.iter().enumerate().map(|(index, account)| {
            let Account { address, private_key, balance, .. } = account;
            format!("  {index:>2}  {address:<34}  {private_key}  {balance} coins")
        }));
        lines
    }
}
