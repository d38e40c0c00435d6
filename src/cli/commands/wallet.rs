//! The `create-wallet`, `list-addresses`, `restore-wallet` and `wallet` commands.

use std::io::{self, IsTerminal};

use quarry_core::util::input;
use quarry_rpc::results::{AddressEntry, NewAddress};
use quarry_rpc::{code, requests};
use quarry_wallet::{KdfParams, Wallet};
use serde_json::{Value, json};

use super::{consolidate, download, follow, history};
use crate::cli::args::{CreateWalletArgs, RestoreArgs, WalletCommand};
use crate::cli::context::Context;
use crate::cli::error::{CliError, CliResult, Context as _};
use crate::cli::term::passphrase;
use crate::cli::wallet_access;
use crate::cli::wallet_client::WalletClient;

/// Runs `create-wallet`: generates a new address, after creating the wallet if it does not exist.
pub(super) fn create(context: &Context, args: &CreateWalletArgs) -> CliResult {
    if context.remote.is_some() {
        return create_remote(context, args);
    }
    context.note_if_ephemeral();
    let is_new = !context.wallet_file.exists();
    let mut wallet = if args.encrypt {
        create_encrypted(context)?
    } else {
        wallet_access::open_or_create(context)?
    };
    if args.show_phrase {
        wallet_access::unlock(context, &mut wallet)?;
    }
    let hash = wallet_access::new_address(context, &mut wallet)?;
    let address = context.address_of(hash).to_string();
    let phrase = args.show_phrase.then(|| wallet.recovery_phrase()).transpose().or_fail()?;

    if context.out.is_json() {
        let mut value = json!({ "address": address });
        if let Some(phrase) = phrase {
            value["recovery_phrase"] = Value::String(phrase.to_string());
        }
        return context.out.json(&value);
    }
    context.out.line(format_args!("New address: {address}"))?;
    if let Some(phrase) = phrase {
        context.out.line(format_args!("Recovery phrase: {}", phrase.as_str()))?;
    } else if is_new {
        wallet_access::note_recovery_phrase(context);
    }
    Ok(())
}

fn create_encrypted(context: &Context) -> CliResult<Wallet> {
    let file = &context.wallet_file;
    if wallet_access::open_if_any(context)?.is_some() {
        return Err(CliError::Failure(format!(
            "a wallet already exists at {}; set its passphrase with `{}`",
            file.display(),
            context.wallet_command("wallet passphrase")
        )));
    }
    let passphrase = context.passphrase.new_passphrase()?;
    Wallet::create(file, Some(&passphrase)).or_fail()
}

/// Runs `create-wallet` in a remote node, which generates and keeps the keys.
fn create_remote(context: &Context, args: &CreateWalletArgs) -> CliResult {
    let wallet = WalletClient::connect(context)?;
    match wallet.try_load() {
        Ok(()) if args.encrypt => {
            return Err(CliError::failure(
                "the node already has this wallet; set its passphrase on the node's machine",
            ));
        }
        Ok(()) => {}
        Err(error) if error.code() == Some(code::WALLET_NOT_FOUND) => {
            create_in_node(context, &wallet, args)?;
        }
        Err(error) => return Err(wallet.failure(error)),
    }
    let NewAddress(address) = wallet.query(&requests::getnewaddress())?;
    context.out.show(|| json!({ "address": address }), || format!("New address: {address}"))
}

/// Makes a remote node create and load the wallet.
fn create_in_node(
    context: &Context,
    wallet: &WalletClient<'_>,
    args: &CreateWalletArgs,
) -> CliResult {
    let name = context.named_wallet().unwrap_or_default();
    let passphrase = if args.encrypt {
        Some(context.passphrase.new_passphrase()?)
    } else {
        context.passphrase.given()?
    };
    let request = match passphrase {
        // The node would take it as a request for an unencrypted wallet.
        Some(passphrase) if input::secret(&passphrase).is_empty() => {
            return Err(CliError::failure("the passphrase is empty; no wallet was created"));
        }
        Some(passphrase) => requests::createwallet_encrypted(name, &passphrase),
        None => requests::createwallet(name),
    };
    match wallet.call(&request) {
        Ok(_) => {
            wallet.note_loaded();
            context.out.note(
                "note: this is a new wallet; its recovery phrase stays on the node's machine, \
                 where `wallet phrase` shows it",
            );
            Ok(())
        }
        // Another command has created the wallet meanwhile.
        Err(error) if error.code().is_some() && !args.encrypt && wallet.try_load().is_ok() => {
            Ok(())
        }
        Err(error) => Err(wallet.failure(error)),
    }
}

/// Runs `list-addresses`.
pub(super) fn list(context: &Context) -> CliResult {
    let entries = if context.remote.is_some() {
        WalletClient::connect(context)?.query(&requests::listaddresses_verbose())?
    } else {
        let spec = &context.spec;
        let addresses = wallet_access::open(context)?.addresses(spec.coin_type);
        addresses.iter().map(|owned| AddressEntry::new(owned, spec.address_version)).collect()
    };
    if context.out.is_json() {
        return context.out.json(&json!(entries));
    }
    for entry in entries {
        context.out.line(entry.address)?;
    }
    Ok(())
}

