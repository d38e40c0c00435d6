//! Signs transactions with a wallet's keys.

use quarry_core::keys::sign_input_randomized;
use quarry_core::primitives::PubkeyHash;
use quarry_core::util::input::trim;

use crate::service::{Error, OpenWallet, WalletContext};
use crate::{PreparedTransaction, SignedTransaction, WalletError};

/// Fails if the wallet is locked or has no private keys.
pub fn check_unlocked(open: &OpenWallet<'_>) -> Result<(), Error> {
    if !open.wallet.has_private_keys() {
        return Err(Error::PrivateKeysDisabled);
    }
    if open.wallet.is_locked() { Err(WalletError::Locked.into()) } else { Ok(()) }
}

/// Signs a transaction without recording or broadcasting it.
pub fn sign(
    context: &WalletContext,
    open: &OpenWallet<'_>,
    prepared: PreparedTransaction,
) -> Result<SignedTransaction, Error> {
    let key_for = |hash: &PubkeyHash| open.wallet.secret_key_for(hash);
    Ok(crate::sign_prepared(context.spec(), prepared, key_for)?)
}

/// Signs a transaction so that its txid differs from that of any other payment. `id` is the
/// payment's idempotency key, if it has one.
///
/// Signatures are normally deterministic. Two copies of a wallet that pay the same amount to the
/// same recipient would therefore create the same transaction: both would report success, but the
/// recipient would be paid once. To prevent that, the first input is signed again with a random
/// nonce, which changes the txid.
///
/// Test chains, whose difficulty is fixed, keep the deterministic signature so that tests can rely
/// on txids. There it is randomized only if the txid is already recorded for another idempotency
/// key.
pub(super) fn sign_uniquely(
    context: &WalletContext,
    open: &OpenWallet<'_>,
    prepared: PreparedTransaction,
    id: Option<&str>,
) -> Result<SignedTransaction, Error> {
    let first_owner = prepared.coins.first().map(|coin| coin.coin.pubkey_hash);
    let mut signed = sign(context, open, prepared)?;
    let is_test_chain = !context.retargets();
    let earlier_payment = open.wallet.payment_ids().latest_of(open.chain, [signed.txid]);
    let is_txid_taken =
        earlier_payment.is_some_and(|earlier| id.map(trim) != Some(trim(&earlier.id)));
    if is_test_chain && !is_txid_taken {
        return Ok(signed);
    }

    if let Some(owner) = first_owner
        && let Some(secret_key) = open.wallet.secret_key_for(&owner)?
    {
        sign_input_randomized(&mut signed.tx, 0, &secret_key);
        signed.txid = signed.tx.txid();
    }
    Ok(signed)
}
