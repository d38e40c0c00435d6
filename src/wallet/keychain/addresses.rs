//! Address management: revealing addresses, lookahead, gap-limit discovery and key lookup.
//!
//! Revealing an HD address usually appends one line to the journal; the wallet file receives new
//! addresses in batches. The journal stores only indexes, and addresses are derived from the
//! account xpub, so editing the journal cannot inject a foreign address. If the journal is lost,
//! [`Wallet::discover`] recovers the addresses that have received funds.

use std::collections::HashSet;

use std::collections::BTreeSet;

use quarry_core::keys::SecretKey;
use quarry_core::primitives::{ChainId, PubkeyHash, unix_now};

use super::account::{Account, AddressRecord, gap_limit};
use super::hd::{self, Branch, INDEX_END, LOOKAHEAD};
use super::secrets::Unlocked;
use crate::descriptor::{DerivedKey, Descriptor, KeyOrigin};
use crate::error::WalletError;
use crate::persist::address_index::AddressLocation;
use crate::persist::draws::Draw;
use crate::persist::format::{ImportRecord, WalletFile};
use crate::persist::io::WriteLock;
use crate::persist::journal::RevealedAddress;
use crate::wallet::Wallet;

/// The derivation state of one coin type: next indexes and imported ranges.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct AddressRanges {
    /// The next index of the receiving branch.
    pub external: u32,
    /// The next index of the change branch.
    pub change: u32,
    /// The half-open index range of each imported descriptor.
    pub imports: Vec<(u32, u32)>,
}

/// Identifies the descriptor that an address derives from. Valid only until the wallet changes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Source {
    /// A branch of an account derived from the recovery phrase.
    Phrase {
        /// The account's position in the wallet file.
        account: usize,
        /// The receiving or change branch.
        branch: Branch,
    },
    /// The imported descriptor at this position in the wallet file.
    Import(usize),
}

