//! Address discovery: which addresses a wallet watches beyond those that it has revealed, and which
//! of them have been paid.
//!
//! An address is *revealed* once the wallet has handed it out or seen it paid. The *lookahead* is
//! the next `LOOKAHEAD` addresses after those, which another copy of the wallet may have revealed.
//! The *phrase* is the wallet's recovery phrase.

use std::cell::RefCell;
use std::collections::{BTreeSet, HashSet};

use quarry_chain::ChainReader;
use quarry_core::primitives::PubkeyHash;
use quarry_core::util::limits::small_in_tests;

use super::active_chain::is_used_up_to;
use super::context::WalletContext;
use super::error::{Error, db_read};
use crate::{AddressRanges, LOOKAHEAD, Wallet};

/// The gap limit of the [wide search](search_widely).
fn wide_gap() -> u32 {
    small_in_tests(50_000, 2 * LOOKAHEAD)
}

/// The addresses that one wallet watches on one network beyond its revealed ones.
pub(super) struct Discovery {
    coin_type: u32,
    /// The wallet's revealed address counts when `lookahead` was computed.
    extent: AddressRanges,
    /// Addresses that are watched but not yet revealed.
    lookahead: HashSet<PubkeyHash>,
    /// The unrevealed addresses that [`Self::owns`] has accepted. They are in a cell, because the
    /// store takes that predicate as a `Fn`.
    paid: RefCell<BTreeSet<PubkeyHash>>,
}

impl Discovery {
    /// Reveals the used addresses, and derives the lookahead.
    pub(super) fn new(
        context: &WalletContext,
        view: &ChainReader,
        wallet: &mut Wallet,
    ) -> Result<Self, Error> {
        let coin_type = context.spec().coin_type;
        let is_used = |hash: &_| Ok(db_read(view.has_history(hash))? || context.is_used(hash)?);
        discover_imported(wallet, coin_type, is_used)?;
        let derived = discover_derived(view, wallet, LOOKAHEAD)?;
        let lookahead = derived.unwrap_or_else(|| wallet.unrevealed(coin_type, LOOKAHEAD, None));
        Ok(Self {
            coin_type,
            extent: wallet.address_ranges(coin_type),
            lookahead: lookahead.into_iter().collect(),
            paid: RefCell::default(),
        })
    }

    pub(super) fn watched(&self, wallet: &Wallet) -> impl Iterator<Item = PubkeyHash> {
        wallet.watched(self.coin_type).chain(self.lookahead.iter().copied())
    }

    pub(super) fn watches(&self, wallet: &Wallet, hash: &PubkeyHash) -> bool {
        wallet.watches(self.coin_type, hash) || self.lookahead.contains(hash)
    }

    pub(super) fn is_unrevealed(&self, wallet: &Wallet, hash: &PubkeyHash) -> bool {
        (self.lookahead.contains(hash) && !wallet.watches(self.coin_type, hash))
            || wallet.is_unrevealed(self.coin_type, hash)
    }

    /// Returns [`Self::watches`] as a predicate for the store. It notes the addresses to reveal.
    pub(super) fn owns(&self, wallet: &Wallet) -> impl Fn(&PubkeyHash) -> bool {
        |hash| {
            let is_watched = self.watches(wallet, hash);
            if is_watched && self.is_unrevealed(wallet, hash) {
                self.paid.borrow_mut().insert(*hash);
            }
            is_watched
        }
    }

    /// Reveals the addresses that [`Self::owns`] has noted. Returns whether the wallet has gained
    /// any.
    pub(super) fn reveal_paid(&self, wallet: &mut Wallet) -> Result<bool, Error> {
        let paid: Vec<PubkeyHash> = self.paid.take().into_iter().collect();
        Ok(!paid.is_empty() && wallet.mark_used(self.coin_type, &paid)?)
    }

    /// Reveals all the addresses that the chain pays, at once: a rescan would find only one
    /// lookahead of them at a time. Then calls `extend` for a store at `height`, and returns its
    /// result.
    pub(super) fn reveal_used(
        &mut self,
        context: &WalletContext,
        view: &ChainReader,
        wallet: &mut Wallet,
        height: u32,
    ) -> Result<bool, Error> {
        discover_derived(view, wallet, LOOKAHEAD)?;
        discover_imported(wallet, self.coin_type, |hash| db_read(view.has_history(hash)))?;
        self.extend(context, view, wallet, height)
    }

