//! Utility methods: fee estimation, address validation, index status and mock time.

pub(crate) mod descriptors;
pub(crate) mod messages;

use quarry_core::keys::Address;
use quarry_core::primitives::Script;
use quarry_mempool::MAX_TARGET;
use serde_json::Value;

use crate::error::{RpcError, code};
use crate::json::amount::capped_amount;
use crate::results::{DecimalAmount, EstimateSmartFee, GetIndexInfo, IndexStatus, ValidateAddress};
use crate::schema::arguments::amount_of;
use crate::schema::method::{
    AnyMethod, Call, DefaultValue, Kind, Method, Param, RpcResult, optional, required,
};

/// Largest accepted `conf_target`, the horizon of Bitcoin Core's estimator.
const MAX_CONF_TARGET: u32 = 1008;

pub(crate) const ESTIMATE_MODE: Param = optional(
    "estimate_mode",
    Kind::Text,
    "\"unset\", \"economical\" or \"conservative\"; all modes give the same estimate",
)
.with_default(DefaultValue::Text("unset"));

/// The `fee_rate_estimator` that leaves the choice to the node.
const AUTO: &str = "auto";
/// The estimator that learns from confirmed transactions, which is the node's only one.
const BLOCK_POLICY: &str = "block_policy";
/// Bitcoin Core's second estimator, which looks at the current mempool.
const MEMPOOL_POLICY: &str = "mempool_policy";

const FEE_RATE_ESTIMATOR: Param = optional(
    "fee_rate_estimator",
    Kind::Text,
    "\"auto\" or \"block_policy\", which give the same estimate, or \"mempool_policy\", which \
     gives none",
)
.with_default(DefaultValue::Text(AUTO));

pub(crate) static METHODS: &[&AnyMethod] = &[
    &descriptors::DERIVEADDRESSES,
    &descriptors::GETDESCRIPTORINFO,
    &messages::SIGNMESSAGEWITHPRIVKEY,
    &messages::VERIFYMESSAGE,
    &ESTIMATESMARTFEE,
    &GETINDEXINFO,
    &SETFEEESTIMATE,
    &SETMOCKTIME,
    &VALIDATEADDRESS,
];

pub(crate) const ESTIMATESMARTFEE: Method<EstimateSmartFee> = Method {
    name: "estimatesmartfee",
    params: &[
        required(
            "conf_target",
            Kind::Integer,
            "The confirmation target in blocks (1 to 1008); targets above 48 are treated as 48",
        ),
        ESTIMATE_MODE,
        optional("options", Kind::Object, "Estimator options").with_options(&[&[
            FEE_RATE_ESTIMATOR,
            optional("verbosity", Kind::Integer, "Ignored: there are no mempool health statistics"),
        ]]),
    ],
    description: "Estimates the fee rate in coins/kvB needed to confirm within conf_target \
        blocks. If no transaction met that target, estimates for the shortest target that was \
        met. On regtest, `setfeeestimate` can set the result.",
    run: estimatesmartfee,
};

pub(crate) const GETINDEXINFO: Method<GetIndexInfo> = Method {
    name: "getindexinfo",
    params: &[optional("index_name", Kind::Text, "Return only this index")],
    description: "Returns the status of the indexes.",
    run: getindexinfo,
};

pub(crate) const SETFEEESTIMATE: Method<()> = Method {
    name: "setfeeestimate",
    params: &[optional(
        "fee_rate",
        Kind::Amount,
        "The fee rate in sat/vB, with up to 3 decimals. Omit it or pass null to return to the \
         estimator",
    )],
    description: "Quarry: sets the fee estimate for every confirmation target (regtest only). \
        It applies to `estimatesmartfee`, the wallet's `conf_target` and Esplora's \
        `/fee-estimates` until the node stops. The mempool's minimum fee does not change.",
    run: setfeeestimate,
};

pub(crate) const SETMOCKTIME: Method<()> = Method {
    name: "setmocktime",
    params: &[required(
        "timestamp",
        Kind::Integer,
        "Unix time, or 0 to return to the system clock",
    )],
    description: "Freezes the node's clock at the given time (regtest only).",
    run: setmocktime,
};

pub(crate) const VALIDATEADDRESS: Method<ValidateAddress> = Method {
    name: "validateaddress",
    params: &[required("address", Kind::Text, "The address to validate")],
    description: "Validates an address.",
    run: validateaddress,
};

fn estimatesmartfee(call: &Call<'_>) -> RpcResult<EstimateSmartFee> {
    let target: u32 = call.args.required_integer("conf_target")?;
    let target = conf_target(Some(target.into()))?;
    check_estimate_mode(call.args.any(ESTIMATE_MODE.name))?;
    let estimator = requested_estimator(call)?;
    let failure = |reason| EstimateSmartFee {
        feerate: None,
        estimator: None,
        errors: Some(vec![reason]),
        blocks: target,
    };
    if estimator == MEMPOOL_POLICY {
        return Ok(failure("This node has no mempool_policy estimator"));
    }
    let block_size = call.context.reader().spec().max_block_size;
    match call.context.mempool.estimate_fee_blocking(target, block_size)? {
        Some(estimate) => Ok(EstimateSmartFee {
            feerate: Some(DecimalAmount(capped_amount(estimate.rate))),
            estimator: (estimator == AUTO).then_some(BLOCK_POLICY),
            errors: None,
            blocks: estimate.blocks,
        }),
        None => Ok(failure("Insufficient data or no feerate found")),
    }
}

