//! `listpayments`, `getpayment` and `listpaymentchanges`: what has become of each payment.

use std::time::{Duration, Instant};

use itertools::Either;
use quarry_wallet::service::fate::{
    ChangeLog, Effect, Fate, PaymentState, Since, id_of, received_by_address,
};
use quarry_wallet::service::{Error, NextChange, OpenWallet, idempotency};
use quarry_wallet::{Total, WalletTx};
use serde_json::json;
use tokio::time::sleep;

use crate::error::RpcError;
use crate::results::{
    DecimalAmount, ListPaymentChanges, ListPayments, PaymentEntry, ReceivedAmount, RewardTotals,
};
use crate::schema::method::{Call, Kind, Method, RpcResult, optional, required};

/// The longest wait for a change, in seconds, so that a vanished client cannot hold a connection forever.
const MAX_WAIT: u64 = 600;
/// The end of a download wakes no client, so a held change is checked at this interval.
const SYNC_CHECK_INTERVAL: Duration = Duration::from_millis(250);

pub(crate) const GETPAYMENT: Method = Method {
    name: "getpayment",
    params: &[required("txid", Kind::Text, "The transaction id")],
    description: "Quarry: returns the state of a payment of the wallet, which need not be loaded. \
        `direction` is sent, received or internal. `state` is confirmed, pending (in the mempool), \
        waiting, dropped, replaced or lost; the last four have a `reason`. If others have added \
        inputs, `amount` is the net amount. Whatever the direction, `received` has each address of \
        the wallet that the transaction pays, apart from change.",
    result: "{\"txid\": \"hex\", \"direction\": \"str\", \"addresses\": [\"str\", ...], \
        \"amount\": n, \"received\": [{\"address\": \"str\", \"amount\": n, \"label\": \"str\"}, ...], \
        \"fee\": n|null, \"time\": n, \"confirmations\": n, \"state\": \"str\", \
        \"reason\": \"str\"|null, \"replaced_by\"?: \"hex\", \"id\"?: \"str\"} (object)",
    run: getpayment,
};

pub(crate) const LISTPAYMENTS: Method = Method {
    name: "listpayments",
    params: &[
        optional("count", Kind::Integer, "The number of payments").with_default("20"),
        optional(
            "id",
            Kind::Text,
            "List only the payment with this idempotency key, or its fee bump, and no rewards",
        ),
    ],
    description: "Quarry: returns the latest payments of the wallet, which need not be loaded, \
        oldest first and as getpayment describes them. It also sums up the block rewards; the lost \
        ones are those that the active chain does not have.",
    result: "{\"payments\": [{...}, ...], \"omitted\": n, \"rewards\": {\"count\": n, \
        \"amount\": n, \"lost_count\": n, \"lost_amount\": n}} (object)",
    run: listpayments,
};

pub(crate) const LISTPAYMENTCHANGES: Method = Method {
    name: "listpaymentchanges",
    params: &[
        optional(
            "cursor",
            Kind::Text,
            "The cursor of an earlier result, or `now`. Without one, every payment counts as changed",
        ),
        optional(
            "confirmations",
            Kind::Integer,
            "Each block changes a confirmed payment until it has this many confirmations",
        )
        .with_default("1"),
        optional("wait", Kind::Integer, "Seconds to wait for a change, from 0 to 600")
            .with_default("20"),
    ],
    description: "Quarry: waits until payments of the wallet, which need not be loaded, have changed \
        since the cursor. Returns them as getpayment describes them now, with the cursor for the next \
        call. A cursor outlasts restarts and reorgs, after which a payment may be listed again. \
        `syncing` means that a payment seems to have failed, and that all changes are held back until the \
        node has its peers' blocks. The call fails while the wallet cannot save a change.",
    result: "{\"payments\": [{...}, ...], \"cursor\": \"str\", \"syncing\": true|false} (object)",
    run: listpaymentchanges,
};

fn getpayment(call: &Call<'_>) -> RpcResult {
    let txid = call.args.required_txid("txid")?;
    call.read_wallet(|open| {
        let tx = open.tx_store.transaction(&txid);
        Ok(json!(entry(call, open, &*tx.ok_or(Error::UnknownTransaction)?)))
    })
}

