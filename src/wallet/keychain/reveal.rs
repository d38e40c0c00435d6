//! Revealing new addresses, that is, giving out the next unused address and recording that durably.
//!
//! Revealing an HD address usually appends to the journal; the wallet file receives new addresses
//! in batches. The journal stores only indexes, and addresses are derived from the account xpub, so
//! editing the journal cannot inject a foreign address. If the journal is lost,
//! [`Wallet::discover`] recovers the addresses that have received funds.
//!
//! All networks of a coin type take their addresses from one sequence. A network *draws* an address
//! when the wallet gives it out on that network. See [`draws`](crate::persist::draws) for why a
//! network sometimes shares the addresses of another.

use std::collections::HashSet;

use quarry_core::primitives::{ChainId, PubkeyHash, unix_now};

use super::account::{Account, gap_limit};
use super::addresses::Source;
use super::hd::{Branch, INDEX_END};
use super::secrets::Unlocked;
use crate::error::WalletError;
use crate::files::check_mounts;
use crate::persist::address_index::AddressLocation;
use crate::persist::draws::Draw;
use crate::persist::format::WalletFile;
use crate::persist::io::WriteLock;
use crate::persist::journal_state::RevealedAddress;
use crate::wallet::Wallet;

/// The most addresses of other networks that a network skips before it starts to share them.
///
/// Skipped addresses count towards the gap at which discovery stops, so a higher limit would leave
/// room for fewer unused addresses. With a lower limit, even light use of two networks would share
/// addresses.
const MAX_SKIPPED: usize = 100;
/// Like `MAX_SKIPPED`, for an address that will get a label. This limit is higher, because all
/// networks show the same labels, so the label of a shared address would appear on the other
/// network too. A restored wallet searches far enough to cross a gap of this size.
const MAX_SKIPPED_FOR_LABEL: usize = 10_000;

/// When a network draws an address that another network has drawn, instead of a new address.
#[derive(Clone, Copy)]
enum Sharing {
    /// Once it has skipped this many addresses of other networks.
    AfterSkipping(usize),
    Never,
}

impl Wallet {
    /// Creates the account for a coin type if it is missing. Afterwards its addresses can be
    /// derived and discovered while the wallet is locked.
    ///
    /// # Errors
    /// See [`new_address`](Self::new_address).
    pub fn ensure_account(&mut self, coin_type: u32) -> Result<(), WalletError> {
        self.modify(|file, unlocked| get_or_create_account(file, unlocked, coin_type).map(drop))
    }

    /// Returns an address that the network `chain` has not drawn yet, and that discovery on that
    /// chain will reach. The change is durable when this returns.
    ///
    /// # Errors
    /// [`WalletError::LockedForNewNetwork`] if the wallet is locked and has no account for the coin
    /// type, [`WalletError::Mounted`], or an I/O error.
    pub fn new_address(
        &mut self,
        chain: ChainId,
        coin_type: u32,
        branch: Branch,
    ) -> Result<PubkeyHash, WalletError> {
        self.draw_address(chain, coin_type, branch, Sharing::AfterSkipping(MAX_SKIPPED))
    }

    /// Like [`Self::new_address`], for a receiving address that will get a label.
    pub(crate) fn new_labelled_address(
        &mut self,
        chain: ChainId,
        coin_type: u32,
    ) -> Result<PubkeyHash, WalletError> {
        let sharing = Sharing::AfterSkipping(MAX_SKIPPED_FOR_LABEL);
        self.draw_address(chain, coin_type, Branch::External, sharing)
    }

    /// Reveals a change address that no network has drawn. The caller must keep the run of unused
    /// change addresses within the gap limit.
    pub(crate) fn unseen_change_address(
        &mut self,
        chain: ChainId,
        coin_type: u32,
    ) -> Result<PubkeyHash, WalletError> {
        self.draw_address(chain, coin_type, Branch::Change, Sharing::Never)
    }

    /// Returns a new address for the network `chain`, from the first of these sources that applies:
    /// an active imported descriptor; another network's address, if `sharing` calls for that; the
    /// next HD address, recorded in the journal; the next HD address, recorded by rewriting the
    /// wallet file.
    fn draw_address(
        &mut self,
        chain: ChainId,
        coin_type: u32,
        branch: Branch,
        sharing: Sharing,
    ) -> Result<PubkeyHash, WalletError> {
        check_mounts(&self.path)?;
        if self.file.next_import(coin_type, branch).is_some() {
            return self.next_address(coin_type, branch);
        }

        let lock = WriteLock::acquire(&self.path)?;
        // Another process may have appended to the journal.
        self.refresh()?;
        if let Sharing::AfterSkipping(max_skipped) = sharing
            && let Some((index, hash)) = self.shared_address(chain, coin_type, branch, max_skipped)
        {
            self.journal.append_drawn(&lock, Draw::single(chain, coin_type, branch, index))?;
            return Ok(hash);
        }
        if self.can_reveal_in_journal(coin_type, branch)
            && let Some(hash) = self.reveal_in_journal(&lock, chain, coin_type, branch)?
        {
            return Ok(hash);
        }
        // `next_address` takes the write lock itself.
        drop(lock);

        let hash = self.next_address(coin_type, branch)?;
        // Record the draw, except at index 0: every network mines to the first address, so it
        // belongs to no single network.
        if let Some((Source::Phrase { .. }, index @ 1..)) = self.source_of(&hash) {
            let draw = Draw::single(chain, coin_type, branch, index);
            self.modify_journal(|journal, lock| journal.append_drawn(lock, draw))?;
        }
        Ok(hash)
    }

