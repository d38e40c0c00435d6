//! The Esplora endpoints that submit transactions to the mempool: `POST /tx` and
//! `POST /txs/package`.

use std::sync::Arc;

use axum::body::Bytes;
use axum::extract::{Query, Request, State};
use quarry_core::primitives::{Amount, COIN, Decode, Transaction, Txid};
use quarry_http::check_parameters;
use quarry_mempool::{
    Accepted, FeeRate, PackageResult, Policy, RejectClass, RejectError, TxSource, TxSubmission,
};
use serde::Deserialize;
use serde_json::{Map, Number, Value, json};

use super::ApiResult;
use super::json::{json, text};
use crate::error::RequestError;
use crate::site::Site;
use crate::{body, regtest};

/// The query parameters of a broadcast, which are those of `sendrawtransaction`.
#[derive(Debug, Deserialize)]
pub(super) struct Limits {
    /// In coins/kvB; 0 for no limit.
    maxfeerate: Option<String>,
    /// In coins. No transaction can exceed it, because this chain allows no unspendable output.
    maxburnamount: Option<String>,
}

impl Limits {
    /// Checks the parameters, and returns the fee limit in sat/kvB, or `None` for no limit.
    fn max_fee_rate(&self) -> Result<Option<u64>, RequestError> {
        if let Some(text) = &self.maxburnamount {
            parse_coins("maxburnamount", text)?;
        }
        let Some(text) = &self.maxfeerate else {
            return Ok(Some(Policy::DEFAULT_MAX_FEE_RATE));
        };
        let rate = parse_coins("maxfeerate", text)?.units();
        // Such a value is probably in sat/vB, and would turn the limit off.
        if rate >= COIN {
            return Err(RequestError::bad_request(
                "Invalid maxfeerate: fee rates of 1 coin/kvB or more are not accepted. The unit \
                 is coins/kvB, so 10 sat/vB is 0.0001.",
            ));
        }
        Ok((rate > 0).then_some(rate))
    }
}

/// Reads the body of a request, if its sender may broadcast and its parameters are known.
async fn read_body(site: &Site, request: Request) -> Result<Bytes, RequestError> {
    site.config.broadcast.check(&request)?;
    // With a misspelled `maxfeerate`, the node would broadcast a fee above the sender's limit.
    check_parameters(request.uri(), &["maxfeerate", "maxburnamount"])
        .map_err(RequestError::bad_request)?;
    body::read(request).await
}

/// Decodes a hexadecimal transaction, and attaches the fee limit in sat/kvB.
fn decode(digits: &[u8], max_fee_rate: Option<u64>) -> Result<TxSubmission, RequestError> {
    let bytes = hex::decode(digits.trim_ascii()).map_err(|error| {
        RequestError::bad_request(format!("TX decode failed: expected hexadecimal: {error}"))
    })?;
    let tx = Transaction::from_bytes(&bytes)
        .map_err(|error| RequestError::bad_request(format!("TX decode failed: {error}")))?;
    Ok(TxSubmission { tx: Arc::new(tx), max_fee_rate })
}

/// Describes a rejection, starting with Bitcoin Core's reject reason.
fn describe_rejection(error: &RejectError) -> String {
    format!("{}, {error}", error.reject_reason())
}

/// Waits until the transactions `txids` are mined, if automine is on: the regtest mode in which the
/// node mines a block for each new transaction.
fn confirm(site: &Site, txids: &[Txid]) -> Result<(), RequestError> {
    if let Some(tools) = regtest::tools(site) {
        tools.confirm(txids)?;
    }
    Ok(())
}

/// `POST /tx`: submits the hexadecimal transaction in the body, and responds with its ID.
pub(super) async fn transaction(
    State(site): State<Arc<Site>>,
    Query(limits): Query<Limits>,
    request: Request,
) -> ApiResult {
    let body = read_body(&site, request).await?;
    site.blocking(move |site| {
        let submission = decode(&body, limits.max_fee_rate()?)?;
        let mempool = &site.context.mempool;
        let mut results =
            mempool.submit_with_fee_limits_blocking(vec![submission], TxSource::Local);
        match results.pop().unwrap_or(Err(RejectError::Stopped)) {
            Ok(accepted) => {
                confirm(site, &[accepted.txid])?;
                text(accepted.txid)
            }
            Err(error) => Err(match error.class() {
                RejectClass::Stopped => RequestError::unavailable("The node is stopping"),
                _ => RequestError::bad_request(describe_rejection(&error)),
            }),
        }
    })
    .await
}