fn listpayments(call: &Call<'_>) -> RpcResult {
    let count: usize = call.args.integer("count")?.unwrap_or(20);
    call.read_wallet(|open| {
        let store = &*open.tx_store;
        let (listed, all, [kept, lost]) = match call.args.text("id") {
            Some(id) => {
                let found = idempotency::find(&call.wallet_context(), open, id).into_iter();
                let all = found.len();
                (Either::Left(found), all, [Total::default(); 2])
            }
            None => (
                Either::Right(store.newest_payments()),
                store.transaction_count(),
                store.reward_totals(),
            ),
        };
        let mut payments: Vec<_> = listed.take(count).map(|tx| entry(call, open, &tx)).collect();
        payments.reverse();
        let omitted = all.saturating_sub(kept.count + lost.count + payments.len());
        let rewards = RewardTotals {
            count: kept.count,
            amount: DecimalAmount(kept.amount()),
            lost_count: lost.count,
            lost_amount: DecimalAmount(lost.amount()),
        };
        Ok(json!(ListPayments { payments, omitted, rewards }))
    })
}

fn listpaymentchanges(call: &Call<'_>) -> RpcResult {
    let cursor = call.args.text("cursor").unwrap_or_default();
    let confirmations: u32 = call.args.integer("confirmations")?.unwrap_or(1);
    let wait: u64 = call.args.integer("wait")?.unwrap_or(20);
    if confirmations == 0 {
        return Err(RpcError::invalid_parameter("confirmations must be at least 1"));
    }
    if wait > MAX_WAIT {
        return Err(RpcError::invalid_parameter(format!(
            "wait must be at most {MAX_WAIT} seconds"
        )));
    }
    let deadline = Instant::now() + Duration::from_secs(wait);
    let poll = || {
        let mut cursor = cursor.to_owned();
        loop {
            let (found, changed) = changes(call, &cursor, confirmations)?;
            let left = deadline.saturating_duration_since(Instant::now());
            let has_changed = async {
                match found.syncing {
                    true => sleep(SYNC_CHECK_INTERVAL).await,
                    false => changed.wait().await,
                }
            };
            if !found.payments.is_empty()
                || left.is_zero()
                || cursor.trim() == "now"
                || call.wait(Some(left), has_changed).is_none()
            {
                return call.typed_result(&found);
            }
            cursor = found.cursor;
        }
    };
    // A long poll has no permit while it reads either, because a rescan may hold the wallet for minutes.
    if wait == 0 { poll() } else { call.long_poll(poll)? }
}

/// Returns the changes since a cursor, and the means to wait for more.
fn changes(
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
    // The download may end between the sync of the wallet and a later check.
    let is_partial = context.peers.is_chain_partial();
    let read = |open: &OpenWallet<'_>, log: &mut ChangeLog| -> Result<_, Error> {
        let (payments, next) = log.since(&context, open, &since, confirmations)?;
        let mut states = payments.iter().map(|tx| Fate::of(&context, open, tx).state());
        let syncing = is_partial && states.any(PaymentState::has_failed);
        let (payments, cursor) = match syncing {
            true => (Vec::new(), cursor.to_owned()),
            false => (payments, next.to_string()),
        };
        let payments = payments.iter().map(|tx| entry(call, open, tx)).collect();
        Ok(ListPaymentChanges { payments, cursor, syncing })
    };
    let (found, changed) = call.context.wallet.follow(&context, call.wallet, read)?;
    Ok((found?, changed))
}

fn entry(call: &Call<'_>, open: &OpenWallet<'_>, tx: &WalletTx) -> PaymentEntry {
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
        addresses: (outputs.iter().map(|it| call.context.address(it.hash))).collect(),
        amount: DecimalAmount(amount),
        received,
        fee: tx.fee.map(DecimalAmount),
        time: tx.seen,
        confirmations: u32::try_from(open.tx_store.confirmations(tx.place)).unwrap_or(0),
        state: fate.state(),
        reason: fate.reason(),
        replaced_by: fate.replaced_by(),
        id: id_of(&context, open, tx).map(str::to_owned),
    }
}