/// Reads the [`FEE_RATE_ESTIMATOR`] option, in any letter case.
fn requested_estimator(call: &Call<'_>) -> Result<&'static str, RpcError> {
    let name = call.args.options("options")?.text_or_default(FEE_RATE_ESTIMATOR.name)?;
    let estimators = [AUTO, BLOCK_POLICY, MEMPOOL_POLICY];
    estimators.into_iter().find(|known| known.eq_ignore_ascii_case(name)).ok_or_else(|| {
        RpcError::invalid_parameter(format!(
            "Invalid fee_rate_estimator: expected {AUTO}, {BLOCK_POLICY} or {MEMPOOL_POLICY}"
        ))
    })
}

fn setfeeestimate(call: &Call<'_>) -> RpcResult<()> {
    if !call.context.spec().is_regtest() {
        let message = "The fee estimate can be set only for regression testing (--chain regtest)";
        return Err(RpcError::new(code::MISC_ERROR, message));
    }
    let rate = call.args.any("fee_rate").map(sat_per_kvb).transpose().map_err(|_| {
        let message = "Invalid fee_rate: expected sat/vB, not negative and with up to 3 decimals";
        RpcError::wrong_type(message)
    })?;
    call.context.mempool.set_fixed_fee_estimate(rate);
    Ok(())
}

/// Converts a `fee_rate` argument, in sat/vB with up to 3 decimals, to sat/kvB.
pub(crate) fn sat_per_kvb(fee_rate: &Value) -> Result<u64, RpcError> {
    // The amount parser multiplies by 10^8, so 1 sat/vB is read as 10^8. As 1 sat/vB is 1,000
    // sat/kvB, each sat/kvB is read as 10^5.
    const PARSED_PER_SAT_KVB: u64 = 100_000;
    let units = amount_of("fee_rate", fee_rate)?.units();
    if !units.is_multiple_of(PARSED_PER_SAT_KVB) {
        let message = "Invalid amount: fee_rate is in sat/vB, with up to 3 decimals";
        return Err(RpcError::wrong_type(message));
    }
    Ok(units / PARSED_PER_SAT_KVB)
}

/// Validates a confirmation target and clamps it to the estimator's horizon.
///
/// # Errors
/// -8 if the target is out of range.
pub(crate) fn conf_target(requested: Option<u64>) -> Result<u32, RpcError> {
    let blocks = requested.and_then(|blocks| u32::try_from(blocks).ok());
    match blocks.filter(|blocks| (1..=MAX_CONF_TARGET).contains(blocks)) {
        Some(blocks) => Ok(blocks.min(MAX_TARGET)),
        None => Err(RpcError::invalid_parameter("Invalid conf_target, must be between 1 and 1008")),
    }
}

/// Rejects an unknown `estimate_mode`.
pub(crate) fn check_estimate_mode(mode: Option<&Value>) -> Result<(), RpcError> {
    const MODES: [&str; 3] = ["unset", "economical", "conservative"];
    match mode {
        None | Some(Value::Null) => Ok(()),
        Some(Value::String(mode)) if MODES.contains(&mode.to_lowercase().as_str()) => Ok(()),
        Some(_) => Err(RpcError::invalid_parameter(
            "Invalid estimate_mode parameter, must be one of: \"unset\", \"economical\", \
             \"conservative\"",
        )),
    }
}

fn getindexinfo(call: &Call<'_>) -> RpcResult<GetIndexInfo> {
    let height = call.context.reader().tip().height;
    let wanted = call.args.text("index_name").filter(|name| !name.is_empty());
    let indexes = ["txindex", "txospenderindex", "addressindex"]
        .into_iter()
        .filter(|name| wanted.is_none_or(|wanted| wanted == *name))
        .map(|name| (name, IndexStatus { synced: true, best_block_height: height }));
    Ok(GetIndexInfo(indexes.collect()))
}

fn setmocktime(call: &Call<'_>) -> RpcResult<()> {
    let time: i64 = call.args.required_integer("timestamp")?;
    let Some(clock) = &call.context.mock_time else {
        let message = "setmocktime is for regression testing (--chain regtest) only";
        return Err(RpcError::new(code::MISC_ERROR, message));
    };
    let latest = u32::MAX;
    let time = u32::try_from(time).map_err(|_| {
        RpcError::invalid_parameter(format!(
            "Mocktime must be in the range [0, {latest}], not {time}."
        ))
    })?;
    clock.set(time.into());
    Ok(())
}

fn validateaddress(call: &Call<'_>) -> RpcResult<ValidateAddress> {
    let text = call.args.required_text("address")?;
    Ok(match Address::parse(text, call.context.spec().address_version) {
        Ok(address) => ValidateAddress {
            isvalid: true,
            address: Some(address.to_string()),
            script_pubkey: Some(hex::encode(Script::p2pkh(&address.pubkey_hash()).as_bytes())),
            isscript: Some(false),
            iswitness: Some(false),
            ..ValidateAddress::default()
        },
        Err(error) => ValidateAddress {
            isvalid: false,
            error_locations: Some(Vec::new()),
            error: Some(error.to_string()),
            ..ValidateAddress::default()
        },
    })
}
