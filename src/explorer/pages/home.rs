//! `/`: node status, the fork tree, recent reorgs and blocks, and the top of the mempool.

use std::sync::Arc;

use axum::extract::State;
use axum::response::Html;
use maud::{Markup, html};

use super::blocks;
use super::fork_tree::ForkTree;
use super::layout::{self, Page, block_link, short_block_link, tx_link};
use crate::chain::Tip;
use crate::explorer::counters::Reorg;
use crate::explorer::error::RequestError;
use crate::explorer::format::{age, difficulty, utc};
use crate::explorer::health::why_not_ready;
use crate::explorer::server::Site;
use crate::mempool::MempoolInfo;
use crate::primitives::Txid;
use crate::util::format::{count, hash_rate};

/// Number of recent blocks listed.
const RECENT: u32 = 15;
/// Number of mempool transactions listed.
const MAX_UNCONFIRMED: usize = 10;

pub(crate) async fn home(State(site): State<Arc<Site>>) -> Result<Html<String>, RequestError> {
    let body = site
        .blocking(|site| {
            let mempool = site.context.mempool.info_blocking();
            let unconfirmed = site.context.mempool.first_ids_blocking(MAX_UNCONFIRMED);
            let tree = ForkTree::of(site.reader());
            Ok(html! {
                (status(site, &site.reader().tip(), mempool.as_ref()))
                h2 { "Forks" }
                div.scroll { (tree.draw()) }
                (ForkTree::legend())
                (reorganisations(&site.counters.latest_reorgs()))
                (recent(site)?)
                (mempool_list(&unconfirmed))
            })
        })
        .await?;
    let page = Page {
        title: "Overview",
        is_live: true,
    };
    Ok(layout::page(&site, &page, &body))
}

fn status(site: &Site, tip: &Tip, mempool: Option<&MempoolInfo>) -> Markup {
    let spec = site.reader().spec();
    let target = tip.header.bits.to_target();
    html! {
        h1 { "Network " (spec.name) }
        dl {
            dt { "Chain ID" } dd { (spec.chain_id()) }
            dt { "Height" } dd { (tip.height) }
            dt { "Tip" } dd { (block_link(&tip.hash)) }
            dt { "Tip time" } dd { (utc(tip.header.time)) " (" (age(tip.header.time)) ")" }
            dt { "Difficulty" } dd { (difficulty(target.map_or(0.0, |target| target.difficulty()))) }
            @if let Some(mempool) = mempool {
                dt { "Mempool" } dd { (count(mempool.count, "transaction")) ", " (mempool.bytes) " bytes" }
            }
            @if let Some(network) = site.network() {
                dt { "Peers" } dd { (network.peers) " (" (network.inbound) " inbound)" }
            }
            @if let Some(miner) = &site.context.miner {
                @let miner = miner.status();
                dt { "Miner" }
                dd {
                    @if miner.running { (hash_rate(miner.hash_rate)) " on " (count(miner.threads, "thread")) } @else { "idle" }
                    ", " (count(miner.blocks_found, "block")) " found"
                }
            }
            @if let Some(stratum) = &site.context.stratum {
                @let stratum = stratum.info();
                dt { "External miners" }
                dd {
                    (stratum.active_workers) " (" (hash_rate(stratum.hash_rate)) "), "
                    (count(stratum.accepted, "share")) ", " (count(stratum.blocks_found, "block")) " found"
                }
            }
            @if let Some(reason) = why_not_ready(site) {
                dt { "Not ready" } dd.bad { (reason) }
            }
        }
    }
}

/// Renders the table of recent reorgs, newest first.
fn reorganisations(reorgs: &[Reorg]) -> Markup {
    html! {
        h2 { "Reorganisations" }
        @if reorgs.is_empty() {
            p.soft { "None since the node started." }
        } @else {
            table {
                tr {
                    th { "Time" } th { "Old tip" } th { "New tip" } th { "Fork point" }
                    th.number { "Disconnected" } th.number { "Connected" }
                }
                @for reorg in reorgs {
                    tr {
                        td { (utc(reorg.time)) }
                        td { (short_block_link(&reorg.old_tip)) }
                        td { (short_block_link(&reorg.new_tip)) }
                        td { (reorg.fork_height) " " (short_block_link(&reorg.fork)) }
                        td.number { (reorg.disconnected) }
                        td.number { (reorg.connected) }
                    }
                }
            }
        }
    }
}

fn recent(site: &Site) -> Result<Markup, RequestError> {
    let height = site.reader().tip().height;
    Ok(html! {
        h2 { "Latest blocks" }
        (blocks::list(site.reader(), height, RECENT)?)
        nav.pages { (blocks::older(height, RECENT)) }
    })
}

fn mempool_list(unconfirmed: &[Txid]) -> Markup {
    html! {
        h2 { "Mempool: next to be mined" }
        @if unconfirmed.is_empty() {
            p.soft { "The mempool is empty." }
        }
        table {
            @for txid in unconfirmed {
                tr { td { (tx_link(txid)) } }
            }
        }
    }
}
