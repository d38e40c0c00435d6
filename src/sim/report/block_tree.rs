//! The block tree of a run as inline SVG. Of a long run it shows the part with the longest fork.

use std::collections::BTreeMap;

use maud::{Markup, html};

use super::axis::shorten;
use crate::model::config::NodeGroup;
use crate::model::window::BlockId;
use crate::scenario::cycles::Mined;
use crate::scenario::observations::Observations;
use crate::scenario::tally::Tally;

/// The size of a block, and the distance from one block to the next.
const BLOCK: [u32; 2] = [58, 42];
const PITCH: [u32; 2] = [74, 54];

/// Gives each block a row: 0 for the main chain, and otherwise its parent's or the next free one.
fn rows(blocks: &[Mined]) -> BTreeMap<BlockId, u32> {
    let mut rows = BTreeMap::new();
    for same_height in blocks.chunk_by(|a, b| a.height == b.height) {
        let parent_row = |mined: &Mined| rows.get(&mined.parent?).copied();
        let mut wishes: Vec<_> =
            same_height.iter().map(|mined| (parent_row(mined).unwrap_or(0), mined)).collect();
        // Branches that are already away from the main chain keep their rows.
        wishes.sort_by_key(|(row, _)| std::cmp::Reverse(*row));
        let mut taken = vec![0];
        for (mut row, mined) in wishes {
            while taken.contains(&row) {
                row += 1;
            }
            let row = if mined.is_stale() { row } else { 0 };
            taken.push(row);
            rows.insert(mined.block, row);
        }
    }
    rows
}

/// The blocks of a group have the group's name, and the colour of its first node.
pub(super) fn render(groups: &[NodeGroup], seen: &Observations, tally: &Tally) -> Markup {
    let mut blocks = tally.excerpt.blocks().to_vec();
    blocks.sort_by_key(|mined| mined.height);
    let rows = rows(&blocks);
    let [first, last] = [blocks.first(), blocks.last()].map(|end| end.map_or(0, |end| end.height));
    // The left edge of a block, at half its height. The first column leaves room for the links.
    let place = |block: BlockId, height: u32| {
        let row = rows.get(&block)?;
        Some([(height - first) * PITCH[0] + 18, row * PITCH[1] + 2 + BLOCK[1] / 2])
    };
    let width = (last - first + 1) * PITCH[0] + 4;
    let height = rows.values().max().unwrap_or(&0) * PITCH[1] + BLOCK[1] + 4;
    html! {
        figure.card {
            figcaption {
                "Block tree"
                span.muted {
                    @if blocks.len() < seen.found { " · heights " (first) " to " (last) }
                    @if blocks.len() < seen.found && seen.stale_blocks() > 0 { ", with the longest fork" }
                    " · the main chain is on top, and stale blocks are dashed"
                }
            }
            .scroll tabindex="0" {
                svg.tree width=(width) height=(height) role="img" aria-label="Block tree" {
                    @for mined in &blocks {
                        @if let Some([x, y]) = place(mined.block, mined.height) {
                            @let edge = [x - 16, if mined.stale_depth > 1 { y } else { 2 + BLOCK[1] / 2 }];
                            @let parent = mined.parent.and_then(|parent| place(parent, mined.height - 1));
                            @let [from_x, from_y] = parent.map_or(edge, |[x, y]| [x + BLOCK[0], y]);
                            @let group = groups.iter().find(|group| group.nodes.contains(&mined.miner));
                            @let (name, first) = group.map_or((seen.name(mined.miner), mined.miner), |group| (&group.name, *group.nodes.start()));
                            @let color = seen.node(first).map_or("gray", |node| node.color);
                            g.stale[mined.is_stale()] color=(color) {
                                title { (seen.hash(mined.block)) " found by " (seen.name(mined.miner)) " at " (format!("{:.3}", mined.time)) " s" }
                                path d={ "M" (from_x) " " (from_y) "C" (x) " " (from_y) " " (from_x) " " (y) " " (x) " " (y) } {}
                                rect x=(x) y=(y - BLOCK[1] / 2) width=(BLOCK[0]) height=(BLOCK[1]) rx="7" {}
                                text.height x=(x + BLOCK[0] / 2) y=(y - 1) { (mined.height) }
                                text x=(x + BLOCK[0] / 2) y=(y + 13) { (shorten(name, 8)) }
                            }
                        }
                    }
                }
            }
        }
    }
}
