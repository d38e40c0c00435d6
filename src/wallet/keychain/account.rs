//! A BIP44 account as stored in the wallet file: its xpub and its revealed addresses.
//!
//! An address is *revealed* once the wallet has given it out or seen it paid. A *branch* is the
//! account's sequence of receiving (external) addresses, or that of its change addresses.

use std::ops::Range;
use std::sync::OnceLock;

use quarry_core::primitives::PubkeyHash;
use serde::{Deserialize, Serialize};

use super::hd::{AccountPublic, Branch, BranchPublic, GAP_LIMIT, INDEX_END};
use crate::error::WalletError;

/// The change branch's gap limit is its address count divided by this, but at least [`GAP_LIMIT`].
const CHANGE_GAP_DIVISOR: u32 = 64;

/// Returns the gap limit of a branch that has `address_count` addresses: the number of consecutive
/// unused addresses that discovery must search at least.
///
/// This is also the number of addresses that may be recorded only in the wallet's journal before
/// the wallet file is rewritten. Every payment uses a change address, so with a fixed limit the
/// cost of those rewrites per payment would grow with the size of the wallet.
pub(super) fn gap_limit(branch: Branch, address_count: u32) -> u32 {
    match branch {
        Branch::External => GAP_LIMIT,
        Branch::Change => GAP_LIMIT.max(address_count / CHANGE_GAP_DIVISOR),
    }
}

/// The unencrypted data of one coin type's BIP44 account.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Account {
    pub(crate) coin_type: u32,
    /// Extended public key of `m/44'/coin_type'/0'`.
    xpub: String,
    /// The index of the next receiving address to reveal.
    next_external: u32,
    /// The index of the next change address to reveal.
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
    /// Whether the address is on the change branch.
    change: bool,
    /// The derivation index within the branch.
    pub(crate) index: u32,
    /// When the address was revealed, in Unix seconds.
    pub(crate) created: u64,
}

impl AddressRecord {
    pub(crate) fn branch(&self) -> Branch {
        if self.change { Branch::Change } else { Branch::External }
    }
}

impl Account {
    pub(crate) fn new(coin_type: u32, public: &AccountPublic) -> Self {
        Self {
            coin_type,
            xpub: public.to_text(),
            next_external: 0,
            next_change: 0,
            addresses: Vec::new(),
            branches: OnceLock::new(),
        }
    }

    /// Parses the account's xpub. Returns `None` if it is invalid, which `check` rejects.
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

    /// Derives the public key hash at an index of a branch.
    pub(super) fn hash_at(&self, branch: Branch, index: u32) -> Option<PubkeyHash> {
        self.branch_xpub(branch)?.pubkey_hash(index)
    }

    /// Derives the public key hashes at `indexes`, up to the first hardened index.
    pub(crate) fn hashes_in(&self, branch: Branch, indexes: Range<u32>) -> Option<Vec<PubkeyHash>> {
        let indexes = indexes.start..indexes.end.min(INDEX_END);
        self.branch_xpub(branch)?.pubkey_hashes(indexes)
    }

    fn branch_xpub(&self, branch: Branch) -> Option<&BranchPublic> {
        let branches = self.branches.get_or_init(|| {
            let public = self.public()?;
            Some([public.branch(Branch::External)?, public.branch(Branch::Change)?])
        });
        Some(&branches.as_ref()?[branch.number() as usize])
    }

    /// Reveals the next address of a branch.
    pub(crate) fn reveal_next(
        &mut self,
        branch: Branch,
        now: u64,
    ) -> Result<PubkeyHash, WalletError> {
        let index = self.next(branch);
        if index >= INDEX_END {
            return Err(WalletError::IndexOutOfRange { what: "address index", found: index });
        }
        let hash = self
            .hash_at(branch, index)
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
        self.addresses
            .iter()
            .filter(|record| is_new(&record.hash))
            .all(|record| self.hash_at(record.branch(), record.index) == Some(record.hash))
    }

    /// Validates the stored fields. The error describes what is wrong.
    pub(crate) fn check(&self) -> Result<(), String> {
        if self.coin_type >= INDEX_END {
            return Err(format!("coin type {} is too large", self.coin_type));
        }
        if self.public().is_none() {
            return Err(format!("invalid xpub for coin type {}", self.coin_type));
        }

        let mut next_external = 0;
        let mut next_change = 0;
        for address in &self.addresses {
            let next = if address.change { &mut next_change } else { &mut next_external };
            if address.index != *next || address.index >= INDEX_END {
                return Err(format!("address index {} is out of order", address.index));
            }
            *next += 1;
        }
        if next_external != self.next_external || next_change != self.next_change {
            return Err("the next address index does not follow the last one".to_owned());
        }
        Ok(())
    }
}
