//! `/blocks`: the active chain, newest block first. The home page shows the start of the same list.

use std::sync::Arc;

use axum::extract::{Query, State};
use axum::response::Html;
use maud::{Markup, html};
use serde::Deserialize;

use super::layout::{self, address_link, short_block_link};
use crate::error::RequestError;
use crate::format::age;
use crate::miners::miner_of;
use crate::site::Site;

/// Blocks per page.
const PAGE_SIZE: u32 = 50;

/// `?before=HEIGHT`: lists the blocks below a height, so that a page stays the same as the chain
/// grows.
#[derive(Debug, Deserialize)]
pub(super) struct Before {
    before: Option<u32>,
}

/// `GET /blocks`: renders one page of the active chain.
pub(super) async fn blocks(
    State(site): State<Arc<Site>>,
    Query(Before { before }): Query<Before>,
) -> Result<Html<String>, RequestError> {
    site.blocking(move |site| {
        let tip = site.reader().tip().height;
        let highest = match before {
            Some(0) => {
                let message = "There are no blocks before the genesis block.";
                return Err(RequestError::not_found(message));
            }
            Some(before) => tip.min(before - 1),
            None => tip,
        };
        let body = html! {
            h1 { "Blocks" }
            section.card #blocks {
                (list(site, highest, PAGE_SIZE)?)
                nav.pages {
                    @if highest < tip {
                        a href={ "/blocks?before=" (highest.saturating_add(PAGE_SIZE + 1)) } {
                            "← newer"
                        }
                    }
                    (older_link(highest, PAGE_SIZE))
                }
            }
        };
        Ok(layout::page(site, "Blocks", &body))
    })
    .await
}

/// Renders the link to the page after `count` blocks from `highest` down, if there are older
/// blocks.
pub(super) fn older_link(highest: u32, count: u32) -> Markup {
    html! {
        @if let Some(next_highest) = highest.checked_sub(count) {
            a href={ "/blocks?before=" (next_highest + 1) } { "older →" }
        }
    }
}

/// Renders a table of `count` active-chain blocks from height `highest` down.
pub(super) fn list(site: &Site, highest: u32, count: u32) -> Result<Markup, RequestError> {
    let reader = site.reader();
    let lowest = (highest + 1).saturating_sub(count);
    let mut blocks = Vec::new();
    for height in (lowest..=highest).rev() {
        if let Some(info) = reader.hash_at(height).and_then(|hash| reader.header_info(&hash)) {
            blocks.push((info, miner_of(site, info.hash)?));
        }
    }
    Ok(html! {
        table {
            tr {
                th { "Height" }
                th { "Hash" }
                th.wide { "Miner" }
                th.number title="Transactions" { "Txs" }
                th.number { "Age" }
            }
            @for (block, miner) in &blocks {
                tr id={ "block-" (block.hash) } {
                    @let address = miner.as_ref().map(|miner| &miner.address);
                    @let is_own = miner.as_ref().is_some_and(|miner| miner.is_own);
                    td.short data-miner=[address] data-own[is_own] {
                        (block.height)
                        @if is_own {
                            " " span.badge title="Pays this node's mining address" { "this node" }
                        }
                    }
                    td { (short_block_link(&block.hash)) }
                    td.wide { @if let Some(miner) = miner { (address_link(site, miner.hash)) } }
                    td.number { (block.tx_count.unwrap_or(0)) }
                    td.number { (age(block.header.time)) }
                }
            }
        }
    })
}
