//! Building and parsing the scriptSig of a P2PKH input.

use super::secp::{KeyError, PublicKey, SecretKey, Signature, SignatureError};
use super::sighash::{SIGHASH_ALL, SighashCache};
use crate::primitives::opcodes::{OP_PUSHBYTES_33, OP_PUSHBYTES_75};
use crate::primitives::{Script, Transaction};

/// Maximum length of the signature push: 72 bytes of DER plus the sighash type.
const MAX_SIGNATURE_PUSH: usize = 73;

/// The reason a scriptSig is not `<signature ‖ 01> <compressed key>`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum ScriptSigError {
    /// The script is not exactly two direct pushes of valid lengths.
    #[error("expected two pushes, a signature and a 33-byte public key")]
    NotTwoPushes,
    /// The sighash type is not `SIGHASH_ALL`.
    #[error("hash type {0:#04x}, expected 0x01 (ALL)")]
    HashType(u8),
    /// The signature is malformed or not canonical.
    #[error(transparent)]
    Signature(#[from] SignatureError),
    /// The public key is invalid.
    #[error(transparent)]
    PublicKey(#[from] KeyError),
}

/// Signs a P2PKH input and sets its scriptSig.
///
/// # Panics
/// Panics if `input` is out of range.
pub fn sign_input(tx: &mut Transaction, input: usize, key: &SecretKey) {
    let script = signed_script(&SighashCache::new(tx), input, key);
    tx.inputs[input].script_sig = script;
}

/// Returns the signed scriptSig for a P2PKH input. Reuse `digests` when signing several inputs of a
/// transaction.
///
/// # Panics
/// Panics if `input` is out of range.
pub fn signed_script(digests: &SighashCache, input: usize, key: &SecretKey) -> Script {
    script_signed_by(digests, input, key, |digest| key.sign(digest))
}

/// Like [`sign_input`], but each call gives another signature, and so another txid. Without random
/// data from the system, the signature is the deterministic one.
///
/// # Panics
/// Panics if `input` is out of range.
pub fn sign_input_randomized(tx: &mut Transaction, input: usize, key: &SecretKey) {
    let script = script_signed_by(&SighashCache::new(tx), input, key, |digest| {
        key.sign_randomized(digest).unwrap_or_else(|| key.sign(digest))
    });
    tx.inputs[input].script_sig = script;
}

fn script_signed_by(
    digests: &SighashCache,
    input: usize,
    key: &SecretKey,
    sign: impl FnOnce(&[u8; 32]) -> Signature,
) -> Script {
    let public_key = key.public_key();
    let script_code = Script::p2pkh(&public_key.pubkey_hash());
    let digest = digests.signature_hash(input, &script_code);
    let mut signature = sign(&digest).to_der();
    signature.push(SIGHASH_ALL);

    let direct_push = u8::try_from(signature.len()).expect("a signature has at most 73 bytes");
    let mut script = vec![direct_push];
    script.extend_from_slice(&signature);
    script.push(OP_PUSHBYTES_33);
    script.extend_from_slice(&public_key.to_bytes());
    Script::from(script)
}

/// Parses a scriptSig of exactly the form `<strict-DER low-S signature ‖ 01> <33-byte compressed
/// key>`, both as direct pushes.
///
/// Accepting only this form prevents third-party txid malleability.
///
/// # Errors
/// Returns a [`ScriptSigError`] for the first invalid part.
pub fn parse_script_sig(script: &Script) -> Result<(Signature, PublicKey), ScriptSigError> {
    let (signature, key) = parse_pushes(script)?;
    Ok((signature, PublicKey::from_bytes(&key)?))
}

/// Like [`parse_script_sig`], but leaves the key unchecked, because decompressing it costs a square
/// root. `verify_groups` rejects an invalid key.
pub(crate) fn split_script_sig(script: &Script) -> Option<(Signature, [u8; 33])> {
    parse_pushes(script).ok()
}

fn parse_pushes(script: &Script) -> Result<(Signature, [u8; 33]), ScriptSigError> {
    let (signature, rest) = split_push(script.as_bytes())?;
    let (key, rest) = split_push(rest)?;
    let key = key.try_into().map_err(|_| ScriptSigError::NotTwoPushes)?;
    if !rest.is_empty() || signature.len() > MAX_SIGNATURE_PUSH {
        return Err(ScriptSigError::NotTwoPushes);
    }
    let (hash_type, der) = signature.split_last().ok_or(ScriptSigError::NotTwoPushes)?;
    if *hash_type != SIGHASH_ALL {
        return Err(ScriptSigError::HashType(*hash_type));
    }
    Ok((Signature::from_der_strict(der)?, key))
}

/// Splits the data of a leading direct push (1 to 75 bytes) from the remaining script.
fn split_push(bytes: &[u8]) -> Result<(&[u8], &[u8]), ScriptSigError> {
    let [len @ 1..=OP_PUSHBYTES_75, rest @ ..] = bytes else {
        return Err(ScriptSigError::NotTwoPushes);
    };
    rest.split_at_checked(usize::from(*len)).ok_or(ScriptSigError::NotTwoPushes)
}
