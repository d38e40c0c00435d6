//! Connects the explorer's faucet to the default wallet.

use std::sync::Arc;

use quarry_core::keys::Address;
use quarry_core::primitives::Amount;
use serde_json::json;
use tokio::runtime::Handle;

use crate::explorer::{Faucet, Unpaid};
use crate::http::Permit;
use crate::rpc::{self, RpcContext, code};

/// Returns a faucet that pays up to `cap` with `sendtoaddress`, so every rule of a payment applies.
pub(super) fn start(context: Arc<RpcContext>, cap: Amount) -> Faucet {
    let pay = move |permit: &Permit, address: Address, amount: Amount| {
        let params = json!([address.to_string(), amount.to_decimal_string8()]);
        let runtime = Handle::current();
        let call = |method, params| rpc::call(&context, &runtime, permit, "", method, params);
        let has_coins = || {
            let balance = call("getbalance", json!([])).ok();
            balance.and_then(|it| it.to_string().parse().ok()) > Some(amount)
        };
        let txid = call("sendtoaddress", params).map_err(|error| match error.code {
            code::WALLET_INSUFFICIENT_FUNDS if has_coins() => Unpaid::Unconfirmed,
            code::WALLET_INSUFFICIENT_FUNDS | code::WALLET_NOT_FOUND => Unpaid::Empty,
            code::CLIENT_NOT_CONNECTED | code::CLIENT_IN_INITIAL_DOWNLOAD => Unpaid::Behind,
            _ => Unpaid::Failed(error.to_string()),
        })?;
        serde_json::from_value(txid).map_err(|error| Unpaid::Failed(error.to_string()))
    };
    Faucet::new(cap, Box::new(pay))
}
