//! Opens, creates and unlocks the wallet selected by `--wallet`.

use std::io::{self, IsTerminal};

use quarry_core::keys::Address;
use quarry_core::primitives::PubkeyHash;
use quarry_core::util::input;
use quarry_rpc::results::ListWallets;
use quarry_rpc::{Client, requests};
use quarry_wallet::{Branch, Wallet, WalletError};

use super::context::Context;
use super::error::{CliError, CliResult, Context as _};
use super::occupant::lab_hint;
use super::ownership;

/// Opens the wallet, which must exist.
pub(crate) fn open(context: &Context) -> CliResult<Wallet> {
    Wallet::open(&context.wallet_file).map_err(|error| match error {
        WalletError::NotFound { path } => CliError::Failure(format!(
            "no wallet at {}: create one with `{}`{}",
            path.display(),
            context.wallet_command("create-wallet"),
            lab_hint(&context.selected).map(|hint| format!("\n{hint}")).unwrap_or_default()
        )),
        other => CliError::failure(other),
    })
}

/// Fails as `open` does if the wallet does not exist. An existing wallet is not opened, because
/// that takes long if it is large. A remote node reports a missing wallet at the first call.
pub(crate) fn check_exists(context: &Context) -> CliResult {
    if context.remote.is_some() || context.wallet_file.exists() {
        return Ok(());
    }
    open(context).map(drop)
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
    ownership::check(&context.selected)?;
    let passphrase = context.passphrase.given()?;
    let passphrase = passphrase.as_deref().map(String::as_str);
    match Wallet::create(&context.wallet_file, passphrase) {
        Err(WalletError::AlreadyExists { .. }) => open(context),
        result => result.or_fail(),
    }
}

/// Prints a note on the recovery phrase of a new wallet, without the words.
pub(crate) fn note_recovery_phrase(context: &Context) {
    if !context.is_ephemeral() {
        context.out.note(format_args!(
            "note: this is a new wallet; write down its recovery phrase, which `{}` shows",
            context.wallet_command("wallet phrase")
        ));
    }
}

