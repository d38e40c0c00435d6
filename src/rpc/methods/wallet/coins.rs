//! What the wallet has, and what its addresses were paid.

use serde_json::json;

use super::imports::outpoints;
use super::options::{AVOID_REUSE, INCLUDE_WATCHONLY, check_avoid_reuse};
use crate::primitives::OutPoint;
use crate::rpc::amount::amount;
use crate::rpc::error::{RpcError, code};
use crate::rpc::method::{Answer, Call, Kind, Method, Param, optional, required};

pub(super) const MIN_CONFIRMATIONS: Param = optional(
    "minconf",
    Kind::Integer,
    "Only what has at least so many confirmations (default 1)",
);
pub(super) const GETBALANCE: Method = Method {
    name: "getbalance",
    params: &[
        optional("dummy", Kind::Text, "Must be \"*\" or left out"),
        optional(
            "minconf",
            Kind::Integer,
            "Only coins with at least so many confirmations (default 0)",
        ),
        INCLUDE_WATCHONLY,
        AVOID_REUSE,
    ],
    about: "What the wallet can spend: mature coins and its own unconfirmed change.",
    result: "n (numeric) the amount in coins",
    run: getbalance,
};

pub(super) const GETBALANCES: Method = Method {
    name: "getbalances",
    params: &[],
    about: "What the wallet has: what it can spend, unconfirmed money from others, and mined coins that are not old enough.",
    result: "{\"mine\": {\"trusted\": n, \"untrusted_pending\": n, \"immature\": n}, \"lastprocessedblock\": {\"hash\": \"hex\", \"height\": n}} (object)",
    run: getbalances,
};

pub(super) const LOCKUNSPENT: Method = Method {
    name: "lockunspent",
    params: &[
        required(
            "unlock",
            Kind::Boolean,
            "false to keep coins back, true to let payments use them again",
        ),
        optional(
            "transactions",
            Kind::List,
            "The coins, {\"txid\": \"hex\", \"vout\": n} each (default with true: all)",
        ),
        optional(
            "persistent",
            Kind::Boolean,
            "Whether the wallet's file notes it, so that it holds when the node starts again; coins that are let go are never noted",
        )
        .or("false"),
    ],
    about: "Keeps coins back from payments that choose their coins themselves.",
    result: "true (boolean)",
    run: lockunspent,
};

pub(super) const LISTLOCKUNSPENT: Method = Method {
    name: "listlockunspent",
    params: &[],
    about: "The coins that are kept back.",
    result: "[{\"txid\": \"hex\", \"vout\": n}, ...] (array)",
    run: listlockunspent,
};

fn getbalance(call: &Call<'_>) -> Answer {
    if call.args.text("dummy").is_some_and(|dummy| dummy != "*") {
        return Err(RpcError::new(
            code::METHOD_DEPRECATED,
            "dummy first argument must be excluded or set to \"*\".",
        ));
    }
    check_avoid_reuse(call)?;
    let minimum: i64 = call.args.integer("minconf")?.unwrap_or(0);
    call.wallet()?.with(call.context, |open| {
        if minimum <= 0 {
            return Ok(amount(open.book.balances().trusted));
        }
        let minimum = u32::try_from(minimum).unwrap_or(u32::MAX);
        Ok(amount(open.book.spendable(minimum)))
    })
}

fn getbalances(call: &Call<'_>) -> Answer {
    call.wallet()?.with(call.context, |open| {
        let sums = open.book.balances();
        let (hash, height) = open.book.tip();
        Ok(json!({
            "mine": {
                "trusted": amount(sums.trusted),
                "untrusted_pending": amount(sums.pending),
                "immature": amount(sums.immature),
            },
            "lastprocessedblock": { "hash": hash, "height": height },
        }))
    })
}

fn lockunspent(call: &Call<'_>) -> Answer {
    let unlock = call.args.boolean("unlock").unwrap_or(false);
    let points = call.args.list("transactions").map(outpoints).transpose()?;
    let persistent = call.args.boolean("persistent").unwrap_or(false);
    let chain = call.context.spec().chain_id();
    call.wallet()?.with(call.context, |open| {
        let Some(points) = points else {
            if unlock {
                open.wallet.let_go(&chain, None)?;
                open.kept_back.clear();
            }
            return Ok(json!(true));
        };
        let wrong = RpcError::invalid_parameter;
        for point in &points {
            if open.book.place(&point.txid).is_none() {
                return Err(wrong("Invalid parameter, unknown transaction"));
            }
            if open.book.output(point).is_none() {
                return Err(wrong("Invalid parameter, vout index out of bounds"));
            }
            if open.book.coin(point).is_none() {
                return Err(wrong("Invalid parameter, expected unspent output"));
            }
            match (unlock, open.kept_back.contains(point)) {
                (true, false) => return Err(wrong("Invalid parameter, expected locked output")),
                (false, true) if !persistent => {
                    return Err(wrong("Invalid parameter, output already locked"));
                }
                (true, true) | (false, true | false) => {}
            }
        }
        match (unlock, persistent) {
            (true, _) => open.wallet.let_go(&chain, Some(&points))?,
            (false, true) => open.wallet.keep_back(chain, &points)?,
            (false, false) => {}
        }
        for point in points {
            match unlock {
                true => open.kept_back.remove(&point),
                false => open.kept_back.insert(point),
            };
        }
        Ok(json!(true))
    })
}

fn listlockunspent(call: &Call<'_>) -> Answer {
    call.wallet()?.with(call.context, |open| {
        let show = |point: &OutPoint| json!({ "txid": point.txid, "vout": point.vout });
        Ok(open.kept_back.iter().map(show).collect())
    })
}
