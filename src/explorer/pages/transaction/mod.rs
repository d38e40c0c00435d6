//! `/tx/{txid}`: a transaction's status, rivals, flow of value, scripts and bytes.
//!
//! A rival is another transaction that spends one of the same coins.

mod flow;
mod lookup;
mod scripts;
mod serialization;

use std::sync::Arc;

use axum::extract::{Path, Query, State};
use axum::response::Html;
use lookup::{Lookup, Rival, Status, TxDetails};
use maud::{Markup, html};
use quarry_core::primitives::{BlockHash, Encode, Txid, UncheckedAmount};
use quarry_core::util::format::count;
use quarry_mempool::RemovalReason;
use serde::Deserialize;

use super::index_of;
use super::layout::{
    self, BlockState, card, copyable, format_value, input_excerpt, short_block_link, tx_link,
};
use crate::error::RequestError;
use crate::regtest;
use crate::site::Site;

/// Maximum number of inputs, and of outputs, listed. The largest transactions have thousands.
const MAX_LISTED: usize = 200;

/// `?block=HASH`: a side-branch block that contains the transaction.
#[derive(Debug, Deserialize)]
pub(super) struct BlockHint {
    block: Option<BlockHash>,
}

/// `GET /tx/{txid}`: renders a transaction. If the index is not ready, the page lacks the parts
/// that need it, and says so.
pub(super) async fn transaction(
    State(site): State<Arc<Site>>,
    Path(txid): Path<String>,
    Query(BlockHint { block }): Query<BlockHint>,
) -> Result<Html<String>, RequestError> {
    let txid: Txid = txid.parse().map_err(|_| {
        RequestError::bad_request(format!(
            "Invalid transaction ID '{}': expected 64 hexadecimal digits.",
            input_excerpt(&txid)
        ))
    })?;
    let index = index_of(&site).await;
    site.blocking(move |site| {
        let lookup = Lookup { site, index: index.as_ref().ok() };
        let Some(details) = lookup.find(txid, block)? else {
            let missing = RequestError::not_found(format!("Transaction {txid} not found."));
            // Without the index the search was incomplete, so report why it is missing.
            return Err(index.err().unwrap_or(missing));
        };
        let rivals = lookup.rivals(&details)?;
        let has_confirmed_rival = rivals.iter().any(|rival| rival.details.is_confirmed());
        let body = html! {
            h1 { "Transaction " (badge(&details.status, has_confirmed_rival)) }
            @if let Err(error) = &index {
                p.notice #incomplete {
                    "Rivals and spending transactions are not shown. " (error.message)
                }
            }
            @if !has_confirmed_rival { (reorg_notice(site, &details)) }
            (summary(&details, site.reader().tip().height))
            (conflicts(&details, &rivals))
            @let spends = lookup.spends(&details)?;
            (card("flow", "Inputs and outputs", flow::render(site, &details, &spends)))
            (card("scripts", "Scripts and signatures", scripts::render(&details)))
            (card("bytes", "Raw bytes", serialization::render(site, &details.tx)))
        };
        Ok(layout::page(site, "Transaction", &body))
    })
    .await
}

/// Names why a transaction left the mempool.
pub(super) const fn removal_label(reason: RemovalReason) -> &'static str {
    match reason {
        RemovalReason::Confirmed => "confirmed",
        RemovalReason::Conflict => "conflicts with a block",
        RemovalReason::Replaced => "replaced",
        RemovalReason::Evicted => "evicted",
        RemovalReason::Expired => "expired",
        RemovalReason::Reorg => "dropped in a reorg",
    }
}

fn badge(status: &Status, has_confirmed_rival: bool) -> Markup {
    let (tone, label) = match status {
        Status::Confirmed(_) => ("good", "confirmed"),
        Status::Unconfirmed => ("warn", "unconfirmed"),
        Status::Removed(RemovalReason::Replaced) => ("bad", "replaced"),
        Status::Removed(_) | Status::Dropped | Status::Stale if has_confirmed_rival => {
            ("bad", "double-spent")
        }
        Status::Removed(reason) => ("bad", removal_label(*reason)),
        Status::Dropped => ("bad", "dropped"),
        Status::Stale => ("bad", "stale"),
    };
    html! { span class={ "badge " (tone) } { (label) } }
}

