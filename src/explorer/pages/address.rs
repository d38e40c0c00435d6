//! `/address/{address}`: an address's balance and transaction history.

use std::sync::Arc;

use axum::extract::{Path, Query, State};
use axum::response::Html;
use maud::{Markup, PreEscaped, html};
use qrcode::QrCode;
use qrcode::render::svg;
use quarry_chain::ChainReader;
use quarry_core::keys::Address;
use quarry_core::primitives::{COIN, PubkeyHash, Txid};
use quarry_core::util::format::count;
use quarry_mempool::AddressDelta;
use serde::Deserialize;

use super::layout::{self, card, copyable, tx_link};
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
        if let Some((height, index)) = text.split_once('.')
            && let Ok(height) = height.parse()
            && let Ok(index) = index.parse()
        {
            return Ok(Some((height, index)));
        }
        Err(RequestError::bad_request("Invalid 'before' parameter: expected HEIGHT.INDEX."))
    }
}

/// An address's confirmed coins.
struct Balance {
    coins: usize,
    satoshis: u128,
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

/// `GET /address/{address}`: renders the balance and one page of the history.
pub(super) async fn address(
    State(site): State<Arc<Site>>,
    Path(text): Path<String>,
    Query(paging): Query<Before>,
) -> Result<Html<String>, RequestError> {
    let before = paging.cursor()?;
    let address = site.parse_address(&text)?;
    site.blocking(move |site| {
        let owner = address.pubkey_hash();
        let delta = site.context.mempool.address_delta_blocking(owner)?;
        let reader = &site.reader().view();
        let balance = balance(site, reader, owner)?;
        let history = history(reader, &address, before)?;
        let body = html! {
            h1 {
                "Address"
                @if let Some(label) = regtest::label(site, owner) { " " span.badge { (label) } }
            }
            section.card.with-qr #summary {
                (summary(&address, &balance, &delta))
                (qr_code(&address))
            }
            (unconfirmed(&delta.txids))
            (card("history", "Transactions", history))
        };
        Ok(layout::page(site, "Address", &body))
    })
    .await
}

/// Returns the confirmed balance: from the index if possible, and otherwise from the UTXO set.
fn balance(site: &Site, view: &ChainReader, owner: PubkeyHash) -> Result<Balance, RequestError> {
    if let Some(balance) = indexed_balance(site, view, owner) {
        return Ok(balance);
    }
    let (coins, satoshis) = view.address_sum(&owner)?;
    Ok(Balance { coins, satoshis })
}

/// Returns an address's balance without reading its coins. Returns `None` if the index is not ready
/// or fails. No error is reported, because the caller then falls back to the UTXO set.
fn indexed_balance(site: &Site, view: &ChainReader, owner: PubkeyHash) -> Option<Balance> {
    let Ok(Some(branch)) = site.index.current()?.at(view.clone()) else {
        return None;
    };
    let totals = branch.totals(&owner).ok()?;
    let coins = totals.funded_txo_count.checked_sub(totals.spent_txo_count)?;
    let satoshis = totals.funded_txo_sum.checked_sub(totals.spent_txo_sum)?;
    Some(Balance { coins: usize::try_from(coins).ok()?, satoshis })
}

/// Renders one page of an address's confirmed transactions, and the links to other pages.
fn history(
    reader: &ChainReader,
    address: &Address,
    before: Option<(u32, u32)>,
) -> Result<Markup, RequestError> {
    let owner = address.pubkey_hash();
    // Fetch one extra entry to detect whether there is another page.
    let mut listed = reader.history_before(&owner, before, PAGE_SIZE + 1)?;
    let has_more = listed.len() > PAGE_SIZE;
    listed.truncate(PAGE_SIZE);
    let older_cursor = if has_more { listed.last() } else { None };

    let rows = balance_changes(reader, owner, &listed)?;
    let path = format!("/address/{address}");
    Ok(html! {
        @if listed.is_empty() {
            p.muted {
                @if before.is_some() {
                    "No older transactions."
                } @else {
                    "No confirmed transactions."
                }
            }
        }
        @if !rows.is_empty() { (history_table(&rows)) }
        @if before.is_some() || has_more {
            nav.pages {
                @if before.is_some() {
                    a href=(path) { "← newest" }
                }
                @if let Some((height, index, _)) = older_cursor {
                    a href={ (path) "?before=" (height) "." (index) } { "older →" }
                }
            }
        }
    })
}

fn history_table(rows: &[BalanceChange]) -> Markup {
    html! {
        table {
            tr {
                th { "Height" }
                th.wide { "Time" }
                th { "Transaction" }
                th.number { "Amount" }
            }
            @for row in rows {
                tr id={ "tx-" (row.txid) } {
                    td { a href={ "/block/" (row.height) } { (row.height) } }
                    td.wide { (utc(row.time)) }
                    td { (tx_link(&row.txid)) }
                    td.number { (row.sign()) (coins_text(row.received.abs_diff(row.spent))) }
                }
            }
        }
    }
}

/// Computes each listed transaction's effect on `owner`. An entry of `listed` has the height, the
/// index in the block and the txid. An entry that no longer matches the chain is skipped.
fn balance_changes(
    reader: &ChainReader,
    owner: PubkeyHash,
    listed: &[(u32, u32, Txid)],
) -> Result<Vec<BalanceChange>, RequestError> {
    let mut balance_changes = Vec::with_capacity(listed.len());
    // Entries of the same block are adjacent, so each block is read once.
    for rows in listed.chunk_by(|(height, ..), (next_height, ..)| height == next_height) {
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
            let received = tx
                .outputs
                .iter()
                .filter(|output| output.script_pubkey.as_p2pkh() == Some(owner))
                .map(|output| u128::from(output.value.0))
                .sum();
            let spent = with_undo
                .spent_by(index)
                .iter()
                .filter(|coin| coin.pubkey_hash == owner)
                .map(|coin| u128::from(coin.value.units()))
                .sum();
            balance_changes.push(BalanceChange {
                height: *height,
                time: with_undo.block.header.time,
                txid: *txid,
                received,
                spent,
            });
        }
    }
    Ok(balance_changes)
}

fn summary(address: &Address, balance: &Balance, delta: &AddressDelta) -> Markup {
    html! {
        dl.facts {
            dt { "Address" } dd.mono { (copyable(address.to_string())) }
            dt { "Public key hash" } dd.mono { (copyable(address.pubkey_hash().to_string())) }
            dt { "Balance" }
            dd { (coins_text(balance.satoshis)) " in " (count(balance.coins, "unspent output")) }
            @if delta.received > 0 {
                dt { "Unconfirmed received" } dd { (coins_text(delta.received)) }
            }
            @if delta.spent > 0 {
                dt { "Unconfirmed spent" } dd { (coins_text(delta.spent)) }
            }
        }
    }
}

/// Draws the bare address. A `bitcoin:` URI would open a wallet with real bitcoins.
fn qr_code(address: &Address) -> Markup {
    let code = QrCode::new(address.to_string()).expect("an address fits in a QR code");
    let file = code.render::<svg::Color>().build();
    // HTML has no XML declaration.
    let element = file.split_once("?>").map_or(file.as_str(), |(_, element)| element);
    html! { div.qr role="img" aria-label="QR code of the address" { (PreEscaped(element)) } }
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
fn coins_text(satoshis: u128) -> String {
    let coin = u128::from(COIN);
    let text = format!("{}.{:08}", satoshis / coin, satoshis % coin);
    text.trim_end_matches('0').trim_end_matches('.').to_owned()
}
