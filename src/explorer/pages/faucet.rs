//! `/faucet`: a form that requests coins.

use std::sync::Arc;

use axum::extract::{Request, State};
use axum::response::{Html, IntoResponse, Redirect, Response};
use maud::html;
use quarry_core::primitives::{Amount, Txid};
use quarry_core::util::input;
use serde::Deserialize;

use super::layout::{self, card};
use crate::error::RequestError;
use crate::site::Site;
use crate::wallet_faucet::{Client, PAYMENTS_PER_CLIENT};
use crate::{body, faucet, regtest};

#[derive(Debug, Default, Deserialize)]
pub(super) struct Order {
    address: String,
    amount: String,
}

pub(super) async fn form(State(site): State<Arc<Site>>) -> Result<Html<String>, RequestError> {
    let order = Order { amount: faucet::configured(&site)?.cap.to_string(), ..Order::default() };
    render(&site, &order, None)
}

/// Pays, and leads to the transaction, so that a reload does not pay again.
pub(super) async fn submit(
    State(site): State<Arc<Site>>,
    request: Request,
) -> Result<Response, RequestError> {
    faucet::configured(&site)?;
    let client = faucet::admit(&site, &request)?;
    let order = serde_urlencoded::from_bytes(&body::read(request).await?)
        .map_err(|error| RequestError::bad_request(format!("Invalid form: {error}.")))?;
    Ok(match pay(&site, client, &order).await {
        Ok(txid) => Redirect::to(&format!("/tx/{txid}")).into_response(),
        Err(error) => (error.status, render(&site, &order, Some(&error.message))?).into_response(),
    })
}

async fn pay(site: &Arc<Site>, client: Client, order: &Order) -> Result<Txid, RequestError> {
    let amount = input::clean(&order.amount).parse::<Amount>();
    let amount =
        amount.map_err(|error| RequestError::bad_request(format!("Invalid amount: {error}")))?;
    Ok(faucet::pay(site, client, &order.address, amount).await?.txid)
}

fn render(site: &Site, order: &Order, error: Option<&str>) -> Result<Html<String>, RequestError> {
    let cap = faucet::configured(site)?.cap;
    let form = html! {
        @if let Some(error) = error {
            p.notice role="alert" { (input::escape_controls(error)) }
        }
        form.faucet method="post" action="/faucet" {
            label {
                "Your address"
                input.mono name="address" value=(order.address) required autocomplete="off"
                    autocapitalize="off" spellcheck="false";
            }
            label {
                "Coins"
                input type="number" name="amount" value=(order.amount) required min="0" step="any";
            }
            button.button.primary { "Send coins" }
        }
        @if regtest::tools(site).is_none() {
            p.muted {
                "Up to " (cap) " per request, and " (PAYMENTS_PER_CLIENT) " requests per hour. "
                "The next block confirms the payment."
            }
        }
    };
    let body = html! { h1 { "Faucet" } (card("faucet", "Get coins of this network", form)) };
    Ok(layout::page(site, "Faucet", &body))
}