impl Wallet {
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
        self.modify(|file, unlocked| account(file, unlocked, coin_type)?.add(branch, unix_now()))
    }

    /// Creates the account for a coin type if it is missing. Afterwards its addresses can be
    /// derived and discovered while the wallet is locked.
    ///
    /// # Errors
    /// See [`new_address`](Self::new_address).
    pub fn ensure_account(&mut self, coin_type: u32) -> Result<(), WalletError> {
        self.modify(|file, unlocked| account(file, unlocked, coin_type).map(drop))
    }

    /// Returns the coin types for which the wallet has an account or an imported descriptor.
    #[must_use]
    pub fn coin_types(&self) -> BTreeSet<u32> {
        let accounts = self.file.accounts.iter().map(|account| account.coin_type);
        let imports = self.file.imports.iter().map(|import| import.coin_type);
        accounts.chain(imports).collect()
    }

    /// Returns the next `count` unrevealed addresses of each branch, except those that were among
    /// the next `count` at the time `before`. Another copy of the wallet may already have revealed them.
    /// Imported ranges are excluded, because all their addresses already belong to the wallet.
    pub fn unrevealed(
        &self,
        coin_type: u32,
        count: u32,
        before: Option<&AddressRanges>,
    ) -> Vec<PubkeyHash> {
        let Some(account) = self.file.account(coin_type) else {
            return Vec::new();
        };
        let ends = before.map(|it| [it.external, it.change].map(|it| it.saturating_add(count)));
        let branches = Branch::ALL.into_iter().zip(ends.unwrap_or_default());
        let hashes = branches.filter_map(|(branch, end)| {
            let next = account.next(branch);
            account.hashes_in(branch, next.max(end)..next.saturating_add(count))
        });
        hashes.flatten().collect()
    }

    /// Reveals the addresses in `paid` that are among the next 1,000 of a branch or in an
    /// imported range, and all addresses before them. Imported ranges are extended to stay
    /// [`GAP_LIMIT`](super::hd::GAP_LIMIT) ahead. Returns whether the wallet gained addresses.
    ///
    /// # Errors
    /// Fails if the wallet file cannot be written.
    pub(crate) fn mark_used(
        &mut self,
        coin_type: u32,
        paid: &[PubkeyHash],
    ) -> Result<bool, WalletError> {
        let before = self.address_index.len();
        let imports: Vec<(usize, u32)> = paid
            .iter()
            .filter_map(|hash| match self.locate(coin_type, hash)? {
                AddressLocation::Import { import, index } => Some((import, index)),
                AddressLocation::Phrase { .. } => None,
            })
            .filter(|(import, index)| self.is_unrevealed_import(*import, *index))
            .collect();
        let paid: BTreeSet<&PubkeyHash> = paid.iter().collect();
        let is_beyond = paid.iter().any(|hash| !self.watches(coin_type, hash));
        if !imports.is_empty() {
            self.modify(|file, unlocked| {
                for (import, index) in imports {
                    if let Some(record) = file.imports.get_mut(import) {
                        record.mark_used(index.saturating_add(1), |it| {
                            unlocked.as_deref()?.decrypt_import(it)
                        });
                    }
                }
                Ok(())
            })?;
        }
        if is_beyond {
            self.discover(coin_type, LOOKAHEAD, |hash| paid.contains(hash))?;
        }
        Ok(self.address_index.len() > before)
    }

    /// Runs gap-limit discovery, typically after [`restore`](Self::restore), and returns the number
    /// of addresses added. It finds none without an [account](Self::ensure_account).
    ///
    /// Each branch is revealed up to the last address for which `is_used` returns `true`. The scan
    /// stops after `gap` consecutive unused addresses; a long change branch has a larger
    /// limit, which covers all that a lost journal can have held. To find an address beyond a gap,
    /// reveal addresses up to it.
    ///
    /// # Errors
    /// See [`new_address`](Self::new_address).
    pub fn discover(
        &mut self,
        coin_type: u32,
        gap: u32,
        mut is_used: impl FnMut(&PubkeyHash) -> bool,
    ) -> Result<usize, WalletError> {
        let Some(known) = self.file.account(coin_type) else {
            return Ok(0);
        };
        let (mut ends, mut added) = (Vec::new(), 0);
        for branch in Branch::ALL {
            let end = used_beyond(known, branch, gap, &mut is_used)?;
            added += (end - known.next(branch)) as usize;
            ends.push((branch, end));
        }
        if added == 0 {
            return Ok(0);
        }
        self.modify(|file, unlocked| {
            let account = account(file, unlocked, coin_type)?;
            for (branch, end) in ends {
                for _ in account.next(branch)..end {
                    account.add(branch, unix_now())?;
                }
            }
            Ok(added)
        })
    }

    /// Returns a coin type's revealed addresses, including change: HD addresses, oldest first, then
    /// those of imported descriptors.
    #[must_use]
    pub fn addresses(&self, coin_type: u32) -> Vec<OwnedAddress> {
        let accounts = self.file.accounts.iter();
        let of_phrase = accounts
            .filter(|account| account.coin_type == coin_type)
            .flat_map(|account| &account.addresses)
            .map(|record| OwnedAddress::new(coin_type, record));
        of_phrase.chain(self.imported_addresses(coin_type)).collect()
    }

    /// Returns every public key hash that the wallet watches for a coin type, revealed or not. The
    /// result is unordered and may contain duplicates.
    pub(crate) fn watched(&self, coin_type: u32) -> impl Iterator<Item = PubkeyHash> {
        self.address_index
            .iter()
            .filter(move |(_, location)| self.coin_type_of(**location) == Some(coin_type))
            .map(|(hash, _)| *hash)
    }

    /// Finds an address's record in the wallet file, for one coin type.
    pub(crate) fn locate(&self, coin_type: u32, hash: &PubkeyHash) -> Option<AddressLocation> {
        let mut locations = self.address_index.all(hash);
        locations.find(|location| self.coin_type_of(*location) == Some(coin_type))
    }

    fn coin_type_of(&self, location: AddressLocation) -> Option<u32> {
        match location {
            AddressLocation::Phrase { account, .. } => {
                self.file.accounts.get(account).map(|a| a.coin_type)
            }
            AddressLocation::Import { import, .. } => {
                self.file.imports.get(import).map(|i| i.coin_type)
            }
        }
    }

    /// Returns whether the address belongs to the wallet under any coin type.
    #[must_use]
    pub fn owns(&self, hash: &PubkeyHash) -> bool {
        self.address_index.get(hash).is_some()
    }

    /// Returns the details of one of the wallet's addresses under a coin type.
    #[must_use]
    pub fn address(&self, coin_type: u32, hash: &PubkeyHash) -> Option<OwnedAddress> {
        match self.locate(coin_type, hash)? {
            AddressLocation::Phrase { account, address } => {
                let account = self.file.accounts.get(account)?;
                let record = account.addresses.get(address)?;
                Some(OwnedAddress::new(account.coin_type, record))
            }
            AddressLocation::Import { import, index } => {
                let record = self.file.imports.get(import)?;
                Some(OwnedAddress::imported(*hash, record, index))
            }
        }
    }

    /// Returns whether the address belongs to the wallet under this coin type.
    #[must_use]
    pub fn watches(&self, coin_type: u32, hash: &PubkeyHash) -> bool {
        self.locate(coin_type, hash).is_some()
    }

    /// Returns whether the address is in an imported range of this coin type but not yet revealed.
    #[must_use]
    pub(crate) fn is_unrevealed(&self, coin_type: u32, hash: &PubkeyHash) -> bool {
        match self.locate(coin_type, hash) {
            Some(AddressLocation::Import { import, index }) => {
                self.is_unrevealed_import(import, index)
            }
            Some(AddressLocation::Phrase { .. }) | None => false,
        }
    }

    /// Returns the next index of each branch and the range of each import, for a coin type.
    #[must_use]
    pub(crate) fn address_ranges(&self, coin_type: u32) -> AddressRanges {
        let account = self.file.account(coin_type);
        let next = |branch| account.map_or(0, |account| account.next(branch));
        let imports = self.file.imports.iter();
        let imports = imports.filter(|record| record.coin_type == coin_type);
        AddressRanges {
            external: next(Branch::External),
            change: next(Branch::Change),
            imports: imports.map(|record| (record.first, record.end)).collect(),
        }
    }

    /// Returns the public key and key origin of a wallet address, or `None` if only its hash is
    /// known.
    #[must_use]
    pub fn public_key(&self, hash: &PubkeyHash) -> Option<DerivedKey> {
        let (descriptor, index) = self.descriptor_of(hash)?;
        descriptor.public_key(index)
    }

    /// Returns the public descriptor that a wallet address derives from, and the address's index.
    #[must_use]
    pub fn descriptor_of(&self, hash: &PubkeyHash) -> Option<(Descriptor, u32)> {
        let (source, index) = self.source_of(hash)?;
        Some((self.descriptor(source)?, index))
    }

    /// Like [`descriptor_of`](Self::descriptor_of), but does not parse the descriptor, which is
    /// faster for bulk lookups.
    #[must_use]
    pub fn source_of(&self, hash: &PubkeyHash) -> Option<(Source, u32)> {
        match self.address_index.get(hash)? {
            AddressLocation::Phrase { account, address } => {
                let known = self.file.accounts.get(account)?;
                let record = known.addresses.get(address)?;
                let branch = record.branch();
                Some((Source::Phrase { account, branch }, record.index))
            }
            AddressLocation::Import { import, index } => Some((Source::Import(import), index)),
        }
    }

    /// Returns the public descriptor identified by `source`.
    #[must_use]
    pub fn descriptor(&self, source: Source) -> Option<Descriptor> {
        match source {
            Source::Phrase { account, branch } => {
                self.branch_descriptor(self.file.accounts.get(account)?, branch)
            }
            Source::Import(import) => self.file.imports.get(import)?.parsed(),
        }
    }

    /// Returns the private key of an address, or `None` if the address is not the wallet's.
    ///
    /// # Errors
    /// [`WalletError::Locked`], [`WalletError::WatchOnly`], or [`WalletError::Corrupt`] if the
    /// derived key does not match the address.
    pub fn secret_key_for(&self, hash: &PubkeyHash) -> Result<Option<SecretKey>, WalletError> {
        let Some(location) = self.address_index.get(hash) else {
            return Ok(None);
        };
        self.check_private_keys()?;
        let unlocked = self.unlocked.as_ref().ok_or(WalletError::Locked)?;
        let key = match location {
            AddressLocation::Phrase { account, address } => {
                let account = self.file.accounts.get(account);
                let found = account.and_then(|it| Some((it.coin_type, it.addresses.get(address)?)));
                let key = found.map(|(coin_type, record)| unlocked.secret_key(coin_type, record));
                key.transpose()?
            }
            AddressLocation::Import { import, index } => {
                let record = self.file.imports.get(import);
                let opened = record.and_then(|record| unlocked.decrypt_import(record));
                opened.and_then(|descriptor| descriptor.secret_key(index))
            }
        };
        match key.filter(|key| key.public_key().pubkey_hash() == *hash) {
            Some(key) => Ok(Some(key)),
            None => Err(WalletError::corrupt(
                &self.path,
                format!("the key derived for public key hash {hash} does not match it"),
            )),
        }
    }
}

