//! Package methods: `testmempoolaccept` and `submitpackage`.

use std::sync::Arc;

use itertools::Itertools;
use quarry_core::primitives::{Amount, Decode, Transaction, Txid};
use quarry_core::util::input::excerpt;
use quarry_mempool::{Accepted, FeeRate, PackageResult, Policy, RejectError, TxSubmission};

use super::relay::{MAX_BURN_AMOUNT, MAX_FEE_RATE, max_fee_rate};
use crate::error::{RpcError, code};
use crate::json::amount::capped_amount;
use crate::results::{
    BaseFee, DecimalAmount, EffectiveFees, MempoolAcceptEntry, PackageEntry, PackageFees,
    SubmitPackage,
};
use crate::schema::method::{AnyMethod, Call, Kind, Method, RpcResult, required};

pub(crate) static METHODS: &[&AnyMethod] = &[&SUBMITPACKAGE, &TESTMEMPOOLACCEPT];

pub(crate) const SUBMITPACKAGE: Method<SubmitPackage> = Method {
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
    run: submitpackage,
};

pub(crate) const TESTMEMPOOLACCEPT: Method<Vec<MempoolAcceptEntry>> = Method {
    name: "testmempoolaccept",
    params: &[
        required("rawtxs", Kind::List, "Hex-encoded signed transactions, parents before children"),
        MAX_FEE_RATE,
    ],
    description: "Tests whether the mempool would accept the transactions, without submitting \
        them. Each may spend outputs of earlier ones.",
    run: testmempoolaccept,
};

fn testmempoolaccept(call: &Call<'_>) -> RpcResult<Vec<MempoolAcceptEntry>> {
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
        return Ok(entries);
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
    Ok(entries)
}

/// The entry of `testmempoolaccept` for a transaction that the mempool has tested.
fn acceptance(txid: Txid, response: &Result<Accepted, RejectError>) -> MempoolAcceptEntry {
    let mut entry = MempoolAcceptEntry::untested(txid);
    entry.allowed = Some(response.is_ok());
    match response {
        Ok(accepted) => {
            entry.vsize = Some(accepted.size);
            entry.vsize_bip141 = entry.vsize;
            entry.vsize_adjusted = entry.vsize;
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

fn submitpackage(call: &Call<'_>) -> RpcResult<SubmitPackage> {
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
        let entry = |txid| (txid, PackageEntry::rejected(txid, "package-not-validated".to_owned()));
        return Ok(SubmitPackage {
            package_msg: error,
            // The error may be that the package contains a transaction twice.
            tx_results: txids.into_iter().unique().map(entry).collect(),
            replaced_transactions: Vec::new(),
        });
    }

    let outcome = call.context.mempool.submit_package_blocking(submissions);
    let message =
        if outcome.results.iter().all(Result::is_ok) { "success" } else { "transaction failed" };
    let tx_results = txids
        .iter()
        .zip(&outcome.results)
        .map(|(txid, response)| (*txid, package_entry(txid, response, &outcome)))
        .collect();
    Ok(SubmitPackage { package_msg: message, tx_results, replaced_transactions: outcome.replaced })
}

/// One transaction's entry in the `tx-results` of `submitpackage`.
fn package_entry(
    txid: &Txid,
    response: &Result<Accepted, RejectError>,
    outcome: &PackageResult,
) -> PackageEntry {
    let accepted = match response {
        Ok(accepted) => accepted,
        Err(error) => {
            let error = format!("{}, {error}", error.reject_reason());
            return PackageEntry::rejected(*txid, error);
        }
    };
    let fees = match outcome.rate {
        Some(rate) if outcome.accepted_as_package.contains(txid) => {
            PackageFees::New(effective_fees(accepted.fee, rate, &outcome.accepted_as_package))
        }
        Some(_) | None if accepted.is_new => PackageFees::New(individual_fees(*txid, accepted)),
        // For a transaction that was already in the mempool, Bitcoin Core reports only the base
        // fee.
        Some(_) | None => PackageFees::Known(BaseFee { base: DecimalAmount(accepted.fee) }),
    };
    let vsize = Some(accepted.size);
    PackageEntry {
        txid: *txid,
        vsize,
        vsize_bip141: vsize,
        vsize_adjusted: vsize,
        fees: Some(fees),
        error: None,
    }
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
