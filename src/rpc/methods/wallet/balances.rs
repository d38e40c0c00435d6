//! Balances and coin locking.

use quarry_core::primitives::{Amount, OutPoint};
use serde_json::Value;

use super::addresses::address_of;
use super::options::{AVOID_REUSE, INCLUDE_WATCHONLY, check_avoid_reuse};
use crate::error::{RpcError, code};
use crate::json::raw_transaction::outpoint;
use crate::results::{
    BlockId, DecimalAmount, GetBalance, GetBalances, GetWalletBalance, LockedOutputEntry, Success,
    WalletBalances,
};
use crate::schema::method::{
    Call, DefaultValue, Kind, Method, Param, RpcResult, optional, required,
};

pub(crate) const MIN_CONFIRMATIONS: Param = optional(
    "minconf",
    Kind::Integer,
    "Only include amounts with at least this many confirmations",
)
.with_default(DefaultValue::Integer(1));

pub(crate) const GETBALANCE: Method<GetBalance> = Method {
    name: "getbalance",
    params: &[
        optional("dummy", Kind::Text, "Must be \"*\" or omitted"),
        optional(
            "minconf",
            Kind::Integer,
            "Only include coins with at least this many confirmations",
        )
        .with_default(DefaultValue::Integer(0)),
        INCLUDE_WATCHONLY,
        AVOID_REUSE,
    ],
    description: "Returns the spendable balance: mature coins plus the wallet's own unconfirmed \
        change.",
    run: getbalance,
};

pub(crate) const GETBALANCES: Method<GetBalances> = Method {
    name: "getbalances",
    params: &[],
    description: "Returns the wallet's trusted, untrusted pending and immature balances.",
    run: getbalances,
};

pub(crate) const GETWALLETBALANCE: Method<GetWalletBalance> = Method {
    name: "getwalletbalance",
    params: &[optional("address", Kind::Text, "Only count the coins of this wallet address")],
    description: "Quarry: returns the confirmed balance of the wallet, which need not be loaded, \
        with its parts and the amount that a payment can spend.",
    run: getwalletbalance,
};

pub(crate) const LOCKUNSPENT: Method<Success> = Method {
    name: "lockunspent",
    params: &[
        required("unlock", Kind::Boolean, "true to unlock the outputs, false to lock them"),
        optional(
            "transactions",
            Kind::List,
            "The outputs, each as {\"txid\": \"hex\", \"vout\": n} (default when unlocking: all)",
        ),
        optional(
            "persistent",
            Kind::Boolean,
            "Store the lock in the wallet file so that it survives a restart. Unlocking always \
             removes a stored lock",
        )
        .with_default(DefaultValue::Boolean(false)),
    ],
    description: "Locks or unlocks unspent outputs. Locked outputs are excluded from automatic \
        coin selection.",
    run: lockunspent,
};

pub(crate) const LISTLOCKUNSPENT: Method<Vec<LockedOutputEntry>> = Method {
    name: "listlockunspent",
    params: &[],
    description: "Lists the outputs locked with lockunspent.",
    run: listlockunspent,
};

fn getbalance(call: &Call<'_>) -> RpcResult<GetBalance> {
    if call.args.text("dummy").is_some_and(|dummy| dummy != "*") {
        return Err(RpcError::new(
            code::METHOD_DEPRECATED,
            "dummy first argument must be excluded or set to \"*\".",
        ));
    }
    check_avoid_reuse(call)?;
    let min_confirmations: i64 = call.args.integer_or_default("minconf")?;
    call.wallet()?.with_synced(|open| {
        if min_confirmations <= 0 {
            return Ok(GetBalance(DecimalAmount(open.tx_store.balances().trusted)));
        }
        let min_confirmations = u32::try_from(min_confirmations).unwrap_or(u32::MAX);
        Ok(GetBalance(DecimalAmount(open.tx_store.spendable(min_confirmations))))
    })
}

fn getbalances(call: &Call<'_>) -> RpcResult<GetBalances> {
    call.wallet()?.with_synced(|open| {
        let balances = open.tx_store.balances();
        let (hash, height) = open.tx_store.tip();
        Ok(GetBalances {
            mine: WalletBalances {
                trusted: DecimalAmount(balances.trusted),
                untrusted_pending: DecimalAmount(balances.pending),
                immature: DecimalAmount(balances.immature),
                // Bitcoin Core counts the coins that inactive transactions spend in the balances
                // above, and subtracts them here. Quarry's balances already omit those coins, which
                // existing clients rely on, so there is nothing to subtract.
                nonmempool: DecimalAmount(Amount::ZERO),
            },
            lastprocessedblock: BlockId { hash, height },
        })
    })
}

fn getwalletbalance(call: &Call<'_>) -> RpcResult<GetWalletBalance> {
    let address = call.args.text("address").map(|text| address_of(call, text)).transpose()?;
    call.read_wallet(|open| {
        let funds = open.tx_store.funds(address, open.locked_coins);
        Ok(GetWalletBalance {
            balance: DecimalAmount(funds.confirmed),
            spendable: DecimalAmount(funds.spendable),
            immature: DecimalAmount(funds.immature),
            being_spent: DecimalAmount(funds.being_spent),
            reserved: DecimalAmount(funds.reserved),
            locked: DecimalAmount(funds.locked),
            pending: DecimalAmount(funds.pending),
            available: DecimalAmount(funds.available),
            reserved_by: funds.reserved_by.into_iter().collect(),
        })
    })
}

fn lockunspent(call: &Call<'_>) -> RpcResult<Success> {
    let unlock = call.args.required_boolean("unlock")?;
    let outpoints = call.args.list("transactions").map(parse_outpoints).transpose()?;
    let persistent = call.args.boolean_or_default("persistent")?;
    call.wallet()?.with_synced(|open| {
        open.set_coin_locks(outpoints, unlock, persistent)?;
        Ok(Success::TRUE)
    })
}

/// Parses `[{"txid": …, "vout": …}, …]`.
fn parse_outpoints(list: &[Value]) -> Result<Vec<OutPoint>, RpcError> {
    list.iter().map(outpoint).collect()
}

fn listlockunspent(call: &Call<'_>) -> RpcResult<Vec<LockedOutputEntry>> {
    call.wallet()?.with_synced(|open| {
        let describe =
            |outpoint: &OutPoint| LockedOutputEntry { txid: outpoint.txid, vout: outpoint.vout };
        Ok(open.locked_coins.iter().map(describe).collect())
    })
}
