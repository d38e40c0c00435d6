//! The recent blocks of all branches, as data for the block tree that `live.js` draws.

use std::collections::HashSet;
use std::iter::successors;

use maud::{Markup, html};
use quarry_chain::TipStatus;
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

pub(super) fn block_tree(site: &Site) -> Markup {
    let reader = site.reader();
    let tip = reader.tip();
    let (lowest, highest) = (tip.height.saturating_sub(SPAN - 1), tip.height + AHEAD);
    let side_tips = reader.tips_from(lowest).into_iter();
    let side_tips = side_tips
        .filter(|tip| tip.status != TipStatus::Active)
        .take(MAX_BRANCHES)
        .filter_map(|tip| reader.ancestor(&tip.hash, tip.height.min(highest)));
    let mut seen = HashSet::new();
    let mut blocks: Vec<Value> = Vec::new();
    for end in [tip.hash].into_iter().chain(side_tips) {
        let branch = successors(reader.header_info(&end), |info| {
            reader.header_info(&info.header.prev_block)
        });
        for info in branch.take_while(|info| info.height >= lowest && seen.insert(info.hash)) {
            let state = BlockState::of(&info);
            // A block that cannot be read keeps its position in the tree.
            let miner = miner_of(site, info.hash).unwrap_or_default();
            blocks.push(json!({
                "hash": info.hash,
                "parent": info.header.prev_block,
                "height": info.height,
                "state": state,
                "miner": miner.as_ref().map(|it| &it.address),
                "own": miner.as_ref().is_some_and(|it| it.is_own),
                "title": format!("{} {} ({})", info.height, info.hash, state.label()),
            }));
        }
    }
    html! {
        div #tree data-tip=(tip.hash) data-blocks=(Value::Array(blocks)) {
            noscript { p.muted { "The tree needs JavaScript. " a href="/forks" { "Forks" } " lists the side branches." } }
        }
    }
}
