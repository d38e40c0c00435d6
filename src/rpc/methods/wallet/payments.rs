//! `listpayments`, `getpayment` and `listpaymentchanges`: what has become of each payment.
//!
//! A *payment* is a wallet transaction that is not a block reward. Its *fate* is its current state,
//! such as confirmed, replaced or lost, with the reason. Its *ID* is the idempotency key that the
//! sender may have attached. A *cursor* marks how far a client has read the changes to payments.

use std::time::{Duration, Instant};

use quarry_wallet::service::fate::{
    ChangeLog, Effect, Fate, PaymentState, Since, payment_id_of, received_by_address,
};
use quarry_wallet::service::{Error, NextChange, OpenWallet, idempotency};
use quarry_wallet::{Total, WalletTx};
use tokio::time::sleep;

use crate::error::RpcError;
use crate::results::{
    DecimalAmount, ListPaymentChanges, ListPayments, PaymentEntry, ReceivedAmount, RewardTotals,
};
use crate::schema::method::{Call, DefaultValue, Kind, Method, RpcResult, optional, required};

/// The longest wait for a change, in seconds, so that a vanished client cannot hold a connection
/// forever.
const MAX_WAIT_SECONDS: u64 = 600;
/// While the node is downloading blocks, `listpaymentchanges` may hold changes back. No event
/// signals the end of the download, so the call checks again at this interval.
const SYNC_CHECK_INTERVAL: Duration = Duration::from_millis(250);

pub(crate) const GETPAYMENT: Method<PaymentEntry> = Method {
    name: "getpayment",
    params: &[required("txid", Kind::Text, "The transaction id")],
    description: "Quarry: returns the state of a payment of the wallet, which need not be loaded.",
    run: getpayment,
};

pub(crate) const LISTPAYMENTS: Method<ListPayments> = Method {
    name: "listpayments",
    params: &[
        optional("count", Kind::Integer, "The number of payments")
            .with_default(DefaultValue::Integer(20)),
        optional(
            "id",
            Kind::Text,
            "List only the payment with this idempotency key, or its fee bump, and no rewards",
        ),
    ],
    description: "Quarry: returns the latest payments of the wallet, which need not be loaded, \
        and sums up its block rewards.",
    run: listpayments,
};

pub(crate) const LISTPAYMENTCHANGES: Method<ListPaymentChanges> = Method {
    name: "listpaymentchanges",
    params: &[
        optional(
            "cursor",
            Kind::Text,
            "The cursor of an earlier result, or `now`. Without one, every payment counts as \
             changed",
        ),
        optional(
            "confirmations",
            Kind::Integer,
            "Each block changes a confirmed payment until it has this many confirmations; 0 \
             counts as 1",
        )
        .with_default(DefaultValue::Integer(1)),
        optional(
            "wait",
            Kind::Integer,
            "Seconds to wait for a change; more than 600 counts as 600",
        )
        .with_default(DefaultValue::Integer(20)),
    ],
    description: "Quarry: waits until payments of the wallet, which need not be loaded, have \
        changed since the cursor, and returns them. A cursor outlasts restarts and reorgs, after \
        which a payment may be listed again. The call fails while the wallet cannot save a change.",
    run: listpaymentchanges,
};

fn getpayment(call: &Call<'_>) -> RpcResult<PaymentEntry> {
    let txid = call.args.required_txid("txid")?;
    call.read_wallet(|open| {
        let tx = open.tx_store.transaction(&txid).ok_or(Error::UnknownTransaction)?;
        Ok(payment_entry(call, open, &tx))
    })
}

fn listpayments(call: &Call<'_>) -> RpcResult<ListPayments> {
    let count: usize = call.args.integer_or_default("count")?;
    call.read_wallet(|open| match call.args.text("id") {
        Some(id) => Ok(payment_with_id(call, open, id, count)),
        None => Ok(latest_payments(call, open, count)),
    })
}

/// Lists the payment with an idempotency key, unless `count` is 0, and no rewards.
fn payment_with_id(call: &Call<'_>, open: &OpenWallet<'_>, id: &str, count: usize) -> ListPayments {
    let payment = idempotency::find(&call.wallet_context(), open, id);
    let payments: Vec<PaymentEntry> =
        payment.iter().take(count).map(|tx| payment_entry(call, open, tx)).collect();
    let omitted = usize::from(payment.is_some()) - payments.len();
    ListPayments { payments, omitted, rewards: reward_totals(Total::default(), Total::default()) }
}

/// Lists the last `count` payments, oldest first, and sums up the rewards.
fn latest_payments(call: &Call<'_>, open: &OpenWallet<'_>, count: usize) -> ListPayments {
    let store = &*open.tx_store;
    let mut payments: Vec<PaymentEntry> =
        store.newest_payments().take(count).map(|tx| payment_entry(call, open, &tx)).collect();
    payments.reverse();
    let [active, lost] = store.reward_totals();
    let omitted =
        store.transaction_count().saturating_sub(active.count + lost.count + payments.len());
    ListPayments { payments, omitted, rewards: reward_totals(active, lost) }
}

