//! Partially signed transactions (BIP174 and BIP370) with P2PKH inputs, for offline signing.
//!
//! rust-bitcoin provides the container, which preserves unknown fields. No other product code uses
//! that crate, and private keys are never passed to it: [`keys`] creates and verifies the
//! signatures. An input needs its full previous transaction (`non_witness_utxo`), whose txid proves
//! the amount.

mod extensions;
mod join;
pub mod version2;

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bitcoin::absolute::LockTime;
use bitcoin::bip32::{ChildNumber, Fingerprint, KeySource};
use bitcoin::consensus::{Decodable, Encodable};
use bitcoin::secp256k1;
use bitcoin::transaction::Version;
use itertools::Itertools;
use quarry_core::keys::{self, PublicKey, SIGHASH_ALL, SecretKey, SighashCache};
use quarry_core::primitives::{
    Amount, Decode, Encode, OutPoint, PubkeyHash, Script, Transaction, TxOut,
};
use version2::{INPUTS_MODIFIABLE, OUTPUTS_MODIFIABLE};

pub use self::extensions::{Extensions, ProprietaryField};
use super::descriptor::{DerivedKey, KeyOrigin};

/// Maximum length of a Base64 PSBT. Inputs embed their previous transactions, so this allows for
/// two maximum-size blocks.
const MAX_TEXT: usize = 4 << 20;
/// The opcode that pushes a compressed public key, which has 33 bytes.
const PUSH_PUBLIC_KEY: u8 = 33;

/// The BIP32 derivations of an input or output, in rust-bitcoin's types.
type Derivations = BTreeMap<secp256k1::PublicKey, KeySource>;

/// An error in parsing, creating, combining or joining PSBTs.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum PsbtError {
    /// The input is not a Base64-encoded PSBT.
    #[error("TX decode failed: {0}")]
    Malformed(String),
    /// The unsigned transaction cannot be represented on this chain.
    #[error("the PSBT's transaction is not in this chain's format")]
    Transaction,
    /// The PSBTs are for different transactions.
    #[error("PSBTs not compatible (different transactions)")]
    Different,
    /// The transaction already has scriptSigs.
    #[error("Inputs must not have scriptSigs and scriptWitnesses")]
    Signed,
    /// The transaction spends an outpoint twice.
    #[error("TX decode failed: duplicate input {0}")]
    Repeated(OutPoint),
    /// Two of the PSBTs to be joined spend the same outpoint.
    #[error("Input {0} exists in multiple PSBTs")]
    Twice(OutPoint),
}

/// A partially signed transaction.
#[derive(Debug, Clone)]
pub struct Psbt {
    /// The PSBT's fields, in rust-bitcoin's container.
    inner: bitcoin::Psbt,
    /// The unsigned transaction of `inner`, in Quarry's type. It never changes.
    tx: Transaction,
    /// The signature hash cache, created on first use.
    digests: OnceLock<Arc<SighashCache>>,
}

impl PartialEq for Psbt {
    fn eq(&self, other: &Self) -> bool {
        self.inner == other.inner
    }
}

impl Eq for Psbt {}

/// The signing progress of a PSBT input.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum InputState {
    /// The previous transaction is missing, or the spent output is not P2PKH.
    NoCoin,
    /// The input has no valid signature.
    Unsigned,
    /// The input has a valid signature but is not finalized.
    Signed,
    /// The input has its final scriptSig.
    Final,
}

/// A BIP32 derivation entry of a PSBT input or output.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PsbtKey {
    /// The serialized public key.
    pub public: Vec<u8>,
    /// The master key fingerprint and derivation path.
    pub origin: KeyOrigin,
}

/// The fields of a PSBT input, for display.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PsbtInput {
    /// The previous transaction (`non_witness_utxo`).
    pub previous: Option<Transaction>,
    /// Partial signatures, as (public key, signature) pairs.
    pub signatures: Vec<(Vec<u8>, Vec<u8>)>,
    /// The required sighash type.
    pub sighash: Option<String>,
    /// The BIP32 derivations of the signing keys.
    pub keys: Vec<PsbtKey>,
    /// The final scriptSig.
    pub final_script: Option<Script>,
}

