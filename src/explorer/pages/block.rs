//! `/block/{hash or height}`: a block's rivals, proof of work, header bytes and transactions.

use std::sync::Arc;

use axum::extract::{Path, Query, State};
use axum::response::Html;
use maud::{Markup, html};
use quarry_chain::{ChainReader, HeaderInfo};
use quarry_core::primitives::{Block, BlockHeader, Encode, Transaction, Txid};
use quarry_core::util::format::{count, tail};

use super::bytes::{Annotated, Role};
use super::layout::{
    self, BlockState, Paging, address_link, block_link, card, short_block_link, short_link, shown,
    tx_link, value,
};
use crate::error::RequestError;
use crate::format::{difficulty, readable, utc};
use crate::site::Site;

/// Transactions per page.
const PAGE_SIZE: usize = 50;
/// Maximum number of rival blocks listed.
const MAX_RIVALS: usize = 20;

pub(super) async fn block(
    State(site): State<Arc<Site>>,
    Path(id): Path<String>,
    Query(paging): Query<Paging>,
) -> Result<Html<String>, RequestError> {
    site.blocking(move |site| {
        let reader = site.reader();
        let info = find(reader, &id)?;
        let block = reader.block(&info.hash)?;
        let title = format!("Block {}", info.height);
        let transactions = match &block {
            Some(block) => transactions(site, &info, block, &paging)?,
            None => html! {
                p.muted { "Only the header is known; the block has not been downloaded yet." }
            },
        };
        let body = html! {
            h1 { (title) " " (BlockState::of(&info).badge()) }
            (summary(reader, &info, block.as_ref()))
            (rivals(reader, &info)?)
            (card("transactions", "Transactions", transactions))
            (proof_of_work(&info))
            (card("bytes", "Header bytes", header_bytes(&info.header)))
        };
        Ok(layout::page(site, &title, &body))
    })
    .await
}

fn find(reader: &ChainReader, id: &str) -> Result<HeaderInfo, RequestError> {
    // Heights and hashes differ in length, so the ID is unambiguous.
    if let Ok(height) = id.parse::<u32>() {
        let found = reader.hash_at(height).and_then(|hash| reader.header_info(&hash));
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
    let coinbase = block.and_then(|block| block.transactions.first()?.inputs.first());
    html! {
        section.card #summary {
            dl.facts {
                dt { "Hash" } dd.mono { (info.hash) }
                @if info.in_active_chain {
                    dt { "Confirmations" }
                    dd { (reader.tip().height.saturating_sub(*height).saturating_add(1)) }
                } @else {
                    dt { "Confirmations" } dd { "None: the block is on a side branch" }
                }
                dt { "Time" } dd { (utc(header.time)) }
                @if *height > 0 {
                    dt { "Previous block" } dd { (block_link(&header.prev_block)) }
                }
                @if let Some(next) = next {
                    dt { "Next block" } dd { (block_link(&next)) }
                }
                dt { "Merkle root" } dd.mono { (header.merkle_root) }
                dt { "Chain work" } dd.mono { (info.chainwork) }
                @if let Some(block) = block {
                    dt { "Size" }
                    dd {
                        (block.encoded_len()) " bytes, "
                        (count(block.transactions.len(), "transaction"))
                    }
                }
                @if let Some(coinbase) = coinbase {
                    dt { "Coinbase" } dd.mono { (readable(coinbase.script_sig.as_bytes())) }
                }
            }
        }
    }
}

/// Lists the other blocks at the same height, the active one first.
fn rivals(reader: &ChainReader, info: &HeaderInfo) -> Result<Markup, RequestError> {
    let mut hashes: Vec<_> = reader.hash_at(info.height).into_iter().collect();
    for header in reader.side_headers(info.height..info.height + 1)?.take(MAX_RIVALS + 1) {
        hashes.push(header?.1);
    }
    let others = hashes.iter().filter(|hash| **hash != info.hash).take(MAX_RIVALS);
    let rivals: Vec<_> = others.filter_map(|hash| reader.header_info(hash)).collect();
    Ok(html! {
        @if !rivals.is_empty() {
            (card("rivals", "Rival blocks at this height", html! {
                table {
                    tr {
                        th { "Block" }
                        th { "Status" }
                        th.wide { "Time" }
                        th.number { "Transactions" }
                    }
                    @for rival in &rivals {
                        tr {
                            td { (short_block_link(&rival.hash)) }
                            td { (BlockState::of(rival).badge()) }
                            td.wide { (utc(rival.header.time)) }
                            td.number { @if let Some(count) = rival.tx_count { (count) } }
                        }
                    }
                }
            }))
        }
    })
}

