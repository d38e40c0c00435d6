//! Signing and verifying messages without a wallet.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use quarry_core::keys::{SecretKey, message_signer, sign_message};

use crate::error::RpcError;
use crate::methods::raw_transactions::sign::parse_private_key;
use crate::results::{MessageSignature, VerifyMessage};
use crate::schema::method::{Call, Kind, Method, RpcResult, required};

/// Size of a recoverable signature: a header byte, `r` and `s`.
const SIGNATURE_BYTES: usize = 65;

pub(crate) const SIGNMESSAGEWITHPRIVKEY: Method<MessageSignature> = Method {
    name: "signmessagewithprivkey",
    params: &[
        required("privkey", Kind::Text, "The private key in WIF"),
        required("message", Kind::Text, "The message to sign"),
    ],
    description: "Signs a message with the given private key, in Bitcoin's signed message format.",
    run: signmessagewithprivkey,
};

pub(crate) const VERIFYMESSAGE: Method<VerifyMessage> = Method {
    name: "verifymessage",
    params: &[
        required("address", Kind::Text, "The signer's address"),
        required("signature", Kind::Text, "The base64-encoded signature"),
        required("message", Kind::Text, "The signed message"),
    ],
    description: "Verifies a signed message.",
    run: verifymessage,
};

/// Signs a message in Bitcoin's signed message format.
pub(crate) fn signature_of(key: &SecretKey, message: &str) -> MessageSignature {
    MessageSignature(STANDARD.encode(sign_message(key, message.as_bytes())))
}

fn signmessagewithprivkey(call: &Call<'_>) -> RpcResult<MessageSignature> {
    let key = call.args.required_text("privkey")?;
    let message = call.args.required_text("message")?;
    Ok(signature_of(&parse_private_key(call, key)?, message))
}

fn verifymessage(call: &Call<'_>) -> RpcResult<VerifyMessage> {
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
    Ok(VerifyMessage(signer == Some(hash)))
}
