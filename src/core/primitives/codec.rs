//! Consensus serialization: little-endian integers and Bitcoin's CompactSize lengths.
//!
//! # Security
//! Allocation is bounded by the input size: every length prefix is checked against the remaining
//! bytes before memory is reserved.

use super::hash::{BlockHash, MerkleRoot, Txid};

/// A consensus deserialization error.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    /// The input ends in the middle of a value.
    #[error("unexpected end of data: {missing} bytes missing")]
    UnexpectedEnd {
        /// Number of missing bytes.
        missing: usize,
    },
    /// A CompactSize is not minimally encoded.
    #[error("non-canonical CompactSize encoding of {0}")]
    NonCanonicalSize(u64),
    /// A length prefix exceeds what the remaining input could hold.
    #[error(
        "list length {claimed} exceeds the {possible} items that the remaining data could hold"
    )]
    ListTooLong {
        /// The length prefix.
        claimed: u64,
        /// The most items that the remaining input could hold.
        possible: usize,
    },
    /// Input remains after the value.
    #[error("{0} unexpected trailing bytes")]
    TrailingBytes(usize),
    /// A transaction has an input count of zero, which BIP144 defines as the segwit marker.
    #[error(
        "the transaction has no inputs or uses the segwit format, which this chain does not support"
    )]
    WitnessMarker,
}

/// A type with a consensus serialization.
pub trait Encode {
    /// Appends the serialization to `out`.
    fn encode(&self, out: &mut Vec<u8>);

    /// Returns the serialized length in bytes.
    fn encoded_len(&self) -> usize;

    /// Returns the serialization as a new vector.
    fn to_bytes(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(self.encoded_len());
        self.encode(&mut out);
        out
    }
}

/// A type that can be read from its consensus serialization.
pub trait Decode: Sized {
    /// Minimum serialized length in bytes, used to bound the length prefix of a list.
    const MIN_LEN: usize;

    /// Reads one value.
    ///
    /// # Errors
    /// Returns a [`DecodeError`] if the input is malformed.
    fn decode(reader: &mut Reader<'_>) -> Result<Self, DecodeError>;

    /// Reads a value that must occupy all of `bytes`.
    ///
    /// # Errors
    /// As [`Decode::decode`], and [`DecodeError::TrailingBytes`].
    fn from_bytes(bytes: &[u8]) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(bytes);
        let value = Self::decode(&mut reader)?;
        match reader.remaining() {
            0 => Ok(value),
            remaining => Err(DecodeError::TrailingBytes(remaining)),
        }
    }
}

/// A cursor over the bytes being deserialized.
#[derive(Debug)]
pub struct Reader<'a> {
    rest: &'a [u8],
}

impl<'a> Reader<'a> {
    /// Creates a reader at the start of `bytes`.
    pub const fn new(bytes: &'a [u8]) -> Self {
        Self { rest: bytes }
    }

    /// Returns the number of unread bytes.
    pub const fn remaining(&self) -> usize {
        self.rest.len()
    }

    /// Reads the next `count` bytes.
    ///
    /// # Errors
    /// Returns [`DecodeError::UnexpectedEnd`] if fewer remain.
    pub fn take(&mut self, count: usize) -> Result<&'a [u8], DecodeError> {
        let Some((head, rest)) = self.rest.split_at_checked(count) else {
            return Err(DecodeError::UnexpectedEnd { missing: count - self.rest.len() });
        };
        self.rest = rest;
        Ok(head)
    }

    /// Reads the next `N` bytes as an array.
    ///
    /// # Errors
    /// As [`Reader::take`].
    pub fn array<const N: usize>(&mut self) -> Result<[u8; N], DecodeError> {
        let mut array = [0; N];
        array.copy_from_slice(self.take(N)?);
        Ok(array)
    }

    /// Reads a minimally encoded CompactSize of 1, 3, 5 or 9 bytes.
    ///
    /// # Errors
    /// [`DecodeError::NonCanonicalSize`], or as [`Reader::take`].
    pub fn compact_size(&mut self) -> Result<u64, DecodeError> {
        let [first] = self.array()?;
        let (value, min_value) = match first {
            0xfd => (u64::from(u16::from_le_bytes(self.array()?)), 0xfd),
            0xfe => (u64::from(u32::from_le_bytes(self.array()?)), 0x1_0000),
            0xff => (u64::from_le_bytes(self.array()?), 0x1_0000_0000),
            small => (u64::from(small), 0),
        };
        if value < min_value {
            return Err(DecodeError::NonCanonicalSize(value));
        }
        Ok(value)
    }

    /// Reads the length prefix of a list of `T`, checking that the remaining input could hold that
    /// many items.
    ///
    /// # Errors
    /// [`DecodeError::ListTooLong`], or as [`Reader::compact_size`].
    pub fn count<T: Decode>(&mut self) -> Result<usize, DecodeError> {
        self.length_prefix(T::MIN_LEN)
    }

    /// Reads a CompactSize, and checks that the remaining input could hold that many items.
    #[inline]
    fn length_prefix(&mut self, min_item_len: usize) -> Result<usize, DecodeError> {
        let claimed = self.compact_size()?;
        let possible = self.remaining() / min_item_len;
        match usize::try_from(claimed) {
            Ok(count) if count <= possible => Ok(count),
            _ => Err(DecodeError::ListTooLong { claimed, possible }),
        }
    }

    /// Reads a CompactSize-prefixed list.
    ///
    /// # Errors
    /// Returns [`DecodeError::ListTooLong`] before allocating, or an item's error.
    pub fn list<T: Decode>(&mut self) -> Result<Vec<T>, DecodeError> {
        self.list_with(&mut |_| {})
    }

    /// Like [`Reader::list`], but calls `before_item` with the number of unread bytes before it
    /// reads each item.
    ///
    /// # Errors
    /// As [`Reader::list`].
    pub(crate) fn list_with<T: Decode>(
        &mut self,
        before_item: &mut dyn FnMut(usize),
    ) -> Result<Vec<T>, DecodeError> {
        let count = self.count::<T>()?;
        let mut items = Vec::with_capacity(count);
        for _ in 0..count {
            before_item(self.remaining());
            items.push(T::decode(self)?);
        }
        Ok(items)
    }

    /// Reads a CompactSize-prefixed byte string.
    ///
    /// # Errors
    /// Returns [`DecodeError::ListTooLong`] if too few bytes remain.
    pub fn var_bytes(&mut self) -> Result<&'a [u8], DecodeError> {
        let count = self.length_prefix(size_of::<u8>())?;
        self.take(count)
    }
}

