//! `POST /faucet`, with the request and the response of Nigiri's faucet.

use std::sync::Arc;

use axum::extract::{Request, State};
use quarry_core::keys::Address;
use quarry_core::primitives::Amount;
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::{Value, json};

use super::ApiResult;
use super::broadcast::{body, coins, parse_coins};
use super::json::json;
use crate::explorer::error::RequestError;
use crate::explorer::regtest;
use crate::explorer::site::Site;
use crate::miner::Dating;

/// Unknown keys are rejected, because a misspelt `amount` would pay the default.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Payment {
    address: String,
    /// In coins, as a number or a string.
    #[serde(default)]
    amount: Value,
    /// Nigiri reads this key only on Liquid.
    #[serde(default, rename = "asset")]
    _asset: IgnoredAny,
}

impl Payment {
    fn amount(&self) -> Result<Amount, RequestError> {
        let amount = match &self.amount {
            Value::Null => parse_coins("amount", "1"),
            Value::String(text) => parse_coins("amount", text),
            other => parse_coins("amount", &other.to_string()),
        }?;
        if amount == Amount::ZERO {
            return Err(RequestError::bad_request(
                "Invalid amount: expected more than 0 coins.",
            ));
        }
        Ok(amount)
    }
}

pub(super) async fn pay(State(site): State<Arc<Site>>, request: Request) -> ApiResult {
    let body = body(&site, request).await?;
    site.blocking(move |site| {
        let tools = regtest::tools(site).ok_or_else(|| {
            RequestError::not_found(
                "The faucet works only on regtest; start the node with --chain regtest.",
            )
        })?;
        let payment: Payment = serde_json::from_slice(&body).map_err(|error| {
            RequestError::bad_request(format!(
                r#"Expected JSON such as {{"address": "ADDRESS", "amount": 0.5}}: {error}."#
            ))
        })?;
        let address = Address::parse(&payment.address, site.reader().spec().address_version)
            .map_err(|error| RequestError::bad_request(format!("{error}.")))?;
        let amount = payment.amount()?;
        // The clock may be a mock time, before which no block may be dated.
        let (txid, block) = tools.faucet(&[address.pubkey_hash()], amount, Dating::StartNow)?;
        // Nigiri's clients read `txId`. The other keys are those of the RPC method.
        json(json!({
            "txId": txid, "txid": txid, "vout": 0, "amount": coins(amount),
            "blockhash": block.hash, "height": block.height,
        }))
    })
    .await
}
