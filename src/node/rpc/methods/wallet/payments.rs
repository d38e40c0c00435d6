//! `listpayments` and `getpayment`: what has become of each payment.

use itertools::Either;
use serde_json::json;

use crate::rpc::results::{DecimalAmount, ListPayments, PaymentEntry, RewardTotals};
use crate::rpc::schema::method::{Call, Kind, Method, RpcResult, optional, required};
use crate::wallet::{Total, WalletTx};
use crate::wallet_service::fate::{Effect, Fate, id_of};
use crate::wallet_service::{Error, OpenWallet, idempotency};

pub(crate) const GETPAYMENT: Method = Method {
    name: "getpayment",
    params: &[required("txid", Kind::Text, "The transaction id")],
    description: "Quarry: returns the state of a payment of the wallet, which need not be loaded. \
        `direction` is sent, received or internal. `state` is confirmed, pending (in the mempool), \
        waiting, dropped, replaced or lost; the last four have a `reason`. If others have added \
        inputs, `amount` is the net amount.",
    result: "{\"txid\": \"hex\", \"direction\": \"str\", \"addresses\": [\"str\", ...], \
        \"amount\": n, \"fee\": n|null, \"time\": n, \"confirmations\": n, \"state\": \"str\", \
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

fn getpayment(call: &Call<'_>) -> RpcResult {
    let txid = call.args.required_txid("txid")?;
    call.read_wallet(|open| {
        let tx = open.tx_store.transaction(&txid);
        Ok(json!(entry(
            call,
            open,
            &*tx.ok_or(Error::UnknownTransaction)?
        )))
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
        let mut payments: Vec<_> = listed
            .take(count)
            .map(|tx| entry(call, open, &tx))
            .collect();
        payments.reverse();
        let omitted = all.saturating_sub(kept.count + lost.count + payments.len());
        let rewards = RewardTotals {
            count: kept.count,
            amount: DecimalAmount(kept.amount()),
            lost_count: lost.count,
            lost_amount: DecimalAmount(lost.amount()),
        };
        Ok(json!(ListPayments {
            payments,
            omitted,
            rewards
        }))
    })
}

fn entry(call: &Call<'_>, open: &OpenWallet<'_>, tx: &WalletTx) -> PaymentEntry {
    let Effect {
        direction,
        outputs,
        amount,
    } = Effect::of(open, tx);
    let context = call.wallet_context();
    let fate = Fate::of(&context, open, tx);
    PaymentEntry {
        txid: tx.txid,
        direction,
        addresses: (outputs.iter().map(|it| call.context.address(it.hash))).collect(),
        amount: DecimalAmount(amount),
        fee: tx.fee.map(DecimalAmount),
        time: tx.seen,
        confirmations: u32::try_from(open.tx_store.confirmations(tx.place)).unwrap_or(0),
        state: fate.state(),
        reason: fate.reason(),
        replaced_by: fate.replaced_by(),
        id: id_of(&context, open, tx).map(str::to_owned),
    }
}
