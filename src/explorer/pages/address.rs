//! `/address/{address}`: an address's balance and transaction history.

use std::sync::Arc;

use axum::extract::{Path, Query, State};
use axum::response::Html;
use maud::{Markup, html};
use quarry_chain::ChainReader;
use quarry_core::keys::Address;
use quarry_core::primitives::{COIN, PubkeyHash, Txid};
use quarry_core::util::format::count;
use quarry_mempool::AddressDelta;
use serde::Deserialize;

use super::layout::{self, card, tx_link};
use crate::error::RequestError;
use crate::format::utc;
use crate::regtest;
use crate::site::Site;
use crate::spent::BlockWithUndo;

/// Transactions per page. Each may require reading a block from disk.
const PAGE_SIZE: usize = 25;
/// Maximum number of unconfirmed transactions listed.
const MAX_UNCONFIRMED: usize = 20;

/// `?before=HEIGHT.INDEX`: lists the transactions before the given position in the chain. A cursor
/// allows a direct seek, whereas a page number would require reading all earlier pages.
#[derive(Debug, Deserialize)]
pub(super) struct Before {
    before: Option<String>,
}

impl Before {
    fn cursor(&self) -> Result<Option<(u32, u32)>, RequestError> {
        let Some(text) = &self.before else {
            return Ok(None);
        };
        let parts = text.split_once('.');
        let cursor = parts.and_then(|(height, index)| height.parse().ok().zip(index.parse().ok()));
        let wrong =
            || RequestError::bad_request("Invalid 'before' parameter: expected HEIGHT.INDEX.");
        cursor.map(Some).ok_or_else(wrong)
    }
}

pub(super) async fn address(
    State(site): State<Arc<Site>>,
    Path(text): Path<String>,
    Query(paging): Query<Before>,
) -> Result<Html<String>, RequestError> {
    let before = paging.cursor()?;
    let address = site.parse_address(&text)?;
    site.blocking(move |site| {
        let owner = address.pubkey_hash();
        let delta = site.context.mempool.address_delta_blocking(owner);
        let reader = &site.reader().view();
        let coins =
            indexed_sum(site, reader, owner).map_or_else(|| reader.address_sum(&owner), Ok)?;
        // Fetch one extra entry to detect whether there is another page.
        let mut listed = reader.history_before(&owner, before, PAGE_SIZE + 1)?;
        let has_more = listed.len() > PAGE_SIZE;
        listed.truncate(PAGE_SIZE);
        let rows = balance_changes(reader, owner, &listed)?;
        let path = format!("/address/{address}");
        let history = html! {
            @if listed.is_empty() {
                p.muted {
                    @if before.is_some() { "No older transactions." } @else {
                        "No confirmed transactions."
                    }
                }
            }
            @if !rows.is_empty() {
                table {
                    tr {
                        th { "Height" }
                        th.wide { "Time" }
                        th { "Transaction" }
                        th.number { "Amount" }
                    }
                    @for row in &rows {
                        tr id={ "tx-" (row.txid) } {
                            td { a href={ "/block/" (row.height) } { (row.height) } }
                            td.wide { (utc(row.time)) }
                            td { (tx_link(&row.txid)) }
                            td.number {
                                (row.sign()) (coins_text(row.received.abs_diff(row.spent)))
                            }
                        }
                    }
                }
            }
            @if before.is_some() || has_more {
                nav.pages {
                    @if before.is_some() {
                        a href=(path) { "← newest" }
                    }
                    @if let Some((height, index, _)) = listed.last().filter(|_| has_more) {
                        a href={ (path) "?before=" (height) "." (index) } { "older →" }
                    }
                }
            }
        };
        let body = html! {
            h1 {
                "Address"
                @if let Some(label) = regtest::label(site, owner) { " " span.badge { (label) } }
            }
            section.card #summary { (summary(&address, coins, &delta)) }
            (unconfirmed(&delta.txids))
            (card("history", "Transactions", history))
        };
        Ok(layout::page(site, "Address", &body))
    })
    .await
}

