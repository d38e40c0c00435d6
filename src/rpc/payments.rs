//! Payments and balances: the wallet's coins over the chain and the mempool.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::ops::RangeInclusive;

use crate::mempool::TxSource;
use crate::primitives::{Amount, Coin, OutPoint, PubkeyHash, Script, Txid};
use crate::wallet::{
    self, FeeRate, GAP_LIMIT, Ledger, LedgerContext, ListedCoin, MAX_TX_BYTES, Outgoing, Payment,
    PaymentError, Place, PreparedPayment, SignedPayment, WalletCoin, WalletError,
};

use super::context::RpcContext;
use super::error::{RpcError, code, stored};
use super::one_state::at_one_state;
use super::wallet_service::{OpenWallet, note_outgoing};

/// What shall be paid and how.
pub(super) struct Order {
    /// Who is paid how much.
    pub(super) recipients: Vec<(PubkeyHash, Amount)>,
    /// Positions of the recipients who pay the fee.
    pub(super) fee_payers: Vec<usize>,
    /// What a byte costs.
    pub(super) fee_rate: FeeRate,
    /// The only address whose coins may be used, which also gets the change; or `None` for the whole wallet.
    pub(super) from: Option<PubkeyHash>,
    /// Coins to be used in any case.
    pub(super) fixed: Vec<WalletCoin>,
    /// Whether others may be used if those do not suffice.
    pub(super) add_inputs: bool,
    /// Where change goes; `None` for a new address.
    pub(super) change: Option<PubkeyHash>,
    /// Which output the change is.
    pub(super) change_position: Option<usize>,
    /// How many confirmations coins may have.
    pub(super) confirmations: RangeInclusive<u32>,
    /// Whether unconfirmed money from others may be spent.
    pub(super) include_unsafe: bool,
    /// The height or time before which no block takes it.
    pub(super) lock_time: u32,
    /// The least fee, whatever the rate.
    pub(super) least_fee: Amount,
    /// Whether it says that it may be replaced.
    pub(super) replaceable: bool,
    /// Most bytes of the transaction.
    pub(super) max_bytes: u64,
}

impl Order {
    /// The usual payment of the whole wallet.
    pub(super) const fn new(recipients: Vec<(PubkeyHash, Amount)>, fee_rate: FeeRate) -> Self {
        Self {
            recipients,
            fee_payers: Vec::new(),
            fee_rate,
            from: None,
            fixed: Vec::new(),
            add_inputs: true,
            change: None,
            change_position: None,
            confirmations: 0..=u32::MAX,
            include_unsafe: false,
            lock_time: 0,
            least_fee: Amount::ZERO,
            replaceable: false,
            max_bytes: MAX_TX_BYTES,
        }
    }
}

/// What is noted beside a payment.
#[derive(Debug, Default)]
pub(super) struct Note {
    /// What it is for.
    pub(super) comment: String,
    /// Whom it pays.
    pub(super) to: String,
    /// The payment that it takes the place of.
    pub(super) replaces: Option<Txid>,
}

/// How many transactions are left out at most while coins are chosen for one payment.
const MOST_LEFT_OUT: u32 = 100;
/// Payments take no more addresses for change than this, which fill half of the largest wallet file. A full one could not be
/// written, and the wallet never pay again. Tests get there.
pub(super) const MOST_CHANGE_ADDRESSES: u32 = if cfg!(test) { 200 } else { 200_000 };

/// The ledger of one address, all at one block unless those come faster than it is read. The mempool is read first: what is
/// mined in between then counts once, and as mined.
pub(super) fn ledger(context: &RpcContext, address: PubkeyHash) -> Result<Ledger, RpcError> {
    let reader = context.reader();
    let ((pending, coins), stats) = at_one_state(
        // Written together with the coins, while the tip is told a moment later.
        || stored(reader.coin_stats()),
        || {
            let pending = context.mempool.address_transactions_blocking(address);
            Ok((pending, stored(reader.address_coins(&address))?))
        },
    )?;
    let ledger_context = LedgerContext {
        tip_height: stats.height,
        coinbase_maturity: wallet::coinbase_confirmations(context.spec()),
    };
    let pending = pending.iter().map(|(txid, tx)| (*txid, &**tx));
    let owns = |hash: &PubkeyHash| *hash == address;
    Ok(Ledger::new(ledger_context, owns, coins, pending)?)
}