impl Psbt {
    /// Creates a PSBT from an unsigned transaction.
    ///
    /// # Errors
    /// [`PsbtError::Signed`], [`PsbtError::Repeated`], [`PsbtError::Transaction`].
    pub fn of(tx: &Transaction) -> Result<Self, PsbtError> {
        check_inputs(tx)?;
        if tx.inputs.iter().any(|input| !input.script_sig.is_empty()) {
            return Err(PsbtError::Signed);
        }
        Ok(Self::from_parts(empty_container(tx)?, tx.clone()))
    }

    /// Parses a Base64-encoded PSBT of version 0 or 2.
    ///
    /// # Errors
    /// [`PsbtError`].
    pub fn parse(text: &str) -> Result<Self, PsbtError> {
        if text.len() > MAX_TEXT {
            return Err(PsbtError::Malformed("the PSBT is too long".to_owned()));
        }
        let bytes = STANDARD
            .decode(text.trim())
            .map_err(|_| PsbtError::Malformed("invalid base64".to_owned()))?;
        let inner = version2::parse(&bytes)?;
        let tx = from_rust_bitcoin(&inner.unsigned_tx).ok_or(PsbtError::Transaction)?;
        check_inputs(&tx)?;
        Ok(Self::from_parts(inner, tx))
    }

    const fn from_parts(inner: bitcoin::Psbt, tx: Transaction) -> Self {
        Self { inner, tx, digests: OnceLock::new() }
    }

    /// Encodes the PSBT in Base64.
    #[must_use]
    pub fn to_text(&self) -> String {
        STANDARD.encode(self.serialize())
    }

    /// Returns the unsigned transaction.
    #[must_use]
    pub const fn transaction(&self) -> &Transaction {
        &self.tx
    }

    /// Merges in the fields of another PSBT for the same transaction (BIP174, "Combiner").
    ///
    /// # Errors
    /// [`PsbtError::Different`].
    pub fn combine(&mut self, other: &Self) -> Result<(), PsbtError> {
        if self.version() != other.version() {
            return Err(PsbtError::Different);
        }
        let modifiable = self.combined_modifiable(other);
        self.inner.combine(other.inner.clone()).map_err(|_| PsbtError::Different)?;
        if let Some(flags) = modifiable {
            self.set_modifiable(flags);
        }
        Ok(())
    }

    /// Attaches an input's previous transaction. Does nothing unless it contains the input's
    /// outpoint.
    pub fn put_previous(&mut self, input: usize, previous: &Transaction) {
        let Some(point) = self.point(input) else {
            return;
        };
        let has_outpoint = previous.txid() == point.txid && output_at(previous, point).is_some();
        if has_outpoint
            && let Some(fields) = self.inner.inputs.get_mut(input)
            && let Ok(previous) = to_rust_bitcoin(previous)
        {
            fields.non_witness_utxo = Some(previous);
        }
    }

    /// Adds the BIP32 derivation of the key that signs an input.
    pub fn put_input_key(&mut self, input: usize, key: &DerivedKey) {
        if let Some(fields) = self.inner.inputs.get_mut(input) {
            insert_derivation(&mut fields.bip32_derivation, key);
        }
    }

    /// Adds the BIP32 derivation of an output's key, so that a signer can recognize change.
    pub fn put_output_key(&mut self, output: usize, key: &DerivedKey) {
        if let Some(fields) = self.inner.outputs.get_mut(output) {
            insert_derivation(&mut fields.bip32_derivation, key);
        }
    }

    /// Returns the outpoint that an input spends.
    #[must_use]
    pub fn point(&self, input: usize) -> Option<OutPoint> {
        self.tx.inputs.get(input).map(|input| input.previous_output)
    }

