//! The recent blocks of all branches, as data for the block tree that `live.js` draws.

use std::collections::HashSet;
use std::iter::{once, successors};

use maud::{Markup, html};
use quarry_chain::{HeaderInfo, TipStatus};
use serde_json::{Value, json};

use super::layout::BlockState;
use crate::miners::miner_of;
use crate::site::Site;

/// Number of heights shown, up to and including the active tip.
const SPAN: u32 = 100;
/// Number of heights shown above the active tip, for branches whose blocks are not downloaded yet.
const AHEAD: u32 = 6;
/// Maximum number of side branches shown, highest first. Bounds the work if an attacker creates
/// many forks.
const MAX_BRANCHES: usize = 48;

/// Renders the element in which the tree is drawn, with the blocks as JSON in an attribute.
pub(super) fn block_tree(site: &Site) -> Markup {
    let reader = site.reader();
    let tip = reader.tip();
    let lowest = tip.height.saturating_sub(SPAN - 1);
    let highest = tip.height + AHEAD;
    let side_tips = reader
        .tips_from(lowest)
        .into_iter()
        .filter(|tip| tip.status != TipStatus::Active)
        .take(MAX_BRANCHES)
        .filter_map(|tip| reader.ancestor(&tip.hash, tip.height.min(highest)));

    // Walk down each branch until it leaves the range or joins a branch that is already listed.
    let mut seen = HashSet::new();
    let mut blocks = Vec::new();
    for branch_tip in once(tip.hash).chain(side_tips) {
        let ancestors = successors(reader.header_info(&branch_tip), |info| {
            reader.header_info(&info.header.prev_block)
        });
        for info in ancestors {
            if info.height < lowest || !seen.insert(info.hash) {
                break;
            }
            blocks.push(describe_block(site, &info));
        }
    }

    html! {
        div #tree data-tip=(tip.hash) data-blocks=(Value::Array(blocks)) {
            noscript {
                p.muted {
                    "The tree needs JavaScript. " a href="/forks" { "Forks" }
                    " lists the side branches."
                }
            }
        }
    }
}

fn describe_block(site: &Site, info: &HeaderInfo) -> Value {
    let state = BlockState::of(info);
    // Ignore a read error: the block is then drawn without a miner, and leaves no hole in the tree.
    let miner = miner_of(site, info.hash).unwrap_or_default();
    json!({
        "hash": info.hash,
        "parent": info.header.prev_block,
        "height": info.height,
        "state": state,
        "miner": miner.as_ref().map(|miner| &miner.address),
        "own": miner.as_ref().is_some_and(|miner| miner.is_own),
        "title": format!("{} {} ({})", info.height, info.hash, state.label()),
    })
}
