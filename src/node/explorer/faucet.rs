//! Handles a request for coins, from the form or from `POST /api/faucet`. On regtest the node mines
//! the coins that it gives, and elsewhere its wallet pays.

use std::sync::Arc;

use axum::extract::Request;
use quarry_core::primitives::{Amount, BlockHash, Txid};
use quarry_core::util::input;

use super::error::RequestError;
use super::regtest;
use super::site::Site;
use super::wallet_faucet::{Client, Faucet};
use crate::http;
use crate::miner::Dating;

/// A payment, and on regtest the block that confirms it.
pub(super) struct Paid {
    pub(super) txid: Txid,
    pub(super) block: Option<(BlockHash, u32)>,
}

/// Returns the faucet of `--faucet`, or the error of a node without one.
pub(super) fn configured(site: &Site) -> Result<&Arc<Faucet>, RequestError> {
    site.context.faucet.as_ref().ok_or_else(|| {
        RequestError::not_found(
            "This node has no faucet; start it with --faucet COINS, or with --chain regtest.",
        )
    })
}

/// Fails unless the node has a faucet for the sender of `request`.
pub(super) fn admit(site: &Site, request: &Request) -> Result<Client, RequestError> {
    match regtest::tools(site) {
        Some(_) => site.config.broadcast.check(request)?,
        None => drop(configured(site)?),
    }
    Ok(Client(http::client_ip(request)))
}

pub(super) async fn pay(
    site: &Arc<Site>,
    client: Client,
    address: &str,
    amount: Amount,
) -> Result<Paid, RequestError> {
    let address = site.parse_address(&input::address(address))?;
    if amount == Amount::ZERO {
        let message = "Invalid amount: expected more than 0 coins.";
        return Err(RequestError::bad_request(message));
    }
    if let Some(tools) = regtest::tools(site) {
        let mine = move |_: &Site| {
            // The clock may be a mock time, before which no block may be dated.
            let (txid, block) = tools.faucet(&[address.pubkey_hash()], amount, Dating::StartNow)?;
            let block = Some((block.hash, block.height));
            Ok(Paid { txid, block })
        };
        return site.blocking(mine).await;
    }
    let faucet = Arc::clone(configured(site)?);
    let txid = faucet.pay(client, address, amount).await?;
    Ok(Paid { txid, block: None })
}
