//! `/search?q=`: redirects to the page for a height, block hash, txid or address.

use std::sync::Arc;

use axum::extract::{Query, State};
use axum::response::Redirect;
use serde::Deserialize;

use super::layout::shown;
use crate::explorer::error::RequestError;
use crate::explorer::server::Site;
use crate::keys::Address;
use crate::primitives::{BlockHash, Txid};

/// The `?q=TEXT` query parameter.
#[derive(Debug, Deserialize)]
pub(crate) struct Search {
    #[serde(default)]
    q: String,
}

/// Handles a search. Redirect targets are built from parsed values, never from the raw query text.
pub(crate) async fn search(
    State(site): State<Arc<Site>>,
    Query(Search { q }): Query<Search>,
) -> Result<Redirect, RequestError> {
    let text = q.trim();
    if let Ok(height) = text.parse::<u32>() {
        return Ok(Redirect::to(&format!("/block/{height}")));
    }
    if let Ok(hash) = text.parse::<BlockHash>() {
        let is_block = site.reader().header_info(&hash).is_some();
        let txid = Txid::from_bytes(hash.to_bytes());
        return Ok(Redirect::to(&if is_block {
            format!("/block/{hash}")
        } else {
            format!("/tx/{txid}")
        }));
    }
    match Address::parse(text, site.reader().spec().address_version) {
        Ok(address) => Ok(Redirect::to(&format!("/address/{address}"))),
        Err(_) => Err(RequestError::bad_request(format!(
            "Invalid search '{}': expected a height, block hash, transaction ID or address of this network.",
            shown(text)
        ))),
    }
}