    /// Returns the index and hash of an address that only other networks have drawn, if `chain`
    /// would otherwise skip more than `max_skipped` such addresses.
    fn shared_address(
        &self,
        chain: ChainId,
        coin_type: u32,
        branch: Branch,
        max_skipped: usize,
    ) -> Option<(u32, PubkeyHash)> {
        let skipped = self.journal.draws().skipped(chain, coin_type, branch);
        let mut candidates = skipped.skip(max_skipped).peekable();
        // Without a candidate, there is no need to collect the labelled addresses.
        candidates.peek()?;
        let account = self.file.account(coin_type)?;

        // All networks show the same labels, so a labelled receiving address is never shared.
        let sources = self.file.labels.keys().filter_map(|hash| self.source_of(hash));
        let labelled: HashSet<u32> = sources.map(|(_, index)| index).collect();
        let index =
            candidates.find(|index| branch == Branch::Change || !labelled.contains(index))?;
        let hash = account.hash_at(branch, index)?;
        (index < account.next(branch)).then_some((index, hash))
    }

    /// Returns whether another address may be recorded only in the journal. The number of such
    /// addresses stays within the gap limit, so that discovery finds them all if the journal is lost.
    fn can_reveal_in_journal(&self, coin_type: u32, branch: Branch) -> bool {
        let Some(account) = self.file.account(coin_type) else {
            return false;
        };
        let in_journal = self
            .journal
            .revealed()
            .iter()
            .filter(|address| address.coin_type == coin_type && address.branch == branch)
            .count();
        let in_journal = u32::try_from(in_journal).unwrap_or(u32::MAX);
        let in_file = account.next(branch).saturating_sub(in_journal);
        in_journal < gap_limit(branch, in_file)
    }

    /// Reveals an address by appending to the journal. Returns `None` if the wallet file must be
    /// rewritten instead.
    fn reveal_in_journal(
        &mut self,
        lock: &WriteLock,
        chain: ChainId,
        coin_type: u32,
        branch: Branch,
    ) -> Result<Option<PubkeyHash>, WalletError> {
        let Some(position) = self.file.account_position(coin_type) else {
            return Ok(None);
        };
        let index = self.file.accounts[position].next(branch);
        if index >= INDEX_END {
            return Ok(None);
        }

        let revealed = RevealedAddress { branch, coin_type, index, created: unix_now() };
        let draw = Draw::single(chain, coin_type, branch, index);
        self.journal.append_revealed(lock, revealed, draw)?;
        self.apply_revealed();

        // `apply_revealed` has appended the address to the account, unless its derivation failed.
        let last_record = self.file.accounts[position].addresses.last();
        let added = last_record.filter(|record| record.branch() == branch && record.index == index);
        Ok(added.map(|record| record.hash))
    }

    /// Reveals the next address and rewrites the wallet file, bypassing the journal.
    pub(crate) fn next_address(
        &mut self,
        coin_type: u32,
        branch: Branch,
    ) -> Result<PubkeyHash, WalletError> {
        if self.file.next_import(coin_type, branch).is_some() {
            return self.next_imported_address(coin_type, branch);
        }
        if self.file.watch_only {
            return Err(WalletError::NoActiveDescriptor);
        }
        self.modify(|file, unlocked| {
            get_or_create_account(file, unlocked, coin_type)?.reveal_next(branch, unix_now())
        })
    }

    /// Adds the journal's addresses to the in-memory copy of the wallet file.
    pub(crate) fn apply_revealed(&mut self) {
        for revealed in self.journal.revealed() {
            let Some(position) = self.file.account_position(revealed.coin_type) else {
                continue;
            };
            let account = &mut self.file.accounts[position];
            let next = account.next(revealed.branch);
            // Ignore an entry that lies more than a gap limit ahead of the file. Applying it would
            // derive every address in between, however many that is.
            if revealed.index.saturating_sub(next) > gap_limit(revealed.branch, next) {
                continue;
            }
            // All lower indexes were revealed too, even if a restored older file lacks them.
            while account.next(revealed.branch) <= revealed.index {
                // This fails only when the indexes are exhausted or BIP32 yields an invalid key.
                let Ok(hash) = account.reveal_next(revealed.branch, revealed.created) else {
                    break;
                };
                let address = account.addresses.len() - 1;
                let location = AddressLocation::Phrase { account: position, address };
                self.address_index.insert(hash, location);
            }
        }
    }

    /// Drops the in-memory journal entries for addresses that are in the wallet file just read or
    /// written.
    pub(crate) fn prune_revealed(&mut self) {
        self.journal.retain_revealed(|revealed| {
            let account = self.file.account(revealed.coin_type);
            // Keep entries of unknown accounts: another process may have added the account since
            // the file was read.
            account.is_none_or(|account| account.next(revealed.branch) <= revealed.index)
        });
    }
}

/// Returns the account of a coin type, creating it if needed. Creation needs an unlocked wallet.
pub(super) fn get_or_create_account<'a>(
    file: &'a mut WalletFile,
    unlocked: Option<&mut Unlocked>,
    coin_type: u32,
) -> Result<&'a mut Account, WalletError> {
    let position = match file.account_position(coin_type) {
        Some(position) => position,
        None => {
            let unlocked = unlocked.ok_or(WalletError::LockedForNewNetwork { coin_type })?;
            let public = unlocked.account(coin_type)?.public();
            file.accounts.push(Account::new(coin_type, &public));
            file.accounts.len() - 1
        }
    };
    Ok(&mut file.accounts[position])
}
