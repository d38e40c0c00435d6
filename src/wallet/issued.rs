//! New addresses of the phrase: they cost a line of the log, and the wallet's file, which holds all of them, takes in many at a time.
//!
//! Only their indexes are in the log; the addresses follow from the wallet's own keys, so that nobody can slip one in. What a
//! lost log had is found again as far as it was paid: see [`Wallet::discover`].

use crate::primitives::{PubkeyHash, unix_now};

use super::account::{AddressRecord, gap_limit};
use super::disk::WriteLock;
use super::error::WalletError;
use super::hd::{Branch, INDEX_END};
use super::log::Issued;
use super::places::Place;
use super::store::Wallet;

impl Wallet {
    /// Hands out a new address to be paid to on networks of this coin type. It is on disk when this returns.
    ///
    /// # Errors
    /// [`WalletError::LockedForNewNetwork`] for the first address of a coin type while locked, or why the disk refused.
    pub fn new_address(&mut self, coin_type: u32) -> Result<PubkeyHash, WalletError> {
        self.hand_out(coin_type, Branch::External)
    }

    /// Hands out a new address for change.
    ///
    /// # Errors
    /// As [`new_address`](Self::new_address).
    pub fn new_change_address(&mut self, coin_type: u32) -> Result<PubkeyHash, WalletError> {
        self.hand_out(coin_type, Branch::Change)
    }

    fn hand_out(&mut self, coin_type: u32, branch: Branch) -> Result<PubkeyHash, WalletError> {
        if self.file.next_import(coin_type, branch).is_none() {
            let lock = WriteLock::acquire(&self.path)?;
            // Others write to the log, too.
            self.refresh()?;
            if self.has_room_in_log(coin_type, branch)
                && let Some(hash) = self.issue(&lock, coin_type, branch)?
            {
                return Ok(hash);
            }
        }
        self.next_address(coin_type, branch)
    }

    /// Whether the log alone may know one more: no more than are looked for beyond those of the file, so none is lost with it.
    fn has_room_in_log(&self, coin_type: u32, branch: Branch) -> bool {
        let Some(account) = self.file.account(coin_type) else {
            return false;
        };
        let issued = self.log.issued().iter();
        let in_log = issued.filter(|it| (it.coin_type, it.branch) == (coin_type, branch));
        let in_log = u32::try_from(in_log.count()).unwrap_or(u32::MAX);
        in_log < gap_limit(branch, account.next(branch).saturating_sub(in_log))
    }

    /// The addresses for change that were handed out, the newest first; none where they come from an imported descriptor, which
    /// has a range of its own.
    pub fn newest_change(&self, coin_type: u32) -> impl Iterator<Item = PubkeyHash> {
        let is_imported = self.file.next_import(coin_type, Branch::Change).is_some();
        let accounts = self.file.accounts.iter();
        accounts
            .filter(move |account| account.coin_type == coin_type && !is_imported)
            .flat_map(|account| account.addresses.iter().rev())
            .filter(|record| record.branch() == Branch::Change)
            .map(|record| record.hash)
    }

    /// `None` where the wallet's file must change for it.
    fn issue(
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
        let issued = Issued {
            branch,
            coin_type,
            index,
            created,
        };
        self.log.issue(lock, issued)?;
        self.take_in_issued();
        let last = self.file.accounts[position].addresses.last();
        let is_new = |record: &&AddressRecord| record.branch() == branch && record.index == index;
        Ok(last.filter(is_new).map(|record| record.hash))
    }

    /// Takes in the addresses that the log knows and the file does not.
    pub(super) fn take_in_issued(&mut self) {
        for issued in self.log.issued() {
            let mut accounts = self.file.accounts.iter_mut().enumerate();
            let found = accounts.find(|(_, account)| account.coin_type == issued.coin_type);
            let Some((account, known)) = found else {
                continue;
            };
            // Those before it were handed out, too, even if an older file is back that lacks them.
            let next = known.next(issued.branch);
            if issued.index.saturating_sub(next) > gap_limit(issued.branch, next) {
                continue;
            }
            while known.next(issued.branch) <= issued.index {
                // Fails for no index below the end, and then the next one in line is handed out.
                let Ok(hash) = known.add(issued.branch, issued.created) else {
                    break;
                };
                let address = known.addresses.len() - 1;
                self.places.insert(hash, Place::Phrase { account, address });
            }
        }
    }

    /// Drops from the log's list what the file has, which was just read or written.
    pub(super) fn forget_issued(&mut self) {
        self.log.retain_issued(|issued| {
            let known = self.file.account(issued.coin_type);
            // One of an account that is not there yet: the file was read before another process changed it.
            known.is_none_or(|account| account.next(issued.branch) <= issued.index)
        });
    }
}
