//! Chooses the small coins that a consolidation transaction merges into one.
//!
//! A coin's *origin* is the height of the highest block whose loss in a reorg could erase the coin.
//! The safest coins are those with the lowest origins.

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

/// A merge of fewer coins would only cost a fee.
const MIN_INPUTS: usize = 2;

/// How likely a reorg is to replace a coin's origin.
#[derive(PartialEq, Eq)]
enum Depth {
    Shallow,
    Unsettled,
    Settled,
}

impl Depth {
    const fn of(confirmations: u32) -> Self {
        if confirmations < SHALLOW_DEPTH {
            Self::Shallow
        } else if confirmations < SETTLED_DEPTH {
            Self::Unsettled
        } else {
            Self::Settled
        }
    }
}

/// Returns the safest confirmed coins that are worth more than `input_fee` and at most `up_to`, or
/// none if there are fewer than two.
///
/// The merged coin is only as safe as the youngest of them. Coins are therefore merged only with
/// those of a similar depth, so that the wallet keeps safe coins to pay with.
pub fn coins_to_merge(
    context: &WalletContext,
    open: &OpenWallet<'_>,
    address: Option<PubkeyHash>,
    input_fee: Amount,
    up_to: Amount,
) -> Vec<WalletCoin> {
    let is_eligible = |utxo: &ListedCoin| {
        let value = utxo.coin.value;
        input_fee < value && value <= up_to && utxo.is_trusted && is_spendable(open, utxo)
    };
    let store = &*open.tx_store;
    let candidates = Candidates { store, address, is_eligible: &is_eligible };
    let by_depth = candidates.safest().chunk_by(|utxo| {
        let origin = origin(context, store, utxo.outpoint, utxo.coin)?;
        Some(Depth::of(store.confirmations_at(origin)))
    });

    // A network may have small blocks. Half of one leaves space for the coinbase.
    let half_block = u64::from(context.spec().max_block_size) / 2;
    let max_inputs = MAX_INPUTS.min(half_block / INPUT_BYTES) as usize;
    for (_, utxos) in &by_depth {
        let coins: Vec<WalletCoin> =
            utxos.take(max_inputs).map(|utxo| wallet_coin(&utxo)).collect();
        if coins.len() >= MIN_INPUTS {
            return coins;
        }
    }
    Vec::new()
}