/// A coin as the choice of coins takes it.
pub(super) const fn wallet_coin(coin: &ListedCoin) -> WalletCoin {
    WalletCoin {
        outpoint: coin.outpoint,
        coin: coin.coin,
        confirmations: coin.confirmations,
    }
}

/// Those of some coins that a payment may use by itself.
pub(super) fn spendable(
    open: &OpenWallet<'_>,
    found: impl Iterator<Item = ListedCoin>,
    include_unsafe: bool,
) -> Vec<WalletCoin> {
    let coins = found.filter(|coin| {
        !coin.is_immature
            && (coin.is_trusted || include_unsafe)
            && !open.kept_back.contains(&coin.outpoint)
    });
    coins.map(|coin| wallet_coin(&coin)).collect()
}

/// The wallet's coins at these places, also those that are kept back.
///
/// # Errors
/// -8 for one that the wallet does not have, or that something spends already.
pub(super) fn chosen_coins(
    open: &OpenWallet<'_>,
    points: &[OutPoint],
) -> Result<Vec<WalletCoin>, RpcError> {
    let find = |point: &OutPoint| {
        let coin = open.book.coin(point).filter(|coin| !coin.is_immature);
        coin.map(|coin| wallet_coin(&coin)).ok_or_else(|| {
            RpcError::invalid_parameter(format!(
                "{point} is not a coin that this wallet can spend now"
            ))
        })
    };
    points.iter().map(find).collect()
}

/// The coins at these places in the chain or the mempool, whether or not something that waits spends them.
pub(super) fn coins_at(
    context: &RpcContext,
    points: &[OutPoint],
) -> Result<Vec<Option<Coin>>, RpcError> {
    let chain = stored(context.reader().coins(points))?;
    let waiting = |point: &OutPoint| {
        let tx = context.mempool.get_blocking(point.txid)?;
        let output = tx.outputs.get(usize::try_from(point.vout).ok()?)?;
        Some(Coin {
            value: output.value.check().ok()?,
            pubkey_hash: output.script_pubkey.as_p2pkh()?,
            height: 0,
            is_coinbase: false,
        })
    };
    let both = chain.into_iter().zip(points);
    Ok(both
        .map(|(coin, point)| coin.or_else(|| waiting(point)))
        .collect())
}

/// Those of them that are there, by their places.
pub(super) fn previous_coins(
    context: &RpcContext,
    points: &[OutPoint],
) -> Result<HashMap<OutPoint, Coin>, RpcError> {
    let found = coins_at(context, points)?;
    let pairs = points.iter().zip(found);
    Ok(pairs
        .filter_map(|(point, coin)| Some((*point, coin?)))
        .collect())
}

/// Chooses coins and builds the transaction; a new address for change is made only if there is change.
pub(super) fn prepare(
    context: &RpcContext,
    open: &mut OpenWallet<'_>,
    order: Order,
) -> Result<PreparedPayment, RpcError> {
    let fixed: BTreeSet<OutPoint> = order.fixed.iter().map(|coin| coin.outpoint).collect();
    let address = order.from.map(|hash| HashSet::from([hash]));
    let found = match &address {
        Some(address) => open.book.unspent_with(0..=u32::MAX, Some(address)),
        None => Box::new(open.book.unspent_of_value()),
    };
    let found = found.filter(|coin| {
        order.confirmations.contains(&coin.confirmations) && !fixed.contains(&coin.outpoint)
    });
    let from = spendable(
        open,
        found.take_while(|_| order.add_inputs),
        order.include_unsafe,
    );
    let confirmed = from.iter().filter(|coin| coin.confirmations > 0);
    let confirmed: Vec<WalletCoin> = confirmed.copied().collect();
    let change = order.change.or(order.from);
    let payment = Payment {
        fee_payers: order.fee_payers,
        change_position: order.change_position,
        fixed: order.fixed,
        lock_time: order.lock_time,
        least_fee: order.least_fee,
        replaceable: order.replaceable,
        max_bytes: order.max_bytes,
        ..Payment::new(
            order.recipients,
            order.fee_rate,
            change.unwrap_or(PubkeyHash::ZERO),
            confirmed,
        )
    };
    let mut prepared = match wallet::prepare(&payment) {
        // Of many small coins it may need too many, where one that is unconfirmed suffices.
        Err(PaymentError::NotEnoughFunds { .. } | PaymentError::TooLarge { .. }) => {
            prepare_with_unconfirmed(context, Payment { from, ..payment })
                .map_err(|error| with_what_holds_coins(context, open, error))?
        }
        other => other?,
    };
    if let (Some(at), None) = (prepared.change_position, change) {
        let hash = change_address(context, open)?;
        if let Some(output) = prepared.tx.outputs.get_mut(at) {
            output.script_pubkey = Script::p2pkh(&hash);
        }
    }
    Ok(prepared)
}

