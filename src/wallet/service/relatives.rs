//! The mempool transactions that a new transaction replaces, or whose fee it must raise.

use std::collections::{BTreeMap, BTreeSet};

use quarry_core::primitives::{Amount, Txid};
use quarry_mempool::EntryInfo;

use super::context::WalletContext;
use super::error::Error;
use crate::spend::ancestors::{self, Relative};
use crate::{FeeRate, WalletCoin};

/// Maximum number of mempool transactions considered for the ancestors' fee, which takes quadratic
/// time. The mempool accepts far fewer ancestors, and an omitted descendant only raises the fee.
const MAX_RELATIVES: usize = 500;

/// The mempool transactions that spend any of `coins`.
pub(super) fn conflicts(
    context: &WalletContext,
    coins: &[WalletCoin],
) -> Result<BTreeSet<Txid>, Error> {
    if coins.is_empty() {
        return Ok(BTreeSet::new());
    }
    let points = coins.iter().map(|coin| coin.outpoint).collect();
    let spenders = context.mempool.spenders_blocking(points)?;
    Ok(spenders.into_iter().flatten().collect())
}

/// The fee that raises the unconfirmed ancestors of `coins` to `rate`.
pub(super) fn ancestor_fee(
    context: &WalletContext,
    coins: &[WalletCoin],
    rate: FeeRate,
) -> Result<Amount, Error> {
    let unconfirmed = coins.iter().filter(|coin| coin.confirmations == 0);
    let parents: BTreeSet<Txid> = unconfirmed.map(|coin| coin.outpoint.txid).collect();
    if parents.is_empty() || rate == FeeRate::ZERO {
        return Ok(Amount::ZERO);
    }

    let entries = related_entries(context, &parents)?;
    // A descendant cannot pay for the ancestors if the new transaction replaces it. Nor is it
    // relied on if it has other unconfirmed parents. Parents sort before their children.
    let replaced = conflicts(context, coins)?;
    let mut entries: Vec<EntryInfo> = entries.into_values().collect();
    entries.sort_by_key(|entry| entry.ancestors.count);
    let mut relatives = BTreeMap::new();
    for entry in entries {
        let has_parents = entry.depends.iter().all(|parent| relatives.contains_key(parent));
        if has_parents && !replaced.contains(&entry.txid) {
            let relative = Relative {
                fee: i128::from(entry.fee.units()) + i128::from(entry.priority),
                size: entry.size,
                parents: entry.depends,
            };
            relatives.insert(entry.txid, relative);
        }
    }
    Ok(ancestors::ancestor_fee(relatives, parents.into_iter().collect(), rate)?)
}

/// Returns the mempool entries of `parents` and their ancestors, and of the descendants of all
/// these. The search stops at [`MAX_RELATIVES`].
fn related_entries(
    context: &WalletContext,
    parents: &BTreeSet<Txid>,
) -> Result<BTreeMap<Txid, EntryInfo>, Error> {
    let mempool = &context.mempool;
    let mut entries = BTreeMap::new();
    for txid in parents {
        let Some(parent) = mempool.entry_blocking(*txid)? else {
            continue;
        };
        let ancestors = mempool.ancestors_blocking(*txid)?.into_iter().flatten();
        entries.extend(ancestors.chain([parent]).map(|entry| (entry.txid, entry)));
        if entries.len() >= MAX_RELATIVES {
            break;
        }
    }

    let ancestors: Vec<Txid> = entries.keys().copied().collect();
    for txid in ancestors {
        if entries.len() >= MAX_RELATIVES {
            break;
        }
        let descendants = mempool.descendants_blocking(txid)?.into_iter().flatten();
        entries.extend(descendants.map(|entry| (entry.txid, entry)));
    }
    Ok(entries)
}
