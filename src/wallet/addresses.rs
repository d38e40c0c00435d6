//! What an open wallet is used for: addresses handed out, recognised, and spent from.

use std::collections::BTreeSet;

use crate::consensus::ChainSpec;
use crate::keys::SecretKey;
use crate::primitives::{PubkeyHash, unix_now};

use super::account::{Account, gap_limit};
use super::descriptor::{DerivedKey, Descriptor, KeyOrigin};
use super::error::{PaymentError, WalletError};
use super::file::WalletFile;
use super::hd::{self, Branch, GAP_LIMIT};
use super::owned::OwnedAddress;
use super::payment::{self, Payment, SignedPayment};
use super::places::Place;
use super::store::Wallet;
use super::unlocked::Unlocked;

/// How far the addresses of a coin type go.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Extent {
    /// The next index of addresses to be paid to.
    pub external: u32,
    /// The next index of addresses for change.
    pub change: u32,
    /// First index and the one after the last of each imported descriptor.
    pub imports: Vec<(u32, u32)>,
}

/// Which descriptor of a wallet an address comes from; of the wallet as it is, until it changes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Source {
    /// One branch of the phrase.
    Phrase {
        /// Position of the account.
        account: usize,
        /// Which branch.
        branch: Branch,
    },
    /// An imported one, by its position.
    Import(usize),
}

