//! `/tx/{txid}`: a transaction's status, inputs and outputs.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::iter;
use std::sync::Arc;

use axum::extract::{Path, Query, State};
use axum::response::Html;
use maud::{Markup, html};
use serde::Deserialize;

use super::layout::{self, Page, address_link, block_link, shown, tx_link, value};
use crate::chain::{ChainReader, TxLocation};
use crate::explorer::error::RequestError;
use crate::explorer::format::readable;
use crate::explorer::server::Site;
use crate::explorer::spent::BlockWithUndo;
use crate::primitives::{Amount, BlockHash, Coin, Encode, OutPoint, Transaction, Txid, coins_of};
use crate::util::format::count;

/// Maximum number of inputs, and of outputs, listed. The largest transactions have thousands.
const LISTED: usize = 200;

/// `?block=HASH`: a side-branch block to search if the transaction is in neither the mempool nor
/// the active chain.
#[derive(Debug, Deserialize)]
pub(crate) struct BlockHint {
    #[serde(default)]
    block: Option<BlockHash>,
}

/// A transaction with its location and spent coins.
struct TxDetails {
    tx: Transaction,
    location: Location,
    /// The coin spent by each input, if known.
    spent: Vec<Option<Coin>>,
}

/// A transaction's location: the mempool, or a block given by hash and height.
#[derive(Debug, Clone, Copy)]
enum Location {
    Mempool,
    Chain(BlockHash, u32),
    SideBranch(BlockHash, u32),
}

/// The spend status of a transaction output.
#[derive(Debug, Clone, Copy)]
enum SpendStatus {
    Unspent,
    /// The output's transaction is only in a side-branch block.
    SideBranch,
    /// The output is not P2PKH and never enters the UTXO set, like the `regtest` genesis output.
    Unspendable,
    /// Spent by a confirmed transaction.
    Spent,
    /// Spent by the given mempool transaction.
    SpentInMempool(Txid),
}

pub(crate) async fn transaction(
    State(site): State<Arc<Site>>,
    Path(txid): Path<String>,
    Query(BlockHint { block }): Query<BlockHint>,
) -> Result<Html<String>, RequestError> {
    let txid: Txid = txid.parse().map_err(|_| {
        RequestError::bad_request(format!(
            "Invalid transaction ID '{}': expected 64 hexadecimal digits.",
            shown(&txid)
        ))
    })?;
    site.blocking(move |site| {
        let unconfirmed = site.context.mempool.get_blocking(txid);
        let reader = site.reader();
        let found = match unconfirmed {
            Some(tx) => Some(TxDetails {
                spent: spent_coins(site, &tx)?,
                tx: (*tx).clone(),
                location: Location::Mempool,
            }),
            None => mined(reader, &txid)?,
        };
        let found = match (found, block) {
            (None, Some(block)) => on_side_branch(site, &txid, &block)?,
            (found, _) => found,
        };
        let found = found
            .ok_or_else(|| RequestError::not_found(format!("Transaction {txid} not found.")))?;
        let statuses = statuses(site, &txid, &found)?;
        let body = describe(reader, &txid, &found, &statuses);
        Ok(layout::page(
            site,
            &Page {
                title: "Transaction",
                is_live: false,
            },
            &body,
        ))
    })
    .await
}

fn mined(reader: &ChainReader, txid: &Txid) -> Result<Option<TxDetails>, RequestError> {
    let Some(TxLocation {
        tx,
        block,
        height,
        index,
    }) = reader.transaction(txid)?
    else {
        return Ok(None);
    };
    let index = usize::try_from(index).unwrap_or(usize::MAX);
    let mut spent = vec![None; tx.inputs.len()];
    if let Some(with_undo) = BlockWithUndo::read(reader, &block)? {
        for (slot, coin) in spent.iter_mut().zip(with_undo.spent_by(index)) {
            *slot = Some(*coin);
        }
    }
    Ok(Some(TxDetails {
        tx,
        location: Location::Chain(block, height),
        spent,
    }))
}

fn on_side_branch(
    site: &Site,
    txid: &Txid,
    hash: &BlockHash,
) -> Result<Option<TxDetails>, RequestError> {
    let reader = site.reader();
    let block = reader.block(hash)?;
    let transactions = block.into_iter().flat_map(|block| block.transactions);
    let tx = transactions.into_iter().find(|tx| tx.txid() == *txid);
    let (Some(tx), Some(info)) = (tx, reader.header_info(hash)) else {
        return Ok(None);
    };
    Ok(Some(TxDetails {
        spent: spent_coins(site, &tx)?,
        tx,
        location: Location::SideBranch(*hash, info.height),
    }))
}

/// Looks up the coins spent by an unconfirmed or side-branch transaction. For a listed input that
/// is not in the UTXO set, falls back to the parent transaction in the mempool or the chain.
fn spent_coins(site: &Site, tx: &Transaction) -> Result<Vec<Option<Coin>>, RequestError> {
    let outpoints = tx.inputs.iter().map(|input| input.previous_output);
    let outpoints: Vec<OutPoint> = outpoints.collect();
    let mut spent = site.reader().coins(&outpoints)?;
    let mut parents = HashMap::new();
    for (coin, outpoint) in spent.iter_mut().zip(&outpoints).take(LISTED) {
        if coin.is_none() {
            let parent = match parents.entry(outpoint.txid) {
                Entry::Occupied(known) => known.into_mut(),
                Entry::Vacant(new) => new.insert(outputs_of(site, outpoint.txid)?),
            };
            *coin = parent.get(outpoint).copied();
        }
    }
    Ok(spent)
}

