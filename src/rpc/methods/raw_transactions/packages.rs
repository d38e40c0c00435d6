//! Package methods: `testmempoolaccept` and `submitpackage`.

use std::sync::Arc;

use quarry_core::primitives::{Amount, Decode, Transaction, Txid};
use quarry_core::util::input::excerpt;
use quarry_mempool::{Accepted, FeeRate, PackageResult, Policy, RejectError, TxSubmission};
use serde_json::{Map, Value, json};

use super::relay::{MAX_BURN_AMOUNT, MAX_FEE_RATE, max_fee_rate};
use crate::error::{RpcError, code};
use crate::json::amount::{amount, capped_amount};
use crate::results::{DecimalAmount, EffectiveFees, MempoolAcceptEntry};
use crate::schema::method::{Call, Kind, Method, RpcResult, required};

pub(crate) static METHODS: &[Method] = &[
    Method {
        name: "submitpackage",
        params: &[
            required(
                "package",
                Kind::List,
                "Hex-encoded signed transactions: the unconfirmed parents, followed by their child",
            ),
            MAX_FEE_RATE,
            MAX_BURN_AMOUNT,
        ],
        description: "Submits a child and its parents to the mempool. Parents below the minimum \
            fee rate are accepted if the child pays for them.",
        result: "{\"package_msg\": \"str\", \"tx-results\": {\"<txid>\": {\"txid\": \"hex\", \
            \"vsize\"?: n, \"fees\"?: {...}, \"error\"?: \"str\"}, ...}, \
            \"replaced-transactions\": [\"txid\", ...]} (object)",
        run: submitpackage,
    },
    Method {
        name: "testmempoolaccept",
        params: &[
            required(
                "rawtxs",
                Kind::List,
                "Hex-encoded signed transactions, parents before children",
            ),
            MAX_FEE_RATE,
        ],
        description: "Tests whether the mempool would accept the transactions, without submitting \
            them. Each may spend outputs of earlier ones.",
        result: "[{\"txid\": \"hex\", \"wtxid\": \"hex\", \"allowed\"?: true|false, \"vsize\"?: n, \
            \"fees\"?: {...}, \"reject-reason\"?: \"str\", \"reject-details\"?: \"str\", \
            \"package-error\"?: \"str\"}, ...] (array)",
        run: testmempoolaccept,
    },
];

fn testmempoolaccept(call: &Call<'_>) -> RpcResult {
    let submissions = parse_submissions(call, "rawtxs")?;
    let txids: Vec<Txid> = submissions.iter().map(|submission| submission.tx.txid()).collect();
    if let Some(error) = Policy::package_error(&submissions, &txids) {
        let entries: Vec<MempoolAcceptEntry> = txids
            .iter()
            .map(|txid| MempoolAcceptEntry {
                package_error: Some(error.to_owned()),
                ..MempoolAcceptEntry::untested(*txid)
            })
            .collect();
        return Ok(json!(entries));
    }

    let responses = call.context.mempool.test_accept_blocking(submissions);
    let mut entries = Vec::new();
    let mut has_rejection = false;
    for (txid, response) in txids.into_iter().zip(responses) {
        // As in Bitcoin Core, transactions after a rejected one get no result, as they may depend
        // on it.
        if has_rejection {
            entries.push(MempoolAcceptEntry::untested(txid));
        } else {
            entries.push(acceptance(txid, &response));
            has_rejection = response.is_err();
        }
    }
    Ok(json!(entries))
}

/// The entry of `testmempoolaccept` for a transaction that the mempool has tested.
fn acceptance(txid: Txid, response: &Result<Accepted, RejectError>) -> MempoolAcceptEntry {
    let mut entry = MempoolAcceptEntry::untested(txid);
    entry.allowed = Some(response.is_ok());
    match response {
        Ok(accepted) => {
            entry.vsize = Some(accepted.size);
            entry.fees = Some(individual_fees(txid, accepted));
        }
        Err(error) => {
            let reason = error.reject_reason();
            entry.reject_reason = Some(reason.to_owned());
            if !matches!(error, RejectError::MissingInputs { .. }) {
                entry.reject_details = Some(format!("{reason}, {error}"));
            }
        }
    }
    entry
}

