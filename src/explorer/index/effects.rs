//! What a confirmed transaction spends, and what it adds to the totals of addresses.

use std::fmt::Display;

use quarry_chain::ChainReader;
use quarry_chain::storage::{AddressTotals, StorageError};
use quarry_core::primitives::{Block, BlockHash, Coin, PubkeyHash, Script, Transaction, TxOut};

/// Returns the output that created a coin.
pub(crate) fn output_of(coin: &Coin) -> TxOut {
    TxOut { value: coin.value.into(), script_pubkey: Script::p2pkh(&coin.pubkey_hash) }
}

/// The error for an entry of the active chain that the chain database lacks.
pub(super) fn missing(column: &'static str, key: &impl Display) -> StorageError {
    let reason = "the entry is missing".to_owned();
    StorageError::Damaged { column, key: key.to_string(), reason }
}

/// Iterates over the transactions of a block that is active in `view`, and yields the outputs that
/// each one spends.
pub(super) fn spent_by_each<'a>(
    view: &ChainReader,
    hash: &BlockHash,
    block: &'a Block,
) -> Result<impl Iterator<Item = Vec<TxOut>> + use<'a>, StorageError> {
    let coins = match block.transactions.len() {
        1 => Vec::new(),
        _ => view.undo(hash)?.ok_or_else(|| missing("undo", hash))?.spent,
    };
    let mut coins = coins.into_iter();
    Ok(block.transactions.iter().map(move |tx| {
        // The undo data has no coin for the input of the coinbase.
        let count = if tx.is_coinbase() { 0 } else { tx.inputs.len() };
        coins.by_ref().take(count).map(|coin| output_of(&coin)).collect()
    }))
}

/// Returns each address that a transaction involves, with what the transaction adds to its totals.
pub(super) fn address_effects(
    tx: &Transaction,
    spent: &[TxOut],
) -> Vec<(PubkeyHash, AddressTotals)> {
    let zero = AddressTotals::default();
    let mut effects = Vec::with_capacity(tx.outputs.len() + spent.len());
    for (owner, funded_txo_sum) in payments(&tx.outputs) {
        effects.push((owner, AddressTotals { funded_txo_count: 1, funded_txo_sum, ..zero }));
    }
    for (owner, spent_txo_sum) in payments(spent) {
        effects.push((owner, AddressTotals { spent_txo_count: 1, spent_txo_sum, ..zero }));
    }

    effects.sort_unstable_by_key(|(owner, _)| *owner);
    effects.dedup_by(|(owner, effect), (kept_owner, kept)| {
        let is_same = owner == kept_owner;
        if is_same {
            *kept += *effect;
        }
        is_same
    });
    for (_, effect) in &mut effects {
        effect.tx_count = 1;
    }
    effects
}

/// Iterates over the key hash and the value of each P2PKH output.
fn payments(outputs: &[TxOut]) -> impl Iterator<Item = (PubkeyHash, u128)> {
    outputs
        .iter()
        .filter_map(|output| Some((output.script_pubkey.as_p2pkh()?, u128::from(output.value.0))))
}
