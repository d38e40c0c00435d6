//! The addresses that the phrase has for one coin type, as the wallet's file holds them.

use std::sync::OnceLock;

use serde::{Deserialize, Serialize};

use crate::primitives::PubkeyHash;

use super::error::WalletError;
use super::hd::{AccountPublic, Branch, BranchPublic, GAP_LIMIT, INDEX_END};

/// The gap limit for change is one for so many addresses, where that is more than BIP44's.
const CHANGE_FOR_EACH_IN_GAP: u32 = 64;

/// How many unused addresses in a row end the search beyond those that a branch is `known` to have.
///
/// As many may be missing from the wallet's file (see `issued`). Each payment takes an address for change: with a fixed limit
/// the whole file would be written as often when it is large, and a payment cost the more, the more came before it.
pub(super) fn gap_limit(branch: Branch, known: u32) -> u32 {
    match branch {
        Branch::External => GAP_LIMIT,
        Branch::Change => GAP_LIMIT.max(known / CHANGE_FOR_EACH_IN_GAP),
    }
}

/// What is known in clear about the keys of one coin type.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Account {
    pub(super) coin_type: u32,
    /// Extended public key of `m/44'/coin_type'/0'`.
    xpub: String,
    next_external: u32,
    next_change: u32,
    /// In the order of their making.
    pub(super) addresses: Vec<AddressRecord>,
    /// The keys of the branches by their numbers, which take longer to derive than an address.
    #[serde(skip)]
    branches: OnceLock<Option<[BranchPublic; 2]>>,
}

/// One address handed out.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct AddressRecord {
    pub(super) hash: PubkeyHash,
    change: bool,
    pub(super) index: u32,
    /// Unix time in seconds.
    pub(super) created: u64,
}

impl AddressRecord {
    pub(super) fn branch(&self) -> Branch {
        if self.change {
            Branch::Change
        } else {
            Branch::External
        }
    }
}

impl Account {
    pub(super) fn new(coin_type: u32, public: &AccountPublic) -> Self {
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

    pub(super) fn public(&self) -> Option<AccountPublic> {
        AccountPublic::parse(&self.xpub)
    }

    /// The index the next address of a branch gets.
    pub(super) fn next(&self, branch: Branch) -> u32 {
        match branch {
            Branch::External => self.next_external,
            Branch::Change => self.next_change,
        }
    }

    /// The hash of any index of a branch, handed out or not.
    pub(super) fn hashes(
        &self,
        branch: Branch,
    ) -> Option<impl Fn(u32) -> Option<PubkeyHash> + use<>> {
        let branches = self.branches.get_or_init(|| {
            let public = self.public()?;
            Some([
                public.branch(Branch::External)?,
                public.branch(Branch::Change)?,
            ])
        });
        let parent = branches.as_ref()?[branch.number() as usize].clone();
        Some(move |index| parent.pubkey_hash(index))
    }

    /// Hands out the next address of a branch.
    pub(super) fn add(&mut self, branch: Branch, now: u64) -> Result<PubkeyHash, WalletError> {
        let index = self.next(branch);
        if index >= INDEX_END {
            return Err(WalletError::IndexOutOfRange {
                what: "address index",
                found: index,
            });
        }
        let hash =
            self.hashes(branch)
                .and_then(|hash| hash(index))
                .ok_or(WalletError::Derivation {
                    coin_type: self.coin_type,
                })?;
        let change = branch == Branch::Change;
        self.addresses.push(AddressRecord {
            hash,
            change,
            index,
            created: now,
        });
        match branch {
            Branch::External => self.next_external += 1,
            Branch::Change => self.next_change += 1,
        }
        Ok(hash)
    }

    /// Whether the addresses that `is_new` asks for are those of the extended public key.
    pub(super) fn derives(&self, is_new: impl Fn(&PubkeyHash) -> bool) -> bool {
        Branch::ALL.into_iter().all(|branch| {
            let of_branch = self
                .addresses
                .iter()
                .filter(|record| record.branch() == branch);
            let mut new = of_branch.filter(|record| is_new(&record.hash)).peekable();
            if new.peek().is_none() {
                return true;
            }
            self.hashes(branch)
                .is_some_and(|hash| new.all(|record| hash(record.index) == Some(record.hash)))
        })
    }

    pub(super) fn check(&self) -> Result<(), String> {
        if self.coin_type >= INDEX_END {
            return Err(format!("coin type {} is too large", self.coin_type));
        }
        if self.public().is_none() {
            return Err(format!(
                "the public key of coin type {} is not one",
                self.coin_type
            ));
        }
        let mut next = [0_u32; 2];
        for address in &self.addresses {
            let slot = if address.change {
                &mut next[1]
            } else {
                &mut next[0]
            };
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
