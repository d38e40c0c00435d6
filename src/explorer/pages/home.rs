//! `/`: the node's status, the block tree, the latest blocks and reorgs, and the mempool.

use std::sync::Arc;

use axum::extract::{Request, State};
use axum::response::Html;
use maud::{Markup, html};
use quarry_chain::Tip;
use quarry_core::primitives::unix_now;
use quarry_core::util::format::{age, bytes, count, hash_rate};
use quarry_core::util::units::format_duration;
use quarry_mempool::MempoolInfo;
use quarry_miner::{AutoMining, MinerHandle, MinerStatus};
use quarry_network::Condition;

use super::block_tree::block_tree;
use super::layout::{self, block_link, card, copyable, tx_link};
use super::transaction::removal_label;
use super::{blocks, charts, forks};
use crate::error::RequestError;
use crate::format::{difficulty, utc};
use crate::regtest;
use crate::site::Site;

/// Number of recent blocks listed.
const RECENT_BLOCKS: u32 = 15;
/// Maximum number of transactions in each of the three lists: in the mempool, dropped from the
/// chain by the regtest command `reorg`, and removed from the mempool unconfirmed.
const MAX_LISTED: usize = 10;

/// `GET /`: renders the overview page.
pub(super) async fn home(
    State(site): State<Arc<Site>>,
    request: Request,
) -> Result<Html<String>, RequestError> {
    let is_local = quarry_http::is_local(&request);
    site.blocking(move |site| {
        let reader = site.reader();
        let tip = reader.tip();
        let mempool_info = site.context.mempool.info_blocking()?;
        let latest = html! {
            (blocks::list(site, tip.height, RECENT_BLOCKS)?)
            nav.pages { (blocks::older_link(tip.height, RECENT_BLOCKS)) }
        };
        let body = html! {
            h1.visually-hidden { "Overview" }
            (conditions(site, is_local))
            (tiles(site, &tip, &mempool_info))
            (card("block-tree", "Block tree", block_tree(site)))
            div.columns #lists {
                (card("blocks", "Latest blocks", latest))
                div.stack { (mempool(site)?) (dropped(site)?) (removed(site)?) }
            }
            (charts::charts(reader))
            (forks::reorganisations(&site.counters.latest_reorgs()))
            (node(site, &tip))
        };
        Ok(layout::page(site, "Overview", &body))
    })
    .await
}

/// Renders a notice for each condition, that is, each problem that keeps the node from working as
/// usual. If a condition's text is not public, a remote viewer sees only its name.
fn conditions(site: &Site, is_local: bool) -> Markup {
    let Some(network) = &site.context.network else {
        return html! {};
    };
    html! {
        @for condition in network.conditions(site.reader()) {
            p.notice {
                (condition.name) ": "
                @if is_local || Condition::is_public(&condition.name) {
                    (condition)
                } @else {
                    "see `quarry status`"
                }
            }
        }
    }
}

/// Renders the row of headline statistics at the top of the page.
fn tiles(site: &Site, tip: &Tip, mempool: &MempoolInfo) -> Markup {
    let auto = regtest::auto_mining(site);
    html! {
        dl.tiles #status {
            (tile("Height", tip.height.to_string(), age(tip.header.time, unix_now())))
            (tile("Mempool", mempool.count.to_string(), bytes(mempool.bytes)))
            @if let Some(network) = site.network_status() {
                (tile("Peers", network.peers.to_string(), format!("{} inbound", network.inbound)))
            }
            @if auto.automine {
                (tile("Automine", "on".to_owned(), "a block per transaction".to_owned()))
            }
            @if let Some(time) = auto.block_time {
                (tile("Block time", format_duration(time), "mined on a timer".to_owned()))
            }
            @if let Some(miner) = &site.context.miner {
                (miner_tile(&miner.status(), auto))
            }
        }
    }
}

fn miner_tile(miner: &MinerStatus, auto: AutoMining) -> Markup {
    // On regtest, the node may mine on a timer or for each transaction, without the CPU miner. Hide
    // the tile then, because "idle" would suggest that no blocks are mined.
    let mines_automatically = auto.automine || auto.block_time.is_some();
    if mines_automatically && !miner.running {
        return html! {};
    }
    let rate = if miner.running { hash_rate(miner.hash_rate) } else { "idle".to_owned() };
    tile("Miner", rate, format!("{} found", count(miner.blocks_found, "block")))
}

fn tile(name: &str, value: String, note: String) -> Markup {
    html! { div.card { dt { (name) } dd { strong { (value) } span.muted { (note) } } } }
}

