//! Fee rate arguments: an explicit rate, a confirmation target, or the mempool minimum.

use quarry_wallet::FeeRate;
use serde_json::Value;

use crate::error::RpcError;
use crate::methods::util::{ESTIMATE_MODE, check_estimate_mode, conf_target, sat_per_kvb};
use crate::results::FeeReason;
use crate::schema::arguments::{Arguments, amount_of};
use crate::schema::method::{Call, Kind, Param, optional};

/// The fee options. Most methods also accept them as top-level parameters.
pub(crate) const FEES: &[Param] = &[FEE_RATE, CONF_TARGET, ESTIMATE_MODE];
pub(crate) const FEE_RATE: Param = optional(
    "fee_rate",
    Kind::Amount,
    "The fee rate in sat/vB, with up to 3 decimals (default: the mempool minimum, usually 0)",
);
pub(crate) const CONF_TARGET: Param = optional(
    "conf_target",
    Kind::Integer,
    "Estimate the fee rate for confirmation within this many blocks",
);

/// The former name of `conf_target` in `bumpfee`.
pub(crate) const OLD_CONF_TARGET: Param =
    optional("confTarget", Kind::Integer, "Deprecated: use conf_target");

/// The alternative fee option of `fundrawtransaction`, in coins/kvB.
pub(crate) const FEE_PER_KILOBYTE: &[Param] = &[optional(
    "feeRate",
    Kind::Amount,
    "The fee rate in coins/kvB, as an alternative to fee_rate",
)];

/// The fee rate that the call's arguments request.
pub(crate) fn requested_rate(call: &Call<'_>) -> Result<(FeeRate, FeeReason), RpcError> {
    resolve_rate(call, |name| Ok(call.args.any(name)))
}

/// The fee rate that the call's arguments or its `options` object request.
pub(crate) fn requested_rate_with_options(
    call: &Call<'_>,
    options: &Arguments<'_>,
) -> Result<(FeeRate, FeeReason), RpcError> {
    resolve_rate(call, |name| match (call.args.any(name), options.any(name)) {
        (Some(_), Some(_)) => Err(RpcError::invalid_parameter(format!(
            "Pass {name} either as an argument or in the options object, but not both"
        ))),
        (argument, option) => Ok(argument.or(option)),
    })
}

/// Determines the fee rate from the fee parameters, whose values `lookup` returns by name.
fn resolve_rate<'a>(
    call: &Call<'_>,
    lookup: impl Fn(&str) -> Result<Option<&'a Value>, RpcError>,
) -> Result<(FeeRate, FeeReason), RpcError> {
    let target = lookup("conf_target")?;
    let mode = lookup("estimate_mode")?;
    let old_target = lookup(OLD_CONF_TARGET.name)?;
    if target.is_some() && old_target.is_some() {
        return Err(RpcError::invalid_parameter(
            "confTarget and conf_target options should not both be set. Use conf_target \
             (confTarget is deprecated).",
        ));
    }
    let target = target.or(old_target);

    // A conflict between parameters is reported before a malformed rate.
    let (name, parsed_rate) = match (lookup("fee_rate")?, lookup("feeRate")?) {
        (Some(_), Some(_)) => {
            return Err(RpcError::invalid_parameter(
                "Cannot specify both fee_rate (sat/vB) and feeRate (BTC/kvB)",
            ));
        }
        (Some(rate), None) => ("fee_rate", per_byte(rate)),
        (None, Some(rate)) => ("feeRate", per_kilobyte(rate)),
        (None, None) => {
            check_estimate_mode(mode)?;
            return automatic_rate(call, target);
        }
    };
    if target.is_some() {
        return Err(RpcError::invalid_parameter(format!(
            "Cannot specify both conf_target and {name}. Please provide either a confirmation \
             target in blocks for automatic fee estimation, or an explicit fee rate."
        )));
    }
    if mode.and_then(Value::as_str).is_some_and(|mode| !mode.eq_ignore_ascii_case("unset")) {
        let message = format!("Cannot specify both estimate_mode and {name}");
        return Err(RpcError::invalid_parameter(message));
    }
    Ok((parsed_rate?, FeeReason::Explicit))
}

/// Chooses a rate for a call that gives none: the estimate for the confirmation target, if there is
/// one, but at least the mempool's minimum. That minimum rises when the mempool is full.
fn automatic_rate(
    call: &Call<'_>,
    target: Option<&Value>,
) -> Result<(FeeRate, FeeReason), RpcError> {
    let mempool = &call.context.mempool;
    let block_size = call.context.spec().max_block_size;
    let blocks = target.map(|target| conf_target(target.as_u64())).transpose()?;
    let estimate = match blocks {
        Some(blocks) => mempool.estimate_fee_blocking(blocks, block_size)?,
        None => None,
    };
    let minimum = call.wallet_context().minimum_fee_rate()?.units_per_kilobyte();
    let (rate, reason) = match estimate {
        Some(estimate) if estimate.rate >= minimum => (estimate.rate, FeeReason::Estimate),
        None if minimum == 0 => (0, FeeReason::Fallback),
        Some(_) | None => (minimum, FeeReason::MempoolMinimum),
    };
    Ok((FeeRate::per_kilobyte(rate), reason))
}

/// Parses a fee rate in sat/vB with up to 3 decimals.
pub(crate) fn per_byte(value: &Value) -> Result<FeeRate, RpcError> {
    sat_per_kvb(value).map(FeeRate::per_kilobyte)
}

/// Parses a fee rate in coins/kvB.
fn per_kilobyte(value: &Value) -> Result<FeeRate, RpcError> {
    Ok(FeeRate::per_kilobyte(amount_of("feeRate", value)?.units()))
}
