//! What a file holds beside the addresses of its phrase: imported descriptors, payments that were sent, coins that are kept back.

use serde::{Deserialize, Serialize};

use crate::primitives::{ChainId, Decode, Encode, OutPoint, Transaction, Txid};

use super::descriptor::Descriptor;
use super::hd::{Branch, GAP_LIMIT, INDEX_END};
use super::sent::Outgoing;

/// An imported descriptor, as stored in the wallet file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct ImportRecord {
    /// The BIP44 coin type that the descriptor was imported for.
    pub(super) coin_type: u32,
    /// The public descriptor, in the network-independent encoding.
    pub(super) descriptor: String,
    /// The private descriptor, encrypted under a key derived from the seed, in hex.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) secret: Option<String>,
    /// The wallet owns the indexes `first..end`; `0..1` for an unranged descriptor.
    pub(super) first: u32,
    pub(super) end: u32,
    /// The next index to reveal.
    pub(super) next: u32,
    /// Whether new addresses are derived from this descriptor.
    pub(super) active: bool,
    /// Whether the descriptor's addresses are change addresses.
    pub(super) change: bool,
    /// The descriptor's birth time (earliest possible use), in Unix seconds.
    pub(super) created: u64,
}

impl ImportRecord {
    pub(super) const fn branch(&self) -> Branch {
        if self.change {
            Branch::Change
        } else {
            Branch::External
        }
    }

    /// Marks the indexes below `next` as revealed, and extends the range [`GAP_LIMIT`] beyond them.
    pub(super) fn mark_used(&mut self, next: u32) {
        self.next = self.next.max(next);
        let end = self.next.saturating_add(GAP_LIMIT).min(INDEX_END);
        self.end = self.end.max(end);
    }

    /// Parses the descriptor, which was validated when the file was loaded.
    pub(super) fn parsed(&self) -> Option<Descriptor> {
        Descriptor::from_file(&self.descriptor)
    }

    pub(super) fn check(&self) -> Result<(), String> {
        let Some(descriptor) = self.parsed() else {
            return Err("an imported descriptor cannot be read".to_owned());
        };
        let range = self.first..=self.end;
        let range_is_right = if descriptor.is_ranged() {
            self.first < self.end && self.end <= INDEX_END
        } else {
            (self.first, self.end) == (0, 1) && !self.active
        };
        if !range_is_right || !range.contains(&self.next) || self.coin_type >= INDEX_END {
            return Err("an imported descriptor has an invalid range".to_owned());
        }
        match &self.secret {
            Some(encrypted) if hex::decode(encrypted).is_err() => {
                Err("an encrypted private key is not valid hex".to_owned())
            }
            Some(_) | None => Ok(()),
        }
    }
}

/// The stored form of an outgoing transaction.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct OutgoingRecord {
    /// The chain on which the transaction was sent.
    pub(super) chain: ChainId,
    /// The signed transaction in hex.
    pub(super) tx: String,
    /// Unix time in seconds.
    pub(super) time: u64,
    /// Whether the transaction was abandoned, which releases its inputs.
    #[serde(default, skip_serializing_if = "is_false")]
    pub(super) abandoned: bool,
    /// The sender's comment.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub(super) comment: String,
    /// The sender's name for the recipient (`comment_to`).
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub(super) to: String,
    /// The transaction that this one replaces.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) replaces: Option<Txid>,
    /// The transaction that replaced this one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) replaced_by: Option<Txid>,
}

/// A locked coin, which automatic coin selection skips.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct LockedCoinRecord {
    pub(super) chain: ChainId,
    pub(super) txid: Txid,
    pub(super) vout: u32,
}

impl LockedCoinRecord {
    pub(super) const fn outpoint(&self) -> OutPoint {
        OutPoint {
            txid: self.txid,
            vout: self.vout,
        }
    }
}

impl OutgoingRecord {
    pub(super) fn of(chain: ChainId, sent: &Outgoing) -> Self {
        Self {
            chain,
            tx: hex::encode(sent.tx.to_bytes()),
            time: sent.time,
            abandoned: sent.abandoned,
            comment: sent.comment.clone(),
            to: sent.to.clone(),
            replaces: sent.replaces,
            replaced_by: sent.replaced_by,
        }
    }

    /// Decodes the record. Returns `None` if the transaction is malformed.
    pub(super) fn outgoing(&self) -> Option<Outgoing> {
        let tx = Transaction::from_bytes(&hex::decode(&self.tx).ok()?).ok()?;
        Some(Outgoing {
            txid: tx.txid(),
            tx,
            time: self.time,
            abandoned: self.abandoned,
            comment: self.comment.clone(),
            to: self.to.clone(),
            replaces: self.replaces,
            replaced_by: self.replaced_by,
        })
    }
}

/// Lets serde omit flags that have their default value.
#[allow(
    clippy::trivially_copy_pass_by_ref,
    reason = "serde passes a reference"
)]
pub(super) fn is_false(value: &bool) -> bool {
    !*value
}