/// Renders the card with the node's identity, network and miners.
fn node(site: &Site, tip: &Tip) -> Markup {
    let spec = site.reader().spec();
    let tip_difficulty = tip.header.bits.to_target().map_or(0.0, |target| target.difficulty());
    let miner = site.context.miner.as_ref().map(MinerHandle::status);
    let body = html! {
        dl.facts {
            dt { "Name" } dd { (site.node_name()) }
            @if let Some(peer_id) = site.peer_id() {
                dt { "Peer ID" } dd.mono { (copyable(peer_id)) }
            }
            dt { "Network" } dd { (spec.name) }
            dt { "Chain ID" } dd.mono { (copyable(spec.chain_id().to_string())) }
            dt { "Tip" } dd { (copyable(block_link(&tip.hash))) }
            dt { "Tip time" } dd { (utc(tip.header.time)) }
            dt { "Difficulty" } dd { (difficulty(tip_difficulty)) }
            @if let Some(miner) = miner.filter(|miner| miner.running) {
                dt { "Mining on" } dd { (count(miner.threads, "thread")) }
            }
            @if let Some(stratum) = &site.context.stratum {
                @let stratum = stratum.info();
                dt { "External miners" }
                dd {
                    (stratum.active_workers) " (" (hash_rate(stratum.hash_rate)) "), "
                    (count(stratum.accepted, "share")) ", "
                    (count(stratum.blocks_found, "block")) " found"
                }
            }
            dt { "For programs" }
            dd {
                a href="/api/blocks" { "Esplora API" } " under /api, "
                a href="/metrics" { "metrics" }
            }
        }
    };
    card("node", "This node", body)
}

/// Renders the card with the mempool transactions that are next to be mined.
fn mempool(site: &Site) -> Result<Markup, RequestError> {
    let mempool = &site.context.mempool;
    let mut entries = Vec::new();
    for txid in mempool.first_ids_blocking(MAX_LISTED)? {
        entries.extend(mempool.entry_blocking(txid)?);
    }
    let body = html! {
        @if entries.is_empty() {
            p.muted { "The mempool is empty." }
        } @else {
            table {
                tr { th { "Transaction" } th.number { "Bytes" } th.number { "Fee" } }
                @for entry in entries {
                    tr {
                        td {
                            (tx_link(&entry.txid))
                            @if regtest::is_held(site, &entry.txid) { " " (held_badge()) }
                        }
                        td.number { (entry.size) }
                        td.number { (entry.fee) }
                    }
                }
            }
        }
    };
    Ok(card("mempool", "Mempool: next to be mined", body))
}

/// Marks a transaction that a regtest reorg returned to the mempool. Automatically mined blocks
/// leave it out.
fn held_badge() -> Markup {
    let hint = "Automatic blocks leave it out; quarry mine 1 confirms it";
    html! { span.badge.warn title=(hint) { "held" } }
}

/// Lists the transactions that the regtest tool `reorg` dropped and that have not come back.
fn dropped(site: &Site) -> Result<Markup, RequestError> {
    let dropped = match regtest::tools(site) {
        // One extra entry shows whether there are more.
        Some(tools) => tools.dropped(MAX_LISTED + 1)?,
        None => Vec::new(),
    };
    Ok(html! {
        @if !dropped.is_empty() {
            (card("dropped", "Dropped by reorg", html! {
                table {
                    @for txid in dropped.iter().take(MAX_LISTED) {
                        tr { td { (tx_link(txid)) } td.number { span.badge.bad { "dropped" } } }
                    }
                }
                @if dropped.len() > MAX_LISTED {
                    p.muted { "Only the latest " (MAX_LISTED) " are listed." }
                }
            }))
        }
    })
}

/// Lists the latest transactions that left the mempool, unless a block has confirmed them since.
fn removed(site: &Site) -> Result<Markup, RequestError> {
    let latest: Vec<_> = site.mempool_log.current()?.removed().take(MAX_LISTED).cloned().collect();
    let mut removed = Vec::new();
    for candidate in latest {
        if site.reader().transaction(&candidate.txid)?.is_none() {
            removed.push(candidate);
        }
    }
    Ok(html! {
        @if !removed.is_empty() {
            (card("removed", "Replaced or dropped", html! {
                table {
                    @for removed in removed {
                        tr {
                            td { (tx_link(&removed.txid)) }
                            td.number { span.badge.warn { (removal_label(removed.reason)) } }
                        }
                    }
                }
            }))
        }
    })
}
