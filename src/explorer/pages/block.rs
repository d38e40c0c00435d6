//! `/block/{hash or height}`: a block's header fields and transactions.

use std::sync::Arc;

use axum::extract::{Path, Query, State};
use axum::response::Html;
use maud::{Markup, html};
use serde::Deserialize;

use super::layout::{self, Page, address_link, block_link, pager, shown, tx_link, value};
use crate::chain::{ChainReader, HeaderInfo};
use crate::explorer::error::RequestError;
use crate::explorer::format::{readable, utc};
use crate::explorer::server::Site;
use crate::primitives::{Block, Encode, Transaction, Txid};
use crate::util::format::count;

/// Transactions per page.
const PAGE_SIZE: usize = 50;

/// The `?page=N` query parameter, counted from 1.
#[derive(Debug, Deserialize)]
pub(crate) struct Paging {
    #[serde(default)]
    pub(super) page: Option<usize>,
}

impl Paging {
    /// Returns the requested page number and the page count for `items` items.
    pub(super) fn of(
        &self,
        items: usize,
        page_size: usize,
    ) -> Result<(usize, usize), RequestError> {
        let pages = items.div_ceil(page_size).max(1);
        match self.page.unwrap_or(1) {
            page if (1..=pages).contains(&page) => Ok((page, pages)),
            page => Err(RequestError::not_found(format!(
                "Page {page} not found; the last page is {pages}."
            ))),
        }
    }
}

pub(crate) async fn block(
    State(site): State<Arc<Site>>,
    Path(id): Path<String>,
    Query(paging): Query<Paging>,
) -> Result<Html<String>, RequestError> {
    site.blocking(move |site| {
        let reader = site.reader();
        let info = find(reader, &id)?;
        let block = reader.block(&info.hash)?;
        let body = html! {
            h1 { "Block " (info.height) }
            (summary(reader, &info, block.as_ref()))
            @match &block {
                Some(block) => (transactions(&info, block, &paging, reader.spec().address_version)?),
                None => p.soft { "Only the header is known; the block has not been downloaded yet." },
            }
        };
        let title = format!("Block {}", info.height);
        Ok(layout::page(site, &Page { title: &title, is_live: false }, &body))
    })
    .await
}

fn find(reader: &ChainReader, id: &str) -> Result<HeaderInfo, RequestError> {
    // Heights and hashes differ in length, so the ID is unambiguous.
    if let Ok(height) = id.parse::<u32>() {
        let found = reader
            .hash_at(height)
            .and_then(|hash| reader.header_info(&hash));
        return found.ok_or_else(|| {
            RequestError::not_found(format!(
                "No block at height {height}; the tip is at height {}.",
                reader.tip().height
            ))
        });
    }
    let hash = id.parse().map_err(|_| {
        RequestError::bad_request(format!(
            "Invalid block '{}': expected a height or a hash of 64 hexadecimal digits.",
            shown(id)
        ))
    })?;
    reader
        .header_info(&hash)
        .ok_or_else(|| RequestError::not_found(format!("Block {hash} not found.")))
}

fn summary(reader: &ChainReader, info: &HeaderInfo, block: Option<&Block>) -> Markup {
    let HeaderInfo { header, height, .. } = info;
    let next = height
        .checked_add(1)
        .filter(|_| info.in_active_chain)
        .and_then(|next| reader.hash_at(next));
    let status = match (info.in_active_chain, info.is_invalid) {
        (true, _) => "in the active chain",
        (false, false) => "on a side branch",
        (false, true) => "invalid",
    };
    let coinbase = block.and_then(|block| block.transactions.first()?.inputs.first());
    html! {
        dl {
            dt { "Hash" } dd { (info.hash) }
            dt { "Status" } dd class=[info.is_invalid.then_some("bad")] { (status) }
            @if info.in_active_chain {
                dt { "Confirmations" } dd { (reader.tip().height.saturating_sub(*height).saturating_add(1)) }
            }
            dt { "Time" } dd { (utc(header.time)) }
            @if *height > 0 {
                dt { "Previous block" } dd { (block_link(&header.prev_block)) }
            }
            @if let Some(next) = next {
                dt { "Next block" } dd { (block_link(&next)) }
            }
            dt { "Merkle root" } dd { (header.merkle_root) }
            dt { "Bits" } dd { (header.bits) }
            dt { "Nonce" } dd { (header.nonce) }
            dt { "Version" } dd { (format!("{:#010x}", header.version)) }
            dt { "Chain work" } dd { (info.chainwork) }
            @if let Some(block) = block {
                dt { "Size" } dd { (block.encoded_len()) " bytes, " (count(block.transactions.len(), "transaction")) }
            }
            @if let Some(coinbase) = coinbase {
                dt { "Coinbase" } dd { (readable(coinbase.script_sig.as_bytes())) }
            }
        }
    }
}

fn transactions(
    info: &HeaderInfo,
    block: &Block,
    paging: &Paging,
    version: u8,
) -> Result<Markup, RequestError> {
    let (page, pages) = paging.of(block.transactions.len(), PAGE_SIZE)?;
    let listed: Vec<&Transaction> = block
        .transactions
        .iter()
        .skip((page - 1) * PAGE_SIZE)
        .take(PAGE_SIZE)
        .collect();
    Ok(html! {
        h2 { "Transactions" }
        table {
            tr { th { "Transaction ID" } th { "Outputs" } }
            @for tx in listed {
                tr {
                    td { (link(info, &tx.txid())) }
                    td { (first_outputs(tx, version)) }
                }
            }
        }
        (pager(&format!("/block/{}", info.hash), page, pages))
    })
}

/// Links to a transaction of this block. For a side-branch block the link includes the block hash,
/// because the transaction may exist nowhere else.
fn link(info: &HeaderInfo, txid: &Txid) -> Markup {
    if info.in_active_chain {
        tx_link(txid)
    } else {
        html! { a href={ "/tx/" (txid) "?block=" (info.hash) } { (txid) } }
    }
}

/// Renders a transaction's first few outputs; the transaction page lists more.
fn first_outputs(tx: &Transaction, version: u8) -> Markup {
    const SHOWN: usize = 3;
    html! {
        @for output in tx.outputs.iter().take(SHOWN) {
            (value(output.value))
            @if let Some(hash) = output.script_pubkey.as_p2pkh() {
                " to " (address_link(hash, version))
            }
            br;
        }
        @if tx.outputs.len() > SHOWN {
            span.soft { "and " (tx.outputs.len() - SHOWN) " more" }
        }
    }
}