    /// Returns the value and public key hash of the output that an input spends, as proven by the
    /// attached previous transaction.
    #[must_use]
    pub fn coin(&self, input: usize) -> Option<(Amount, PubkeyHash)> {
        let previous = self.inner.inputs.get(input)?.non_witness_utxo.as_ref()?;
        let previous = from_rust_bitcoin(previous)?;
        let point = self.point(input)?;
        if previous.txid() != point.txid {
            return None;
        }
        let output = output_at(&previous, point)?;
        Some((output.value.check().ok()?, output.script_pubkey.as_p2pkh()?))
    }

    /// Returns whether an input is finalized. Unlike [`Psbt::state`], this verifies no signatures.
    #[must_use]
    pub fn is_final(&self, input: usize) -> bool {
        self.inner.inputs.get(input).is_some_and(|fields| fields.final_script_sig.is_some())
    }

    /// Returns an input's signing progress.
    #[must_use]
    pub fn state(&self, input: usize) -> InputState {
        if self.is_final(input) {
            return InputState::Final;
        }
        let Some((_, hash)) = self.coin(input) else {
            return InputState::NoCoin;
        };
        match self.valid_script_sig(input, &hash) {
            Some(_) => InputState::Signed,
            None => InputState::Unsigned,
        }
    }

    /// Signs an input. Returns `false` if it does not spend an output of `key`, is finalized, or
    /// requires a sighash type other than `SIGHASH_ALL`.
    pub fn sign(&mut self, input: usize, key: &SecretKey) -> bool {
        let hash = key.public_key().pubkey_hash();
        let is_ours = self.coin(input).is_some_and(|(_, owner)| owner == hash);
        if !is_ours || self.is_final(input) || !self.allows_sighash_all(input) {
            return false;
        }

        let digest = self.digest(input, &hash);
        let mut signature = key.sign(&digest).to_der();
        signature.push(SIGHASH_ALL);
        if let Some(fields) = self.inner.inputs.get_mut(input)
            && let Ok(public) = bitcoin::PublicKey::from_slice(&key.public_key().to_bytes())
            && let Ok(signature) = bitcoin::ecdsa::Signature::from_slice(&signature)
        {
            fields.partial_sigs.insert(public, signature);
            // The signature covers every input and output (BIP370, "Signer").
            if let Some(flags) = self.modifiable() {
                self.set_modifiable(flags & !(INPUTS_MODIFIABLE | OUTPUTS_MODIFIABLE));
            }
            return true;
        }
        false
    }

    /// Returns whether an input allows `SIGHASH_ALL`, the only sighash type on this chain.
    fn allows_sighash_all(&self, input: usize) -> bool {
        let required = self.inner.inputs.get(input).and_then(|fields| fields.sighash_type);
        required.is_none_or(|required| required.to_u32() == u32::from(SIGHASH_ALL))
    }

    /// Returns the signature hash of an input that spends a P2PKH output to `hash`.
    fn digest(&self, input: usize, hash: &PubkeyHash) -> [u8; 32] {
        let digests = self.digests.get_or_init(|| Arc::new(SighashCache::new(&self.tx)));
        digests.signature_hash(input, &Script::p2pkh(hash))
    }

    /// Builds an input's scriptSig from a valid partial signature, if it has one.
    fn valid_script_sig(&self, input: usize, hash: &PubkeyHash) -> Option<Script> {
        let fields = self.inner.inputs.get(input)?;
        fields.partial_sigs.iter().find_map(|(public, signature)| {
            let public = PublicKey::from_bytes(&public.to_bytes()).ok()?;
            let script = p2pkh_script_sig(&signature.to_vec(), &public)?;
            let (signature, public) = keys::parse_script_sig(&script).ok()?;
            if public.pubkey_hash() != *hash {
                return None;
            }
            // The sighash covers the whole transaction, so compute it only for a matching key.
            // Doing so for 70,000 unsigned inputs would take minutes.
            let digest = self.digest(input, hash);
            keys::verify(&public, &digest, &signature).then_some(script)
        })
    }

