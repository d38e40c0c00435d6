//! Handles a request for coins, from the form or from `POST /api/faucet`. On regtest the node mines
//! the coins that it gives, and elsewhere its wallet pays.

use std::sync::Arc;

use axum::extract::Request;
use axum::http::StatusCode;
use quarry_core::primitives::{Amount, BlockHash, Txid};
use quarry_core::util::input;
use quarry_miner::Dating;

use super::error::RequestError;
use super::site::Site;
use super::wallet_faucet::{Client, Faucet};
use super::{access, regtest};

/// A payment, and on regtest the block that confirms it.
pub(super) struct Paid {
    pub(super) txid: Txid,
    /// The hash and the height of the block.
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

/// Identifies the sender of `request`. Fails unless the node has a faucet that the sender may use.
pub(super) fn admit(site: &Site, request: &Request) -> Result<Client, RequestError> {
    if regtest::tools(site).is_some() {
        site.config.broadcast.check(request)?;
    } else {
        configured(site)?;
        // Unlike a broadcast, this gives coins away, so `--esplora-broadcast all` does not allow it.
        if access::is_from_unnamed_origin(request) {
            let message = "This page may not use the faucet; name its origin with --esplora-cors \
                to allow that.";
            return Err(RequestError::new(StatusCode::FORBIDDEN, message));
        }
    }
    Ok(Client(quarry_http::client_ip(request)))
}

/// Pays `amount` to `address`, as the user typed it. `client` must come from `admit`.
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
            // Date the blocks from the current time on. That may be a mock time, and no block may
            // precede it.
            let (txid, block) = tools.faucet(&[address.pubkey_hash()], amount, Dating::StartNow)?;
            Ok(Paid { txid, block: Some((block.hash, block.height)) })
        };
        return site.blocking(mine).await;
    }
    let faucet = Arc::clone(configured(site)?);
    let txid = faucet.pay(client, address.pubkey_hash(), amount).await?;
    Ok(Paid { txid, block: None })
}
