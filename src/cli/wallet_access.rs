//! Opens, creates and unlocks the wallet selected by `--wallet`.

use std::path::Path;

use quarry_core::keys::Address;
use quarry_core::os::signals::DeferredSignals;
use quarry_core::primitives::PubkeyHash;
use quarry_node::node::shell_word;
use quarry_node::rpc::{Client, ClientError, code};
use quarry_node::wallet::{FeeRate, Wallet, WalletError};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::backend::rpc_failure;
use super::context::Context;
use super::error::{CliError, CliResult, Context as _};
use super::term::passphrase::Secret;

/// Opens the wallet, which must exist.
pub(crate) fn open(context: &Context) -> CliResult<Wallet> {
    Wallet::open(&context.wallet_file).map_err(|error| match error {
        WalletError::NotFound { path } => CliError::Failure(format!(
            "no wallet at {}: create one with `{}`",
            path.display(),
            context.wallet_command("create-wallet")
        )),
        other => CliError::failure(other),
    })
}

/// Opens the wallet, or returns `None` if it does not exist.
pub(crate) fn open_if_any(context: &Context) -> CliResult<Option<Wallet>> {
    match Wallet::open(&context.wallet_file) {
        Ok(wallet) => Ok(Some(wallet)),
        Err(WalletError::NotFound { .. }) => Ok(None),
        Err(error) => Err(error).or_fail(),
    }
}

/// Opens the wallet, or creates it if it does not exist. A new wallet is encrypted if a passphrase
/// file or variable is set. If several commands race, one creates the wallet and the others open
/// it.
pub(crate) fn open_or_create(context: &Context) -> CliResult<Wallet> {
    if let Some(wallet) = open_if_any(context)? {
        return Ok(wallet);
    }
    let passphrase = context.passphrase.given()?;
    let passphrase = passphrase.as_deref().map(String::as_str);
    match Wallet::create(&context.wallet_file, passphrase) {
        Err(WalletError::AlreadyExists { .. }) => open(context),
        made => made.or_fail(),
    }
}

/// Loads the selected wallet in the running node if necessary, and returns a client for that
/// wallet's RPC endpoint.
pub(crate) fn load_in_node(context: &Context, client: Client) -> CliResult<Client> {
    let name = context.wallet.as_deref().unwrap_or_default();
    note_if_default_joins(context, &client);
    match client.call("loadwallet", json!([name])) {
        // `loadwallet` also succeeds for a default wallet that was already loaded.
        Ok(_) if name.is_empty() => {}
        Ok(_) => context.out.note(format_args!(
            "note: the node has loaded the wallet '{name}'; while several wallets are loaded, \
             RPC clients must specify one; to unload it, run `{}`",
            context.command(&format!("rpc unloadwallet {}", shell_word(Path::new(name))))
        )),
        Err(error) if error.code() == Some(code::WALLET_ALREADY_LOADED) => {}
        Err(error) => return Err(error).or_fail(),
    }
    Ok(client.for_wallet(name))
}

/// Call this before the node loads the selected wallet. Warns if that is the default wallet, and
/// RPC calls without a wallet path have so far reached another one.
pub(crate) fn note_if_default_joins(context: &Context, client: &Client) {
    if context.named_wallet().is_some() {
        return;
    }
    // Without the list there is nothing to warn of, and the command's next call reports the error.
    let loaded: Vec<String> = client.get("listwallets", json!([])).unwrap_or_default();
    if let [only] = loaded.as_slice()
        && !only.is_empty()
    {
        context.out.note(format_args!(
            "note: this command uses the default wallet, which the node now loads beside \
             '{only}', so RPC clients must specify a wallet; to undo that, run `{}`, and select \
             '{only}' with --wallet or QUARRY_WALLET",
            context.command("rpc unloadwallet ''")
        ));
    }
}

/// Unlocks the wallet, if it is locked.
pub(crate) fn unlock(context: &Context, wallet: &mut Wallet) -> CliResult {
    if wallet.is_locked() {
        let passphrase = context.passphrase.existing()?;
        let hint = match passphrase.as_str() {
            "" => "; the given passphrase is empty",
            text if text.trim() != text => {
                "; the given passphrase starts or ends with white space, which counts"
            }
            _ => "",
        };
        let unlocked = wallet.unlock(&passphrase).or_fail();
        unlocked.map_err(|error| error.map_message(|text| text + hint))?;
    }
    Ok(())
}