/// An address for change: a new one, unless so many in a row were handed out and never paid that whoever restores the wallet from
/// its phrase does not look beyond them. Payments that were refused or never sent leave such behind. From
/// [`MOST_CHANGE_ADDRESSES`] on the last one serves again.
pub(super) fn change_address(
    context: &RpcContext,
    open: &mut OpenWallet<'_>,
) -> Result<PubkeyHash, RpcError> {
    let coin_type = context.spec().coin_type;
    let (mut unpaid, mut first) = (0, None);
    for hash in open.wallet.newest_change(coin_type) {
        if context.is_used(&hash)? {
            break;
        }
        (unpaid, first) = (unpaid + 1, Some(hash));
    }
    let is_full = open.wallet.extent(coin_type).change >= MOST_CHANGE_ADDRESSES;
    let last = open
        .wallet
        .newest_change(coin_type)
        .next()
        .filter(|_| is_full);
    match first.filter(|_| unpaid >= GAP_LIMIT).or(last) {
        Some(again) => Ok(again),
        None => Ok(open.wallet.new_change_address(coin_type)?),
    }
}

/// Chooses among unconfirmed coins, too. Those that depend on so much that no mempool takes another payment on top are left out.
fn prepare_with_unconfirmed(
    context: &RpcContext,
    mut payment: Payment,
) -> Result<PreparedPayment, RpcError> {
    let mempool = &context.mempool;
    for left_out in 0..MOST_LEFT_OUT {
        let prepared = match wallet::prepare(&payment) {
            Err(PaymentError::NotEnoughFunds { .. }) if left_out > 0 => {
                let message = "Insufficient funds: unconfirmed coins would suffice, but they depend on so many payments that wait that the mempool takes no more on top of them; wait for the next block";
                return Err(RpcError::new(code::WALLET_INSUFFICIENT_FUNDS, message));
            }
            other => other?,
        };
        let size = prepared.signed_bytes()?;
        let chosen = prepared.coins.iter().map(|coin| coin.outpoint.txid);
        if mempool.has_room_below_blocking(chosen.collect(), size) {
            return Ok(prepared);
        }
        let is_free = |coin: &&WalletCoin| {
            coin.confirmations == 0 && !payment.fixed.iter().any(|f| f.outpoint == coin.outpoint)
        };
        let waiting = prepared.coins.iter().filter(is_free);
        let deepest = waiting.max_by_key(|coin| {
            let txid = coin.outpoint.txid;
            let alone = mempool.has_room_below_blocking(BTreeSet::from([txid]), size);
            let entry = mempool.entry_blocking(txid);
            (!alone, entry.map_or(0, |entry| entry.ancestors.count))
        });
        let Some(deepest) = deepest.map(|coin| coin.outpoint.txid) else {
            // Those that the caller chose: the mempool says what is wrong with them.
            return Ok(prepared);
        };
        payment.from.retain(|coin| coin.outpoint.txid != deepest);
    }
    Ok(wallet::prepare(&payment)?)
}

