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

/// The fields of the form, as the user typed them. The amount is in coins.
#[derive(Debug, Default, Deserialize)]
pub(super) struct Order {
    address: String,
    amount: String,
}

/// `GET /faucet`: renders the form, with the largest payment filled in.
pub(super) async fn form(State(site): State<Arc<Site>>) -> Result<Html<String>, RequestError> {
    let cap = faucet::configured(&site)?.cap;
    let order = Order { amount: cap.to_string(), ..Order::default() };
    let error = None;
    render(&site, &order, error)
}

/// `POST /faucet`: pays, and redirects to the transaction, so that a reload does not pay again. If
/// the payment fails, renders the form again with the error.
pub(super) async fn submit(
    State(site): State<Arc<Site>>,
    request: Request,
) -> Result<Response, RequestError> {
    faucet::configured(&site)?;
    let client = faucet::admit(&site, &request)?;
    let body = body::read(request).await?;
    let order = serde_urlencoded::from_bytes(&body)
        .map_err(|error| RequestError::bad_request(format!("Invalid form: {error}.")))?;
    match pay(&site, client, &order).await {
        Ok(txid) => Ok(Redirect::to(&format!("/tx/{txid}")).into_response()),
        Err(error) => {
            let page = render(&site, &order, Some(&error.message))?;
            Ok((error.status, page).into_response())
        }
    }
}

async fn pay(site: &Arc<Site>, client: Client, order: &Order) -> Result<Txid, RequestError> {
    let amount = input::clean(&order.amount)
        .parse::<Amount>()
        .map_err(|error| RequestError::bad_request(format!("Invalid amount: {error}")))?;
    let paid = faucet::pay(site, client, &order.address, amount).await?;
    Ok(paid.txid)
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