impl Wallet {
    /// Derives the private key at `origin` from the recovery phrase, and returns it if it matches
    /// `hash`. This also works for addresses that this copy of the wallet has not revealed.
    ///
    /// # Errors
    /// [`WalletError::Locked`], [`WalletError::WatchOnly`].
    pub(crate) fn secret_key_at(
        &self,
        origin: &KeyOrigin,
        hash: &PubkeyHash,
    ) -> Result<Option<SecretKey>, WalletError> {
        self.check_private_keys()?;
        let unlocked = self.unlocked.as_ref().ok_or(WalletError::Locked)?;
        let [purpose, hardened, account, branch, index] = origin.path[..] else {
            return Ok(None);
        };
        let coin_type = hardened % hd::INDEX_END;
        let is_ours = origin.fingerprint == self.fingerprint()
            && [purpose, hardened, account] == hd::account_path(coin_type);
        let branch = Branch::ALL.into_iter().find(|one| one.number() == branch);
        let known = unlocked.known_account(coin_type).filter(|_| is_ours);
        let key =
            known.zip(branch).and_then(|(known, branch)| known.secret_key(branch, index).ok());
        Ok(key.filter(|key| key.public_key().pubkey_hash() == *hash))
    }
}

/// Returns the account of a coin type, creating it if needed. Creation needs an unlocked wallet.
fn account<'a>(
    file: &'a mut WalletFile,
    unlocked: Option<&mut Unlocked>,
    coin_type: u32,
) -> Result<&'a mut Account, WalletError> {
    let at = file.accounts.iter().position(|account| account.coin_type == coin_type);
    let at = match at {
        Some(at) => at,
        None => {
            let unlocked = unlocked.ok_or(WalletError::LockedForNewNetwork { coin_type })?;
            let public = unlocked.account(coin_type)?.public();
            file.accounts.push(Account::new(coin_type, &public));
            file.accounts.len() - 1
        }
    };
    Ok(&mut file.accounts[at])
}