/// Runs `restore-wallet`: recreates the wallet from its recovery phrase, and scans the local chain
/// for its used addresses.
pub(super) fn restore(context: &Context, args: &RestoreArgs) -> CliResult {
    passphrase::expect_secret();
    if context.passphrase.is_stdin() && !io::stdin().is_terminal() {
        return Err(CliError::usage(
            "standard input carries the recovery phrase, so it cannot also be the \
             --passphrase-file",
        ));
    }
    context.note_if_ephemeral();
    if wallet_access::open_if_any(context)?.is_some() {
        return Err(CliError::Failure(format!(
            "a wallet already exists at {}; restore under another name, with --wallet NAME",
            context.wallet_file.display()
        )));
    }

    let phrase = passphrase::recovery_phrase()?;
    let passphrase = if args.encrypt {
        Some(context.passphrase.new_passphrase()?)
    } else {
        context.passphrase.given()?
    };
    let passphrase = passphrase.as_deref().map(String::as_str);
    let file = &context.wallet_file;
    let mut wallet =
        Wallet::restore(file, context.datadir.path(), &phrase, passphrase, KdfParams::DEFAULT)
            .or_fail()?;
    let height = 0;
    wallet.schedule_wide_search(context.spec.chain_id(), height).or_fail()?;

    // The number of used addresses, or `None` if there is no chain to scan.
    let scan = if context.network().has_chain() {
        find_used(context, &mut wallet).map(Some)
    } else {
        Ok(None)
    };
    // A node scans for further addresses only if the wallet has at least one. So the first address
    // is created before a failure of the scan is reported.
    if wallet.addresses(context.spec.coin_type).is_empty() {
        wallet_access::new_address(context, &mut wallet)?;
    }
    let used_addresses = scan.map_err(|error| {
        error.map_message(|reason| {
            format!(
                "the wallet is restored, but the scan for its used addresses failed (a running node \
                 will repeat it): {reason}"
            )
        })
    })?;

    let addresses = wallet.addresses(context.spec.coin_type);
    let first = addresses.first().map(|owned| context.address_of(owned.hash).to_string());
    context.out.note(
        "note: a recovery phrase holds no payment IDs; the wallet knows only those in this data \
         directory",
    );
    context.out.show(
        || json!({ "first_address": first, "used_addresses": used_addresses }),
        || describe_restore(used_addresses, first.as_deref().unwrap_or_default()),
    )
}

/// Formats the result of `restore-wallet`. `used_addresses` is `None` if there was no chain to
/// scan.
fn describe_restore(used_addresses: Option<usize>, first_address: &str) -> String {
    let summary = match used_addresses {
        None => "Wallet restored. There is no local chain yet: the node will find used \
                 addresses as it syncs"
            .to_owned(),
        Some(1) => "Wallet restored: 1 used address found".to_owned(),
        Some(count) => format!("Wallet restored: {count} used addresses found"),
    };
    format!("{summary}\nFirst address: {first_address}")
}

/// Scans the chain for used addresses of the wallet and returns their number.
fn find_used(context: &Context, wallet: &mut Wallet) -> CliResult<usize> {
    let coin_type = context.spec.coin_type;
    wallet.ensure_account(coin_type).or_fail()?;
    let client = WalletClient::connect(context)?;
    let lag = download::lag(&client.chain()?);
    // To answer this query, the wallet service scans the chain.
    client.balance(None)?;
    if let Some(lag) = lag {
        context.out.note(format_args!("note: the node may find more addresses, because {lag}"));
    }
    wallet.refresh().or_fail()?;
    Ok(wallet.addresses(coin_type).len())
}

/// Runs a subcommand of `wallet`.
pub(super) fn run(context: &Context, command: &WalletCommand) -> CliResult {
    match command {
        WalletCommand::Consolidate(args) => consolidate::run(context, args),
        WalletCommand::History(args) if args.follow => follow::run(context, args),
        WalletCommand::History(args) => history::run(context, args.count),
        WalletCommand::Phrase => show_phrase(context),
        WalletCommand::Passphrase { remove } => change_passphrase(context, *remove),
    }
}

fn show_phrase(context: &Context) -> CliResult {
    let mut wallet = wallet_access::open(context)?;
    wallet_access::unlock(context, &mut wallet)?;
    let phrase = wallet.recovery_phrase().or_fail()?;
    context.out.show(|| json!({ "recovery_phrase": phrase.as_str() }), || phrase.to_string())
}

fn change_passphrase(context: &Context, remove: bool) -> CliResult {
    let mut wallet = wallet_access::open(context)?;
    let was_encrypted = wallet.is_encrypted();
    wallet_access::unlock(context, &mut wallet)?;

    let new_passphrase = if remove {
        None
    } else if was_encrypted {
        // The passphrase file and variable hold the old passphrase, so prompt for the new one.
        let change = context.wallet_command("rpc --stdin walletpassphrasechange");
        Some(context.passphrase.prompt_new(&format!(
            "run this command in a terminal or, with a node that has loaded the \
             wallet (loadwallet), use `{change}`, which reads the old and the new \
             passphrase on separate lines"
        ))?)
    } else {
        Some(context.passphrase.new_passphrase()?)
    };
    let new_passphrase = new_passphrase.as_deref().map(String::as_str);
    wallet.set_passphrase(new_passphrase, KdfParams::DEFAULT, context.datadir.path()).or_fail()?;

    let is_encrypted = wallet.is_encrypted();
    let text = if is_encrypted {
        "The wallet is encrypted. Earlier backups are not affected."
    } else {
        "The wallet is stored without a passphrase."
    };
    context.out.show(|| json!({ "encrypted": is_encrypted }), || text.to_owned())
}
