//! Pays an *order*: a request to pay some recipients, with its comments and an optional *ID*, which
//! is the client's idempotency key. The `send` command, the faucet, `sendtoaddress` and `sendmany`
//! all come through here.
//!
//! A payment is *waiting* if it is neither confirmed nor in the mempool, but may still confirm.

use quarry_core::primitives::{Amount, PubkeyHash, Txid};

use super::candidates::origin;
use super::catch_up::Lag;
use super::context::WalletContext;
use super::error::Error;
use super::fate::{self, SHALLOW_DEPTH};
use super::idempotency::KeyedRequest;
use super::open::OpenWallet;
use super::spend::{self, SpendRequest, TxMetadata};
use crate::PreparedTransaction;

/// What to pay, and what to record with the payment.
pub struct Order {
    /// The recipients and the options of the transaction.
    pub request: SpendRequest,
    /// The idempotency key, which must be [valid](super::idempotency::check_payment_id).
    pub id: Option<String>,
    /// The user's note on the payment.
    pub comment: String,
    /// The user's name for the recipient (`comment_to`).
    pub to: String,
    /// Whose rules apply.
    pub checks: Checks,
}

impl Order {
    /// Creates an order without an ID or comments.
    pub const fn new(request: SpendRequest, checks: Checks) -> Self {
        Self { request, id: None, comment: String::new(), to: String::new(), checks }
    }
}

/// Whose rules apply to an order.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Checks {
    /// The rules of `send`. Without an ID, an order that repeats a waiting payment fails. The
    /// receipt has its [`Risks`].
    Send,
    /// The rules of Bitcoin Core's methods, whose clients expect each call to pay. Most of them
    /// cannot pass an ID.
    BitcoinCore,
}

/// The payment of an order.
pub struct Receipt {
    /// The transaction that pays the order.
    pub txid: Txid,
    /// The fee that it pays.
    pub fee: Amount,
    /// The amount that returns to the wallet.
    pub change: Amount,
    /// Whether an earlier order with the same ID made this payment, so that nothing new was sent.
    pub is_repeated: bool,
    /// Empty for a repeated order, and with [`Checks::BitcoinCore`].
    pub risks: Risks,
}

/// What the sender of a new payment should know.
#[derive(Default)]
pub struct Risks {
    /// Earlier payments of the same amount to the same recipient, which may confirm as well.
    pub earlier: Vec<Txid>,
    /// The height of a recent block whose loss would erase the payment.
    pub shallow_origin: Option<u32>,
}

/// Pays an order. If an earlier order with the same ID was paid, returns that payment's receipt
/// instead. `lag` must be measured before the wallet is synced.
///
/// # Errors
/// [`Error::CatchingUp`] if the order has an ID, and the node is too far behind its network to
/// know whether that ID has been paid.
pub fn pay(
    context: &WalletContext,
    open: &mut OpenWallet<'_>,
    order: &Order,
    lag: Lag,
) -> Result<Receipt, Error> {
    let mut request = order.request.clone();
    let key = order.id.clone().map(|id| KeyedRequest::new(id, &request));
    if let Some(key) = &key {
        if let Some(first) = key.first_receipt(context, open, lag)? {
            return Ok(Receipt {
                txid: first.txid,
                fee: first.fee,
                change: first.change,
                is_repeated: true,
                risks: Risks::default(),
            });
        }
    } else if order.checks == Checks::Send {
        check_not_waiting(context, open, &request.recipients)?;
    }
    spend::check_unlocked(open)?;
    if let Some(from) = request.from.filter(|from| !open.wallet.owns(from)) {
        return Err(Error::ForeignAddress(context.address(from)));
    }

    if let Some(key) = &key {
        request.tag = Some(key.new_tag(open)?);
    }
    let prepared = spend::prepare(context, open, request)?;
    let risks = match order.checks {
        Checks::Send => risks(context, open, &prepared),
        Checks::BitcoinCore => Risks::default(),
    };
    let metadata =
        TxMetadata { comment: order.comment.clone(), to: order.to.clone(), replaces: None, key };
    let signed = spend::send(context, open, prepared, metadata)?;
    Ok(Receipt {
        txid: signed.txid,
        fee: signed.fee,
        change: signed.change.unwrap_or(Amount::ZERO),
        is_repeated: false,
        risks,
    })
}

/// Fails if a waiting payment already pays the same amount to one of `recipients`.
fn check_not_waiting(
    context: &WalletContext,
    open: &OpenWallet<'_>,
    recipients: &[(PubkeyHash, Amount)],
) -> Result<(), Error> {
    for (recipient, amount) in recipients {
        if let Some((txid, fate)) = fate::waiting_duplicate(context, open, *recipient, *amount) {
            let state = fate.to_string();
            return Err(Error::RepeatsWaiting { txid, state });
        }
    }
    Ok(())
}

/// Finds the risks of a transaction that is about to be sent.
fn risks(context: &WalletContext, open: &OpenWallet<'_>, prepared: &PreparedTransaction) -> Risks {
    let store = &*open.tx_store;
    let highest_origin = prepared
        .coins
        .iter()
        .filter_map(|spent| origin(context, store, spent.outpoint, spent.coin))
        .max();
    // No fork replaces the genesis block.
    let is_shallow = |height: &u32| *height > 0 && store.confirmations_at(*height) < SHALLOW_DEPTH;
    Risks {
        earlier: fate::repeated_by(context, open, &prepared.tx),
        shallow_origin: highest_origin.filter(is_shallow),
    }
}
