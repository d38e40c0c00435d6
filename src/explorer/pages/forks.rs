//! `/forks`: all side branches, highest first, and the latest reorgs.

use std::sync::Arc;

use axum::extract::{Query, State};
use axum::response::Html;
use maud::{Markup, html};
use quarry_chain::{ChainReader, ChainTip, TipStatus};

use super::layout::{self, BlockState, Paging, card, short_block_link};
use crate::counters::Reorg;
use crate::error::RequestError;
use crate::format::{age, utc};
use crate::site::Site;

/// Branches per page.
const PAGE_SIZE: usize = 50;

/// `GET /forks`: renders one page of the side branches, and the latest reorgs.
pub(super) async fn forks(
    State(site): State<Arc<Site>>,
    Query(paging): Query<Paging>,
) -> Result<Html<String>, RequestError> {
    site.blocking(move |site| {
        let mut tips = site.reader().tips();
        tips.retain(|tip| tip.status != TipStatus::Active);
        let (listed, pager) = paging.select(&tips, PAGE_SIZE, "/forks")?;
        let body = html! {
            h1 { "Forks" }
            (card("branches", "Side branches", html! { (branches(site.reader(), listed)) (pager) }))
            (reorganisations(&site.counters.latest_reorgs()))
        };
        Ok(layout::page(site, "Forks", &body))
    })
    .await
}

fn branches(reader: &ChainReader, tips: &[ChainTip]) -> Markup {
    html! {
        @if tips.is_empty() {
            p.muted { "This node knows no block outside the active chain." }
        } @else {
            table {
                tr {
                    th { "Height" }
                    th { "Tip" }
                    th { "Status" }
                    th.number { "Blocks" }
                    th.number.wide { "Forks from" }
                }
                @for tip in tips {
                    @let fork = tip.height.saturating_sub(tip.branch_len);
                    tr {
                        td { (tip.height) }
                        td { (short_block_link(&tip.hash)) }
                        td {
                            @if let Some(info) = reader.header_info(&tip.hash) {
                                (BlockState::of(&info).badge())
                            }
                        }
                        td.number { (tip.branch_len) }
                        td.number.wide { a href={ "/block/" (fork) } { (fork) } }
                    }
                }
            }
        }
    }
}

/// Renders the recent reorgs, newest first.
pub(super) fn reorganisations(reorgs: &[Reorg]) -> Markup {
    let body = html! {
        @if reorgs.is_empty() {
            p.muted { "None since the node started." }
        } @else {
            table {
                tr {
                    th.wide { "Age" }
                    th { "Old tip" }
                    th.wide { "New tip" }
                    th.wide { "Fork point" }
                    th.number { "Disconnected" } th.number { "Connected" }
                }
                @for reorg in reorgs {
                    tr {
                        td.wide title=(utc(reorg.time)) { (age(reorg.time)) }
                        td { (short_block_link(&reorg.old_tip)) }
                        td.wide { (short_block_link(&reorg.new_tip)) }
                        td.wide { a href={ "/block/" (reorg.fork) } { (reorg.fork_height) } }
                        td.number { (reorg.disconnected) }
                        td.number { (reorg.connected) }
                    }
                }
            }
        }
    };
    card("reorgs", "Reorganisations", body)
}