    /// Extends the lookahead after addresses were revealed or imported. Returns `false` if a new
    /// address may have history that a store at `height` lacks, which requires a full rescan.
    pub(super) fn extend(
        &mut self,
        context: &WalletContext,
        view: &ChainReader,
        wallet: &Wallet,
        height: u32,
    ) -> Result<bool, Error> {
        let coin_type = self.coin_type;
        let extent = wallet.address_ranges(coin_type);
        if extent == self.extent {
            return Ok(true);
        }
        let Some(mut added) = wallet.imported_since(coin_type, &self.extent) else {
            return Ok(false);
        };
        let (Some(new_external), Some(new_change)) = (
            extent.external.checked_sub(self.extent.external),
            extent.change.checked_sub(self.extent.change),
        ) else {
            // The wallet has lost addresses.
            return Ok(false);
        };

        let newly_revealed = new_external.max(new_change);
        let old_extent = (!self.lookahead.is_empty()).then_some(&self.extent);
        match old_extent {
            // The wallet had no account for this network. A restored phrase may have old history
            // there.
            None if newly_revealed > 0 => return Ok(false),
            Some(old_extent) if newly_revealed > LOOKAHEAD => {
                added.extend(revealed_beyond_lookahead(wallet, coin_type, old_extent));
            }
            Some(_) | None => {}
        }

        let lookahead = wallet.unrevealed(coin_type, LOOKAHEAD, old_extent);
        for hash in lookahead.iter().chain(&added) {
            if context.is_in_mempool(hash)? || is_used_up_to(view, hash, height)? {
                return Ok(false);
            }
        }
        self.lookahead.retain(|hash| !wallet.watches(coin_type, hash));
        self.lookahead.extend(lookahead);
        self.extent = extent;
        Ok(true)
    }
}

/// Returns the revealed addresses of the phrase that were not yet watched at `extent`.
fn revealed_beyond_lookahead(
    wallet: &Wallet,
    coin_type: u32,
    extent: &AddressRanges,
) -> impl Iterator<Item = PubkeyHash> {
    let skipped = wallet.addresses(coin_type).into_iter().filter(|address| {
        let next = if address.is_change() { extent.change } else { extent.external };
        !address.is_imported && address.index >= next.saturating_add(LOOKAHEAD)
    });
    skipped.map(|address| address.hash)
}

/// Runs the wide search of a restored wallet if it is due, and no download is in progress.
pub(super) fn search_if_restored(
    context: &WalletContext,
    wallet: &mut Wallet,
) -> Result<(), Error> {
    let chain = context.spec().chain_id();
    let height = context.reader().tip().height;
    if wallet.needs_wide_search(&chain, height) && !context.peers.is_chain_partial() {
        search_widely(&context.reader().view(), wallet)?;
        wallet.schedule_wide_search(chain, height)?;
    }
    Ok(())
}

/// Searches for paid addresses far beyond the lookahead, which is too slow to do at every load.
///
/// A long run of addresses can be unused on this network because they were labelled on other
/// networks. Releases up to 0.7.0 also left such gaps, because they never used an address on more
/// than one network.
pub(super) fn search_widely(view: &ChainReader, wallet: &mut Wallet) -> Result<(), Error> {
    discover_derived(view, wallet, wide_gap()).map(drop)
}

/// Reveals the addresses of the phrase that the chain pays. If there is none, returns the
/// unrevealed addresses that it has tried, because deriving them is much of the cost of a start.
fn discover_derived(
    view: &ChainReader,
    wallet: &mut Wallet,
    gap: u32,
) -> Result<Option<Vec<PubkeyHash>>, Error> {
    let coin_type = view.spec().coin_type;
    let mut may_be_used = view.history_filter();
    let mut tried = Vec::new();
    let mut last_error = None;
    let added = wallet.discover(coin_type, gap, |hash| {
        tried.push(*hash);
        may_be_used(hash) && false_on_error(db_read(view.has_history(hash)), &mut last_error)
    })?;
    match last_error {
        Some(error) => Err(error),
        None => Ok((added == 0).then_some(tried)),
    }
}

fn discover_imported(
    wallet: &mut Wallet,
    coin_type: u32,
    is_used: impl Fn(&PubkeyHash) -> Result<bool, Error>,
) -> Result<(), Error> {
    let mut last_error = None;
    wallet.discover_imported(coin_type, |hash| false_on_error(is_used(hash), &mut last_error))?;
    last_error.map_or(Ok(()), Err)
}

/// Adapts a fallible lookup to the wallet's searches, whose predicates cannot fail. An error is
/// stored in `last_error`.
fn false_on_error(result: Result<bool, Error>, last_error: &mut Option<Error>) -> bool {
    result.unwrap_or_else(|error| {
        *last_error = Some(error);
        false
    })
}
