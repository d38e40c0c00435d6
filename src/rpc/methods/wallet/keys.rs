//! Wallet encryption, message signing, and import and export of single keys.

use std::time::Duration;

use quarry_core::keys::{PublicKey, SecretKey};
use quarry_core::primitives::PubkeyHash;
use quarry_core::util::input::trim;
use quarry_wallet::{Descriptor, KdfParams, WalletError};

use super::addresses::{LABEL, address_of};
use super::descriptors::import_one;
use crate::error::{RpcError, code};
use crate::methods::util::messages::signature_of;
use crate::results::{DumpPrivKey, EncryptWallet, MessageSignature};
use crate::schema::method::{
    Call, DefaultValue, Kind, Method, Param, RpcResult, optional, required,
};

/// Maximum unlock timeout in seconds, about three years (Bitcoin Core, `MAX_SLEEP_TIME`).
const MAX_UNLOCK_SECONDS: u64 = 100_000_000;

pub(crate) const ENCRYPTWALLET: Method<EncryptWallet> = Method {
    name: "encryptwallet",
    params: &[required("passphrase", Kind::Text, "The passphrase; must not be empty")],
    description: "Encrypts and locks the wallet. The recovery phrase does not change, and existing \
        backups remain unencrypted.",
    run: encryptwallet,
};

pub(crate) const WALLETPASSPHRASE: Method<()> = Method {
    name: "walletpassphrase",
    params: &[
        required("passphrase", Kind::Text, "The wallet passphrase"),
        required("timeout", Kind::Integer, "The time in seconds until the wallet locks again"),
    ],
    description: "Unlocks the wallet for signing until the timeout expires.",
    run: walletpassphrase,
};

pub(crate) const WALLETPASSPHRASECHANGE: Method<()> = Method {
    name: "walletpassphrasechange",
    params: &[
        required("oldpassphrase", Kind::Text, "The current passphrase"),
        required("newpassphrase", Kind::Text, "The new passphrase"),
    ],
    description: "Changes the wallet passphrase.",
    run: walletpassphrasechange,
};

pub(crate) const WALLETLOCK: Method<()> = Method {
    name: "walletlock",
    params: &[],
    description: "Locks the wallet by removing its private keys from memory. Unlock it with \
        walletpassphrase.",
    run: walletlock,
};

pub(crate) const DUMPPRIVKEY: Method<DumpPrivKey> = Method {
    name: "dumpprivkey",
    params: &[required("address", Kind::Text, "A wallet address")],
    description: "Returns the private key of an address. Together with a public descriptor from \
        listdescriptors, it reveals all of the wallet's keys on this network, so never share both.",
    run: dumpprivkey,
};

const RESCAN: Param = optional(
    "rescan",
    Kind::Boolean,
    "Ignored: the address index always finds the whole history immediately",
)
.with_default(DefaultValue::Boolean(true));

pub(crate) const IMPORTPRIVKEY: Method<()> = Method {
    name: "importprivkey",
    params: &[
        required("privkey", Kind::Text, "The private key in WIF, for a compressed public key"),
        LABEL,
        RESCAN,
    ],
    description: "Imports a private key, like importdescriptors with pkh(KEY). It cannot be \
        restored from the recovery phrase.",
    run: importprivkey,
};

pub(crate) const IMPORTADDRESS: Method<()> = Method {
    name: "importaddress",
    params: &[
        required("address", Kind::Text, "The address to watch"),
        LABEL,
        RESCAN,
        optional("p2sh", Kind::Boolean, "Must be false: P2SH is not supported")
            .with_default(DefaultValue::Boolean(false)),
    ],
    description: "Adds an address to a watch-only wallet, like importdescriptors with \
        addr(ADDRESS).",
    run: importaddress,
};

pub(crate) const IMPORTPUBKEY: Method<()> = Method {
    name: "importpubkey",
    params: &[
        required("pubkey", Kind::Text, "The hex-encoded compressed public key"),
        LABEL,
        RESCAN,
    ],
    description: "Adds a public key to a watch-only wallet, like importdescriptors with pkh(KEY).",
    run: importpubkey,
};

pub(crate) const SIGNMESSAGE: Method<MessageSignature> = Method {
    name: "signmessage",
    params: &[
        required("address", Kind::Text, "The wallet address whose key signs"),
        required("message", Kind::Text, "The message to sign"),
    ],
    description: "Signs a message with the private key of an address, in Bitcoin's signed message \
        format.",
    run: signmessage,
};

fn encryptwallet(call: &Call<'_>) -> RpcResult<EncryptWallet> {
    let passphrase = call.args.required_text("passphrase")?;
    let wallet = call.wallet()?;
    wallet.with_keys(|wallet| {
        if !wallet.has_private_keys() {
            return Err(RpcError::new(
                code::WALLET_ENCRYPTION_FAILED,
                "Error: wallet does not contain private keys, nothing to encrypt.",
            ));
        }
        if wallet.is_encrypted() {
            return Err(RpcError::new(
                code::WALLET_WRONG_ENC_STATE,
                "Error: running with an encrypted wallet, but encryptwallet was called.",
            ));
        }
        if passphrase.is_empty() {
            return Err(RpcError::invalid_parameter("passphrase cannot be empty"));
        }
        wallet.set_passphrase(
            Some(passphrase),
            KdfParams::DEFAULT,
            call.context.wallet.data_dir(),
        )?;
        Ok(wallet.lock()?)
    })?;
    Ok(EncryptWallet(
        "wallet encrypted; unlock it with walletpassphrase to spend. Existing backups are not \
         encrypted.",
    ))
}