fn outputs_of(site: &Site, txid: Txid) -> Result<HashMap<OutPoint, Coin>, RequestError> {
    let tx = match site.context.mempool.get_blocking(txid) {
        Some(tx) => Some((*tx).clone()),
        None => site.reader().transaction(&txid)?.map(|found| found.tx),
    };
    // The height and the coinbase flag are placeholders; the page shows neither.
    let coins = tx.iter().flat_map(|tx| coins_of(tx, txid, 0, false));
    Ok(coins.collect())
}

/// Returns the spend status of each listed output.
fn statuses(site: &Site, txid: &Txid, found: &TxDetails) -> Result<Vec<SpendStatus>, RequestError> {
    let listed = (0..).zip(found.tx.outputs.iter().take(LISTED));
    let outpoints: Vec<OutPoint> = listed
        .map(|(vout, _)| OutPoint { txid: *txid, vout })
        .collect();
    let coins = site.reader().coins(&outpoints)?;
    let spenders = site.context.mempool.spenders_blocking(outpoints);
    // A stopped mempool returns an empty list, so pad it with `None`.
    let spenders = spenders.into_iter().chain(iter::repeat(None));
    let outputs = found.tx.outputs.iter().zip(&coins).zip(spenders);
    let statuses = outputs.map(|((output, coin), spender)| match spender {
        _ if matches!(found.location, Location::SideBranch(..)) => SpendStatus::SideBranch,
        Some(spender) => SpendStatus::SpentInMempool(spender),
        None if output.script_pubkey.as_p2pkh().is_none() => SpendStatus::Unspendable,
        None if matches!(found.location, Location::Chain(..)) && coin.is_none() => {
            SpendStatus::Spent
        }
        None => SpendStatus::Unspent,
    });
    Ok(statuses.collect())
}

fn describe(
    reader: &ChainReader,
    txid: &Txid,
    found: &TxDetails,
    statuses: &[SpendStatus],
) -> Markup {
    let tx = &found.tx;
    let tip = reader.tip().height;
    html! {
        h1 { "Transaction" }
        dl {
            dt { "Transaction ID" } dd { (txid) }
            @match &found.location {
                Location::Chain(block, height) => {
                    dt { "Block" } dd { (block_link(block)) }
                    @let confirmations = tip.saturating_sub(*height).saturating_add(1);
                    dt { "Height" } dd { (height) " (" (count(confirmations, "confirmation")) ")" }
                },
                Location::SideBranch(block, height) => {
                    dt { "Block" } dd { (block_link(block)) }
                    dt { "Height" } dd { (height) " (not in the active chain)" }
                },
                Location::Mempool => { dt { "Status" } dd { "unconfirmed (in the mempool)" } },
            }
            @if let Some(fee) = fee(found) {
                dt { "Fee" } dd { (fee) }
            }
            dt { "Size" } dd { (tx.encoded_len()) " bytes" }
            dt { "Version" } dd { (tx.version) }
            dt { "Lock time" } dd { (tx.lock_time) }
        }
        (inputs(found, reader.spec().address_version))
        (outputs(tx, statuses, reader.spec().address_version))
    }
}

fn inputs(found: &TxDetails, version: u8) -> Markup {
    let tx = &found.tx;
    html! {
        h2 { "Inputs" }
        table {
            tr { th { "Previous output" } th { "From" } th.number { "Value" } }
            @for (input, coin) in tx.inputs.iter().zip(&found.spent).take(LISTED) {
                tr {
                    @if tx.is_coinbase() {
                        td { "coinbase: " (readable(input.script_sig.as_bytes())) } td {} td {}
                    } @else {
                        td { (tx_link(&input.previous_output.txid)) ":" (input.previous_output.vout) }
                        @match coin {
                            Some(coin) => {
                                td { (address_link(coin.pubkey_hash, version)) }
                                td.number { (coin.value) }
                            },
                            None => { td.soft { "unknown" } td {} },
                        }
                    }
                }
            }
        }
        (rest(tx.inputs.len()))
    }
}

fn outputs(tx: &Transaction, statuses: &[SpendStatus], version: u8) -> Markup {
    html! {
        h2 { "Outputs" }
        table {
            tr { th { "Index" } th { "To" } th { "Status" } th.number { "Value" } }
            @for (index, (output, status)) in tx.outputs.iter().zip(statuses).enumerate() {
                tr {
                    td { (index) }
                    td {
                        @match output.script_pubkey.as_p2pkh() {
                            Some(hash) => (address_link(hash, version)),
                            None => span.soft { "non-P2PKH script" },
                        }
                    }
                    td {
                        @match status {
                            SpendStatus::Unspent => "unspent",
                            SpendStatus::SideBranch => span.soft { "not in the active chain" },
                            SpendStatus::Unspendable => span.soft { "unspendable" },
                            SpendStatus::Spent => span.soft { "spent" },
                            SpendStatus::SpentInMempool(spender) => { "being spent by " (tx_link(spender)) },
                        }
                    }
                    td.number { (value(output.value)) }
                }
            }
        }
        (rest(tx.outputs.len()))
    }
}

fn rest(count: usize) -> Markup {
    html! {
        @if count > LISTED {
            p.soft { "and " (count - LISTED) " more" }
        }
    }
}

fn fee(found: &TxDetails) -> Option<Amount> {
    if found.tx.is_coinbase() {
        return None;
    }
    let coins: Option<Vec<Amount>> = found
        .spent
        .iter()
        .map(|coin| coin.map(|coin| coin.value))
        .collect();
    let outputs: Option<Vec<Amount>> = found
        .tx
        .outputs
        .iter()
        .map(|output| output.value.check().ok())
        .collect();
    Amount::checked_sum(coins?)?.checked_sub(Amount::checked_sum(outputs?)?)
}
