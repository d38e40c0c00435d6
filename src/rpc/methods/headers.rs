//! Headers from outside.

use serde_json::Value;

use crate::chain::SubmitError;
use crate::primitives::{BlockHeader, Decode};
use crate::rpc::error::{RpcError, code};
use crate::rpc::method::{Call, Kind, Method, RpcResult, required};

pub(super) static METHODS: &[Method] = &[Method {
    name: "submitheader",
    params: &[required(
        "hexdata",
        Kind::Text,
        "The hex-encoded 80-byte block header",
    )
    .with_example("\"00\"")],
    description: "Submits a block header whose parent is known. The block is then downloaded from peers that have it.",
    result: "null",
    run: submitheader,
}];

fn submitheader(call: &Call<'_>) -> RpcResult {
    const FAILED: &str = "Block header decode failed";
    let bytes = call.args.required_hex("hexdata", FAILED)?;
    let header = BlockHeader::from_bytes(&bytes).map_err(|error| {
        RpcError::new(code::DESERIALIZATION_ERROR, format!("{FAILED} ({error})"))
    })?;
    match call.context.chain.submit_headers_blocking(vec![header]) {
        Ok(_) => Ok(Value::Null),
        Err(SubmitError::UnknownParent(parent)) => Err(RpcError::new(
            code::VERIFY_ERROR,
            format!("Must submit previous header ({parent}) first"),
        )),
        Err(error) => Err(error.into()),
    }
}
