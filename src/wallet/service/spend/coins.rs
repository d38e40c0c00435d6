//! Looks up the coins that a new transaction spends, in the wallet, the UTXO set and the mempool.

use std::collections::HashMap;

use quarry_core::primitives::{Coin, OutPoint, Transaction};

use crate::service::error::db_read;
use crate::service::{Error, OpenWallet, WalletContext};
use crate::spend::coin_selection::{INPUT_BYTES, tx_bytes};
use crate::{ListedCoin, MAX_TX_BYTES, PaymentError, WalletCoin};

/// Converts a listed coin to a coin selection candidate.
pub const fn wallet_coin(coin: &ListedCoin) -> WalletCoin {
    WalletCoin { outpoint: coin.outpoint, coin: coin.coin, confirmations: coin.confirmations }
}

/// Returns the mature, trusted and unlocked coins among `utxos`, for one transaction that spends
/// them all.
///
/// # Errors
/// They are too many for a transaction with `outputs` outputs.
pub fn coins_to_sweep(
    open: &OpenWallet<'_>,
    utxos: impl Iterator<Item = ListedCoin>,
    outputs: usize,
) -> Result<Vec<WalletCoin>, PaymentError> {
    let max_inputs = (MAX_TX_BYTES / INPUT_BYTES) as usize;
    let mut spendable = utxos.filter(|coin| coin.is_trusted && is_spendable(open, coin)).fuse();
    let coins: Vec<WalletCoin> =
        spendable.by_ref().take(max_inputs).map(|coin| wallet_coin(&coin)).collect();
    // Any further coins are only counted, for the error.
    let inputs = coins.len() + spendable.count();
    // This fails if the transaction would be too large.
    tx_bytes(inputs as u64, outputs as u64)?;
    Ok(coins)
}

/// Whether a coin is mature and not locked.
pub(in crate::service) fn is_spendable(open: &OpenWallet<'_>, coin: &ListedCoin) -> bool {
    !coin.is_immature && !open.locked_coins.contains(&coin.outpoint)
}

/// Looks up preselected inputs. They may be locked, belong to others, or be spent by an unconfirmed
/// transaction that the new one is to replace.
///
/// # Errors
/// An outpoint does not exist, or is spent in a block.
pub fn preselected_coins(
    context: &WalletContext,
    open: &OpenWallet<'_>,
    points: &[OutPoint],
) -> Result<Vec<WalletCoin>, Error> {
    let preselect = |(point, coin): (&OutPoint, Option<Coin>)| {
        // The wallet also knows the outputs of its transactions outside the chain and the mempool.
        let status = open.tx_store.status(&point.txid);
        let is_unconfirmed = status.is_some_and(|status| !status.is_confirmed());
        let coin = coin.or_else(|| open.tx_store.output(point).filter(|_| is_unconfirmed));
        Ok(preselected(*point, coin.ok_or(Error::NoSuchCoin(*point))?))
    };
    points.iter().zip(coins_at(context, points)?).map(preselect).collect()
}

/// Wraps a coin that the caller has chosen as an input. Its confirmations are set to 0 whatever its
/// age, so that the fee calculation always asks the mempool whether it has unconfirmed ancestors.
pub(in crate::service) const fn preselected(outpoint: OutPoint, coin: Coin) -> WalletCoin {
    WalletCoin { outpoint, coin, confirmations: 0 }
}

/// Looks up outpoints in the UTXO set and the mempool, ignoring spends by mempool transactions.
pub fn coins_at(context: &WalletContext, points: &[OutPoint]) -> Result<Vec<Option<Coin>>, Error> {
    let mut coins = db_read(context.reader().coins(points))?;
    for (point, coin) in points.iter().zip(&mut coins) {
        if coin.is_none()
            && let Some(tx) = context.mempool.get_blocking(point.txid)?
        {
            *coin = unconfirmed_coin(&tx, point.vout);
        }
    }
    Ok(coins)
}

/// The coin that an output of a mempool transaction creates, if it is spendable.
fn unconfirmed_coin(tx: &Transaction, vout: u32) -> Option<Coin> {
    let output = tx.outputs.get(usize::try_from(vout).ok()?)?;
    Some(Coin {
        value: output.value.check().ok()?,
        pubkey_hash: output.script_pubkey.as_p2pkh()?,
        height: 0,
        is_coinbase: false,
    })
}

/// Like [`coins_at`], but returns a map of the coins that were found.
pub fn previous_coins(
    context: &WalletContext,
    points: &[OutPoint],
) -> Result<HashMap<OutPoint, Coin>, Error> {
    let coins = coins_at(context, points)?;
    Ok(points.iter().zip(coins).filter_map(|(point, coin)| Some((*point, coin?))).collect())
}