    /// Finalizes an input that has a valid signature, and clears its signing fields (BIP174, "Input
    /// Finalizer"). Verification hashes the whole transaction, so finalizing many inputs is slow.
    pub fn finalize(&mut self, input: usize) {
        if let Some((_, owner)) = self.coin(input)
            && let Some(script) = self.valid_script_sig(input, &owner)
        {
            self.set_final_script(input, &script);
        }
    }

    /// Finalizes every input with the scriptSigs of `signed`, which avoids signing twice.
    ///
    /// # Errors
    /// [`PsbtError::Different`] if `signed` is a different transaction.
    pub fn finalize_as(&mut self, signed: &Transaction) -> Result<(), PsbtError> {
        if without_signatures(signed.clone()) != self.tx {
            return Err(PsbtError::Different);
        }
        for (input, txin) in signed.inputs.iter().enumerate() {
            self.set_final_script(input, &txin.script_sig);
        }
        Ok(())
    }

    /// Sets an input's final scriptSig, and clears the fields that only signers need.
    fn set_final_script(&mut self, input: usize, script: &Script) {
        if let Some(fields) = self.inner.inputs.get_mut(input) {
            let bytes = script.as_bytes().to_vec();
            fields.final_script_sig = Some(bitcoin::ScriptBuf::from_bytes(bytes));
            fields.partial_sigs.clear();
            fields.sighash_type = None;
            fields.bip32_derivation.clear();
        }
    }

    /// Returns whether every input is finalized.
    #[must_use]
    pub fn is_complete(&self) -> bool {
        self.inner.inputs.iter().all(|input| input.final_script_sig.is_some())
    }

    /// Returns the signed transaction, or `None` unless every input is finalized.
    #[must_use]
    pub fn extract(&self) -> Option<Transaction> {
        let mut tx = self.tx.clone();
        for (input, fields) in tx.inputs.iter_mut().zip(&self.inner.inputs) {
            let script = fields.final_script_sig.as_ref()?;
            input.script_sig = Script::from(script.to_bytes());
        }
        Some(tx)
    }

    /// Returns the fields of an input.
    #[must_use]
    pub fn input(&self, input: usize) -> PsbtInput {
        let Some(fields) = self.inner.inputs.get(input) else {
            return PsbtInput::default();
        };
        PsbtInput {
            previous: fields.non_witness_utxo.as_ref().and_then(from_rust_bitcoin),
            signatures: fields
                .partial_sigs
                .iter()
                .map(|(public, signature)| (public.to_bytes(), signature.to_vec()))
                .collect(),
            sighash: fields.sighash_type.map(|kind| kind.to_string()),
            keys: to_psbt_keys(&fields.bip32_derivation),
            final_script: fields
                .final_script_sig
                .as_ref()
                .map(|script| Script::from(script.to_bytes())),
        }
    }

    /// Returns the BIP32 derivations of an input.
    #[must_use]
    pub(crate) fn input_keys(&self, input: usize) -> Vec<PsbtKey> {
        let fields = self.inner.inputs.get(input);
        fields.map_or_else(Vec::new, |fields| to_psbt_keys(&fields.bip32_derivation))
    }

    /// Returns the BIP32 derivations of an output.
    #[must_use]
    pub fn output_keys(&self, output: usize) -> Vec<PsbtKey> {
        let fields = self.inner.outputs.get(output);
        fields.map_or_else(Vec::new, |fields| to_psbt_keys(&fields.bip32_derivation))
    }

    /// Returns the fee, if the values of all inputs are known.
    #[must_use]
    pub fn fee(&self) -> Option<Amount> {
        let input_values = (0..self.tx.inputs.len())
            .map(|input| self.coin(input).map(|(value, _)| value))
            .collect::<Option<Vec<_>>>()?;
        let output_values = self
            .tx
            .outputs
            .iter()
            .map(|output| output.value.check().ok())
            .collect::<Option<Vec<_>>>()?;
        Amount::checked_sum(input_values)?.checked_sub(Amount::checked_sum(output_values)?)
    }
}

