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
pub use secp::{KeyError, PublicKey, SecretKey, Signature, SignatureError, verify};
pub use sighash::{SIGHASH_ALL, SighashCache, signature_hash};
pub use signing::{ScriptSigError, parse_script_sig, sign_input, signed_script};
pub use signing::{sign_input_randomized, split_script_sig};
pub use verify::fuzzing;
pub use verify::{HINTED_BATCH, Hint, UNHINTED_BATCH, tweaked_key_hashes};
pub(crate) use verify::{SignatureCheck, verify_groups};
pub use wif::WifError;
