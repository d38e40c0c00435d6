//! Persistence of the fee estimator's statistics in `fees.dat`.
//!
//! The format, little-endian throughout:
//! 1. [`MAGIC`].
//! 2. The height and the number of blocks seen (u32 each).
//! 3. For each bucket: the number of transactions that left the mempool, the sum of their fee
//!    rates, and the numbers confirmed within 1, 2, … blocks (f64 each).
//! 4. The first 4 bytes of the SHA-256d of all preceding bytes.
//!
//! Unconfirmed transactions are not stored: tracking restarts when `mempool.dat` is loaded.

use std::fs;
use std::io::ErrorKind;
use std::path::Path;

use quarry_core::os::files::{Readers, write_atomic};
use quarry_core::primitives::sha256d;

use super::{BUCKETS, Estimator, MAX_TARGET};

/// File type and format version. Changing the buckets or the decay requires a new version.
const MAGIC: &[u8; 16] = b"quarry fees    1";
const CHECKSUM_LEN: usize = 4;
const HEADER_LEN: usize = MAGIC.len() + 2 * size_of::<u32>();
const BUCKET_LEN: usize = (2 + MAX_TARGET as usize) * size_of::<f64>();
/// The exact file size.
const FILE_LEN: usize = HEADER_LEN + BUCKETS * BUCKET_LEN + CHECKSUM_LEN;

impl Estimator {
    /// Writes the statistics to `path` atomically.
    ///
    /// # Errors
    /// Returns any I/O error.
    pub(crate) fn save(&self, path: &Path) -> std::io::Result<()> {
        write_atomic(path, &self.to_bytes(), Readers::Umask)
    }

    /// Reads the statistics from `path`. A missing file yields empty statistics.
    ///
    /// # Errors
    /// Returns a message if the file is unreadable or corrupt.
    pub(crate) fn load(path: &Path) -> Result<Self, String> {
        match fs::read(path) {
            Ok(bytes) => Self::from_bytes(&bytes)
                .ok_or_else(|| "invalid length, checksum or header".to_owned()),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(Self::default()),
            Err(error) => Err(error.to_string()),
        }
    }

    fn to_bytes(&self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(FILE_LEN);
        bytes.extend_from_slice(MAGIC);
        bytes.extend_from_slice(&self.height.to_le_bytes());
        bytes.extend_from_slice(&self.blocks_seen.to_le_bytes());
        for bucket in &self.buckets {
            for number in [bucket.total, bucket.rate_sum].iter().chain(&bucket.confirmed) {
                bytes.extend_from_slice(&number.to_le_bytes());
            }
        }
        let checksum = sha256d(&bytes);
        bytes.extend_from_slice(&checksum[..CHECKSUM_LEN]);
        bytes
    }

    fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let (content, checksum) = bytes.split_at_checked(FILE_LEN - CHECKSUM_LEN)?;
        if sha256d(content)[..CHECKSUM_LEN] != *checksum {
            return None;
        }

        let content = content.strip_prefix(MAGIC)?;
        let (height, content) = content.split_first_chunk()?;
        let (blocks_seen, content) = content.split_first_chunk()?;
        let mut estimator = Self {
            height: u32::from_le_bytes(*height),
            blocks_seen: u32::from_le_bytes(*blocks_seen),
            ..Self::default()
        };

        let (numbers, _) = content.as_chunks();
        let mut numbers = numbers.iter().copied().map(f64::from_le_bytes);
        for bucket in &mut estimator.buckets {
            bucket.total = numbers.next()?;
            bucket.rate_sum = numbers.next()?;
            for count in &mut bucket.confirmed {
                *count = numbers.next()?;
            }
        }
        Some(estimator)
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::run;
    use super::*;

    /// Covers scenario T13.
    #[test]
    fn fee_statistics_round_trip_and_corruption_is_detected() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("fees.dat");
        assert_eq!(Estimator::load(&path).unwrap().estimate_from_history(1), None);
        let before = run(20, &[3_000, 9_000], &|_| 1);
        before.save(&path).unwrap();
        let after = Estimator::load(&path).unwrap();
        assert_eq!(after.to_bytes(), before.to_bytes());
        assert_eq!(after.estimate_from_history(1), before.estimate_from_history(1));
        let good = fs::read(&path).unwrap();
        for at in (0..good.len()).step_by(997).chain(0..40) {
            fs::write(&path, &good[..at]).unwrap();
            assert!(Estimator::load(&path).is_err(), "cut at {at}");
            let mut flipped = good.clone();
            flipped[at] ^= 1;
            fs::write(&path, &flipped).unwrap();
            assert!(Estimator::load(&path).is_err(), "flipped at {at}");
        }
    }
}