/// Creates rust-bitcoin's PSBT for an unsigned transaction, without any other fields.
fn empty_container(tx: &Transaction) -> Result<bitcoin::Psbt, PsbtError> {
    bitcoin::Psbt::from_unsigned_tx(to_rust_bitcoin(tx)?).map_err(|_| PsbtError::Signed)
}

/// Builds the scriptSig that pushes a signature, with its sighash type, and a public key.
fn p2pkh_script_sig(signature: &[u8], public: &PublicKey) -> Option<Script> {
    let mut script = vec![u8::try_from(signature.len()).ok()?];
    script.extend(signature);
    script.push(PUSH_PUBLIC_KEY);
    script.extend(public.to_bytes());
    Some(Script::from(script))
}

fn to_psbt_keys(derivations: &Derivations) -> Vec<PsbtKey> {
    derivations
        .iter()
        .map(|(public, (fingerprint, path))| PsbtKey {
            public: public.serialize().to_vec(),
            origin: KeyOrigin { fingerprint: fingerprint.to_bytes(), path: path.to_u32_vec() },
        })
        .collect()
}

fn insert_derivation(derivations: &mut Derivations, key: &DerivedKey) {
    if let Ok(public) = secp256k1::PublicKey::from_slice(&key.public.to_bytes()) {
        let fingerprint = Fingerprint::from(key.origin.fingerprint);
        let path = key.origin.path.iter().map(|step| ChildNumber::from(*step)).collect();
        derivations.insert(public, (fingerprint, path));
    }
}

/// Rejects duplicate inputs. They are invalid by consensus, and each would embed another copy of
/// the previous transaction.
fn check_inputs(tx: &Transaction) -> Result<(), PsbtError> {
    match tx.inputs.iter().map(|input| input.previous_output).duplicates().next() {
        Some(point) => Err(PsbtError::Repeated(point)),
        None => Ok(()),
    }
}

fn output_at(tx: &Transaction, point: OutPoint) -> Option<&TxOut> {
    tx.outputs.get(usize::try_from(point.vout).ok()?)
}

/// Returns `tx` with empty input scripts.
pub fn without_signatures(mut tx: Transaction) -> Transaction {
    for input in &mut tx.inputs {
        input.script_sig = Script::default();
    }
    tx
}

/// Converts to rust-bitcoin's type, field by field: serialized whole, a transaction without inputs
/// would be mistaken for the segwit format (BIP144).
fn to_rust_bitcoin(tx: &Transaction) -> Result<bitcoin::Transaction, PsbtError> {
    fn part<T: Decodable>(ours: &impl Encode) -> Result<T, PsbtError> {
        bitcoin::consensus::deserialize(&ours.to_bytes()).map_err(|_| PsbtError::Transaction)
    }
    Ok(bitcoin::Transaction {
        version: Version(tx.version),
        input: tx.inputs.iter().map(part).collect::<Result<_, _>>()?,
        output: tx.outputs.iter().map(part).collect::<Result<_, _>>()?,
        lock_time: LockTime::from_consensus(tx.lock_time),
    })
}

/// Converts from rust-bitcoin's type. Returns `None` if the transaction has witnesses.
fn from_rust_bitcoin(tx: &bitcoin::Transaction) -> Option<Transaction> {
    fn part<T: Decode>(theirs: &impl Encodable) -> Option<T> {
        T::from_bytes(&bitcoin::consensus::serialize(theirs)).ok()
    }
    if tx.input.iter().any(|input| !input.witness.is_empty()) {
        return None;
    }
    Some(Transaction {
        version: tx.version.0,
        inputs: tx.input.iter().map(part).collect::<Option<_>>()?,
        outputs: tx.output.iter().map(part).collect::<Option<_>>()?,
        lock_time: tx.lock_time.to_consensus_u32(),
    })
}

#[cfg(test)]
mod tests;
