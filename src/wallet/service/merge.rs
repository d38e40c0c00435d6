//! Chooses the small coins that one transaction merges.

use itertools::Itertools;
use quarry_core::primitives::{Amount, PubkeyHash};

use super::active_chain::SETTLED_DEPTH;
use super::candidates::{Candidates, origin};
use super::context::WalletContext;
use super::fate::SHALLOW_DEPTH;
use super::open::OpenWallet;
use super::spend::{is_spendable, wallet_coin};
use crate::spend::coin_selection::INPUT_BYTES;
use crate::{ListedCoin, WalletCoin};

/// Coins per transaction, which then has 89 kB of the 100 kB that nodes relay.
const MAX_INPUTS: u64 = 600;

/// Returns the safest confirmed coins that are worth more than `input_fee` and at most `up_to`, or none
/// if there are fewer than two.
///
/// The merged coin is only as safe as the youngest of them. Coins are therefore merged only with those
/// of a similar depth, so that the wallet keeps safe coins to pay with.
pub fn coins_to_merge(
    context: &WalletContext,
    open: &OpenWallet<'_>,
    address: Option<PubkeyHash>,
    input_fee: Amount,
    up_to: Amount,
) -> Vec<WalletCoin> {
    let is_eligible = |it: &ListedCoin| {
        input_fee < it.coin.value && it.coin.value <= up_to && is_spendable(open, it, false)
    };
    let store = &*open.tx_store;
    let candidates = Candidates { store, address, is_eligible: &is_eligible };
    let by_depth = candidates.safest().chunk_by(|it| {
        let depth = store.confirmations_at(origin(context, store, it.outpoint, it.coin)?);
        Some([depth < SHALLOW_DEPTH, depth < SETTLED_DEPTH])
    });
    // A network may have small blocks. Half of one leaves space for the coinbase.
    let count = MAX_INPUTS.min(u64::from(context.spec().max_block_size) / 2 / INPUT_BYTES);
    let mut batches = by_depth.into_iter().map(|(_, coins)| {
        let coins = coins.take(count as usize);
        coins.map(|it| wallet_coin(&it)).collect::<Vec<_>>()
    });
    batches.find(|it| it.len() >= 2).unwrap_or_default()
}