/// Returns the number and the value of an address's coins without reading them, if the index is ready.
fn indexed_sum(site: &Site, view: &ChainReader, owner: PubkeyHash) -> Option<(usize, u128)> {
    let branch = site.index.current()?.at(view.clone()).ok()??;
    let totals = branch.totals(&owner, None).ok()?;
    let count = totals.funded_txo_count.checked_sub(totals.spent_txo_count)?;
    let units = totals.funded_txo_sum.checked_sub(totals.spent_txo_sum)?;
    Some((usize::try_from(count).ok()?, units))
}

/// A confirmed transaction's effect on an address's balance, in satoshis.
struct BalanceChange {
    height: u32,
    time: u32,
    txid: Txid,
    received: u128,
    spent: u128,
}

impl BalanceChange {
    /// Returns the sign to display before the net amount.
    const fn sign(&self) -> &'static str {
        if self.received < self.spent { "−" } else { "+" }
    }
}

/// Computes each listed transaction's effect on `owner`.
fn balance_changes(
    reader: &ChainReader,
    owner: PubkeyHash,
    listed: &[(u32, u32, Txid)],
) -> Result<Vec<BalanceChange>, RequestError> {
    let mut balance_changes = Vec::with_capacity(listed.len());
    // Entries of the same block are adjacent, so each block is read once.
    for rows in listed.chunk_by(|(one, ..), (other, ..)| one == other) {
        let (height, ..) = rows[0];
        let Some(hash) = reader.hash_at(height) else {
            continue;
        };
        let Some(with_undo) = BlockWithUndo::read(reader, &hash)? else {
            continue;
        };
        for (height, index, txid) in rows {
            let index = usize::try_from(*index).unwrap_or(usize::MAX);
            let tx = with_undo.block.transactions.get(index);
            let Some(tx) = tx.filter(|tx| tx.txid() == *txid) else {
                continue;
            };
            let outputs = tx.outputs.iter();
            let ours = outputs.filter(|output| output.script_pubkey.as_p2pkh() == Some(owner));
            let spent = with_undo.spent_by(index).iter();
            let spent = spent.filter(|coin| coin.pubkey_hash == owner);
            balance_changes.push(BalanceChange {
                height: *height,
                time: with_undo.block.header.time,
                txid: *txid,
                received: ours.map(|output| u128::from(output.value.0)).sum(),
                spent: spent.map(|coin| u128::from(coin.value.units())).sum(),
            });
        }
    }
    Ok(balance_changes)
}

fn summary(address: &Address, (coins, units): (usize, u128), delta: &AddressDelta) -> Markup {
    html! {
        dl.facts {
            dt { "Address" } dd.mono { (address) }
            dt { "Public key hash" } dd.mono { (address.pubkey_hash()) }
            dt { "Balance" }
            dd { (coins_text(units)) " in " (count(coins, "unspent output")) }
            @if delta.received > 0 {
                dt { "Unconfirmed received" } dd { (coins_text(delta.received)) }
            }
            @if delta.spent > 0 {
                dt { "Unconfirmed spent" } dd { (coins_text(delta.spent)) }
            }
        }
    }
}

fn unconfirmed(txids: &[Txid]) -> Markup {
    html! {
        @if !txids.is_empty() {
            (card("unconfirmed", "Unconfirmed transactions", html! {
                table {
                    @for txid in txids.iter().take(MAX_UNCONFIRMED) {
                        tr { td { (tx_link(txid)) } }
                    }
                }
            }))
        }
    }
}

/// Formats satoshis as a decimal coin amount. Takes a `u128` because mempool totals can exceed the
/// `Amount` range: coins that move twice count twice.
fn coins_text(units: u128) -> String {
    let coin = u128::from(COIN);
    let text = format!("{}.{:08}", units / coin, units % coin);
    text.trim_end_matches('0').trim_end_matches('.').to_owned()
}
