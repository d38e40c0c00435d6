//! Wallet management: create, load, unload, inspect and back up.

use std::path::Path;

use quarry_wallet::{GAP_LIMIT, KdfParams, Wallet, WalletError};

use crate::error::{RpcError, code};
use crate::results::{
    BlockId, CreateWallet, DecimalAmount, GetWalletInfo, ListWalletDir, ListWallets, LoadWallet,
    RestoreWallet, UnloadWallet, WalletDirEntry, WalletFlag,
};
use crate::schema::arguments::parse_path;
use crate::schema::method::{
    Call, DefaultValue, Kind, Method, Param, RpcResult, optional, required,
};

/// The `walletversion` of current Bitcoin Core wallets, which clients check.
const WALLET_VERSION: u32 = 169_900;

const LOAD_ON_STARTUP: Param = optional(
    "load_on_startup",
    Kind::Boolean,
    "Add the wallet to the startup list (true) or remove it (false); omit to leave it \
     unchanged. The default wallet, whose name is empty, is always loaded",
);

pub(crate) const CREATEWALLET: Method<CreateWallet> = Method {
    name: "createwallet",
    params: &[
        required(
            "wallet_name",
            Kind::Text,
            "The name of the new wallet. It may contain '/', but is never a path",
        ),
        optional(
            "disable_private_keys",
            Kind::Boolean,
            "Create a watch-only wallet for imported descriptors",
        )
        .with_default(DefaultValue::Boolean(false)),
        optional(
            "blank",
            Kind::Boolean,
            "Derive no addresses until one is requested. A wallet with private keys still gets \
             a recovery phrase, and the result has a warning",
        )
        .with_default(DefaultValue::Boolean(false)),
        optional(
            "passphrase",
            Kind::Text,
            "Encrypt the wallet with this passphrase (default: no encryption)",
        ),
        optional(
            "avoid_reuse",
            Kind::Boolean,
            "Not supported: must be false for a wallet with private keys, and is ignored for a \
             watch-only wallet",
        )
        .with_default(DefaultValue::Boolean(false)),
        optional("descriptors", Kind::Boolean, "Must be true")
            .with_default(DefaultValue::Boolean(true)),
        LOAD_ON_STARTUP,
        optional("external_signer", Kind::Boolean, "Must be false")
            .with_default(DefaultValue::Boolean(false)),
    ],
    description: "Creates and loads a new wallet. Use `quarry wallet phrase` to show its \
        recovery phrase.",
    run: createwallet,
};

pub(crate) const LOADWALLET: Method<LoadWallet> = Method {
    name: "loadwallet",
    params: &[required("filename", Kind::Text, "The wallet name"), LOAD_ON_STARTUP],
    description: "Loads a wallet. The default wallet, whose name is empty, is loaded \
        automatically.",
    run: loadwallet,
};

pub(crate) const UNLOADWALLET: Method<UnloadWallet> = Method {
    name: "unloadwallet",
    params: &[
        optional(
            "wallet_name",
            Kind::Text,
            "The wallet name (default: the wallet in the request path)",
        ),
        LOAD_ON_STARTUP,
    ],
    description: "Unloads a wallet and removes its keys from memory. The wallet file is kept.",
    run: unloadwallet,
};

pub(crate) const LISTWALLETS: Method<ListWallets> = Method {
    name: "listwallets",
    params: &[],
    description: "Lists the loaded wallets.",
    run: listwallets,
};

pub(crate) const KEYPOOLREFILL: Method<()> = Method {
    name: "keypoolrefill",
    params: &[optional("newsize", Kind::Integer, "Ignored: there is no keypool")],
    description: "Has no effect: addresses are derived on demand, even while the wallet is locked.",
    run: keypoolrefill,
};

pub(crate) const LISTWALLETDIR: Method<ListWalletDir> = Method {
    name: "listwalletdir",
    params: &[],
    description: "Lists the wallets on disk.",
    run: listwalletdir,
};

pub(crate) const GETWALLETINFO: Method<GetWalletInfo> = Method {
    name: "getwalletinfo",
    params: &[],
    description: "Returns the state of the wallet, including its balances.",
    run: getwalletinfo,
};

