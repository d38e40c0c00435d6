//! What the wallet notes beside its keys: labels of addresses, and payments that it sent.

use std::collections::HashSet;

use crate::primitives::{ChainId, OutPoint, PubkeyHash, Txid};

use super::disk::WriteLock;
use super::error::WalletError;
use super::log::SentLog;
use super::records::KeptRecord;
use super::select::WalletCoin;
use super::sent::Outgoing;
use super::store::Wallet;

/// Longest label in bytes. Longer ones would fill the file.
pub const MAX_LABEL_BYTES: usize = 1_000;
/// Longest comment in bytes.
pub const MAX_COMMENT_BYTES: usize = 1_000;

impl Wallet {
    /// The label of an address, the wallet's own or another's.
    #[must_use]
    pub fn label(&self, hash: &PubkeyHash) -> Option<&str> {
        self.file.labels.get(hash).map(String::as_str)
    }

    /// All labels.
    pub fn labels(&self) -> impl Iterator<Item = (&PubkeyHash, &str)> {
        let labels = self.file.labels.iter();
        labels.map(|(hash, label)| (hash, label.as_str()))
    }

    /// Labels addresses.
    ///
    /// # Errors
    /// [`WalletError::TextTooLong`], or why the disk refused.
    pub fn set_label(&mut self, hashes: &[PubkeyHash], label: &str) -> Result<(), WalletError> {
        check_label(label)?;
        self.modify(|file, _| {
            for hash in hashes {
                file.labels.insert(*hash, label.to_owned());
            }
            Ok(())
        })
    }

    /// The payments sent on a network that need care, oldest first: those that are not buried in the chain, and some that are.
    pub fn outgoing(&self, chain: &ChainId) -> impl Iterator<Item = &Outgoing> {
        let all = self.log.sent().iter();
        all.filter(move |(of, _)| of == chain).map(|(_, sent)| sent)
    }

    /// One of them.
    #[must_use]
    pub fn outgoing_payment(&self, chain: &ChainId, txid: &Txid) -> Option<&Outgoing> {
        self.log.sent().get(chain, txid)
    }

    /// Those of them that spend a coin.
    #[must_use]
    pub fn outgoing_spenders(&self, chain: &ChainId, point: &OutPoint) -> &[Txid] {
        self.log.sent().spenders(chain, point)
    }

    /// Those of some coins that no payment spends which was sent and not given up, and that are not kept back.
    pub(super) fn not_reserved(&self, chain: &ChainId, coins: &[WalletCoin]) -> Vec<WalletCoin> {
        let kept: HashSet<OutPoint> = self.kept_back(chain).collect();
        let is_meant = |txid: &Txid| {
            let sent = self.outgoing_payment(chain, txid);
            sent.is_some_and(|sent| !sent.abandoned)
        };
        let is_free = |coin: &&WalletCoin| {
            let spenders = self.outgoing_spenders(chain, &coin.outpoint);
            !kept.contains(&coin.outpoint) && !spenders.iter().any(is_meant)
        };
        coins.iter().filter(is_free).copied().collect()
    }

    /// Notes payments before they are sent, or that were sent elsewhere. Now and then it forgets those that `is_settled` says
    /// need no more care, which is asked about the newest first.
    ///
    /// # Errors
    /// [`WalletError::TextTooLong`], or why the disk refused.
    pub fn note_outgoing(
        &mut self,
        chain: ChainId,
        sent: &[Outgoing],
        is_settled: impl FnMut(&Outgoing) -> bool,
    ) -> Result<(), WalletError> {
        for sent in sent {
            check_length("comment", &sent.comment, MAX_COMMENT_BYTES)?;
            check_length("comment", &sent.to, MAX_COMMENT_BYTES)?;
        }
        self.change_log(|log, lock| log.add(lock, chain, sent, is_settled))
    }

    /// Takes back the note of a payment that was refused.
    ///
    /// # Errors
    /// Why the disk refused.
    pub fn forget_outgoing(&mut self, chain: ChainId, txid: Txid) -> Result<(), WalletError> {
        self.change_log(|log, lock| log.refuse(lock, chain, txid))
    }

    fn change_log(
        &mut self,
        change: impl FnOnce(&mut SentLog, &WriteLock) -> Result<(), WalletError>,
    ) -> Result<(), WalletError> {
        if !self.file.outgoing.is_empty() {
            // Moves them to the log.
            self.modify(|_, _| Ok(()))?;
        }
        let lock = WriteLock::acquire(&self.path)?;
        self.refresh_log()?;
        change(&mut self.log, &lock)
    }

    /// The coins of a network that payments do not use by themselves.
    pub fn kept_back(&self, chain: &ChainId) -> impl Iterator<Item = OutPoint> {
        let kept = self.file.kept_back.iter();
        kept.filter(move |kept| kept.chain == *chain)
            .map(KeptRecord::outpoint)
    }

    /// Keeps coins back, until [`Wallet::let_go`].
    ///
    /// # Errors
    /// Why the disk refused.
    pub fn keep_back(&mut self, chain: ChainId, points: &[OutPoint]) -> Result<(), WalletError> {
        self.modify(|file, _| {
            let kept = file.kept_back.iter().filter(|kept| kept.chain == chain);
            let mut known: HashSet<OutPoint> = kept.map(KeptRecord::outpoint).collect();
            for point in points {
                let (txid, vout) = (point.txid, point.vout);
                if known.insert(*point) {
                    file.kept_back.push(KeptRecord { chain, txid, vout });
                }
            }
            Ok(())
        })
    }

    /// Keeps some coins, or all of a network, back no more. Writes nothing where none of them is kept back.
    ///
    /// # Errors
    /// Why the disk refused.
    pub fn let_go(
        &mut self,
        chain: &ChainId,
        points: Option<&[OutPoint]>,
    ) -> Result<(), WalletError> {
        let meant: Option<HashSet<&OutPoint>> = points.map(|points| points.iter().collect());
        let is_meant = |point: &OutPoint| meant.as_ref().is_none_or(|meant| meant.contains(point));
        if !self.kept_back(chain).any(|point| is_meant(&point)) {
            return Ok(());
        }
        self.modify(|file, _| {
            file.kept_back
                .retain(|kept| kept.chain != *chain || !is_meant(&kept.outpoint()));
            Ok(())
        })
    }

    /// Gives up payments: their coins may be spent again.
    ///
    /// # Errors
    /// Why the disk refused.
    pub fn abandon(&mut self, chain: &ChainId, txids: &[Txid]) -> Result<(), WalletError> {
        self.change_log(|log, lock| log.abandon(lock, *chain, txids))
    }
}

/// Checks a label, for whoever is to change something else before it is given.
///
/// # Errors
/// [`WalletError::TextTooLong`].
pub fn check_label(label: &str) -> Result<(), WalletError> {
    check_length("label", label, MAX_LABEL_BYTES)
}

fn check_length(what: &'static str, text: &str, max: usize) -> Result<(), WalletError> {
    match text.len() {
        found if found > max => Err(WalletError::TextTooLong { what, found, max }),
        _ => Ok(()),
    }
}
