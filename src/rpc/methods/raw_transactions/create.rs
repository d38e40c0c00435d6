//! Creating, decoding and combining raw transactions.

use quarry_core::keys::SighashCache;
use quarry_core::primitives::{Encode, OutPoint, Script};
use quarry_wallet::psbt::without_signatures;
use quarry_wallet::service::spend;

use crate::error::{RpcError, code};
use crate::json::core_types;
use crate::json::raw_transaction::{
    INPUTS, ISWITNESS, LOCKTIME, OUTPUTS, REPLACEABLE, TX_VERSION, assemble, check_size, decode,
    decode_unfunded, is_signed,
};
use crate::results::{DecodeScript, DecodedTransaction, ScriptPubKey, TransactionHex};
use crate::schema::method::{AnyMethod, Call, Kind, Method, RpcResult, required};

/// An example transaction with one input and one output.
const SAMPLE_TX: &str = "\"0200000001\
    aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa0000000000fdffffff\
    0140420f00000000001976a91424e8b21a9a3a4a8e5ae7bd9d0f3b3a5d1d3b1a5d88ac00000000\"";

pub(crate) static METHODS: &[&AnyMethod] =
    &[&COMBINERAWTRANSACTION, &CREATERAWTRANSACTION, &DECODERAWTRANSACTION, &DECODESCRIPT];

pub(crate) const COMBINERAWTRANSACTION: Method<TransactionHex> = Method {
    name: "combinerawtransaction",
    params: &[required("txs", Kind::List, "The hex-encoded, partially signed transactions")],
    description: "Combines partially signed copies of one transaction into a single \
        transaction.",
    run: combinerawtransaction,
};

pub(crate) const CREATERAWTRANSACTION: Method<TransactionHex> = Method {
    name: "createrawtransaction",
    params: &[INPUTS, OUTPUTS, LOCKTIME, REPLACEABLE, TX_VERSION],
    description: "Creates an unsigned transaction. The inputs are not checked, and the \
        transaction is neither stored nor broadcast.",
    run: createrawtransaction,
};

pub(crate) const DECODERAWTRANSACTION: Method<DecodedTransaction> = Method {
    name: "decoderawtransaction",
    params: &[
        required("hexstring", Kind::Text, "The hex-encoded transaction").with_example(SAMPLE_TX),
        ISWITNESS,
    ],
    description: "Decodes a hex-encoded transaction.",
    run: decoderawtransaction,
};

pub(crate) const DECODESCRIPT: Method<DecodeScript> = Method {
    name: "decodescript",
    params: &[required("hexstring", Kind::Text, "The hex-encoded script")
        .with_example(r#""76a91424e8b21a9a3a4a8e5ae7bd9d0f3b3a5d1d3b1a5d88ac""#)],
    description: "Decodes a hex-encoded output script. P2SH is not supported on this chain.",
    run: decodescript,
};

fn createrawtransaction(call: &Call<'_>) -> RpcResult<TransactionHex> {
    let replaceable = call.args.boolean(REPLACEABLE.name);
    let tx = assemble(call.args, replaceable, call.context.spec().address_version)?;
    Ok(TransactionHex(hex::encode(tx.to_bytes())))
}

fn decoderawtransaction(call: &Call<'_>) -> RpcResult<DecodedTransaction> {
    let tx = decode_unfunded(call.args.required_text("hexstring")?)?;
    let version = call.context.spec().address_version;
    Ok(core_types::decoded(&tx, version))
}

fn decodescript(call: &Call<'_>) -> RpcResult<DecodeScript> {
    let bytes = call.args.required_hex("hexstring", "argument must be hexadecimal string")?;
    let version = call.context.spec().address_version;
    let ScriptPubKey { asm, desc, address, kind, .. } =
        core_types::script_pubkey(&Script::from(bytes), version);
    Ok(DecodeScript { asm, desc, kind, address })
}

/// Gives each input the first valid signature that any of the copies has for it. An input that no
/// copy has signed stays unsigned.
fn combinerawtransaction(call: &Call<'_>) -> RpcResult<TransactionHex> {
    let mut copies = Vec::new();
    for value in call.args.list("txs").unwrap_or_default() {
        let text = value
            .as_str()
            .ok_or_else(|| RpcError::wrong_type("txs: each transaction must be a hex string"))?;
        copies.push(decode(text)?);
    }
    let Some(mut combined) = copies.first().cloned().map(without_signatures) else {
        let message = "Missing transactions";
        return Err(RpcError::new(code::DESERIALIZATION_ERROR, message));
    };
    if copies.iter().any(|copy| without_signatures(copy.clone()) != combined) {
        return Err(RpcError::invalid_parameter(
            "Transactions must differ only in their signatures",
        ));
    }
    check_size(&combined, call.context.spec())?;

    let outpoints: Vec<OutPoint> =
        combined.inputs.iter().map(|input| input.previous_output).collect();
    let coins = spend::coins_at(&call.wallet_context(), &outpoints)?;
    // The signature hash excludes scriptSigs, so one cache serves every copy.
    let digests = SighashCache::new(&combined);
    for (index, coin) in coins.iter().enumerate() {
        call.check_cancelled()?;
        let Some(coin) = coin else {
            let message = "Input not found or already spent";
            return Err(RpcError::new(code::VERIFY_ERROR, message));
        };
        let signed = copies.iter().find(|copy| is_signed(copy, &digests, index, &coin.pubkey_hash));
        if let Some(signed) = signed {
            combined.inputs[index].script_sig = signed.inputs[index].script_sig.clone();
        }
    }
    Ok(TransactionHex(hex::encode(combined.to_bytes())))
}
