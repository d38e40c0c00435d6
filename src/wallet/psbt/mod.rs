//! Partially signed transactions (BIP174 and BIP370) with P2PKH inputs, for offline signing.
//!
//! rust-bitcoin provides the container, which preserves unknown fields. No other product code uses
//! that crate, and private keys are never passed to it: [`keys`] creates and verifies the
//! signatures. An input needs its full previous transaction (`non_witness_utxo`), whose txid proves
//! the amount.

mod join;
pub mod version2;

use std::sync::{Arc, OnceLock};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bitcoin::absolute::LockTime;
use bitcoin::bip32::{ChildNumber, DerivationPath, Fingerprint};
use bitcoin::consensus::{Decodable, Encodable};
use bitcoin::secp256k1;
use bitcoin::transaction::Version;
use itertools::Itertools;
use quarry_core::keys::{self, PublicKey, SIGHASH_ALL, SecretKey, SighashCache};
use quarry_core::primitives::{
    Amount, Decode, Encode, OutPoint, PubkeyHash, Script, Transaction, TxOut,
};
use version2::{INPUTS_MODIFIABLE, OUTPUTS_MODIFIABLE};

use super::descriptor::{DerivedKey, KeyOrigin};

/// Maximum length of a Base64 PSBT. Inputs embed their previous transactions, so this allows for
/// two maximum-size blocks.
const MAX_TEXT: usize = 4 << 20;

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
        let inner = bitcoin::Psbt::from_unsigned_tx(to_rust_bitcoin(tx)?);
        let inner = inner.map_err(|_| PsbtError::Signed)?;
        Ok(Self::with(inner, tx.clone()))
    }

    /// Parses a Base64-encoded PSBT of version 0 or 2.
    ///
    /// # Errors
    /// [`PsbtError`].
    pub fn parse(text: &str) -> Result<Self, PsbtError> {
        if text.len() > MAX_TEXT {
            return Err(PsbtError::Malformed("the PSBT is too long".to_owned()));
        }
        let bytes = STANDARD.decode(text.trim());
        let bytes = bytes.map_err(|_| PsbtError::Malformed("invalid base64".to_owned()))?;
        let inner = version2::parse(&bytes)?;
        let tx = from_rust_bitcoin(&inner.unsigned_tx).ok_or(PsbtError::Transaction)?;
        check_inputs(&tx)?;
        Ok(Self::with(inner, tx))
    }

    const fn with(inner: bitcoin::Psbt, tx: Transaction) -> Self {
        let digests = OnceLock::new();
        Self { inner, tx, digests }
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
        let combined = self.inner.combine(other.inner.clone());
        combined.map_err(|_| PsbtError::Different)?;
        self.set_modifiable(modifiable);
        Ok(())
    }

    /// Attaches an input's previous transaction. Does nothing unless it contains the input's
    /// outpoint.
    pub fn put_previous(&mut self, input: usize, previous: &Transaction) {
        let Some(point) = self.point(input) else {
            return;
        };
        let is_right = previous.txid() == point.txid && output_at(previous, point).is_some();
        let fields = self.inner.inputs.get_mut(input).filter(|_| is_right);
        if let (Some(fields), Ok(previous)) = (fields, to_rust_bitcoin(previous)) {
            fields.non_witness_utxo = Some(previous);
        }
    }

    /// Adds the BIP32 derivation of the key that signs an input.
    pub fn put_input_key(&mut self, input: usize, key: &DerivedKey) {
        if let (Some(input), Some((public, source))) =
            (self.inner.inputs.get_mut(input), source(key))
        {
            input.bip32_derivation.insert(public, source);
        }
    }

    /// Adds the BIP32 derivation of an output's key, so that a signer can recognize change.
    pub fn put_output_key(&mut self, output: usize, key: &DerivedKey) {
        if let (Some(output), Some((public, source))) =
            (self.inner.outputs.get_mut(output), source(key))
        {
            output.bip32_derivation.insert(public, source);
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
        let fields = self.inner.inputs.get(input);
        fields.is_some_and(|fields| fields.final_script_sig.is_some())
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
        let public = bitcoin::PublicKey::from_slice(&key.public_key().to_bytes());
        let signature = bitcoin::ecdsa::Signature::from_slice(&signature);
        match (self.inner.inputs.get_mut(input), public, signature) {
            (Some(fields), Ok(public), Ok(signature)) => {
                fields.partial_sigs.insert(public, signature);
                // The signature covers every input and output (BIP370, "Signer").
                let signed = INPUTS_MODIFIABLE | OUTPUTS_MODIFIABLE;
                self.set_modifiable(self.modifiable().map(|flags| flags & !signed));
                true
            }
            _ => false,
        }
    }

    /// Returns whether an input allows `SIGHASH_ALL`, the only sighash type on this chain.
    fn allows_sighash_all(&self, input: usize) -> bool {
        let fields = self.inner.inputs.get(input);
        let asked = fields.and_then(|fields| fields.sighash_type);
        asked.is_none_or(|asked| asked.to_u32() == u32::from(SIGHASH_ALL))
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
            let mut script = vec![u8::try_from(signature.to_vec().len()).ok()?];
            script.extend(signature.to_vec());
            script.push(33);
            script.extend(public.to_bytes());
            let script = Script::from(script);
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
        let owner = self.coin(input).map(|(_, hash)| hash);
        let script = owner.and_then(|hash| self.valid_script_sig(input, &hash));
        if let Some(script) = script {
            self.complete(input, &script);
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
            self.complete(input, &txin.script_sig);
        }
        Ok(())
    }

    fn complete(&mut self, input: usize, script: &Script) {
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
        let inputs = &self.inner.inputs;
        inputs.iter().all(|input| input.final_script_sig.is_some())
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
        let signatures = fields.partial_sigs.iter();
        let script = fields.final_script_sig.as_ref();
        PsbtInput {
            previous: fields.non_witness_utxo.as_ref().and_then(from_rust_bitcoin),
            signatures: signatures
                .map(|(public, signature)| (public.to_bytes(), signature.to_vec()))
                .collect(),
            sighash: fields.sighash_type.map(|kind| kind.to_string()),
            keys: shown_keys(&fields.bip32_derivation),
            final_script: script.map(|script| Script::from(script.to_bytes())),
        }
    }

    /// Returns the BIP32 derivations of an input.
    #[must_use]
    pub(crate) fn input_keys(&self, input: usize) -> Vec<PsbtKey> {
        let fields = self.inner.inputs.get(input);
        fields.map_or_else(Vec::new, |fields| shown_keys(&fields.bip32_derivation))
    }

    /// Returns the BIP32 derivations of an output.
    #[must_use]
    pub fn output_keys(&self, output: usize) -> Vec<PsbtKey> {
        let fields = self.inner.outputs.get(output);
        fields.map_or_else(Vec::new, |fields| shown_keys(&fields.bip32_derivation))
    }

    /// Returns the fee, if the values of all inputs are known.
    #[must_use]
    pub fn fee(&self) -> Option<Amount> {
        let coins = (0..self.tx.inputs.len()).map(|input| self.coin(input).map(|(value, _)| value));
        let spent = Amount::checked_sum(coins.collect::<Option<Vec<_>>>()?)?;
        let made = self.tx.outputs.iter().map(|output| output.value.check().ok());
        spent.checked_sub(Amount::checked_sum(made.collect::<Option<Vec<_>>>()?)?)
    }
}