/// Addresses and keys.
impl Wallet {
    /// Hands out a new address and writes the wallet's file.
    pub(super) fn next_address(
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

    /// Begins the addresses of a coin type. From then on they are made, and found in the chain, while the wallet is locked.
    ///
    /// # Errors
    /// As [`new_address`](Self::new_address).
    pub fn begin_account(&mut self, coin_type: u32) -> Result<(), WalletError> {
        self.modify(|file, unlocked| account(file, unlocked, coin_type).map(drop))
    }

    /// The coin types of the networks on which it was used, in their order.
    #[must_use]
    pub fn coin_types(&self) -> BTreeSet<u32> {
        let accounts = self.file.accounts.iter().map(|account| account.coin_type);
        let imports = self.file.imports.iter().map(|import| import.coin_type);
        accounts.chain(imports).collect()
    }

    /// The addresses that would be handed out next, [`GAP_LIMIT`] on each branch: another copy of this wallet may have handed them
    /// out already. Those of imported ranges are the wallet's own as it is.
    #[must_use]
    pub fn ahead(&self, coin_type: u32) -> Vec<PubkeyHash> {
        self.ahead_from(coin_type, [0, 0])
    }

    /// Those of them that were not ahead yet when the addresses went as far as this. Each takes some 50 µs.
    #[must_use]
    pub fn ahead_since(&self, coin_type: u32, before: &Extent) -> Vec<PubkeyHash> {
        let ends = [before.external, before.change].map(|next| next.saturating_add(GAP_LIMIT));
        self.ahead_from(coin_type, ends)
    }

    /// Those from an index of each branch on.
    fn ahead_from(&self, coin_type: u32, lowest: [u32; 2]) -> Vec<PubkeyHash> {
        let Some(account) = self.file.account(coin_type) else {
            return Vec::new();
        };
        let mut ahead = Vec::new();
        for (branch, lowest) in Branch::ALL.into_iter().zip(lowest) {
            let next = account.next(branch);
            let (first, end) = (
                next.max(lowest),
                next.saturating_add(GAP_LIMIT).min(hd::INDEX_END),
            );
            if let Some(hash) = account.hashes(branch) {
                ahead.extend((first..end).map_while(hash));
            }
        }
        ahead
    }

    /// Takes up addresses that were paid although they were not handed out, and those before them: of
    /// [`ahead`](Self::ahead), and of imported ranges, which are extended to stay [`GAP_LIMIT`] ahead. Tells whether that made new addresses the
    /// wallet's.
    ///
    /// # Errors
    /// Why the disk refused.
    pub fn take_up(&mut self, coin_type: u32, paid: &[PubkeyHash]) -> Result<bool, WalletError> {
        let before = self.places.len();
        let imports: Vec<(usize, u32)> = paid
            .iter()
            .filter_map(|hash| match self.place_on(coin_type, hash)? {
                Place::Import { import, index } => Some((import, index)),
                Place::Phrase { .. } => None,
            })
            .filter(|(import, index)| self.is_beyond(*import, *index))
            .collect();
        let ahead = self.ahead(coin_type);
        let is_ahead = paid.iter().any(|hash| ahead.contains(hash));
        if imports.is_empty() && !is_ahead {
            return Ok(false);
        }
        self.modify(|file, unlocked| {
            for (import, index) in imports {
                if let Some(record) = file.imports.get_mut(import) {
                    record.take_up(index.saturating_add(1));
                }
            }
            if is_ahead {
                let account = account(file, unlocked, coin_type)?;
                take_up_used(account, &mut |hash: &PubkeyHash| paid.contains(hash))?;
            }
            Ok(())
        })?;
        Ok(self.places.len() > before)
    }

    /// After [`restore`](Self::restore): takes up every address of a coin type up to the last one that `is_used` says
    /// was ever paid, on each branch, until [`GAP_LIMIT`] in a row are unused; of much change, as many as a lost log may have had.
    /// Returns how many were added.
    ///
    /// An address beyond such a gap is not found; call again with knowledge of it, or hand out addresses up to it.
    ///
    /// # Errors
    /// As [`new_address`](Self::new_address).
    pub fn discover(
        &mut self,
        coin_type: u32,
        mut is_used: impl FnMut(&PubkeyHash) -> bool,
    ) -> Result<usize, WalletError> {
        self.modify(|file, unlocked| {
            let account = account(file, unlocked, coin_type)?;
            take_up_used(account, &mut is_used)
        })
    }

    /// The used addresses that [`discover`](Self::discover) would add to a coin type that was begun. Writes nothing.
    ///
    /// # Errors
    /// [`WalletError::Derivation`].
    pub fn undiscovered(
        &self,
        coin_type: u32,
        mut is_used: impl FnMut(&PubkeyHash) -> bool,
    ) -> Result<Vec<PubkeyHash>, WalletError> {
        let mut found = Vec::new();
        let mut note = |hash: &PubkeyHash| is_used(hash).then(|| found.push(*hash)).is_some();
        if let Some(account) = self.file.account(coin_type) {
            for branch in Branch::ALL {
                used_beyond(account, branch, &mut note)?;
            }
        }
        Ok(found)
    }

    /// The addresses of a coin type that were handed out, those for change included: those of the phrase in the order of their
    /// making, then those of imported descriptors.
    #[must_use]
    pub fn addresses(&self, coin_type: u32) -> Vec<OwnedAddress> {
        let accounts = self.file.accounts.iter();
        let of_phrase = accounts
            .filter(|account| account.coin_type == coin_type)
            .flat_map(|account| &account.addresses)
            .map(|record| OwnedAddress::new(coin_type, record));
        of_phrase
            .chain(self.imported_addresses(coin_type))
            .collect()
    }

    /// Every hash of a coin type that the wallet watches, handed out or not, in no order, some perhaps twice.
    pub fn watched(&self, coin_type: u32) -> impl Iterator<Item = PubkeyHash> {
        self.places
            .iter()
            .filter(move |(_, place)| self.coin_type_of(**place) == Some(coin_type))
            .map(|(hash, _)| *hash)
    }

    /// Where an address stands for networks of a coin type.
    pub(super) fn place_on(&self, coin_type: u32, hash: &PubkeyHash) -> Option<Place> {
        let mut places = self.places.all(hash);
        places.find(|place| self.coin_type_of(*place) == Some(coin_type))
    }

    fn coin_type_of(&self, place: Place) -> Option<u32> {
        match place {
            Place::Phrase { account, .. } => self.file.accounts.get(account).map(|a| a.coin_type),
            Place::Import { import, .. } => self.file.imports.get(import).map(|i| i.coin_type),
        }
    }

    /// Whether this is an address of the wallet, on any network.
    #[must_use]
    pub fn owns(&self, hash: &PubkeyHash) -> bool {
        self.places.get(hash).is_some()
    }

    /// What the wallet knows about an address of its own on networks of a coin type.
    #[must_use]
    pub fn address(&self, coin_type: u32, hash: &PubkeyHash) -> Option<OwnedAddress> {
        match self.place_on(coin_type, hash)? {
            Place::Phrase { account, address } => {
                let account = self.file.accounts.get(account)?;
                let record = account.addresses.get(address)?;
                Some(OwnedAddress::new(account.coin_type, record))
            }
            Place::Import { import, index } => {
                let record = self.file.imports.get(import)?;
                Some(OwnedAddress::imported(*hash, record, index))
            }
        }
    }

    /// Whether this is an address of the wallet on networks of a coin type.
    #[must_use]
    pub fn watches(&self, coin_type: u32, hash: &PubkeyHash) -> bool {
        self.place_on(coin_type, hash).is_some()
    }

    /// Whether it belongs to an imported range of a coin type and was not handed out yet.
    #[must_use]
    pub fn is_unissued(&self, coin_type: u32, hash: &PubkeyHash) -> bool {
        match self.place_on(coin_type, hash) {
            Some(Place::Import { import, index }) => self.is_beyond(import, index),
            Some(Place::Phrase { .. }) | None => false,
        }
    }

    /// How far the addresses of a coin type go: the next index of each branch, and the range of each import.
    #[must_use]
    pub fn extent(&self, coin_type: u32) -> Extent {
        let account = self.file.account(coin_type);
        let next = |branch| account.map_or(0, |account| account.next(branch));
        let imports = self.file.imports.iter();
        let imports = imports.filter(|record| record.coin_type == coin_type);
        Extent {
            external: next(Branch::External),
            change: next(Branch::Change),
            imports: imports.map(|record| (record.first, record.end)).collect(),
        }
    }

    /// The public key of an address of the wallet and where it comes from; `None` for what is known by its hash alone.
    #[must_use]
    pub fn public_key(&self, hash: &PubkeyHash) -> Option<DerivedKey> {
        let (descriptor, index) = self.descriptor_of(hash)?;
        descriptor.public_key(index)
    }

    /// The descriptor that an address of the wallet comes from, and its index there. Without private keys.
    #[must_use]
    pub fn descriptor_of(&self, hash: &PubkeyHash) -> Option<(Descriptor, u32)> {
        let (source, index) = self.source_of(hash)?;
        Some((self.descriptor(source)?, index))
    }

    /// The same without reading the descriptor, for who asks about many addresses.
    #[must_use]
    pub fn source_of(&self, hash: &PubkeyHash) -> Option<(Source, u32)> {
        match self.places.get(hash)? {
            Place::Phrase { account, address } => {
                let known = self.file.accounts.get(account)?;
                let record = known.addresses.get(address)?;
                let branch = record.branch();
                Some((Source::Phrase { account, branch }, record.index))
            }
            Place::Import { import, index } => Some((Source::Import(import), index)),
        }
    }

    /// The descriptor that addresses come from. Without private keys.
    #[must_use]
    pub fn descriptor(&self, source: Source) -> Option<Descriptor> {
        match source {
            Source::Phrase { account, branch } => {
                self.branch_descriptor(self.file.accounts.get(account)?, branch)
            }
            Source::Import(import) => self.file.imports.get(import)?.parsed(),
        }
    }

    /// Chooses coins, builds the transaction and signs it; see [`build_and_sign`](super::build_and_sign). Of the coins that may
    /// be used it leaves those that are reserved: who pays without a node does not see what waits. Changes nothing: the caller
    /// sends it, and sees to it that the next payment is not built from the same coins.
    ///
    /// # Errors
    /// [`PaymentError`] says what is wrong with the payment, or that the wallet is locked.
    pub fn pay(&self, spec: &ChainSpec, payment: &Payment) -> Result<SignedPayment, PaymentError> {
        let free = Payment {
            from: self.not_reserved(&spec.chain_id(), &payment.from),
            ..payment.clone()
        };
        match payment::build_and_sign(spec, &free, |hash| self.secret_key_for(hash)) {
            Err(PaymentError::NotEnoughFunds { .. }) => {
                payment::prepare(payment)?;
                Err(PaymentError::Reserved)
            }
            other => other,
        }
    }

    /// The private key of an address of this wallet; `None` if it is not its own.
    ///
    /// # Errors
    /// [`WalletError::Locked`], [`WalletError::WatchOnly`], [`WalletError::Corrupt`] if the file names another key.
    pub fn secret_key_for(&self, hash: &PubkeyHash) -> Result<Option<SecretKey>, WalletError> {
        let Some(place) = self.places.get(hash) else {
            return Ok(None);
        };
        self.check_private_keys()?;
        let unlocked = self.unlocked.as_ref().ok_or(WalletError::Locked)?;
        let key = match place {
            Place::Phrase { account, address } => {
                let account = self.file.accounts.get(account);
                let record = account.and_then(|account| account.addresses.get(address));
                match account.zip(record) {
                    Some((account, record)) => {
                        Some(unlocked.secret_key(account.coin_type, record)?)
                    }
                    None => None,
                }
            }
            Place::Import { import, index } => {
                let record = self.file.imports.get(import);
                let opened = record.and_then(|record| unlocked.open_import(record));
                opened.and_then(|descriptor| descriptor.secret_key(index))
            }
        };
        match key.filter(|key| key.public_key().pubkey_hash() == *hash) {
            Some(key) => Ok(Some(key)),
            None => Err(WalletError::Corrupt {
                path: self.path.clone(),
                what: format!("the key of hash {hash} is not this wallet's"),
            }),
        }
    }
}

impl Wallet {
    /// The private key that the recovery phrase has at a place, if it is that of an address; also of one that was not handed out
    /// here.
    ///
    /// # Errors
    /// [`WalletError::Locked`], [`WalletError::WatchOnly`].
    pub fn secret_key_at(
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
        let key = known
            .zip(branch)
            .and_then(|(known, branch)| known.secret_key(branch, index).ok());
        Ok(key.filter(|key| key.public_key().pubkey_hash() == *hash))
    }
}

/// The account of a coin type, begun if there is none and the wallet is unlocked.
fn account<'a>(
    file: &'a mut WalletFile,
    unlocked: Option<&mut Unlocked>,
    coin_type: u32,
) -> Result<&'a mut Account, WalletError> {
    let at = file
        .accounts
        .iter()
        .position(|account| account.coin_type == coin_type);
    let at = match at {
        Some(at) => at,
        None => {
            let unlocked = unlocked.ok_or(WalletError::LockedForNewNetwork { coin_type })?;
            let public = unlocked.account(coin_type)?.public();
            file.accounts.push(Account::new(coin_type, &public));
            file.accounts.len() - 1
        }
    };
    file.accounts
        .get_mut(at)
        .ok_or(WalletError::Derivation { coin_type })
}

/// Takes up every address up to the last one used, until [`gap_limit`] in a row are unused. Returns how many were added.
fn take_up_used(
    account: &mut Account,
    is_used: &mut impl FnMut(&PubkeyHash) -> bool,
) -> Result<usize, WalletError> {
    let before = account.addresses.len();
    for branch in Branch::ALL {
        let first = account.next(branch);
        let found = used_beyond(account, branch, is_used)?;
        for _ in first..found {
            account.add(branch, unix_now())?;
        }
    }
    Ok(account.addresses.len() - before)
}

/// One more than the last used index of a branch, or the next index if none beyond it is used.
fn used_beyond(
    account: &Account,
    branch: Branch,
    is_used: &mut impl FnMut(&PubkeyHash) -> bool,
) -> Result<u32, WalletError> {
    let failed = WalletError::Derivation {
        coin_type: account.coin_type,
    };
    let Some(hash) = account.hashes(branch) else {
        return Err(failed);
    };
    let mut end = account.next(branch);
    let mut index = end;
    while index < hd::INDEX_END && index - end < gap_limit(branch, end) {
        let Some(hash) = hash(index) else {
            return Err(failed);
        };
        index += 1;
        if is_used(&hash) {
            end = index;
        }
    }
    Ok(end)
}