/// Explains what the regtest command `reorg` did to a transaction, and how to confirm it again.
fn reorg_notice(site: &Site, details: &TxDetails) -> Markup {
    let is_held = regtest::is_held(site, &details.txid);
    html! {
        @if matches!(details.status, Status::Dropped) {
            p.notice #dropped {
                code { "quarry reorg" } " dropped this transaction, or one that it spends from. "
                "Once the coins that it spends exist, you can submit it again: pass its "
                a href="#bytes" { "raw bytes" } " to " code { "sendrawtransaction" } "."
            }
        } @else if is_held && matches!(details.status, Status::Unconfirmed) {
            p.notice #held {
                code { "quarry reorg" }
                " returned this transaction, or one that it spends from, to the mempool. "
                "Automatic blocks leave it there; " code { "quarry mine 1" } " confirms it."
            }
        }
    }
}

fn format_fee(fee: u64) -> String {
    format_value(UncheckedAmount(fee))
}

fn summary(details: &TxDetails, tip_height: u32) -> Markup {
    let size = details.tx.encoded_len();
    html! {
        section.card #summary {
            dl.facts {
                dt { "Transaction ID" } dd.mono { (copyable(details.txid.to_string())) }
                @match &details.status {
                    Status::Confirmed(block) => {
                        @let confirmations =
                            tip_height.saturating_sub(block.height).saturating_add(1);
                        dt { "Block" }
                        dd {
                            (block.height) " " (short_block_link(&block.hash)) " ("
                            (count(confirmations, "confirmation")) ")"
                        }
                    },
                    Status::Unconfirmed => {
                        dt { "Status" } dd { "unconfirmed (in the mempool)" }
                    },
                    Status::Removed(_) | Status::Dropped | Status::Stale => {
                        dt { "Status" } dd { "in neither the active chain nor the mempool" }
                    },
                }
                @for block in &details.side_blocks {
                    dt { "Side branch" }
                    dd {
                        (block.height) " " (short_block_link(&block.hash)) " "
                        (BlockState::of(block).badge())
                    }
                }
                @if let Some(fee) = details.fee() {
                    dt { "Fee" } dd { (format_fee(fee)) }
                    dt { "Fee rate" } dd { (format!("{:.2}", fee as f64 / size as f64)) " sat/vB" }
                }
                dt { "Size" } dd { (size) " bytes" }
                dt { "Version" } dd { (details.tx.version) }
                dt { "Lock time" } dd { (details.tx.lock_time) }
            }
        }
    }
}

fn conflicts(details: &TxDetails, rivals: &[Rival]) -> Markup {
    let table = html! {
        p { "These spend a coin that this transaction spends too, so a chain can contain only \
            one of them." }
        table {
            tr {
                th { "Transaction" } th { "Status" } th.wide { "Shared coin" } th.number { "Fee" }
            }
            @for Rival { details: rival, coin } in rivals {
                tr {
                    td { (tx_link(&rival.txid)) }
                    td { (badge(&rival.status, details.is_confirmed())) }
                    td.wide { (tx_link(&coin.txid)) span.mono { ":" (coin.vout) } }
                    td.number { @if let Some(fee) = rival.fee() { (format_fee(fee)) } }
                }
            }
        }
    };
    html! { @if !rivals.is_empty() { (card("rivals", "Rival transactions", table)) } }
}

/// Says how many of `count` inputs or outputs are not listed.
fn unlisted_note(count: usize) -> Markup {
    html! {
        @if count > MAX_LISTED {
            p.muted { "and " (count - MAX_LISTED) " more" }
        }
    }
}