/// Returns the index after a branch's last used address, but at least its next unrevealed index.
fn used_beyond(
    account: &Account,
    branch: Branch,
    gap: u32,
    is_used: &mut impl FnMut(&PubkeyHash) -> bool,
) -> Result<u32, WalletError> {
    let coin_type = account.coin_type;
    let mut end = account.next(branch);
    let mut index = end;
    let limit = |end: u32| (end + gap.max(gap_limit(branch, end))).min(INDEX_END);
    while index < limit(end) {
        let hashes = account.hashes_in(branch, index..limit(end));
        for hash in hashes.ok_or(WalletError::Derivation { coin_type })? {
            index += 1;
            if is_used(&hash) {
                end = index;
            }
        }
    }
    Ok(end)
}

/// How many addresses of other networks a network skips. They shorten the run of its own unused
/// addresses that a search passes. With fewer, light use of two networks would share addresses.
const MAX_SKIPPED: usize = 100;
/// The same for an address that gets a label, which the other networks would show too. A restore's wide
/// search passes these.
const MAX_SKIPPED_FOR_LABEL: usize = 10_000;

impl Wallet {
    /// Returns an address that the network `chain` has not had yet, and that a search of that chain will
    /// reach. The change is durable when this returns.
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
        self.draw_address(chain, coin_type, branch, Some(MAX_SKIPPED))
    }

    /// Like [`Self::new_address`], for a receiving address that will get a label.
    pub(crate) fn new_labelled_address(
        &mut self,
        chain: ChainId,
        coin_type: u32,
    ) -> Result<PubkeyHash, WalletError> {
        self.draw_address(chain, coin_type, Branch::External, Some(MAX_SKIPPED_FOR_LABEL))
    }

    /// Reveals a change address that no network has had. The caller must avoid a gap.
    pub(crate) fn unseen_change_address(
        &mut self,
        chain: ChainId,
        coin_type: u32,
    ) -> Result<PubkeyHash, WalletError> {
        self.draw_address(chain, coin_type, Branch::Change, None)
    }

    fn draw_address(
        &mut self,
        chain: ChainId,
        coin_type: u32,
        branch: Branch,
        max_skipped: Option<usize>,
    ) -> Result<PubkeyHash, WalletError> {
        crate::files::check_mounts(&self.path)?;
        if self.file.next_import(coin_type, branch).is_some() {
            return self.next_address(coin_type, branch);
        }
        let draw = |index| Draw { chain, coin_type, branch, first: index, last: index };
        let lock = WriteLock::acquire(&self.path)?;
        // Another process may have appended to the journal.
        self.refresh()?;
        if let Some(max_skipped) = max_skipped
            && let Some((index, hash)) = self.shared_address(chain, coin_type, branch, max_skipped)
        {
            self.journal.append_drawn(&lock, draw(index), None)?;
            return Ok(hash);
        }
        if self.can_journal_address(coin_type, branch)
            && let Some(hash) = self.append_revealed(&lock, draw, coin_type, branch)?
        {
            return Ok(hash);
        }
        drop(lock);
        let hash = self.next_address(coin_type, branch)?;
        // Every network mines to the first address.
        if let Some((Source::Phrase { .. }, index @ 1..)) = self.source_of(&hash) {
            self.modify_journal(|journal, lock| journal.append_drawn(lock, draw(index), None))?;
        }
        Ok(hash)
    }

    /// Returns the address of other networks that `chain` must draw instead of a new one, if any. A label
    /// holds on all networks, so an address that has one is taken.
    fn shared_address(
        &self,
        chain: ChainId,
        coin_type: u32,
        branch: Branch,
        max_skipped: usize,
    ) -> Option<(u32, PubkeyHash)> {
        let skipped = self.journal.draws().skipped(chain, coin_type, branch);
        let mut shared = skipped.skip(max_skipped).peekable();
        shared.peek()?;
        let account = self.file.account(coin_type)?;
        let labelled = self.file.labels.keys().filter_map(|it| self.source_of(it));
        let labelled: HashSet<u32> = labelled.map(|(_, index)| index).collect();
        let index = shared.find(|it| branch == Branch::Change || !labelled.contains(it))?;
        let hash = account.hashes(branch)?(index)?;
        (index < account.next(branch)).then_some((index, hash))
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
    pub(crate) fn newest_change(&self, coin_type: u32) -> impl Iterator<Item = PubkeyHash> {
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
        draw: impl Fn(u32) -> Draw,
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
        let revealed = RevealedAddress { branch, coin_type, index, created };
        self.journal.append_drawn(lock, draw(index), Some(revealed))?;
        self.apply_revealed();
        let last = self.file.accounts[position].addresses.last();
        let is_new = |record: &&AddressRecord| record.branch() == branch && record.index == index;
        Ok(last.filter(is_new).map(|record| record.hash))
    }

    /// Adds the journal's addresses to the in-memory copy of the wallet file.
    pub(crate) fn apply_revealed(&mut self) {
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
                self.address_index.insert(hash, AddressLocation::Phrase { account, address });
            }
        }
    }

    /// Drops the in-memory journal entries for addresses that are in the wallet file just read or
    /// written.
    pub(crate) fn prune_revealed(&mut self) {
        self.journal.retain_revealed(|revealed| {
            let known = self.file.account(revealed.coin_type);
            // Keep entries of unknown accounts: another process may have added the account since
            // the file was read.
            known.is_none_or(|account| account.next(revealed.branch) <= revealed.index)
        });
    }
}

