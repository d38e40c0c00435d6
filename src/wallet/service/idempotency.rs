//! Idempotency keys: a request that repeats a key pays nothing, and gets the first receipt.
//!
//! Users know a key as the payment's *ID*. The *journal* is the wallet's file of outgoing
//! transactions and idempotency keys. A *tag* is a hash of a payment's idempotency key, stored in
//! the transaction's lock time and sequence number. It identifies a payment that the journal lacks.
//! A wallet's *other names* are wallets in the same data directory that are copies of it, each with
//! its own files.

use std::borrow::Cow;
use std::sync::{Mutex, MutexGuard};

use itertools::Itertools;
use quarry_core::primitives::{Amount, ChainId, Txid, sha256};
use quarry_core::util::input::trim;
use quarry_core::util::sync::lock;

use super::catch_up::Lag;
use super::context::WalletContext;
use super::error::{Error, db_read};
use super::fate::Fate;
use super::open::OpenWallet;
use super::spend_request::SpendRequest;
use super::tagged::{self, Tagged};
use crate::{PaymentId, PaymentTag, SignedTransaction, WalletTx};

/// The longest key in characters, as in Stripe's API.
const MAX_CHARACTERS: usize = 255;

/// Locks that serialize the requests with one key. The first byte of the key's hash selects the
/// lock. A wallet's own lock is not enough, because it does not cover the wallet's other names.
static KEY_LOCKS: [Mutex<()>; 256] = [const { Mutex::new(()) }; 256];

/// Returns `id` if it is a valid idempotency key, or else what is wrong with it. The blanks around
/// a key do not count, but they are stored, because old journals have keys that differ only in
/// those.
pub fn check_payment_id(id: &str) -> Result<String, String> {
    let length = trim(id).chars().count();
    if length == 0 {
        Err("the ID is empty; use a text that is unique to this payment".to_owned())
    } else if length > MAX_CHARACTERS {
        Err(format!("the ID has {length} characters, but may have at most {MAX_CHARACTERS}"))
    } else {
        Ok(id.to_owned())
    }
}

/// A request with its idempotency key. It holds the key's lock, so no other request can use the key
/// meanwhile.
#[derive(Debug)]
pub(crate) struct KeyedRequest {
    id: String,
    request: SpendRequest,
    _guard: MutexGuard<'static, ()>,
}

impl KeyedRequest {
    /// Takes the key's lock, and blocks while another request holds it.
    pub(super) fn new(id: String, request: &SpendRequest) -> Self {
        let [first_byte, ..] = sha256(trim(&id).as_bytes());
        let guard = lock(&KEY_LOCKS[usize::from(first_byte)]);
        Self { id, request: request.clone(), _guard: guard }
    }

    /// Returns the receipt of the payment that has used the key, if there is one.
    ///
    /// # Errors
    /// That payment has other recipients or amounts, or has failed. Or the node lags, so that
    /// neither the failure nor the absence of a payment is certain.
    pub(super) fn first_receipt(
        &self,
        context: &WalletContext,
        open: &mut OpenWallet<'_>,
        lag: Lag,
    ) -> Result<Option<PaymentId>, Error> {
        // A download may have begun while the wallet was synced.
        let is_certain = lag == Lag::None && !context.peers.progress().is_behind;
        let Some(first) = self.first_payment(context, open)? else {
            return if is_certain { Ok(None) } else { Err(Error::CatchingUp) };
        };
        let id = first.id.clone();
        let txid = first.txid;
        if first.request != self.request_hash() {
            return Err(Error::IdInUse { id, txid });
        }

        // The restore of a snapshot can leave a key whose transaction the wallet no longer has.
        let current = find(context, open, &id);
        let fate = current.map_or(Fate::Dropped, |tx| Fate::of(context, open, &tx));
        // Another name of the wallet may have paid since this one's sync.
        if !fate.state().has_failed()
            || context.mempool.contains_blocking(txid)?
            || db_read(context.reader().transaction(&txid))?.is_some()
        {
            return Ok(Some(first));
        }
        if !is_certain {
            return Err(Error::CatchingUp);
        }
        let state = fate.to_string();
        Err(Error::IdFailed { id, txid, state })
    }

    /// Looks for the key in the journals of all the wallet's names, and then for its tag. A payment
    /// that is found by its tag gets the key in the journal.
    fn first_payment(
        &self,
        context: &WalletContext,
        open: &mut OpenWallet<'_>,
    ) -> Result<Option<PaymentId>, Error> {
        open.wallet.share_id(&context.data_dir, open.chain, &self.id)?;
        if let Some(first) = open.wallet.payment_ids().get(open.chain, &self.id) {
            return Ok(Some(first.clone()));
        }
        let Some(tag) = self.tag(open) else {
            return Ok(None);
        };
        match tagged::find(context, open, tag, &self.request)? {
            Some(Tagged::Equal { txid, fee, change }) => {
                let first = self.record_of(open.chain, txid, fee, change);
                open.wallet.record_id(first.clone())?;
                Ok(Some(first))
            }
            Some(Tagged::Different(txid)) => Err(Error::IdInUse { id: self.id.clone(), txid }),
            None => Ok(None),
        }
    }

    fn tag(&self, open: &OpenWallet<'_>) -> Option<PaymentTag> {
        open.wallet.payment_tag(open.coin_type, open.chain, &self.id)
    }

    /// Returns the tag for a new payment. The wallet must be unlocked, because one that has only
    /// imported coins may lack its account.
    pub(super) fn new_tag(&self, open: &mut OpenWallet<'_>) -> Result<PaymentTag, Error> {
        if let Some(tag) = self.tag(open) {
            return Ok(tag);
        }
        open.wallet.ensure_account(open.coin_type)?;
        Ok(self.tag(open).expect("a wallet's accounts have valid xpubs"))
    }

    /// Returns the hash that shows whether a repeated key comes with the same request. It covers
    /// only the recipients and their amounts, so that a retry may have a new fee estimate.
    fn request_hash(&self) -> String {
        let mut bytes = Vec::new();
        for (hash, amount) in self.request.recipients.iter().sorted() {
            bytes.extend(hash.as_bytes());
            bytes.extend(amount.units().to_le_bytes());
        }
        hex::encode(sha256(&bytes))
    }

    pub(super) fn id(&self) -> &str {
        &self.id
    }

    /// Returns the journal record that links the key to the transaction sent for it.
    pub(super) fn record(&self, context: &WalletContext, signed: &SignedTransaction) -> PaymentId {
        let change = signed.change.unwrap_or(Amount::ZERO);
        self.record_of(context.spec().chain_id(), signed.txid, signed.fee, change)
    }

    fn record_of(&self, chain: ChainId, txid: Txid, fee: Amount, change: Amount) -> PaymentId {
        PaymentId { chain, id: self.id.clone(), request: self.request_hash(), txid, fee, change }
    }
}

/// Returns the transaction that was sent with the key `id`, or its replacement after a fee bump.
pub fn find<'a>(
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
