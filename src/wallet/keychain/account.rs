//! A BIP44 account as stored in the wallet file: its xpub and its revealed addresses.

use std::ops::Range;
use std::sync::OnceLock;

use quarry_core::primitives::PubkeyHash;
use serde::{Deserialize, Serialize};

use super::hd::{AccountPublic, Branch, BranchPublic, GAP_LIMIT, INDEX_END};
use crate::error::WalletError;

/// The change branch's gap limit is its address count divided by this, but at least [`GAP_LIMIT`].
const CHANGE_GAP_DIVISOR: u32 = 64;

/// Returns the gap limit of a branch that has `known` addresses.
///
/// This is also the number of addresses that may be recorded only in the journal before the wallet
/// file is rewritten. Every payment uses a change address, so with a fixed limit the cost of those
/// rewrites per payment would grow with the size of the wallet.
pub(crate) fn gap_limit(branch: Branch, known: u32) -> u32 {
    match branch {
        Branch::External => GAP_LIMIT,
        Branch::Change => GAP_LIMIT.max(known / CHANGE_GAP_DIVISOR),
    }
}

/// The unencrypted data of one coin type's BIP44 account.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Account {
    pub(crate) coin_type: u32,
    /// Extended public key of `m/44'/coin_type'/0'`.
    xpub: String,
    next_external: u32,
    next_change: u32,
    /// Revealed addresses of both branches, oldest first.
    pub(crate) addresses: Vec<AddressRecord>,
    /// Cached branch xpubs, indexed by branch number. They cost more to derive than an address.
    #[serde(skip)]
    branches: OnceLock<Option<[BranchPublic; 2]>>,
}

/// A revealed address.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct AddressRecord {
    pub(crate) hash: PubkeyHash,
    change: bool,
    pub(crate) index: u32,
    /// Unix time in seconds.
    pub(crate) created: u64,
}

impl AddressRecord {
    pub(crate) fn branch(&self) -> Branch {
        if self.change { Branch::Change } else { Branch::External }
    }
}

impl Account {
    pub(crate) fn new(coin_type: u32, public: &AccountPublic) -> Self {
        let xpub = public.to_text();
        Self {
            coin_type,
            xpub,
            next_external: 0,
            next_change: 0,
            addresses: Vec::new(),
            branches: OnceLock::new(),
        }
    }

    pub(crate) fn public(&self) -> Option<AccountPublic> {
        AccountPublic::parse(&self.xpub)
    }

    /// Returns the next unrevealed index of a branch.
    pub(crate) fn next(&self, branch: Branch) -> u32 {
        match branch {
            Branch::External => self.next_external,
            Branch::Change => self.next_change,
        }
    }

    /// Returns a function that derives the public key hash at any index of a branch.
    pub(crate) fn hashes(
        &self,
        branch: Branch,
    ) -> Option<impl Fn(u32) -> Option<PubkeyHash> + use<>> {
        let parent = self.branch(branch)?.clone();
        Some(move |index| parent.pubkey_hash(index))
    }

    /// Derives the public key hashes at those of `indexes` that are not hardened.
    pub(crate) fn hashes_in(&self, branch: Branch, indexes: Range<u32>) -> Option<Vec<PubkeyHash>> {
        let indexes = indexes.start..indexes.end.min(INDEX_END);
        self.branch(branch)?.pubkey_hashes(indexes)
    }

    fn branch(&self, branch: Branch) -> Option<&BranchPublic> {
        let branches = self.branches.get_or_init(|| {
            let public = self.public()?;
            Some([public.branch(Branch::External)?, public.branch(Branch::Change)?])
        });
        Some(&branches.as_ref()?[branch.number() as usize])
    }

    /// Reveals the next address of a branch.
    pub(crate) fn add(&mut self, branch: Branch, now: u64) -> Result<PubkeyHash, WalletError> {
        let index = self.next(branch);
        if index >= INDEX_END {
            return Err(WalletError::IndexOutOfRange { what: "address index", found: index });
        }
        let hash = self
            .hashes(branch)
            .and_then(|hash| hash(index))
            .ok_or(WalletError::Derivation { coin_type: self.coin_type })?;
        let change = branch == Branch::Change;
        self.addresses.push(AddressRecord { hash, change, index, created: now });
        match branch {
            Branch::External => self.next_external += 1,
            Branch::Change => self.next_change += 1,
        }
        Ok(hash)
    }

    /// Returns whether every address selected by `is_new` derives from the account's xpub.
    pub(crate) fn derives(&self, is_new: impl Fn(&PubkeyHash) -> bool) -> bool {
        Branch::ALL.into_iter().all(|branch| {
            let of_branch = self.addresses.iter().filter(|record| record.branch() == branch);
            let mut new = of_branch.filter(|record| is_new(&record.hash)).peekable();
            if new.peek().is_none() {
                return true;
            }
            self.hashes(branch)
                .is_some_and(|hash| new.all(|record| hash(record.index) == Some(record.hash)))
        })
    }

    pub(crate) fn check(&self) -> Result<(), String> {
        if self.coin_type >= INDEX_END {
            return Err(format!("coin type {} is too large", self.coin_type));
        }
        if self.public().is_none() {
            return Err(format!("invalid xpub for coin type {}", self.coin_type));
        }
        let mut next = [0_u32; 2];
        for address in &self.addresses {
            let slot = &mut next[usize::from(address.change)];
            if address.index != *slot || address.index >= INDEX_END {
                return Err(format!("address index {} is out of order", address.index));
            }
            *slot += 1;
        }
        if next != [self.next_external, self.next_change] {
            return Err("the next address index does not follow the last one".to_owned());
        }
        Ok(())
    }
}