/// Shows the hash above the target, and marks the digit that decides the comparison.
fn proof_of_work(info: &HeaderInfo) -> Markup {
    // The block index has only headers that meet a valid target.
    let Ok(target) = info.header.bits.to_target() else {
        return html! {};
    };
    let numbers = [info.hash.to_string(), hex::encode(target.to_be_bytes())];
    let mut pairs = numbers[0].chars().zip(numbers[1].chars()).enumerate();
    let deciding = pairs.find(|(_, (hash, target))| hash != target);
    let digits = |number: &str| match deciding {
        Some((at, _)) => {
            html! { span.muted { (number[..at]) } mark { (number[at..=at]) } (number[at + 1..]) }
        }
        None => html! { (number) },
    };
    let bits = info.header.bits.0;
    let body = html! {
        p {
            "The hash is the double SHA-256 of the 80 header bytes. Read as a number, it must \
             not exceed the target. "
            @if let Some((at, (hash, target))) = deciding {
                "The two first differ at digit " (at + 1) ", where "
                strong { (hash) " < " (target) } ", so the hash meets the target."
            }
        }
        dl.facts {
            dt { "Hash" } dd.mono { (digits(&numbers[0])) }
            dt { "Target" } dd.mono { (digits(&numbers[1])) }
            dt { "Bits" }
            dd {
                span.mono { (info.header.bits) } ", which encodes the target "
                span.mono { (format!("{:#08x}", bits & 0x00ff_ffff)) } " × 256"
                sup { (i64::from(bits >> 24) - 3) }
            }
            dt { "Difficulty" } dd { (difficulty(target.difficulty())) }
            dt { "Chance" }
            dd { "1 in " (format!("{:.0}", target.work().to_f64())) " hashes meets this target" }
            dt { "Nonce" } dd { (info.header.nonce) }
        }
    };
    card("proof-of-work", "Proof of work", body)
}

fn header_bytes(header: &BlockHeader) -> Markup {
    let bytes = header.to_array();
    let mut fields = Annotated::new(&bytes);
    let short = |hash: String| format!("…{}", tail(&hash));
    fields.field(4, Role::Number, "Version", format!("{:#010x}", header.version));
    fields.field(32, Role::Hash, "Previous block", short(header.prev_block.to_string()));
    fields.field(32, Role::Structure, "Merkle root", "Commits to all transactions");
    fields.field(4, Role::Number, "Time", utc(header.time));
    fields.field(4, Role::Hash, "Bits", format!("{}, the target in compact form", header.bits));
    fields.field(4, Role::Proof, "Nonce", format!("{}, varied by the miner", header.nonce));
    fields.render()
}

fn transactions(
    site: &Site,
    info: &HeaderInfo,
    block: &Block,
    paging: &Paging,
) -> Result<Markup, RequestError> {
    let path = format!("/block/{}", info.hash);
    let (listed, pager) = paging.select(&block.transactions, PAGE_SIZE, &path)?;
    Ok(html! {
        table.stacked {
            tr { th { "Transaction" } th { "Outputs" } }
            @for tx in listed {
                tr {
                    td {
                        (link(info, &tx.txid()))
                        @if tx.is_coinbase() { " " span.badge { "coinbase" } }
                    }
                    td { (first_outputs(site, tx)) }
                }
            }
        }
        (pager)
    })
}

/// Links to a transaction of this block. For a side-branch block the link includes the block hash,
/// so that it works before the index is built.
fn link(info: &HeaderInfo, txid: &Txid) -> Markup {
    if info.in_active_chain {
        tx_link(txid)
    } else {
        short_link(&format!("/tx/{txid}?block={}", info.hash), txid)
    }
}

/// Renders a transaction's first few outputs; the transaction page lists more.
fn first_outputs(site: &Site, tx: &Transaction) -> Markup {
    const SHOWN: usize = 3;
    html! {
        @for output in tx.outputs.iter().take(SHOWN) {
            div.pair {
                @match output.script_pubkey.as_p2pkh() {
                    Some(hash) => (address_link(site, hash)),
                    None => span.muted { "non-P2PKH script" },
                }
                span.amount { (value(output.value)) }
            }
        }
        @if tx.outputs.len() > SHOWN {
            span.muted { "and " (tx.outputs.len() - SHOWN) " more" }
        }
    }
}
