//! `POST /faucet`. The request and the response are those of the faucet of Nigiri, a regtest
//! toolkit, so that clients written for Nigiri work unchanged.

use std::sync::Arc;

use axum::extract::{Request, State};
use quarry_core::primitives::Amount;
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::{Value, json};

use super::ApiResult;
use super::broadcast::{coins, parse_coins};
use super::json::json;
use crate::body;
use crate::error::RequestError;
use crate::faucet::{self, Paid};
use crate::site::Site;

/// The request body. Unknown keys are rejected, because a misspelt `amount` would otherwise pay the
/// default amount.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Payment {
    address: String,
    /// In coins, as a number or a string.
    #[serde(default)]
    amount: Value,
    /// Accepted and ignored. Nigiri uses this key only on the Liquid sidechain.
    #[serde(default, rename = "asset")]
    _asset: IgnoredAny,
}

impl Payment {
    /// Returns the requested amount, which is one coin by default.
    fn amount(&self) -> Result<Amount, RequestError> {
        match &self.amount {
            Value::Null => parse_coins("amount", "1"),
            Value::String(text) => parse_coins("amount", text),
            other => parse_coins("amount", &other.to_string()),
        }
    }
}

/// `POST /faucet`: pays an address. On regtest, the response also names the confirming block.
pub(super) async fn pay(State(site): State<Arc<Site>>, request: Request) -> ApiResult {
    let client = faucet::admit(&site, &request)?;
    let body = body::read(request).await?;
    let payment: Payment = serde_json::from_slice(&body).map_err(|error| {
        RequestError::bad_request(format!(
            r#"Expected JSON such as {{"address": "ADDRESS", "amount": 0.5}}: {error}."#
        ))
    })?;
    let amount = payment.amount()?;
    let Paid { txid, block } = faucet::pay(&site, client, &payment.address, amount).await?;
    // Nigiri's clients read `txId`. The other keys are those of the RPC method.
    json(match block {
        Some((hash, height)) => json!({
            "txId": txid, "txid": txid, "vout": 0, "amount": coins(amount),
            "blockhash": hash, "height": height,
        }),
        None => json!({ "txId": txid, "txid": txid, "amount": coins(amount) }),
    })
}
