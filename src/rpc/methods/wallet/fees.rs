//! Fee rate arguments: an explicit rate, a confirmation target, or the mempool minimum.

use serde_json::Value;

use crate::primitives::Amount;
use crate::rpc::error::{RpcError, code};
use crate::rpc::methods::util::{ESTIMATE_MODE, check_estimate_mode, conf_target};
use crate::rpc::schema::arguments::{Arguments, amount_of};
use crate::rpc::schema::method::{Call, Kind, Param, optional};
use crate::wallet::FeeRate;

/// `fee_rate` is in sat/vB but is parsed as an amount, so 1 sat/vB reads as 10^8 satoshis. Dividing
/// by this constant gives sat/kvB.
const PARSED_PER_SAT_KVB: u64 = 100_000;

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

/// The alternative fee option of `fundrawtransaction`, in coins/kvB.
pub(crate) const FEE_PER_KILOBYTE: &[Param] = &[optional(
    "feeRate",
    Kind::Amount,
    "The fee rate in coins/kvB, as an alternative to fee_rate",
)];

/// The fee rate requested by the call's arguments or options.
pub(crate) fn requested_rate(
    call: &Call<'_>,
    options: Option<&Arguments<'_>>,
) -> Result<FeeRate, RpcError> {
    let value = |name| {
        let within = options.and_then(|options| options.any(name));
        match (call.args.any(name), within) {
            (Some(_), Some(_)) => Err(RpcError::invalid_parameter(format!(
                "Pass {name} either as an argument or in the options object, but not both"
            ))),
            (outside, within) => Ok(outside.or(within)),
        }
    };
    let (fee_rate, per_kilobyte) = (value("fee_rate")?, value("feeRate")?);
    let target = value("conf_target")?;
    let count = [fee_rate, per_kilobyte, target]
        .into_iter()
        .flatten()
        .count();
    if count > 1 {
        return Err(RpcError::invalid_parameter(
            "Cannot specify both conf_target and fee_rate, or fee_rate and feeRate. Please provide one of them.",
        ));
    }
    check_estimate_mode(value("estimate_mode")?)?;
    if let Some(rate) = fee_rate {
        return per_byte(rate);
    }
    if let Some(rate) = per_kilobyte {
        return Ok(FeeRate::per_kilobyte(amount_of("feeRate", rate)?.units()));
    }
    if let Some(target) = target {
        let blocks = conf_target(target.as_u64())?;
        let block_size = call.context.spec().max_block_size;
        let estimate = call
            .context
            .mempool
            .estimate_fee_blocking(blocks, block_size);
        if let Some(found) = estimate {
            return Ok(FeeRate::per_kilobyte(found.rate));
        }
    }
    Ok(mempool_minimum(call))
}

/// The mempool's current minimum fee rate, which rises when it is full.
pub(crate) fn mempool_minimum(call: &Call<'_>) -> FeeRate {
    let info = call.context.mempool.info_blocking();
    let rate = info.map_or(0, |info| info.min_fee_rate.max(info.min_relay_fee));
    FeeRate::per_kilobyte(rate)
}

/// Parses a fee rate in sat/vB with up to 3 decimals.
pub(crate) fn per_byte(value: &Value) -> Result<FeeRate, RpcError> {
    let units = amount_of("fee_rate", value).map(Amount::units);
    match units
        .ok()
        .filter(|units| units.is_multiple_of(PARSED_PER_SAT_KVB))
    {
        Some(units) => Ok(FeeRate::per_kilobyte(units / PARSED_PER_SAT_KVB)),
        None => Err(RpcError::new(
            code::TYPE_ERROR,
            "Invalid amount: fee_rate must be a non-negative rate in sat/vB with up to 3 decimals",
        )),
    }
}
