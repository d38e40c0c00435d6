//! The Esplora HTTP API, as defined by `API.md` of Blockstream's Esplora.
//!
//! | Module | Purpose |
//! |---|---|
//! | `view` | consistent reads of the chain, the index and the mempool |
//! | `json` | the transaction format |
//! | `transactions`, `addresses`, `blocks`, `mempool`, `connect` | the `GET` endpoints |
//! | `broadcast`, `faucet` | the `POST` endpoints |

mod addresses;
mod blocks;
mod broadcast;
mod connect;
mod faucet;
mod json;
mod mempool;
mod transactions;
mod view;

use std::sync::Arc;

use axum::routing::{get, post};
use axum::{Extension, Router};

use super::error::RequestError;
use super::site::Site;
use addresses::IdKind;

/// The result of an endpoint.
type ApiResult = Result<axum::response::Response, RequestError>;

/// Returns the routes, relative to `/api`.
pub(super) fn routes() -> Router<Arc<Site>> {
    missing_value_routes()
        .route("/connect", get(connect::connect))
        .route("/faucet", post(faucet::pay))
        .route("/tx", post(broadcast::transaction))
        .route("/txs/package", post(broadcast::package))
        .route("/tx/{txid}", get(transactions::transaction))
        .route("/tx/{txid}/status", get(transactions::status))
        .route("/tx/{txid}/hex", get(transactions::hex))
        .route("/tx/{txid}/raw", get(transactions::raw))
        .route("/tx/{txid}/merkle-proof", get(transactions::merkle_proof))
        .route("/tx/{txid}/merkleblock-proof", get(transactions::merkle_block))
        .route("/tx/{txid}/outspend/{vout}", get(transactions::outspend))
        .route("/tx/{txid}/outspends", get(transactions::outspends))
        .nest("/address", script_routes(IdKind::Address))
        .nest("/scripthash", script_routes(IdKind::ScriptHash))
        .route("/address-prefix/", get(addresses::search_by_prefix))
        .route("/address-prefix/{prefix}", get(addresses::search_by_prefix))
        .route("/block/{hash}", get(blocks::block))
        .route("/block/{hash}/header", get(blocks::header))
        .route("/block/{hash}/status", get(blocks::status))
        .route("/block/{hash}/txs", get(blocks::transactions))
        .route("/block/{hash}/txs/", get(blocks::transactions))
        .route("/block/{hash}/txs/{start}", get(blocks::transactions))
        .route("/block/{hash}/txids", get(blocks::txids))
        .route("/block/{hash}/txid/{index}", get(blocks::txid))
        .route("/block/{hash}/raw", get(blocks::raw))
        .route("/block-height/{height}", get(blocks::hash_at))
        .route("/blocks", get(blocks::list))
        .route("/blocks/", get(blocks::list))
        .route("/blocks/{height}", get(blocks::list))
        .route("/blocks/tip/height", get(blocks::tip_height))
        .route("/blocks/tip/hash", get(blocks::tip_hash))
        .route("/mempool", get(mempool::summary))
        .route("/mempool/txids", get(mempool::txids))
        .route("/mempool/recent", get(mempool::recent))
        .route("/fee-estimates", get(mempool::fee_estimates))
        .fallback(async || {
            RequestError::not_found(
                "Endpoint not found. This is the Esplora API; try /api/blocks/tip/height.",
            )
        })
}

/// Returns the routes that `/address` and `/scripthash` share.
fn script_routes(kind: IdKind) -> Router<Arc<Site>> {
    Router::new()
        .route("/{id}", get(addresses::summary))
        .route("/{id}/txs", get(addresses::transactions))
        .route("/{id}/txs/chain", get(addresses::confirmed_transactions))
        .route("/{id}/txs/chain/", get(addresses::confirmed_transactions))
        .route("/{id}/txs/chain/{last_seen}", get(addresses::confirmed_transactions))
        .route("/{id}/txs/mempool", get(addresses::unconfirmed_transactions))
        .route("/{id}/utxo", get(addresses::utxos))
        .layer(Extension(kind))
}

/// Returns the routes that reject a path whose last segment is required but empty.
///
/// As in electrs, an empty last segment is a parameter without a value: an optional one takes its
/// default, and a required one is invalid.
fn missing_value_routes() -> Router<Arc<Site>> {
    let reject = get(async || {
        RequestError::bad_request("The path ends in a slash, where a value is required.")
    });
    let mut router = Router::new();
    for path in [
        "/tx/",
        "/tx/{txid}/outspend/",
        "/address/",
        "/scripthash/",
        "/block/",
        "/block/{hash}/txid/",
        "/block-height/",
    ] {
        router = router.route(path, reject.clone());
    }
    router
}
