//! `/tx/{txid}`: a transaction's status, rivals, flow of value, scripts and bytes.

mod flow;
mod lookup;
mod scripts;
mod serialization;

use std::sync::Arc;

use axum::extract::{Path, Query, State};
use axum::response::Html;
use lookup::{Found, Lookup, Rival, Status};
use maud::{Markup, html};
use quarry_core::primitives::{BlockHash, Encode, Txid, UncheckedAmount};
use quarry_core::util::format::count;
use quarry_mempool::RemovalReason;
use serde::Deserialize;

use super::index_of;
use super::layout::{self, BlockState, card, short_block_link, shown, tx_link, value};
use crate::error::RequestError;
use crate::regtest;
use crate::site::Site;

/// Maximum number of inputs, and of outputs, listed. The largest transactions have thousands.
const LISTED: usize = 200;

/// `?block=HASH`: a side-branch block that contains the transaction.
#[derive(Debug, Deserialize)]
pub(super) struct BlockHint {
    block: Option<BlockHash>,
}

pub(super) async fn transaction(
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
    let index = index_of(&site).await;
    site.blocking(move |site| {
        let lookup = Lookup { site, index: index.as_ref().ok() };
        let Some(found) = lookup.find(txid, block)? else {
            let missing = RequestError::not_found(format!("Transaction {txid} not found."));
            return Err(index.err().unwrap_or(missing));
        };
        let rivals = lookup.rivals(&found)?;
        let has_lost = rivals.iter().any(|rival| rival.found.is_confirmed());
        let body = html! {
            h1 { "Transaction " (badge(&found.status, has_lost)) }
            @if let Err(error) = &index {
                p.notice #incomplete {
                    "Rivals and spending transactions are not shown. " (error.message)
                }
            }
            @if !has_lost { (reorg_notice(site, &found)) }
            (summary(&found, site.reader().tip().height))
            (conflicts(&found, &rivals))
            @let spends = lookup.spends(&found)?;
            (card("flow", "Inputs and outputs", flow::render(site, &found, &spends)))
            (card("scripts", "Scripts and signatures", scripts::render(&found)))
            (card("bytes", "Raw bytes", serialization::render(site, &found.tx)))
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

/// `has_lost` says that a rival of the transaction is confirmed.
fn badge(status: &Status, has_lost: bool) -> Markup {
    let (tone, label) = match status {
        Status::Confirmed(_) => ("good", "confirmed"),
        Status::Unconfirmed => ("warn", "unconfirmed"),
        Status::Removed(RemovalReason::Replaced) => ("bad", "replaced"),
        Status::Removed(_) | Status::Dropped | Status::Stale if has_lost => ("bad", "double-spent"),
        Status::Removed(reason) => ("bad", removal_label(*reason)),
        Status::Dropped => ("bad", "dropped"),
        Status::Stale => ("bad", "stale"),
    };
    html! { span class={ "badge " (tone) } { (label) } }
}

/// Explains what `reorg` did to a transaction, and how to confirm it again.
fn reorg_notice(site: &Site, found: &Found) -> Markup {
    let is_held = regtest::is_held(site, &found.txid);
    html! {
        @if matches!(found.status, Status::Dropped) {
            p.notice #dropped {
                code { "quarry reorg" } " dropped this transaction, or one that it spends from. "
                "Once the coins that it spends exist, you can submit it again: pass its "
                a href="#bytes" { "raw bytes" } " to " code { "sendrawtransaction" } "."
            }
        } @else if is_held && matches!(found.status, Status::Unconfirmed) {
            p.notice #held {
                code { "quarry reorg" }
                " returned this transaction, or one that it spends from, to the mempool. "
                "Automatic blocks leave it there; " code { "quarry mine 1" } " confirms it."
            }
        }
    }
}

fn fee_of(found: &Found) -> Option<String> {
    found.fee().map(|fee| value(UncheckedAmount(fee)))
}

fn summary(found: &Found, tip_height: u32) -> Markup {
    let size = found.tx.encoded_len();
    html! {
        section.card #summary {
            dl.facts {
                dt { "Transaction ID" } dd.mono { (found.txid) }
                @match &found.status {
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
                @for block in &found.side_blocks {
                    dt { "Side branch" }
                    dd {
                        (block.height) " " (short_block_link(&block.hash)) " "
                        (BlockState::of(block).badge())
                    }
                }
                @if let (Some(fee), Some(text)) = (found.fee(), fee_of(found)) {
                    dt { "Fee" } dd { (text) }
                    dt { "Fee rate" } dd { (format!("{:.2}", fee as f64 / size as f64)) " sat/vB" }
                }
                dt { "Size" } dd { (size) " bytes" }
                dt { "Version" } dd { (found.tx.version) }
                dt { "Lock time" } dd { (found.tx.lock_time) }
            }
        }
    }
}

fn conflicts(found: &Found, rivals: &[Rival]) -> Markup {
    let table = html! {
        p { "These spend a coin that this transaction spends too, so a chain can contain only \
            one of them." }
        table {
            tr {
                th { "Transaction" } th { "Status" } th.wide { "Shared coin" } th.number { "Fee" }
            }
            @for Rival { found: rival, coin } in rivals {
                tr {
                    td { (tx_link(&rival.txid)) }
                    td { (badge(&rival.status, found.is_confirmed())) }
                    td.wide { (tx_link(&coin.txid)) span.mono { ":" (coin.vout) } }
                    td.number { (fee_of(rival).unwrap_or_default()) }
                }
            }
        }
    };
    html! { @if !rivals.is_empty() { (card("rivals", "Rival transactions", table)) } }
}

/// Says how many of `count` inputs or outputs are not listed.
fn rest(count: usize) -> Markup {
    html! {
        @if count > LISTED {
            p.muted { "and " (count - LISTED) " more" }
        }
    }
}