/// The fees of a transaction that was accepted at the combined `rate` of the transactions
/// `included`.
fn effective_fees(base: Amount, rate: FeeRate, included: &[Txid]) -> EffectiveFees {
    EffectiveFees {
        base: DecimalAmount(base),
        effective_feerate: DecimalAmount(capped_amount(rate.per_kilobyte())),
        effective_includes: included.to_vec(),
    }
}

/// The fees of a transaction that was accepted at its own fee rate.
fn individual_fees(txid: Txid, accepted: &Accepted) -> EffectiveFees {
    let rate = FeeRate::new(accepted.fee.units().into(), accepted.size);
    effective_fees(accepted.fee, rate, &[txid])
}

fn submitpackage(call: &Call<'_>) -> RpcResult {
    // The amount has no effect, but must be valid.
    call.args.amount(MAX_BURN_AMOUNT.name)?;
    let submissions = parse_submissions(call, "package")?;
    let txids: Vec<Txid> = submissions.iter().map(|submission| submission.tx.txid()).collect();
    if !Policy::is_child_with_parents(&submissions, &txids) {
        return Err(RpcError::new(
            code::VERIFY_ERROR,
            "package topology disallowed. not child-with-parents or parents depend on each other.",
        ));
    }
    if let Some(error) = Policy::package_error(&submissions, &txids) {
        let entry = |txid: &Txid| {
            let entry = json!({ "txid": txid, "error": "package-not-validated" });
            (txid.to_string(), entry)
        };
        let entries: Map<String, Value> = txids.iter().map(entry).collect();
        return Ok(
            json!({ "package_msg": error, "tx-results": entries, "replaced-transactions": [] }),
        );
    }

    let outcome = call.context.mempool.submit_package_blocking(submissions);
    let message =
        if outcome.results.iter().all(Result::is_ok) { "success" } else { "transaction failed" };
    let entries: Map<String, Value> = txids
        .iter()
        .zip(&outcome.results)
        .map(|(txid, response)| (txid.to_string(), package_entry(txid, response, &outcome)))
        .collect();
    Ok(json!({
        "package_msg": message,
        "tx-results": entries,
        "replaced-transactions": outcome.replaced,
    }))
}

/// One transaction's entry in the `tx-results` of `submitpackage`.
fn package_entry(
    txid: &Txid,
    response: &Result<Accepted, RejectError>,
    outcome: &PackageResult,
) -> Value {
    let accepted = match response {
        Ok(accepted) => accepted,
        Err(error) => {
            let error = format!("{}, {error}", error.reject_reason());
            return json!({ "txid": txid, "error": error });
        }
    };
    let fees = match outcome.rate {
        Some(rate) if outcome.accepted_as_package.contains(txid) => {
            json!(effective_fees(accepted.fee, rate, &outcome.accepted_as_package))
        }
        Some(_) | None if accepted.is_new => json!(individual_fees(*txid, accepted)),
        // For a transaction that was already in the mempool, Bitcoin Core reports only the base
        // fee.
        Some(_) | None => json!({ "base": amount(accepted.fee) }),
    };
    json!({ "txid": txid, "vsize": accepted.size, "fees": fees })
}

/// Decodes the transactions in the argument `name` and pairs each with `maxfeerate`.
fn parse_submissions(call: &Call<'_>, name: &str) -> Result<Vec<TxSubmission>, RpcError> {
    let max_fee_rate = max_fee_rate(call)?;
    let list = call.args.list(name).unwrap_or_default();
    if list.is_empty() || list.len() > Policy::MAX_PACKAGE_COUNT {
        return Err(RpcError::invalid_parameter(format!(
            "Array must contain between 1 and {} transactions.",
            Policy::MAX_PACKAGE_COUNT
        )));
    }

    let mut submissions = Vec::with_capacity(list.len());
    for value in list {
        let Some(text) = value.as_str() else {
            let message = format!("{name}: each transaction must be a hex string");
            return Err(RpcError::wrong_type(message));
        };
        submissions.push(TxSubmission { tx: Arc::new(decode_transaction(text)?), max_fee_rate });
    }
    Ok(submissions)
}

fn decode_transaction(text: &str) -> Result<Transaction, RpcError> {
    let failed = || {
        let quoted = excerpt(text);
        let message =
            format!("TX decode failed: {quoted} Make sure the tx has at least one input.");
        RpcError::new(code::DESERIALIZATION_ERROR, message)
    };
    let bytes = hex::decode(text.trim()).map_err(|_| failed())?;
    Transaction::from_bytes(&bytes).map_err(|_| failed())
}
