//! A minimal block parser for the reference model. It shares no code with Quarry's codec.

use quarry_core::primitives::sha256d;

/// A hash in internal byte order.
pub type Hash = [u8; 32];

/// A parsed block header.
#[derive(Debug, Clone, Copy)]
pub struct Header {
    /// The block hash.
    pub hash: Hash,
    /// Block version.
    pub version: i32,
    /// Hash of the previous block.
    pub parent: Hash,
    /// Merkle root of the transactions.
    pub merkle_root: Hash,
    /// Unix timestamp.
    pub time: u32,
    /// The compact target.
    pub bits: u32,
}

/// A transaction input.
#[derive(Debug, Clone)]
pub struct Input {
    /// The spent outpoint, as `(txid, vout)`.
    pub coin: (Hash, u32),
    /// Length of the scriptSig.
    pub script_len: usize,
    /// The first 110 bytes of the scriptSig.
    pub script: Vec<u8>,
    /// `nSequence`.
    pub sequence: u32,
}

/// A transaction output.
#[derive(Debug, Clone)]
pub struct Output {
    /// Value in satoshis, not range-checked.
    pub value: u64,
    /// The scriptPubKey.
    pub script: Vec<u8>,
}

/// A transaction.
#[derive(Debug, Clone)]
pub struct Tx {
    /// The txid.
    pub txid: Hash,
    /// Serialized size in bytes.
    pub size: usize,
    /// Transaction version.
    pub version: i32,
    /// The inputs.
    pub inputs: Vec<Input>,
    /// The outputs.
    pub outputs: Vec<Output>,
    /// `nLockTime`.
    pub lock_time: u32,
}

/// A block.
#[derive(Debug, Clone)]
pub struct Body {
    /// The header.
    pub header: Header,
    /// The transactions.
    pub txs: Vec<Tx>,
    /// Serialized size in bytes.
    pub size: usize,
}

/// Parses a header.
///
/// # Panics
/// If there are fewer than 80 bytes.
pub fn header(bytes: &[u8]) -> Header {
    let word = |at: usize| u32::from_le_bytes(bytes[at..at + 4].try_into().expect("four bytes"));
    let hash = |at: usize| bytes[at..at + 32].try_into().expect("32 bytes");
    Header {
        hash: sha256d(&bytes[..80]),
        version: word(0).cast_signed(),
        parent: hash(4),
        merkle_root: hash(36),
        time: word(68),
        bits: word(72),
    }
}

/// Parses a block. Returns `None` if it is malformed or has trailing bytes.
pub fn block(bytes: &[u8]) -> Option<Body> {
    let mut cursor = Cursor { bytes, at: 0 };
    cursor.take(80)?;
    let count = cursor.size()?;
    let mut txs = Vec::new();
    for _ in 0..count {
        txs.push(cursor.tx()?);
    }
    (cursor.at == bytes.len()).then(|| Body { header: header(bytes), txs, size: bytes.len() })
}

/// Parses a transaction. Returns `None` if it is malformed or has trailing bytes.
pub fn transaction(bytes: &[u8]) -> Option<Tx> {
    let mut cursor = Cursor { bytes, at: 0 };
    let tx = cursor.tx()?;
    (cursor.at == bytes.len()).then_some(tx)
}

struct Cursor<'a> {
    bytes: &'a [u8],
    at: usize,
}

impl<'a> Cursor<'a> {
    fn take(&mut self, count: usize) -> Option<&'a [u8]> {
        let taken = self.bytes.get(self.at..self.at.checked_add(count)?)?;
        self.at += count;
        Some(taken)
    }

    fn number(&mut self, width: usize) -> Option<u64> {
        let bytes = self.take(width)?;
        Some(bytes.iter().rev().fold(0, |sum, byte| sum << 8 | u64::from(*byte)))
    }

    fn word(&mut self) -> Option<u32> {
        u32::try_from(self.number(4)?).ok()
    }

    /// Reads a canonically encoded CompactSize.
    fn size(&mut self) -> Option<usize> {
        let (value, least) = match self.number(1)? {
            0xfd => (self.number(2)?, 0xfd),
            0xfe => (self.number(4)?, 0x1_0000),
            0xff => (self.number(8)?, 0x1_0000_0000),
            small => (small, 0),
        };
        usize::try_from(value).ok().filter(|_| value >= least)
    }

    fn tx(&mut self) -> Option<Tx> {
        let start = self.at;
        let version = self.word()?.cast_signed();
        // An input count of zero is the segwit marker, which Quarry does not support.
        let count = self.size().filter(|count| *count > 0)?;
        let mut inputs = Vec::new();
        for _ in 0..count {
            let coin = (self.take(32)?.try_into().ok()?, self.word()?);
            let script_len = self.size()?;
            let script = self.take(script_len)?;
            inputs.push(Input {
                coin,
                script_len,
                script: script[..script_len.min(110)].to_vec(),
                sequence: self.word()?,
            });
        }
        let mut outputs = Vec::new();
        for _ in 0..self.size()? {
            let value = self.number(8)?;
            let script_len = self.size()?;
            outputs.push(Output { value, script: self.take(script_len)?.to_vec() });
        }
        let lock_time = self.word()?;
        let bytes = &self.bytes[start..self.at];
        Some(Tx { txid: sha256d(bytes), size: bytes.len(), version, inputs, outputs, lock_time })
    }
}
