//! Signing and verifying messages without a wallet.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use quarry_core::keys::{SecretKey, message_signer, sign_message};
use serde_json::{Value, json};

use crate::error::RpcError;
use crate::methods::raw_transactions::sign::parse_private_key;
use crate::schema::method::{Call, Kind, Method, RpcResult, required};

/// Size of a recoverable signature: a header byte, `r` and `s`.
const SIGNATURE_BYTES: usize = 65;

pub(crate) const SIGNMESSAGEWITHPRIVKEY: Method = Method {
    name: "signmessagewithprivkey",
    params: &[
        required("privkey", Kind::Text, "The private key in WIF"),
        required("message", Kind::Text, "The message to sign"),
    ],
    description: "Signs a message with the given private key, in Bitcoin's signed message format.",
    result: "\"str\" (string) the base64-encoded signature",
    run: signmessagewithprivkey,
};

pub(crate) const VERIFYMESSAGE: Method = Method {
    name: "verifymessage",
    params: &[
        required("address", Kind::Text, "The signer's address"),
        required("signature", Kind::Text, "The base64-encoded signature"),
        required("message", Kind::Text, "The signed message"),
    ],
    description: "Verifies a signed message.",
    result: "true|false (boolean)",
    run: verifymessage,
};

/// Signs a message, and returns the signature as a base64 JSON string.
pub(crate) fn signature_of(key: &SecretKey, message: &str) -> Value {
    json!(STANDARD.encode(sign_message(key, message.as_bytes())))
}

fn signmessagewithprivkey(call: &Call<'_>) -> RpcResult {
    let key = call.args.required_text("privkey")?;
    let message = call.args.required_text("message")?;
    Ok(signature_of(&parse_private_key(call, key)?, message))
}

fn verifymessage(call: &Call<'_>) -> RpcResult {
    let version = call.context.spec().address_version;
    let hash = call.args.required_address("address", version)?;
    let signature = STANDARD
        .decode(call.args.required_text("signature")?)
        .map_err(|_| RpcError::wrong_type("Malformed base64 encoding"))?;
    let message = call.args.required_text("message")?;
    // A signature of the wrong length is not an error. It just fails to verify.
    let signer = <[u8; SIGNATURE_BYTES]>::try_from(signature)
        .ok()
        .and_then(|signature| message_signer(&signature, message.as_bytes()));
    Ok(json!(signer == Some(hash)))
}
