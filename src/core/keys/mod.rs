//! Keys, signatures and addresses. This is the only module that uses secp256k1 directly.

mod address;
mod message;
mod secp;
mod sighash;
mod signing;
mod verify;
mod wif;

pub use address::{Address, AddressError};
pub use message::{message_signer, sign_message};
#[cfg(test)]
pub(crate) use secp::KeyError;
pub use secp::{PublicKey, SecretKey, Signature, SignatureError, verify};
pub use sighash::{SIGHASH_ALL, SighashCache, signature_hash};
pub(crate) use signing::split_script_sig;
pub use signing::{
    ScriptSigError, parse_script_sig, sign_input, sign_input_randomized, signed_script,
};
pub use verify::{HINTED_BATCH, Hint, UNHINTED_BATCH, fuzzing, tweaked_key_hashes};
pub(crate) use verify::{SignatureCheck, verify_groups};
pub use wif::WifError;