fn walletpassphrase(call: &Call<'_>) -> RpcResult<()> {
    let passphrase = call.args.required_text("passphrase")?;
    let wallet = call.wallet()?;
    // As in Bitcoin Core, an unencrypted wallet is reported before any other argument error.
    wallet.with_keys(|wallet| {
        if wallet.is_encrypted() {
            Ok(())
        } else {
            Err(RpcError::new(
                code::WALLET_WRONG_ENC_STATE,
                "Error: running with an unencrypted wallet, but walletpassphrase was called.",
            ))
        }
    })?;
    let seconds: i64 = call.args.required_integer("timeout")?;
    let seconds = u64::try_from(seconds)
        .map_err(|_| RpcError::invalid_parameter("Timeout cannot be negative."))?;
    if passphrase.is_empty() {
        return Err(RpcError::invalid_parameter("passphrase cannot be empty"));
    }
    let duration = Duration::from_secs(seconds.min(MAX_UNLOCK_SECONDS));
    let clock = call.context.clock.clone();
    let stop = call.context.stop.clone();
    wallet.loaded.unlock(passphrase, duration, clock, stop, call.runtime)?;
    Ok(())
}

fn walletpassphrasechange(call: &Call<'_>) -> RpcResult<()> {
    let old = call.args.required_text("oldpassphrase")?;
    let new = call.args.required_text("newpassphrase")?;
    if old.is_empty() || new.is_empty() {
        return Err(RpcError::invalid_parameter("passphrase cannot be empty"));
    }
    call.wallet()?.with_keys(|wallet| {
        let was_locked = wallet.is_locked();
        wallet.unlock(old)?;
        // Keep any error until the wallet is locked again, so that a failure leaves it as it was.
        let changed =
            wallet.set_passphrase(Some(new), KdfParams::DEFAULT, call.context.wallet.data_dir());
        if was_locked {
            wallet.lock()?;
        }
        Ok(changed?)
    })?;
    Ok(())
}

fn walletlock(call: &Call<'_>) -> RpcResult<()> {
    call.wallet()?.loaded.lock()?;
    Ok(())
}

/// The selected wallet's private key for an address, if it has one. Fails if the wallet is locked.
fn secret_key(call: &Call<'_>, hash: &PubkeyHash) -> Result<Option<SecretKey>, RpcError> {
    call.wallet()?.with_keys(|wallet| {
        if wallet.is_locked() {
            return Err(WalletError::Locked.into());
        }
        Ok(wallet.secret_key_for(hash)?)
    })
}

fn dumpprivkey(call: &Call<'_>) -> RpcResult<DumpPrivKey> {
    let spec = call.context.spec();
    let text = call.args.required_text("address")?;
    let hash = address_of(call, text)?;
    let key = secret_key(call, &hash)?.ok_or_else(|| {
        let message = format!("Private key for address {text} is not known");
        RpcError::new(code::WALLET_ERROR, message)
    })?;
    Ok(DumpPrivKey(key.to_wif(spec.wif_version).as_str().to_owned()))
}

fn importprivkey(call: &Call<'_>) -> RpcResult<()> {
    let text = call.args.required_text("privkey")?;
    let key =
        SecretKey::from_wif(trim(text), call.context.spec().wif_version).map_err(|error| {
            let message = format!("Invalid private key encoding: {error}");
            RpcError::new(code::INVALID_ADDRESS_OR_KEY, message)
        })?;
    import_one(call, Descriptor::of_secret(key))
}

fn importaddress(call: &Call<'_>) -> RpcResult<()> {
    if call.args.boolean_or_default("p2sh")? {
        return Err(RpcError::not_found(
            "Cannot use the p2sh flag with an address - use a script instead",
        ));
    }
    let hash = address_of(call, call.args.required_text("address")?)?;
    import_one(call, Descriptor::of_hash(hash))
}

fn importpubkey(call: &Call<'_>) -> RpcResult<()> {
    let bytes = call.args.required_hex("pubkey", "Pubkey must be a hex string")?;
    let key = PublicKey::from_bytes(&bytes).map_err(|error| {
        let message = format!("Pubkey is not a valid public key: {error}");
        RpcError::new(code::INVALID_ADDRESS_OR_KEY, message)
    })?;
    import_one(call, Descriptor::of_public(key))
}

fn signmessage(call: &Call<'_>) -> RpcResult<MessageSignature> {
    let version = call.context.spec().address_version;
    let hash = call.args.required_address("address", version)?;
    let message = call.args.required_text("message")?;
    let key = secret_key(call, &hash)?
        .ok_or_else(|| RpcError::new(code::WALLET_ERROR, "Private key not available"))?;
    Ok(signature_of(&key, message))
}
