//! New addresses of the phrase: they cost a line of the journal, and the wallet's file, which holds all of them, takes in many at a time.
//!
//! Only their indexes are in the log; the addresses follow from the wallet's own keys, so that nobody can slip one in. What a
//! lost log had is found again as far as it was paid: see [`Wallet::discover`].

use crate::primitives::{PubkeyHash, unix_now};

use super::account::{AddressRecord, gap_limit};
use super::disk::WriteLock;
use super::error::WalletError;
use super::hd::{Branch, INDEX_END};
use super::log::RevealedAddress;
use super::places::AddressLocation;
use super::store::Wallet;

impl Wallet {
    /// Reveals a new receiving address for a coin type. The change is durable when this returns.
    ///
    /// # Errors
    /// [`WalletError::LockedForNewNetwork`] if the wallet is locked and has no account for the coin
    /// type, or an I/O error.
    pub fn new_address(&mut self, coin_type: u32) -> Result<PubkeyHash, WalletError> {
        self.reveal_address(coin_type, Branch::External)
    }

    /// Reveals a new change address.
    ///
    /// # Errors
    /// See [`new_address`](Self::new_address).
    pub fn new_change_address(&mut self, coin_type: u32) -> Result<PubkeyHash, WalletError> {
        self.reveal_address(coin_type, Branch::Change)
    }

    fn reveal_address(
        &mut self,
        coin_type: u32,
        branch: Branch,
    ) -> Result<PubkeyHash, WalletError> {
        if self.file.next_import(coin_type, branch).is_none() {
            let lock = WriteLock::acquire(&self.path)?;
            // Another process may have appended to the journal.
            self.refresh()?;
            if self.can_journal_address(coin_type, branch)
                && let Some(hash) = self.append_revealed(&lock, coin_type, branch)?
            {
                return Ok(hash);
            }
        }
        self.next_address(coin_type, branch)
    }

    /// Returns whether another address may be recorded only in the journal. Their number stays
    /// within the gap limit, so that discovery finds them all if the journal is lost.
    fn can_journal_address(&self, coin_type: u32, branch: Branch) -> bool {
        let Some(account) = self.file.account(coin_type) else {
            return false;
        };
        let revealed = self.journal.revealed().iter();
        let in_journal = revealed.filter(|it| (it.coin_type, it.branch) == (coin_type, branch));
        let in_journal = u32::try_from(in_journal.count()).unwrap_or(u32::MAX);
        in_journal < gap_limit(branch, account.next(branch).saturating_sub(in_journal))
    }

    /// Returns the revealed HD change addresses, newest first. The result is empty if an imported
    /// descriptor supplies change addresses.
    pub fn newest_change(&self, coin_type: u32) -> impl Iterator<Item = PubkeyHash> {
        let is_imported = self.file.next_import(coin_type, Branch::Change).is_some();
        let accounts = self.file.accounts.iter();
        accounts
            .filter(move |account| account.coin_type == coin_type && !is_imported)
            .flat_map(|account| account.addresses.iter().rev())
            .filter(|record| record.branch() == Branch::Change)
            .map(|record| record.hash)
    }

    /// Reveals an address by appending to the journal. Returns `None` if the wallet file must be
    /// rewritten instead.
    fn append_revealed(
        &mut self,
        lock: &WriteLock,
        coin_type: u32,
        branch: Branch,
    ) -> Result<Option<PubkeyHash>, WalletError> {
        let mut accounts = self.file.accounts.iter();
        let Some(position) = accounts.position(|account| account.coin_type == coin_type) else {
            return Ok(None);
        };
        let index = self.file.accounts[position].next(branch);
        if index >= INDEX_END {
            return Ok(None);
        }
        let created = unix_now();
        let revealed = RevealedAddress {
            branch,
            coin_type,
            index,
            created,
        };
        self.journal.append_revealed(lock, revealed)?;
        self.apply_revealed();
        let last = self.file.accounts[position].addresses.last();
        let is_new = |record: &&AddressRecord| record.branch() == branch && record.index == index;
        Ok(last.filter(is_new).map(|record| record.hash))
    }

    /// Adds the journal's addresses to the in-memory copy of the wallet file.
    pub(super) fn apply_revealed(&mut self) {
        for revealed in self.journal.revealed() {
            let mut accounts = self.file.accounts.iter_mut().enumerate();
            let found = accounts.find(|(_, account)| account.coin_type == revealed.coin_type);
            let Some((account, known)) = found else {
                continue;
            };
            // All lower indexes were revealed too, even if a restored older file lacks them.
            let next = known.next(revealed.branch);
            if revealed.index.saturating_sub(next) > gap_limit(revealed.branch, next) {
                continue;
            }
            while known.next(revealed.branch) <= revealed.index {
                // This fails only when the indexes are exhausted or BIP32 yields an invalid key.
                let Ok(hash) = known.add(revealed.branch, revealed.created) else {
                    break;
                };
                let address = known.addresses.len() - 1;
                self.address_index
                    .insert(hash, AddressLocation::Phrase { account, address });
            }
        }
    }

    /// Drops the in-memory journal entries for addresses that are in the wallet file just read or
    /// written.
    pub(super) fn prune_revealed(&mut self) {
        self.journal.retain_revealed(|revealed| {
            let known = self.file.account(revealed.coin_type);
            // Keep entries of unknown accounts: another process may have added the account since
            // the file was read.
            known.is_none_or(|account| account.next(revealed.branch) <= revealed.index)
        });
    }
}
