//! The tag by which any copy of a wallet recognizes the transaction that was sent for a payment ID
//! (decision 44 in `docs/dev/decisions`).
//!
//! A *payment ID* is the idempotency key that a client passes with a payment, so that repeating the
//! request does not pay twice. With the tag, this works even for a wallet that was restored from
//! its recovery phrase and has no record of the ID.
//!
//! A tag is a keyed hash of the ID, in the fields of a transaction that no rule constrains: a lock
//! time in the past, and sequence numbers that disable relative lock times. The derivation must
//! never change, because chains store the tags.

use std::ops::Range;

use hmac::{Hmac, KeyInit, Mac};
use quarry_core::primitives::{ChainId, Transaction};
use quarry_core::util::input::trim;
use sha2::Sha256;

use super::spend::tx_builder::SEQUENCE_REPLACEABLE;

/// The lock times of tags, which carry 29 bits: the timestamps from 1985 to 2002. Lower lock times
/// are heights.
const LOCK_TIMES: Range<u32> = 500_000_000..500_000_000 + (1 << 29);
/// The sequence numbers of tags, which carry 30 bits. The highest bit disables BIP68, and all these
/// values signal replaceability (BIP125).
const SEQUENCES: Range<u32> = 0x8000_0000..0xc000_0000;
/// Separates this hash from other uses of the xpub.
const DOMAIN: &[u8] = b"quarry payment id";

/// The lock time and the sequence number that link a transaction to a payment ID.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PaymentTag {
    lock_time: u32,
    /// `None` in a transaction that does not signal replaceability, or in a fee bump of one.
    sequence: Option<u32>,
}

/// How much of a tag a transaction has.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum TagMatch {
    /// All 59 bits match. In practice, no other ID has the same tag.
    Full,
    /// The lock time matches, and the transaction's sequence number carries no tag. This is weak
    /// evidence: in a large wallet, two IDs can yield the same lock time.
    LockTime,
    /// The transaction has no tag, or a different one.
    None,
}

impl PaymentTag {
    /// Derives the tag of the payment ID `id`. The hash is keyed with the wallet's account `xpub`,
    /// so that third parties cannot link a transaction to its ID.
    pub(super) fn derive(xpub: &str, chain: ChainId, id: &str) -> Self {
        let mut mac = Hmac::<Sha256>::new_from_slice(xpub.as_bytes())
            .expect("HMAC accepts a key of any length");
        mac.update(DOMAIN);
        mac.update(chain.as_bytes());
        mac.update(trim(id).as_bytes());
        let hash = mac.finalize().into_bytes();
        let lock_time_bits = u32::from_be_bytes([hash[0], hash[1], hash[2], hash[3]]);
        let sequence_bits = u32::from_be_bytes([hash[4], hash[5], hash[6], hash[7]]);
        Self {
            lock_time: map_into(lock_time_bits, LOCK_TIMES),
            sequence: Some(map_into(sequence_bits, SEQUENCES)),
        }
    }

    /// Returns the tag that a transaction carries, if any.
    pub(crate) fn of(tx: &Transaction) -> Option<Self> {
        if !Self::is_lock_time(tx.lock_time) {
            return None;
        }
        let sequence = tx.inputs.first().map(|input| input.sequence);
        Some(Self {
            lock_time: tx.lock_time,
            sequence: sequence.filter(|sequence| SEQUENCES.contains(sequence)),
        })
    }

    /// Returns whether a tag can have this lock time.
    pub(crate) fn is_lock_time(lock_time: u32) -> bool {
        LOCK_TIMES.contains(&lock_time)
    }

    pub(crate) const fn lock_time(self) -> u32 {
        self.lock_time
    }

    /// Writes the tag into an unsigned transaction. Inputs that do not signal replaceability keep
    /// their sequence numbers.
    pub(crate) fn apply(self, tx: &mut Transaction) {
        tx.lock_time = self.lock_time;
        let Some(sequence) = self.sequence else {
            return;
        };
        for input in &mut tx.inputs {
            if input.sequence == SEQUENCE_REPLACEABLE {
                input.sequence = sequence;
            }
        }
    }

    /// Returns how much of this tag `tx` carries.
    pub(crate) fn compare(self, tx: &Transaction) -> TagMatch {
        match Self::of(tx) {
            Some(carried) if carried.lock_time != self.lock_time => TagMatch::None,
            Some(carried) if carried.sequence.is_none() => TagMatch::LockTime,
            Some(carried) if carried.sequence == self.sequence => TagMatch::Full,
            Some(_) | None => TagMatch::None,
        }
    }
}

/// Reduces `value` to a number in `range`.
fn map_into(value: u32, range: Range<u32>) -> u32 {
    range.start + value % (range.end - range.start)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use quarry_core::consensus::ChainSpec;
    use quarry_core::primitives::{OutPoint, PubkeyHash, Txid};

    use super::*;
    use crate::spend::tx_builder::SEQUENCE_LOCKED;
    use crate::testing::transaction;

    fn tag(xpub: &str, id: &str) -> PaymentTag {
        PaymentTag::derive(xpub, ChainId::from_bytes([7; 32]), id)
    }

    fn tagged(tag: PaymentTag, sequence: u32) -> Transaction {
        let input = OutPoint { txid: Txid::from_bytes([1; 32]), vout: 0 };
        let mut tx = transaction(&[input], [(PubkeyHash::ZERO, 1)], 0);
        tx.inputs[0].sequence = sequence;
        tag.apply(&mut tx);
        tx
    }

    /// The expected values are from Python's `hmac` module.
    #[test]
    fn derivation_never_changes() {
        let expected = PaymentTag { lock_time: 871_049_725, sequence: Some(0x9342_035c) };
        assert_eq!(tag("xpub", "order-42"), expected);
        assert_eq!(tag("xpub", " order-42\r\n"), expected);
    }

    #[test]
    fn tag_depends_on_the_wallet_and_the_network() {
        let on_dev = PaymentTag::derive("xpub", ChainSpec::dev().chain_id(), "a");
        assert_ne!(tag("xpub", "a"), on_dev);
        assert_ne!(tag("xpub", "a"), tag("other", "a"));
    }

    #[test]
    fn equal_lock_time_of_another_id_is_no_match() {
        let first = tag("xpub", "a");
        let second = PaymentTag { lock_time: first.lock_time, ..tag("xpub", "b") };
        let tx = tagged(first, SEQUENCE_REPLACEABLE);
        assert_eq!(second.compare(&tx), TagMatch::None);
    }

    proptest! {
        #[test]
        fn tag_is_found_and_keeps_the_signal_of_replaceability(id in "[a-z0-9]{1,20}") {
            let tag = tag("xpub", &id);
            let replaceable = tagged(tag, SEQUENCE_REPLACEABLE);
            prop_assert_eq!(tag.compare(&replaceable), TagMatch::Full);
            prop_assert!((1 << 31..=SEQUENCE_REPLACEABLE).contains(&replaceable.inputs[0].sequence));
            prop_assert!(replaceable.lock_time < ChainSpec::regtest().genesis.time);
            let fixed = tagged(tag, SEQUENCE_LOCKED);
            prop_assert_eq!(tag.compare(&fixed), TagMatch::LockTime);
            prop_assert_eq!(fixed.inputs[0].sequence, SEQUENCE_LOCKED);
        }
    }
}
