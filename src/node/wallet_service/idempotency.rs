//! Idempotency keys: a request that repeats a key pays nothing, and gets the first receipt.

use std::borrow::Cow;
use std::sync::{Mutex, MutexGuard};

use itertools::Itertools;
use quarry_core::primitives::{Amount, sha256};
use quarry_core::util::input::trim;
use quarry_core::util::sync::lock;

use super::context::WalletContext;
use super::error::{Error, db_read};
use super::fate::Fate;
use super::open::OpenWallet;
use super::spend_request::SpendRequest;
use crate::wallet::{PaymentId, SignedTransaction, WalletTx};

/// The longest key in characters, as in Stripe's API.
const MAX_CHARACTERS: usize = 255;

/// Returns `id` if it is a valid idempotency key, or else what is wrong with it. The blanks around a
/// key do not count, but they are stored, because old journals have keys that differ only in those.
pub fn check_payment_id(id: &str) -> Result<String, String> {
    let length = trim(id).chars().count();
    if length == 0 {
        Err("the ID is empty; use a text that is unique to this payment".to_owned())
    } else if length > MAX_CHARACTERS {
        Err(format!(
            "the ID has {length} characters, but may have at most {MAX_CHARACTERS}"
        ))
    } else {
        Ok(id.to_owned())
    }
}

/// Locks by the first byte of a key's hash. A wallet's own lock does not cover its other names.
static KEYS: [Mutex<()>; 256] = [const { Mutex::new(()) }; 256];

/// A key, and what a request asks for under it. No other request has the key meanwhile.
#[derive(Debug)]
pub(crate) struct KeyedRequest {
    id: String,
    request: String,
    _turn: MutexGuard<'static, ()>,
}

impl KeyedRequest {
    /// Only the recipients and their amounts count, so that a retry may have a new fee estimate.
    pub(crate) fn new(id: String, request: &SpendRequest) -> Self {
        let mut bytes = Vec::new();
        for (hash, amount) in request.recipients.iter().sorted() {
            bytes.extend(hash.as_bytes());
            bytes.extend(amount.units().to_le_bytes());
        }
        let request = hex::encode(sha256(&bytes));
        let _turn = lock(&KEYS[usize::from(sha256(trim(&id).as_bytes())[0])]);
        Self { id, request, _turn }
    }

    /// Returns the receipt of the payment that has used the key, if there is one.
    ///
    /// # Errors
    /// That payment has other recipients or amounts, or has failed on the chain that the node has.
    pub(crate) fn first_receipt(
        &self,
        context: &WalletContext,
        open: &mut OpenWallet<'_>,
    ) -> Result<Option<PaymentId>, Error> {
        open.wallet
            .share_id(&context.data_dir, open.chain, &self.id)?;
        let Some(first) = open.wallet.payment_ids().get(open.chain, &self.id) else {
            return Ok(None);
        };
        let (id, txid) = (first.id.clone(), first.txid);
        let current = find(context, open, &id);
        if first.request != self.request {
            return Err(Error::IdInUse { id, txid });
        }
        let receipt = first.clone();
        // The restore of a snapshot can leave a key whose transaction the wallet no longer has.
        let fate = current.map_or(Fate::Dropped, |tx| Fate::of(context, open, &tx));
        // Another name of the wallet may have paid since this one's sync.
        if !fate.state().has_failed() || context.mempool.get_blocking(txid).is_some() {
            return Ok(Some(receipt));
        }
        if context.peers.is_chain_partial() {
            return Err(Error::IdUndecided { id, txid });
        }
        // The download may have ended since the wallet's sync.
        if db_read(context.reader().transaction(&txid))?.is_some() {
            return Ok(Some(receipt));
        }
        let state = fate.to_string();
        Err(Error::IdFailed { id, txid, state })
    }

    pub(super) fn id(&self) -> &str {
        &self.id
    }

    pub(super) fn record(&self, context: &WalletContext, signed: &SignedTransaction) -> PaymentId {
        PaymentId {
            chain: context.spec().chain_id(),
            id: self.id.clone(),
            request: self.request.clone(),
            txid: signed.txid,
            fee: signed.fee,
            change: signed.change.unwrap_or(Amount::ZERO),
        }
    }
}

/// Returns the current version of the payment with the key `id`.
pub(crate) fn find<'a>(
    context: &WalletContext,
    open: &'a OpenWallet<'_>,
    id: &str,
) -> Option<Cow<'a, WalletTx>> {
    let key = open.wallet.payment_ids().get(open.chain, id)?;
    let first = open.tx_store.transaction(&key.txid)?;
    match Fate::of(context, open, &first).replaced_by() {
        Some(txid) => open.tx_store.transaction(&txid),
        None => Some(first),
    }
}
