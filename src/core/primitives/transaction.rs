//! Transactions in Bitcoin's legacy serialization (no witness).

use std::fmt;
use std::hash::{Hash, Hasher};

use super::amount::UncheckedAmount;
use super::codec::{Decode, DecodeError, Encode, Reader, list_len, write_list};
use super::hash::{Txid, sha256d};
use super::script::Script;

/// The sequence number that disables an input's absolute and relative timelocks.
pub const SEQUENCE_FINAL: u32 = u32::MAX;

// The serialized lengths of the fixed-size fields, in bytes.
const VERSION_LEN: usize = 4;
const OUTPOINT_LEN: usize = 36;
const SEQUENCE_LEN: usize = 4;
const VALUE_LEN: usize = 8;
const LOCK_TIME_LEN: usize = 4;

/// A reference to a transaction output.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct OutPoint {
    /// The transaction that created the output.
    pub txid: Txid,
    /// The output's index in that transaction.
    pub vout: u32,
}

impl OutPoint {
    /// The null outpoint used by a coinbase's only input.
    pub const NULL: Self = Self { txid: Txid::ZERO, vout: u32::MAX };
}

/// Hashes an outpoint for hash maps, faster than the derived implementation. It must cover the
/// whole txid: a peer can choose the outpoints of an invalid transaction freely, and could make
/// them collide if only a part were hashed.
impl Hash for OutPoint {
    #[inline]
    fn hash<H: Hasher>(&self, state: &mut H) {
        // The txid is written as two integers, because hashing a slice of this length is not inlined.
        let (halves, _) = self.txid.as_bytes().as_chunks();
        for half in halves {
            state.write_u128(u128::from_le_bytes(*half));
        }
        state.write_u32(self.vout);
    }
}

impl fmt::Display for OutPoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.txid, self.vout)
    }
}

/// A transaction input.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct TxIn {
    /// The output being spent.
    pub previous_output: OutPoint,
    /// The signature and public key, or arbitrary data in a coinbase.
    pub script_sig: Script,
    /// A relative timelock (BIP68), or [`SEQUENCE_FINAL`].
    pub sequence: u32,
}

/// A transaction output.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct TxOut {
    /// The value in satoshis. Consensus validation checks its range.
    pub value: UncheckedAmount,
    /// The locking script.
    pub script_pubkey: Script,
}

/// A transaction.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Transaction {
    /// The transaction version. Version 2 enables relative timelocks (BIP68).
    pub version: i32,
    /// The inputs.
    pub inputs: Vec<TxIn>,
    /// The outputs.
    pub outputs: Vec<TxOut>,
    /// The height or time before which the transaction is not final.
    pub lock_time: u32,
}

impl Transaction {
    /// Computes the txid, the double SHA-256 of the serialization. The result is not cached.
    pub fn txid(&self) -> Txid {
        Txid::from_bytes(sha256d(&self.to_bytes()))
    }

    /// Advances `reader` past a transaction without allocating.
    pub(super) fn skip(reader: &mut Reader<'_>) -> Result<(), DecodeError> {
        reader.take(VERSION_LEN)?;
        for _ in 0..reader.count::<TxIn>()? {
            reader.take(OUTPOINT_LEN)?;
            reader.var_bytes()?;
            reader.take(SEQUENCE_LEN)?;
        }
        for _ in 0..reader.count::<TxOut>()? {
            reader.take(VALUE_LEN)?;
            reader.var_bytes()?;
        }
        reader.take(LOCK_TIME_LEN)?;
        Ok(())
    }

    /// Returns whether this is a coinbase: its only input refers to [`OutPoint::NULL`].
    pub fn is_coinbase(&self) -> bool {
        matches!(&self.inputs[..], [input] if input.previous_output == OutPoint::NULL)
    }
}

impl Encode for OutPoint {
    fn encode(&self, out: &mut Vec<u8>) {
        self.txid.encode(out);
        self.vout.encode(out);
    }

    fn encoded_len(&self) -> usize {
        OUTPOINT_LEN
    }
}

impl Decode for OutPoint {
    const MIN_LEN: usize = OUTPOINT_LEN;

    fn decode(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        Ok(Self { txid: Txid::decode(reader)?, vout: u32::decode(reader)? })
    }
}

impl Encode for TxIn {
    fn encode(&self, out: &mut Vec<u8>) {
        self.previous_output.encode(out);
        self.script_sig.encode(out);
        self.sequence.encode(out);
    }

    fn encoded_len(&self) -> usize {
        OUTPOINT_LEN + self.script_sig.encoded_len() + SEQUENCE_LEN
    }
}

impl Decode for TxIn {
    const MIN_LEN: usize = OUTPOINT_LEN + Script::MIN_LEN + SEQUENCE_LEN;

    fn decode(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        Ok(Self {
            previous_output: OutPoint::decode(reader)?,
            script_sig: Script::decode(reader)?,
            sequence: u32::decode(reader)?,
        })
    }
}

impl Encode for TxOut {
    fn encode(&self, out: &mut Vec<u8>) {
        self.value.0.encode(out);
        self.script_pubkey.encode(out);
    }

    fn encoded_len(&self) -> usize {
        VALUE_LEN + self.script_pubkey.encoded_len()
    }
}

impl Decode for TxOut {
    const MIN_LEN: usize = VALUE_LEN + Script::MIN_LEN;

    fn decode(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        Ok(Self {
            value: UncheckedAmount(u64::decode(reader)?),
            script_pubkey: Script::decode(reader)?,
        })
    }
}

impl Encode for Transaction {
    fn encode(&self, out: &mut Vec<u8>) {
        self.version.encode(out);
        write_list(&self.inputs, out);
        write_list(&self.outputs, out);
        self.lock_time.encode(out);
    }

    fn encoded_len(&self) -> usize {
        VERSION_LEN + LOCK_TIME_LEN + list_len(&self.inputs) + list_len(&self.outputs)
    }
}

impl Decode for Transaction {
    /// The version, two empty lists and the lock time.
    const MIN_LEN: usize = VERSION_LEN + 2 + LOCK_TIME_LEN;

    fn decode(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let version = i32::decode(reader)?;
        let inputs = reader.list()?;
        // Under BIP144, other implementations read an empty input list as the segwit marker.
        if inputs.is_empty() {
            return Err(DecodeError::WitnessMarker);
        }
        Ok(Self { version, inputs, outputs: reader.list()?, lock_time: u32::decode(reader)? })
    }
}