/// Formats the totals of the block rewards that are in the active chain, and of those that are not.
fn reward_totals(active: Total, lost: Total) -> RewardTotals {
    RewardTotals {
        count: active.count,
        amount: DecimalAmount(active.amount()),
        lost_count: lost.count,
        lost_amount: DecimalAmount(lost.amount()),
    }
}

fn listpaymentchanges(call: &Call<'_>) -> RpcResult<ListPaymentChanges> {
    let cursor = call.args.text("cursor").unwrap_or_default();
    // The first confirmation changes a payment's state, so it is always reported.
    let confirmations = call.args.integer_or_default::<u32>("confirmations")?.max(1);
    let wait = call.args.integer_or_default::<u64>("wait")?.min(MAX_WAIT_SECONDS);

    let deadline = Instant::now() + Duration::from_secs(wait);
    let poll = || poll_changes(call, cursor, confirmations, deadline);
    // The reads are part of the long poll too, so that they do not occupy one of the server's
    // request permits. A read can block for minutes while a rescan holds the wallet.
    if wait == 0 { poll() } else { call.long_poll(poll)? }
}

/// Returns the changes since `cursor` as soon as there are any, or an empty result at `deadline`.
fn poll_changes(
    call: &Call<'_>,
    cursor: &str,
    confirmations: u32,
    deadline: Instant,
) -> RpcResult<ListPaymentChanges> {
    let mut cursor = cursor.to_owned();
    loop {
        let (changes, next_change) = read_changes(call, &cursor, confirmations)?;
        let remaining = deadline.saturating_duration_since(Instant::now());
        // A client passes `now` only to get its first cursor, so that call never waits.
        if !changes.payments.is_empty() || remaining.is_zero() || cursor.trim() == "now" {
            return Ok(changes);
        }

        let time_to_check = async {
            if changes.syncing {
                sleep(SYNC_CHECK_INTERVAL).await;
            } else {
                next_change.wait().await;
            }
        };
        if call.wait(Some(remaining), time_to_check).is_none() {
            return Ok(changes);
        }
        cursor = changes.cursor;
    }
}

/// Returns the changes since a cursor, and a handle that waits for the next change.
fn read_changes(
    call: &Call<'_>,
    cursor: &str,
    confirmations: u32,
) -> Result<(ListPaymentChanges, NextChange), RpcError> {
    let since = Since::parse(cursor).ok_or_else(|| {
        RpcError::invalid_parameter(
            "invalid cursor: expected the cursor of an earlier result, or `now`",
        )
    })?;
    let context = call.wallet_context();
    // Check this before the wallet syncs, because the download may end right after that sync.
    let is_partial = context.peers.is_chain_partial();
    let read = |open: &OpenWallet<'_>, log: &mut ChangeLog| -> Result<_, Error> {
        let (payments, next_cursor) = log.since(&context, open, &since, confirmations)?;
        let mut states = payments.iter().map(|tx| Fate::of(&context, open, tx).state());
        if is_partial && states.any(PaymentState::has_failed) {
            // The failure may only be due to missing blocks, so hold all changes back.
            let cursor = cursor.to_owned();
            return Ok(ListPaymentChanges { payments: Vec::new(), cursor, syncing: true });
        }
        let payments = payments.iter().map(|tx| payment_entry(call, open, tx)).collect();
        Ok(ListPaymentChanges { payments, cursor: next_cursor.to_string(), syncing: false })
    };
    let (changes, next_change) = call.context.wallet.follow(&context, call.wallet, read)?;
    Ok((changes?, next_change))
}

/// Describes a payment as `getpayment` returns it.
fn payment_entry(call: &Call<'_>, open: &OpenWallet<'_>, tx: &WalletTx) -> PaymentEntry {
    let Effect { direction, outputs, amount } = Effect::of(open, tx);
    let context = call.wallet_context();
    let fate = Fate::of(&context, open, tx);
    let received = received_by_address(open, tx)
        .into_iter()
        .map(|(hash, amount)| ReceivedAmount {
            address: call.context.address(hash),
            amount: DecimalAmount(amount),
            label: open.wallet.label(&hash).unwrap_or_default().to_owned(),
        })
        .collect();
    PaymentEntry {
        txid: tx.txid,
        direction,
        addresses: outputs.iter().map(|output| call.context.address(output.hash)).collect(),
        amount: DecimalAmount(amount),
        received,
        fee: tx.fee.map(DecimalAmount),
        time: tx.seen,
        // A conflicted transaction has a negative count, which is reported as 0.
        confirmations: u32::try_from(open.tx_store.confirmations(tx.status)).unwrap_or(0),
        state: fate.state(),
        reason: fate.reason(),
        replaced_by: fate.replaced_by(),
        id: payment_id_of(&context, open, tx).map(str::to_owned),
    }
}