type Keys = std::collections::BTreeMap<secp256k1::PublicKey, (Fingerprint, DerivationPath)>;

fn shown_keys(keys: &Keys) -> Vec<PsbtKey> {
    let show =
        |(public, (fingerprint, path)): (&secp256k1::PublicKey, &(Fingerprint, DerivationPath))| {
            PsbtKey {
                public: public.serialize().to_vec(),
                origin: KeyOrigin { fingerprint: fingerprint.to_bytes(), path: path.to_u32_vec() },
            }
        };
    keys.iter().map(show).collect()
}

fn source(key: &DerivedKey) -> Option<(secp256k1::PublicKey, (Fingerprint, DerivationPath))> {
    let public = secp256k1::PublicKey::from_slice(&key.public.to_bytes()).ok()?;
    let steps = key.origin.path.iter().map(|step| ChildNumber::from(*step));
    let fingerprint = Fingerprint::from(key.origin.fingerprint);
    Some((public, (fingerprint, steps.collect())))
}

/// Rejects duplicate inputs. They are invalid by consensus, and each would embed another copy of
/// the previous transaction.
fn check_inputs(tx: &Transaction) -> Result<(), PsbtError> {
    let points = tx.inputs.iter().map(|input| input.previous_output);
    let repeated = points.duplicates().next();
    repeated.map_or(Ok(()), |point| Err(PsbtError::Repeated(point)))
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