/// Prints a note if the node is about to load the default wallet beside a single named one. RPC
/// calls without a wallet path have so far reached that named wallet, and will fail once two are
/// loaded. Call this before the node loads the selected wallet.
pub(crate) fn note_if_default_joins(context: &Context, client: &Client) {
    if context.named_wallet().is_some() {
        return;
    }
    // Without the list there is nothing to warn of, and the command's next call reports the error.
    if let Ok(ListWallets(loaded)) = client.get(&requests::listwallets())
        && let [only] = loaded.as_slice()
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

/// Removes the phrases of encrypted wallets from the snapshots of old releases. A failure does not
/// stop the command, and the next command tries again.
pub(crate) fn remove_phrases_from_snapshots(context: &Context) {
    if ownership::check(&context.selected).is_ok()
        && let Err(error) = quarry_wallet::remove_phrases_from_snapshots(context.selected.path())
    {
        context.out.note(format_args!(
            "warning: cannot remove an encrypted wallet's recovery phrase from a snapshot: {error}"
        ));
    }
}

/// Unlocks the wallet, if it is locked.
pub(crate) fn unlock(context: &Context, wallet: &mut Wallet) -> CliResult {
    if wallet.is_locked() {
        let passphrase = context.passphrase.existing()?;
        wallet
            .unlock(&passphrase)
            .or_fail()
            .map_err(|error| with_passphrase_hint(error, &passphrase))?;
    }
    Ok(())
}

/// Adds a hint to the error of a failed unlock, if the passphrase is empty or has white space
/// around it.
pub(crate) fn with_passphrase_hint(error: CliError, passphrase: &str) -> CliError {
    let hint = match input::secret(passphrase) {
        "" => "; the given passphrase is empty",
        text if text.trim() != text => {
            "; the given passphrase starts or ends with white space, which counts"
        }
        _ => "",
    };
    // Bitcoin Core's message has its own prefix.
    error.map_message(|text| format!("{}{hint}", text.trim_start_matches("Error: ")))
}

/// Generates an address for the selected network. Only the wallet's first address on a network
/// needs the passphrase.
pub(crate) fn new_address(context: &Context, wallet: &mut Wallet) -> CliResult<PubkeyHash> {
    ownership::check(&context.selected)?;
    let spec = &context.spec;
    let reveal =
        |wallet: &mut Wallet| wallet.new_address(spec.chain_id(), spec.coin_type, Branch::External);
    match reveal(wallet) {
        Err(WalletError::LockedForNewNetwork { .. }) => {
            unlock(context, wallet)?;
            reveal(wallet).or_fail()
        }
        result => result.or_fail(),
    }
}

/// Returns the default mining payout address, which is the wallet's first receiving address. The
/// default wallet is created if necessary. A named wallet must exist, because its name may be
/// mistyped.
pub(crate) fn payout(context: &Context) -> CliResult<PubkeyHash> {
    Payout::plan(context)?.address(context)
}

/// Where a payout address comes from.
pub(crate) enum Payout {
    /// The address exists.
    Known(PubkeyHash),
    /// This wallet must reveal its first address.
    FirstAddress(Box<Wallet>),
    /// The default wallet must be created.
    NewWallet,
}

impl Payout {
    /// Plans how [`payout`] gets its address, and fails if that is bound to fail. Changes nothing
    /// and never waits for input.
    pub(crate) fn plan(context: &Context) -> CliResult<Self> {
        let wallet = match context.named_wallet() {
            Some(_) => Some(open(context)?),
            None => open_if_any(context)?,
        };
        match wallet {
            Some(wallet) => Self::of_wallet(context, wallet),
            None => check_create(context).map(|()| Self::NewWallet),
        }
    }

    fn of_wallet(context: &Context, mut wallet: Wallet) -> CliResult<Self> {
        let coin_type = context.spec.coin_type;
        let addresses = wallet.addresses(coin_type);
        if let Some(first) = addresses.into_iter().find(|owned| !owned.is_change()) {
            return Ok(Self::Known(first.hash));
        }
        match wallet.check_new_address(coin_type) {
            Err(WalletError::LockedForNewNetwork { .. }) => {
                unlock_without_input(context, &mut wallet)?;
            }
            checked => checked.or_fail()?,
        }
        Ok(Self::FirstAddress(Box::new(wallet)))
    }

    /// Returns the address. This may create the wallet, write to it, or prompt for its passphrase.
    pub(crate) fn address(self, context: &Context) -> CliResult<PubkeyHash> {
        match self {
            Self::Known(hash) => Ok(hash),
            Self::FirstAddress(mut wallet) => new_address(context, &mut wallet),
            // Another command may have created the wallet and its first address in the meantime.
            Self::NewWallet => Self::of_wallet(context, open_or_create(context)?)?.address(context),
        }
    }
}

/// Fails if [`open_or_create`] would refuse to create the wallet.
fn check_create(context: &Context) -> CliResult {
    let passphrase =
        if context.is_passphrase_streamed { None } else { context.passphrase.given()? };
    let passphrase = passphrase.as_deref().map(String::as_str);
    Wallet::check_create(&context.wallet_file, passphrase).or_fail()
}

/// Like [`unlock`], but leaves the wallet locked if its passphrase is yet to be typed or piped in.
fn unlock_without_input(context: &Context, wallet: &mut Wallet) -> CliResult {
    let waits_for_input = context.is_passphrase_streamed
        || (io::stdin().is_terminal() && context.passphrase.given()?.is_none());
    if waits_for_input {
        return Ok(());
    }
    unlock(context, wallet)
}

/// Fails if `address`, the value of `flag`, does not belong to the wallet.
pub(crate) fn check_owned(
    context: &Context,
    wallet: &Wallet,
    flag: &str,
    address: Option<Address>,
) -> CliResult {
    match address {
        Some(address) if !wallet.owns(&address.pubkey_hash()) => {
            Err(not_owned(context, flag, address))
        }
        _ => Ok(()),
    }
}

/// The error for `address`, the value of `flag`, which does not belong to the wallet.
pub(crate) fn not_owned(context: &Context, flag: &str, address: Address) -> CliError {
    CliError::Failure(format!(
        "{flag}: '{address}' is not an address of this wallet; list its addresses with `{}`",
        context.wallet_command("list-addresses")
    ))
}
