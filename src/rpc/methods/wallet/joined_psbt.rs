//! `joinpsbts`: several payments as one transaction.

use serde_json::json;

use crate::rpc::error::RpcError;
use crate::rpc::method::{Call, Kind, Method, RpcResult, required};
use crate::wallet::Psbt;

pub(super) const JOINPSBTS: Method = Method {
    name: "joinpsbts",
    params: &[required(
        "txs",
        Kind::List,
        "Two or more base64-encoded PSBTs with no inputs in common",
    )
    .with_example(r#"["PSBT1", "PSBT2"]"#)],
    description: "Joins the inputs and outputs of several PSBTs into one, shuffled and without signatures.",
    result: "\"str\" (string) the base64-encoded PSBT",
    run: joinpsbts,
};

fn joinpsbts(call: &Call<'_>) -> RpcResult {
    let texts = call.args.required_texts("txs")?;
    if texts.len() < 2 {
        return Err(RpcError::invalid_parameter(
            "At least two PSBTs are required to join PSBTs.",
        ));
    }
    let mut parts = Vec::with_capacity(texts.len());
    for text in texts {
        parts.push(Psbt::parse(text)?);
    }
    let mut salt = [0_u8; 32];
    getrandom::fill(&mut salt).map_err(RpcError::internal)?;
    Ok(json!(Psbt::join(&parts, &salt)?.to_text()))
}