/// A wallet address and its derivation details.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OwnedAddress {
    /// The public key hash. Encoding it as an address needs the chain spec's version byte.
    pub hash: PubkeyHash,
    /// The BIP44 coin type.
    pub coin_type: u32,
    /// The receiving or change branch.
    pub branch: Branch,
    /// The address index in its branch or imported descriptor.
    pub index: u32,
    /// When the address was revealed, or its imported descriptor's birth time, in Unix seconds.
    pub created: u64,
    /// Whether the address comes from an imported descriptor rather than the recovery phrase.
    pub(crate) is_imported: bool,
}

impl OwnedAddress {
    pub(crate) fn new(coin_type: u32, record: &AddressRecord) -> Self {
        let AddressRecord { hash, index, created, .. } = *record;
        Self { hash, coin_type, branch: record.branch(), index, created, is_imported: false }
    }

    pub(crate) const fn imported(hash: PubkeyHash, record: &ImportRecord, index: u32) -> Self {
        Self {
            hash,
            coin_type: record.coin_type,
            branch: record.branch(),
            index,
            created: record.created,
            is_imported: true,
        }
    }

    /// Returns the BIP32 path, such as `m/44'/1'/0'/0/7`, or `None` for an imported address.
    #[must_use]
    pub fn path(&self) -> Option<String> {
        let from_phrase = !self.is_imported;
        from_phrase.then(|| hd::path(self.coin_type, self.branch, self.index))
    }

    /// Returns whether this is a change address.
    #[must_use]
    pub fn is_change(&self) -> bool {
        self.branch == Branch::Change
    }
}