/// Returns the length of `value` encoded as a CompactSize.
pub const fn compact_size_len(value: usize) -> usize {
    match value {
        0..=0xfc => 1,
        0xfd..=0xffff => 3,
        0x1_0000..=0xffff_ffff => 5,
        _ => 9,
    }
}

/// Appends `value` as a CompactSize.
pub fn write_compact_size(value: usize, out: &mut Vec<u8>) {
    if let Ok(small @ 0..=0xfc) = u8::try_from(value) {
        out.push(small);
    } else if let Ok(medium) = u16::try_from(value) {
        out.push(0xfd);
        out.extend_from_slice(&medium.to_le_bytes());
    } else if let Ok(large) = u32::try_from(value) {
        out.push(0xfe);
        out.extend_from_slice(&large.to_le_bytes());
    } else {
        // On every supported target, a usize that exceeds 32 bits has exactly 64.
        out.push(0xff);
        out.extend_from_slice(&value.to_le_bytes());
    }
}

/// Appends a CompactSize-prefixed list.
pub(super) fn write_list<T: Encode>(items: &[T], out: &mut Vec<u8>) {
    write_compact_size(items.len(), out);
    for item in items {
        item.encode(out);
    }
}

/// Returns the serialized length of a list, including its prefix.
pub(super) fn list_len<T: Encode>(items: &[T]) -> usize {
    compact_size_len(items.len()) + items.iter().map(Encode::encoded_len).sum::<usize>()
}

macro_rules! integer_codec {
    ($($int:ty),*) => {$(
        impl Encode for $int {
            fn encode(&self, out: &mut Vec<u8>) {
                out.extend_from_slice(&self.to_le_bytes());
            }
            fn encoded_len(&self) -> usize {
                size_of::<$int>()
            }
        }
        impl Decode for $int {
            const MIN_LEN: usize = size_of::<$int>();
            fn decode(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
                Ok(<$int>::from_le_bytes(reader.array()?))
            }
        }
    )*};
}
integer_codec!(i32, u32, u64);

macro_rules! hash_codec {
    ($($hash:ty),*) => {$(
        impl Encode for $hash {
            fn encode(&self, out: &mut Vec<u8>) {
                out.extend_from_slice(self.as_bytes());
            }
            fn encoded_len(&self) -> usize {
                32
            }
        }
        impl Decode for $hash {
            const MIN_LEN: usize = 32;
            fn decode(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
                Ok(<$hash>::from_bytes(reader.array()?))
            }
        }
    )*};
}
hash_codec!(BlockHash, Txid, MerkleRoot);

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn non_canonical_compact_size_is_rejected() {
        for bytes in
            [&[0xfd, 0xfc, 0x00][..], &[0xfe, 0xff, 0xff, 0, 0], &[0xff, 1, 0, 0, 0, 0, 0, 0, 0]]
        {
            assert!(matches!(
                Reader::new(bytes).compact_size(),
                Err(DecodeError::NonCanonicalSize(_))
            ));
        }
    }

    #[test]
    fn a_claimed_length_never_allocates_beyond_the_input() {
        for claim in [&[0xfe, 0xff, 0xff, 0xff, 0xff][..], &[0xff; 9]] {
            assert!(matches!(
                Reader::new(claim).list::<u32>(),
                Err(DecodeError::ListTooLong { .. })
            ));
            assert!(matches!(Reader::new(claim).var_bytes(), Err(DecodeError::ListTooLong { .. })));
        }
    }

    proptest! {
        #[test]
        fn compact_size_round_trip(value in prop_oneof![0_usize..0x2_0000, any::<usize>()]) {
            let mut bytes = Vec::new();
            write_compact_size(value, &mut bytes);
            prop_assert_eq!(bytes.len(), compact_size_len(value));
            prop_assert_eq!(Reader::new(&bytes).compact_size(), Ok(value as u64));
        }
    }
}