/// Parses the parameter `name` as coins. Clients print small floating-point numbers as `1e-05`.
pub(super) fn parse_coins(name: &str, text: &str) -> Result<Amount, RequestError> {
    // A float is displayed without an exponent, in the fewest digits that identify it.
    let plain = match text.parse::<f64>() {
        Ok(number) if number.is_normal() && text.contains(['e', 'E']) => number.to_string(),
        Ok(_) | Err(_) => text.to_owned(),
    };
    plain.parse().map_err(|error| RequestError::bad_request(format!("Invalid {name}: {error}")))
}

/// Formats an amount as a JSON number of coins.
pub(super) fn coins(amount: Amount) -> Option<Number> {
    amount.to_decimal_string8().parse().ok()
}

/// `POST /txs/package`: submits a child and its parents, given as a JSON array of hexadecimal
/// transactions. Responds as Bitcoin Core's `submitpackage` does, with fees in coins.
pub(super) async fn package(
    State(site): State<Arc<Site>>,
    Query(limits): Query<Limits>,
    request: Request,
) -> ApiResult {
    let body = read_body(&site, request).await?;
    site.blocking(move |site| {
        let package = decode_package(&body, limits.max_fee_rate()?)?;
        let txids: Vec<Txid> = package.iter().map(|submission| submission.tx.txid()).collect();
        check_package(&package, &txids)?;
        let outcome = site.context.mempool.submit_package_blocking(package);
        confirm(site, &txids)?;
        json(describe_package(&txids, &outcome))
    })
    .await
}

fn decode_package(
    body: &[u8],
    max_fee_rate: Option<u64>,
) -> Result<Vec<TxSubmission>, RequestError> {
    match serde_json::from_slice::<Vec<String>>(body) {
        Ok(list) if (1..=Policy::MAX_PACKAGE_COUNT).contains(&list.len()) => {
            list.iter().map(|digits| decode(digits.as_bytes(), max_fee_rate)).collect()
        }
        Ok(_) | Err(_) => Err(RequestError::bad_request(format!(
            "Expected a JSON array of 1 to {} hexadecimal transactions.",
            Policy::MAX_PACKAGE_COUNT
        ))),
    }
}

/// Fails with 400 unless the package is well formed and consists of a child and its parents.
fn check_package(package: &[TxSubmission], txids: &[Txid]) -> Result<(), RequestError> {
    if !Policy::is_child_with_parents(package, txids) {
        return Err(RequestError::bad_request(
            "package topology disallowed: expected independent parents, followed by their child",
        ));
    }
    if let Some(error) = Policy::package_error(package, txids) {
        return Err(RequestError::bad_request(error));
    }
    Ok(())
}

fn describe_package(txids: &[Txid], outcome: &PackageResult) -> Value {
    let mut results = Map::new();
    for (txid, result) in txids.iter().zip(&outcome.results) {
        let description = match result {
            Ok(accepted) => describe_accepted(accepted, outcome),
            Err(error) => json!({ "txid": txid, "error": describe_rejection(error) }),
        };
        results.insert(txid.to_string(), description);
    }
    let is_success = outcome.results.iter().all(Result::is_ok);
    json!({
        "package_msg": if is_success { "success" } else { "transaction failed" },
        "tx-results": results,
        "replaced-transactions": outcome.replaced,
    })
}

fn describe_accepted(accepted: &Accepted, outcome: &PackageResult) -> Value {
    let Accepted { txid, fee, size, .. } = *accepted;
    let mut fees = json!({ "base": coins(fee) });
    if let Some((rate, includes)) = effective_fee_rate(accepted, outcome) {
        let rate = Amount::from_units(rate.per_kilobyte()).unwrap_or(Amount::MAX);
        fees["effective-feerate"] = json!(coins(rate));
        fees["effective-includes"] = json!(includes);
    }
    json!({ "txid": txid, "vsize": size, "fees": fees })
}

/// Returns the fee rate at which a transaction was accepted, and the transactions that this rate
/// covers. Returns `None` if the transaction was already in the mempool.
fn effective_fee_rate(
    accepted: &Accepted,
    outcome: &PackageResult,
) -> Option<(FeeRate, Vec<Txid>)> {
    let Accepted { txid, fee, size, is_new } = *accepted;
    if let Some(rate) = outcome.rate
        && outcome.accepted_as_package.contains(&txid)
    {
        return Some((rate, outcome.accepted_as_package.clone()));
    }
    is_new.then(|| (FeeRate::new(fee.units().into(), size), vec![txid]))
}
