//! `/block/{hash or height}`: a block's rivals, proof of work, header bytes and transactions.
//!
//! A rival is another block at the same height.

use std::sync::Arc;

use axum::extract::{Path, Query, State};
use axum::response::Html;
use maud::{Markup, html};
use quarry_chain::{ChainReader, HeaderInfo};
use quarry_core::primitives::{Block, BlockHeader, Encode, Transaction, Txid};
use quarry_core::util::format::{count, tail};

use super::bytes::{Annotated, Role};
use super::layout::{
    self, BlockState, Paging, address_link, block_link, card, copyable, format_value,
    input_excerpt, short_block_link, short_link, tx_link,
};
use crate::error::RequestError;
use crate::format::{difficulty, readable, utc};
use crate::site::Site;

/// Transactions per page.
const PAGE_SIZE: usize = 50;
/// Maximum number of rival blocks listed.
const MAX_RIVALS: usize = 20;
/// Maximum number of outputs listed for each transaction.
const MAX_OUTPUTS: usize = 3;

/// `GET /block/{id}`: renders a block of any branch, or only its header if the body is missing.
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

/// Looks up a block by its hash, or by its height in the active chain.
fn find(reader: &ChainReader, id: &str) -> Result<HeaderInfo, RequestError> {
    // Heights and hashes differ in length, so the ID is unambiguous.
    if let Ok(height) = id.parse::<u32>() {
        let info = reader.hash_at(height).and_then(|hash| reader.header_info(&hash));
        return info.ok_or_else(|| {
            RequestError::not_found(format!(
                "No block at height {height}; the tip is at height {}.",
                reader.tip().height
            ))
        });
    }
    let hash = id.parse().map_err(|_| {
        RequestError::bad_request(format!(
            "Invalid block '{}': expected a height or a hash of 64 hexadecimal digits.",
            input_excerpt(id)
        ))
    })?;
    reader
        .header_info(&hash)
        .ok_or_else(|| RequestError::not_found(format!("Block {hash} not found.")))
}

fn summary(reader: &ChainReader, info: &HeaderInfo, block: Option<&Block>) -> Markup {
    let HeaderInfo { header, height, .. } = info;
    let next = if info.in_active_chain {
        height.checked_add(1).and_then(|next_height| reader.hash_at(next_height))
    } else {
        None
    };
    let coinbase = block.and_then(|block| block.transactions.first()?.inputs.first());
    html! {
        section.card #summary {
            dl.facts {
                dt { "Hash" } dd.mono { (copyable(info.hash.to_string())) }
                @if info.in_active_chain {
                    dt { "Confirmations" }
                    dd { (reader.tip().height.saturating_sub(*height).saturating_add(1)) }
                } @else {
                    dt { "Confirmations" } dd { "None: the block is on a side branch" }
                }
                dt { "Time" } dd { (utc(header.time)) }
                @if *height > 0 {
                    dt { "Previous block" } dd { (copyable(block_link(&header.prev_block))) }
                }
                @if let Some(next) = next {
                    dt { "Next block" } dd { (copyable(block_link(&next))) }
                }
                dt { "Merkle root" } dd.mono { (copyable(header.merkle_root.to_string())) }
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
    // Take one extra header, because the block itself may be among them.
    for header in reader.side_headers(info.height..info.height + 1)?.take(MAX_RIVALS + 1) {
        let (_, hash) = header?;
        hashes.push(hash);
    }
    let rivals: Vec<_> = hashes
        .iter()
        .filter(|hash| **hash != info.hash)
        .take(MAX_RIVALS)
        .filter_map(|hash| reader.header_info(hash))
        .collect();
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
    let hash_hex = info.hash.to_string();
    let target_hex = hex::encode(target.to_be_bytes());
    let deciding = hash_hex.chars().zip(target_hex.chars()).position(|(left, right)| left != right);

    // The compact form has a length in bytes, followed by the target's three leading bytes.
    let bits = info.header.bits.0;
    let mantissa = bits & 0x00ff_ffff;
    let exponent = i64::from(bits >> 24) - 3;

    let body = html! {
        p {
            "The hash is the double SHA-256 of the 80 header bytes. Read as a number, it must \
             not exceed the target. "
            @if let Some(index) = deciding {
                "The two first differ at digit " (index + 1) ", where "
                strong { (hash_hex[index..=index]) " < " (target_hex[index..=index]) }
                ", so the hash meets the target."
            }
        }
        dl.facts {
            dt { "Hash" } dd.mono { (mark_digit(&hash_hex, deciding)) }
            dt { "Target" } dd.mono { (mark_digit(&target_hex, deciding)) }
            dt { "Bits" }
            dd {
                span.mono { (info.header.bits) } ", which encodes the target "
                span.mono { (format!("{mantissa:#08x}")) } " × 256"
                sup { (exponent) }
            }
            dt { "Difficulty" } dd { (difficulty(target.difficulty())) }
            dt { "Chance" }
            dd { "1 in " (format!("{:.0}", target.work().to_f64())) " hashes meets this target" }
            dt { "Nonce" } dd { (info.header.nonce) }
        }
    };
    card("proof-of-work", "Proof of work", body)
}

/// Highlights the digit at `index`, and dims the digits before it.
fn mark_digit(digits: &str, index: Option<usize>) -> Markup {
    let Some(index) = index else {
        return html! { (digits) };
    };
    html! { span.muted { (digits[..index]) } mark { (digits[index..=index]) } (digits[index + 1..]) }
}

fn header_bytes(header: &BlockHeader) -> Markup {
    let bytes = header.to_array();
    let mut fields = Annotated::new(&bytes);
    let previous = format!("…{}", tail(&header.prev_block.to_string()));
    fields.field(4, Role::Number, "Version", format!("{:#010x}", header.version));
    fields.field(32, Role::Hash, "Previous block", previous);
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
                        (transaction_link(info, &tx.txid()))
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
fn transaction_link(info: &HeaderInfo, txid: &Txid) -> Markup {
    if info.in_active_chain {
        tx_link(txid)
    } else {
        short_link(&format!("/tx/{txid}?block={}", info.hash), txid)
    }
}

/// Renders a transaction's first few outputs; the transaction page lists more.
fn first_outputs(site: &Site, tx: &Transaction) -> Markup {
    html! {
        @for output in tx.outputs.iter().take(MAX_OUTPUTS) {
            div.pair {
                @match output.script_pubkey.as_p2pkh() {
                    Some(hash) => (address_link(site, hash)),
                    None => span.muted { "non-P2PKH script" },
                }
                span.amount { (format_value(output.value)) }
            }
        }
        @if tx.outputs.len() > MAX_OUTPUTS {
            span.muted { "and " (tx.outputs.len() - MAX_OUTPUTS) " more" }
        }
    }
}