/// The same error. Where funds are missing, it names a payment that holds coins and cannot be mined: a reorganisation took
/// another coin that it spends, and may never give it back.
fn with_what_holds_coins(
    context: &RpcContext,
    open: &OpenWallet<'_>,
    mut error: RpcError,
) -> RpcError {
    let chain = context.spec().chain_id();
    let is_stuck = |txid: &Txid| {
        let sent = open.wallet.outgoing_payment(&chain, txid);
        let inputs = sent.into_iter().flat_map(|sent| &sent.tx.inputs);
        let points: Vec<OutPoint> = inputs.map(|input| input.previous_output).collect();
        let coins = coins_at(context, &points).unwrap_or_default();
        // The change of an own payment that waits nowhere may come back with it.
        let is_lost = coins
            .iter()
            .zip(&points)
            .any(|(coin, point)| coin.is_none() && open.book.place(&point.txid).is_none());
        is_lost && coins.iter().any(Option::is_some)
    };
    if error.code == code::WALLET_INSUFFICIENT_FUNDS
        && let Some(txid) = open.book.sent_in_vain().into_iter().find(is_stuck)
    {
        error.message += &format!(
            "; a payment holds coins although a reorganisation took another that it spends: `abandontransaction {txid}` frees them"
        );
    }
    error
}

/// Signs a payment and keeps it.
pub(super) fn sign(
    context: &RpcContext,
    open: &OpenWallet<'_>,
    prepared: PreparedPayment,
) -> Result<SignedPayment, RpcError> {
    let key_for = |hash: &PubkeyHash| open.wallet.secret_key_for(hash);
    Ok(wallet::sign_prepared(context.spec(), prepared, key_for)?)
}

/// Signs a payment, notes it and gives it to the mempool. It is noted first: whatever peers have, the wallet knows after any crash.
pub(super) fn send(
    context: &RpcContext,
    open: &mut OpenWallet<'_>,
    prepared: PreparedPayment,
    note: Note,
) -> Result<SignedPayment, RpcError> {
    let signed = sign(context, open, prepared)?;
    let (txid, now) = (signed.txid, context.now());
    let chain = context.spec().chain_id();
    let sent = Outgoing {
        comment: note.comment,
        to: note.to,
        replaces: note.replaces,
        ..Outgoing::new(signed.tx.clone(), now)
    };
    note_outgoing(context, open.wallet, open.book, &[sent])?;
    let answer = context
        .mempool
        .submit_blocking(signed.tx.clone(), TxSource::Local);
    let coin_type = context.spec().coin_type;
    if let Err(error) = answer {
        if let Err(error) = open.wallet.forget_outgoing(chain, txid) {
            let owns = |hash: &PubkeyHash| open.wallet.watches(coin_type, hash);
            open.book.sent(&signed.tx, txid, now, false, &owns);
            tracing::warn!(%txid, %error, "the wallet still notes a payment that was refused; abandontransaction frees its coins");
        }
        let reason = error.reject_reason();
        let message = format!("the transaction was rejected: {reason} ({error})");
        return Err(RpcError::new(code::WALLET_ERROR, message));
    }
    let wallet = &*open.wallet;
    let owns = |hash: &PubkeyHash| wallet.watches(coin_type, hash);
    // That it waits, the mempool tells: then it is also seen what it pays to addresses of the wallet that another copy handed out.
    open.book.sent(&signed.tx, txid, now, false, &owns);
    Ok(signed)
}

/// Fails where nothing can be signed now.
pub(super) fn check_unlocked(open: &OpenWallet<'_>) -> Result<(), RpcError> {
    if !open.wallet.has_private_keys() {
        let message = "Error: Private keys are disabled for this wallet";
        return Err(RpcError::new(code::WALLET_ERROR, message));
    }
    match open.wallet.is_locked() {
        true => Err(WalletError::Locked.into()),
        false => Ok(()),
    }
}

/// Whether the wallet's payment waits in the mempool.
pub(super) fn is_waiting(open: &OpenWallet<'_>, txid: &Txid) -> bool {
    let place = open.book.place(txid);
    place == Some(Place::Mempool)
}