/// Generates an address for the selected network. Only the wallet's first address on a network
/// needs the passphrase.
pub(crate) fn new_address(context: &Context, wallet: &mut Wallet) -> CliResult<PubkeyHash> {
    match wallet.new_address(context.spec.coin_type) {
        Err(WalletError::LockedForNewNetwork { .. }) => {
            unlock(context, wallet)?;
            wallet.new_address(context.spec.coin_type).or_fail()
        }
        other => other.or_fail(),
    }
}

/// Returns the default mining payout address, which is the wallet's first receiving address. The
/// default wallet is created if necessary. A named wallet must exist, because its name may be
/// mistyped.
pub(crate) fn payout(context: &Context) -> CliResult<PubkeyHash> {
    let mut wallet = match context.named_wallet() {
        Some(_) => open(context)?,
        None => open_or_create(context)?,
    };
    let addresses = wallet.addresses(context.spec.coin_type);
    let first = addresses.into_iter().find(|owned| !owned.is_change());
    match first {
        Some(owned) => Ok(owned.hash),
        None => new_address(context, &mut wallet),
    }
}

/// Fails if the `address` of the flag `flag` is not the wallet's.
pub(crate) fn check_owned(
    context: &Context,
    wallet: &Wallet,
    flag: &str,
    address: Option<Address>,
) -> CliResult {
    match address.filter(|it| !wallet.owns(&it.pubkey_hash())) {
        Some(address) => Err(CliError::Failure(format!(
            "{flag}: '{address}' is not an address of this wallet; list its addresses with `{}`",
            context.wallet_command("list-addresses")
        ))),
        None => Ok(()),
    }
}

/// Formats a fee rate as the RPC methods take it.
pub(crate) fn per_byte(rate: FeeRate) -> String {
    let rate = rate.units_per_kilobyte();
    format!("{}.{:03}", rate / 1000, rate % 1000)
}

/// Unlock timeout of the node's wallet, in seconds. It matters only if relocking after the payment
/// fails.
const UNLOCK_SECONDS: u64 = 60;

/// Maximum number of unlock attempts per payment. A concurrent `send` may relock the wallet between
/// our unlock and our payment.
const UNLOCK_TRIES: u32 = 2;

/// Calls methods that sign, and unlocks the node's wallet for each call if necessary.
pub(crate) struct Signer<'a> {
    context: &'a Context,
    client: &'a Client,
    /// Kept, so that the user is asked only once.
    passphrase: Option<Secret>,
}

impl<'a> Signer<'a> {
    pub(crate) const fn new(context: &'a Context, client: &'a Client) -> Self {
        Self {
            context,
            client,
            passphrase: None,
        }
    }

    /// Returns the method's result, or fails if the wallet cannot be unlocked.
    pub(crate) fn call<T: DeserializeOwned>(
        &mut self,
        method: &str,
        params: &Value,
    ) -> CliResult<Result<T, ClientError>> {
        let client = self.client;
        let is_locked = |response: &Result<T, ClientError>| {
            response
                .as_ref()
                .is_err_and(|error| error.code() == Some(code::WALLET_UNLOCK_NEEDED))
        };
        let mut response = client.get(method, params.clone());
        if !is_locked(&response) {
            return Ok(response);
        }
        let passphrase = match &mut self.passphrase {
            Some(known) => known,
            unknown => unknown.insert(self.context.passphrase.existing()?),
        };
        // An interrupt must not leave the wallet unlocked.
        let _deferred = DeferredSignals::start().or_fail()?;
        for _ in 0..UNLOCK_TRIES {
            let unlock = json!([passphrase.as_str(), UNLOCK_SECONDS]);
            client
                .call("walletpassphrase", unlock)
                .map_err(rpc_failure)?;
            response = client.get(method, params.clone());
            if !is_locked(&response) {
                break;
            }
        }
        // If this fails, the unlock timeout relocks the wallet.
        let _ = client.call("walletlock", json!([]));
        Ok(response)
    }
}