pub(crate) const BACKUPWALLET: Method<()> = Method {
    name: "backupwallet",
    params: &[required(
        "destination",
        Kind::Text,
        "The absolute path of the destination file or directory. An existing file is not \
         overwritten",
    )
    .with_example(r#""/backups/wallet.json""#)],
    description: "Copies the wallet file, with its journal and history beside it. Protect the \
        backup like the wallet itself.",
    run: backupwallet,
};

pub(crate) const RESTOREWALLET: Method<RestoreWallet> = Method {
    name: "restorewallet",
    params: &[
        required("wallet_name", Kind::Text, "The name of the restored wallet"),
        required("backup_file", Kind::Text, "The absolute path of a file written by backupwallet")
            .with_example(r#""/backups/wallet.json""#),
        LOAD_ON_STARTUP,
    ],
    description: "Restores and loads a wallet from a backup. Of the payment IDs that were used \
        after the backup, it has those in this data directory.",
    run: restorewallet,
};

/// Reads the wallet name in the argument `parameter`, in the spelling under which it is stored.
fn wallet_name<'a>(call: &'a Call<'_>, parameter: &str) -> Result<&'a str, RpcError> {
    let name = call.args.required_text(parameter)?;
    Ok(call.context.wallet.resolve_wallet_name(name))
}

/// The arguments of `createwallet` that describe the new wallet.
struct CreateOptions<'a> {
    is_watch_only: bool,
    /// Whether to derive no addresses until one is requested.
    is_blank: bool,
    avoids_reuse: bool,
    passphrase: Option<&'a str>,
}

impl<'a> CreateOptions<'a> {
    /// Reads the arguments, and rejects those that ask for an unsupported kind of wallet.
    fn parse(call: &Call<'a>) -> Result<Self, RpcError> {
        if !call.args.boolean_or_default("descriptors")? {
            return Err(RpcError::new(
                code::WALLET_ERROR,
                "descriptors argument must be set to \"true\"; it is no longer possible to create \
                 a legacy wallet.",
            ));
        }
        if call.args.boolean_or_default("external_signer")? {
            let message = "external signers are not supported; use PSBTs";
            return Err(RpcError::new(code::WALLET_ERROR, message));
        }
        let options = Self {
            is_watch_only: call.args.boolean_or_default("disable_private_keys")?,
            is_blank: call.args.boolean_or_default("blank")?,
            avoids_reuse: call.args.boolean_or_default("avoid_reuse")?,
            passphrase: call.args.text("passphrase"),
        };
        if options.avoids_reuse && !options.is_watch_only {
            let message = "avoid_reuse is not supported for wallets with private keys";
            return Err(RpcError::new(code::WALLET_ERROR, message));
        }
        Ok(options)
    }

    /// The warnings about arguments that do not have the effect that a client would expect.
    fn warnings(&self) -> Vec<&'static str> {
        let mut warnings = Vec::new();
        if self.passphrase == Some("") {
            warnings.push("Empty string given as passphrase, wallet will not be encrypted.");
        }
        if self.is_blank && !self.is_watch_only {
            warnings.push(
                "The wallet is not blank: it has a recovery phrase, from which it derives new \
                 addresses unless an active descriptor is imported.",
            );
        }
        if self.avoids_reuse {
            warnings.push("avoid_reuse has no effect on a watch-only wallet.");
        }
        warnings
    }
}

fn createwallet(call: &Call<'_>) -> RpcResult<CreateWallet> {
    let name = wallet_name(call, "wallet_name")?;
    let options = CreateOptions::parse(call)?;
    check_load_on_startup(call, name)?;

    let mut wallet = create_wallet_file(call, name, &options)?;
    if !options.is_blank {
        ensure_account(call, &mut wallet)?;
    }
    let loaded = call.context.wallet.load(name, wallet)?;
    loaded.set_created_blank(options.is_blank);
    update_startup_list(call, name)?;

    let warnings: Vec<String> = options.warnings().into_iter().map(str::to_owned).collect();
    Ok(CreateWallet {
        name: loaded.name().to_owned(),
        warnings: (!warnings.is_empty()).then_some(warnings),
    })
}

/// Creates the new wallet's file, without loading the wallet.
fn create_wallet_file(
    call: &Call<'_>,
    name: &str,
    options: &CreateOptions<'_>,
) -> Result<Wallet, RpcError> {
    let path = call.context.wallet.path_of(name)?;
    let passphrase = options.passphrase.filter(|passphrase| !passphrase.is_empty());
    if options.is_watch_only && passphrase.is_some() {
        return Err(RpcError::new(
            code::WALLET_ERROR,
            "Passphrase provided but private keys are disabled. A passphrase is only used \
             to encrypt private keys, so cannot be used for wallets with private keys \
             disabled.",
        ));
    }

    let created = if options.is_watch_only {
        Wallet::create_watch_only(&path, call.context.now())
    } else {
        Wallet::create_with(&path, passphrase, KdfParams::DEFAULT, call.context.now())
    };
    created.map_err(|error| match error {
        WalletError::AlreadyExists { path } => RpcError::new(
            code::WALLET_ERROR,
            format!(
                "Wallet file verification failed. Failed to create database path '{}'. Database \
                 already exists.",
                path.display()
            ),
        ),
        other => other.into(),
    })
}

/// Derives the wallet's account for this network if its keys are available, so that its addresses
/// are watched from now on.
fn ensure_account(call: &Call<'_>, wallet: &mut Wallet) -> Result<(), RpcError> {
    if wallet.has_private_keys() && !wallet.is_locked() {
        wallet.ensure_account(call.context.spec().coin_type)?;
    }
    Ok(())
}

/// Checks up front that `load_on_startup` can be applied. The default wallet is always loaded.
fn check_load_on_startup(call: &Call<'_>, name: &str) -> Result<(), RpcError> {
    match call.args.boolean(LOAD_ON_STARTUP.name) {
        Some(false) if name.is_empty() => Err(RpcError::invalid_parameter(
            "load_on_startup=false is not supported for the default wallet, which is loaded \
             whenever its file exists",
        )),
        Some(_) if !name.is_empty() => Ok(call.context.wallet.check_startup_list()?),
        Some(_) | None => Ok(()),
    }
}

/// Updates the startup list if the call sets `load_on_startup`.
fn update_startup_list(call: &Call<'_>, name: &str) -> Result<(), RpcError> {
    if let Some(load_on_startup) = call.args.boolean(LOAD_ON_STARTUP.name)
        && !name.is_empty()
    {
        call.context.wallet.load_on_startup(name, load_on_startup)?;
    }
    Ok(())
}

fn loadwallet(call: &Call<'_>) -> RpcResult<LoadWallet> {
    let name = wallet_name(call, "filename")?;
    check_load_on_startup(call, name)?;
    let loaded = call.context.wallet.load_from_disk(name)?;
    update_startup_list(call, name)?;
    Ok(LoadWallet { name: loaded.name().to_owned() })
}

fn unloadwallet(call: &Call<'_>) -> RpcResult<UnloadWallet> {
    // `wallet_name` fails only if the argument is omitted, which this method allows.
    let name = match (wallet_name(call, "wallet_name").ok(), call.wallet) {
        (Some(name), Some(endpoint_name)) if name != endpoint_name => {
            return Err(RpcError::invalid_parameter(
                "The RPC endpoint wallet and the wallet name parameter specify different wallets",
            ));
        }
        (Some(name), _) | (None, Some(name)) => name.to_owned(),
        (None, None) => {
            return Err(RpcError::invalid_parameter(
                "Either the RPC endpoint wallet or the wallet name parameter must be provided",
            ));
        }
    };
    check_load_on_startup(call, &name)?;
    call.context.wallet.unload(&name)?;
    update_startup_list(call, &name)?;
    Ok(UnloadWallet {})
}

fn listwallets(call: &Call<'_>) -> RpcResult<ListWallets> {
    Ok(ListWallets(call.context.wallet.names()))
}

fn listwalletdir(call: &Call<'_>) -> RpcResult<ListWalletDir> {
    let names = call.context.wallet.names_on_disk().map_err(|error| {
        let dir = call.context.wallet.dir();
        let message = format!("cannot list {}: {error}", dir.display());
        RpcError::new(code::WALLET_ERROR, message)
    })?;
    let wallets = names.into_iter().map(|name| WalletDirEntry { name, warnings: Vec::new() });
    Ok(ListWalletDir { wallets: wallets.collect() })
}

fn getwalletinfo(call: &Call<'_>) -> RpcResult<GetWalletInfo> {
    let wallet = call.wallet()?;
    wallet.with_synced(|open| {
        let (hash, height) = open.tx_store.tip();
        let balances = open.tx_store.balances();
        let coin_type = call.context.spec().coin_type;
        // A wallet is blank while it has no account for this network. A watch-only wallet never
        // derives one, so it counts as blank only if it was created as such.
        let is_blank = !open.wallet.coin_types().contains(&coin_type)
            && (open.wallet.has_private_keys() || wallet.loaded.is_created_blank());
        // In Bitcoin Core's order.
        let all_flags = [
            (WalletFlag::LastHardenedXpubCached, true),
            (WalletFlag::DisablePrivateKeys, !open.wallet.has_private_keys()),
            (WalletFlag::Blank, is_blank),
            (WalletFlag::DescriptorWallet, true),
        ];
        let flags =
            all_flags.into_iter().filter(|(_, is_set)| *is_set).map(|(flag, _)| flag).collect();

        Ok(GetWalletInfo {
            walletname: wallet.loaded.name().to_owned(),
            walletversion: WALLET_VERSION,
            format: format!("quarry-wallet-{}", open.wallet.format_version()),
            balance: DecimalAmount(balances.trusted),
            unconfirmed_balance: DecimalAmount(balances.pending),
            immature_balance: DecimalAmount(balances.immature),
            txcount: open.tx_store.transaction_count(),
            keypoolsize: GAP_LIMIT,
            keypoolsize_hd_internal: GAP_LIMIT,
            paytxfee: 0,
            private_keys_enabled: open.wallet.has_private_keys(),
            avoid_reuse: false,
            scanning: false,
            descriptors: true,
            external_signer: false,
            blank: is_blank,
            birthtime: open.wallet.created(),
            flags,
            lastprocessedblock: BlockId { hash, height },
            unlocked_until: open.wallet.is_encrypted().then_some(open.unlocked_until),
        })
    })
}

/// Requires an absolute path, because the node's working directory differs from the client's.
fn absolute_path(text: &str) -> Result<&Path, RpcError> {
    let path = parse_path(text);
    if path.is_absolute() {
        Ok(path)
    } else {
        Err(RpcError::invalid_parameter(
            "the path must be absolute, because the node may have a different working directory",
        ))
    }
}

fn backupwallet(call: &Call<'_>) -> RpcResult<()> {
    let destination = absolute_path(call.args.required_text("destination")?)?;
    let wallet = call.wallet()?;
    let file = match wallet.loaded.path().file_name() {
        Some(name) if destination.is_dir() => destination.join(name),
        Some(_) | None => destination.to_owned(),
    };
    wallet.with_keys(|wallet| Ok(wallet.back_up(&file)?))?;
    Ok(())
}

fn restorewallet(call: &Call<'_>) -> RpcResult<RestoreWallet> {
    let name = wallet_name(call, "wallet_name")?;
    let backup = absolute_path(call.args.required_text("backup_file")?)?;
    let path = call.context.wallet.path_of(name)?;
    if !backup.exists() {
        return Err(RpcError::invalid_parameter("Backup file does not exist"));
    }
    check_load_on_startup(call, name)?;
    if path.exists() {
        return Err(WalletError::AlreadyExists { path }.into());
    }
    if let Err(error) = Wallet::open(backup) {
        let message = format!("Wallet file verification failed. {error}");
        return Err(RpcError::new(code::WALLET_NOT_FOUND, message));
    }

    let mut wallet = Wallet::restore_file(path, call.context.wallet.data_dir(), backup)?;
    ensure_account(call, &mut wallet)?;
    let loaded = call.context.wallet.load(name, wallet)?;
    update_startup_list(call, name)?;
    let warning = "A backup lacks the payment IDs that were used after it was made. The wallet \
                   knows only those in this data directory.";
    Ok(RestoreWallet { name: loaded.name().to_owned(), warnings: vec![warning] })
}

fn keypoolrefill(call: &Call<'_>) -> RpcResult<()> {
    // There is nothing to refill, but an invalid size or a missing wallet is still an error.
    call.args.integer::<u32>("newsize")?;
    call.wallet()?;
    Ok(())
}
