//! The block tree of a run as inline SVG. Of a long run it shows the part with the longest fork.

use std::collections::BTreeMap;

use maud::{Markup, html};

use super::plot::shorten;
use crate::lab::scenario::observations::Observations;
use crate::lab::scenario::tree::{BlockId, Find};

/// Maximum number of heights that are drawn.
const MAX_HEIGHTS: u32 = 120;
/// Number of heights that are drawn before the longest fork.
const LEAD_IN: u32 = 3;
/// The size of a block, and the distance from one block to the next.
const BLOCK: [u32; 2] = [58, 42];
const PITCH: [u32; 2] = [74, 54];

/// The first height to draw.
fn first_height(seen: &Observations, is_stale: &[bool]) -> u32 {
    let heights = || seen.finds.iter().map(|find| seen.tree.height(find.block));
    let (lowest, highest) = (heights().min().unwrap_or(0), heights().max().unwrap_or(0));
    if highest - lowest < MAX_HEIGHTS {
        return lowest;
    }
    let mut depths = vec![0; is_stale.len()];
    let mut deepest = (0, lowest);
    for Find { block, .. } in seen.finds.iter().filter(|find| is_stale[find.block]) {
        depths[*block] = seen.tree.parent(*block).map_or(0, |parent| depths[parent]) + 1;
        if depths[*block] > deepest.0 {
            deepest = (
                depths[*block],
                seen.tree.height(*block) + 1 - depths[*block],
            );
        }
    }
    deepest.1.saturating_sub(LEAD_IN).max(lowest)
}

/// Gives each block a row: 0 for the main chain, and otherwise its parent's or the next free one.
fn rows(seen: &Observations, blocks: &[BlockId], is_stale: &[bool]) -> BTreeMap<BlockId, u32> {
    let mut rows = BTreeMap::new();
    for same_height in blocks.chunk_by(|a, b| seen.tree.height(*a) == seen.tree.height(*b)) {
        let parent_row = |block: &BlockId| {
            seen.tree
                .parent(*block)
                .and_then(|parent| rows.get(&parent).copied())
        };
        let mut wishes: Vec<_> = same_height
            .iter()
            .map(|block| (parent_row(block).unwrap_or(0), *block))
            .collect();
        // Branches that are already away from the main chain keep their rows.
        wishes.sort_by_key(|(row, _)| std::cmp::Reverse(*row));
        let mut taken = vec![0];
        for (mut row, block) in wishes {
            while taken.contains(&row) {
                row += 1;
            }
            let row = if is_stale[block] { row } else { 0 };
            taken.push(row);
            rows.insert(block, row);
        }
    }
    rows
}

pub(super) fn render(seen: &Observations) -> Markup {
    let is_stale = seen.stale_flags();
    let first = first_height(seen, &is_stale);
    let shown = first..first + MAX_HEIGHTS;
    let all = seen.finds.iter().map(|find| find.block);
    let mut blocks: Vec<_> = all
        .filter(|block| shown.contains(&seen.tree.height(*block)))
        .collect();
    blocks.sort_by_key(|block| seen.tree.height(*block));
    let rows = rows(seen, &blocks, &is_stale);
    let last = blocks
        .last()
        .map_or(first, |block| seen.tree.height(*block));
    // The left edge of a block, at half its height. The first column leaves room for the links.
    let place = |block: BlockId| {
        let row = rows.get(&block)?;
        Some([
            (seen.tree.height(block) - first) * PITCH[0] + 18,
            row * PITCH[1] + 2 + BLOCK[1] / 2,
        ])
    };
    let width = (last - first + 1) * PITCH[0] + 4;
    let height = rows.values().max().unwrap_or(&0) * PITCH[1] + BLOCK[1] + 4;
    html! {
        figure.card {
            figcaption {
                "Block tree"
                span.muted {
                    @if blocks.len() < seen.finds.len() { " · heights " (first) " to " (last) }
                    @if blocks.len() < seen.finds.len() && seen.stale_blocks() > 0 { ", with the longest fork" }
                    " · the main chain is on top, and stale blocks are dashed"
                }
            }
            .scroll tabindex="0" {
                svg.tree width=(width) height=(height) role="img" aria-label="Block tree" {
                    @for block in &blocks {
                        @if let (Some([x, y]), Some(find)) = (place(*block), seen.blocks[*block].find) {
                            @let parent = seen.tree.parent(*block);
                            @let edge = [x - 16, if parent.is_some_and(|parent| is_stale[parent]) { y } else { 2 + BLOCK[1] / 2 }];
                            @let [from_x, from_y] = parent.and_then(place).map_or(edge, |[x, y]| [x + BLOCK[0], y]);
                            @let color = seen.node(find.miner).map_or("gray", |node| node.color);
                            g.stale[is_stale[*block]] color=(color) {
                                title { (seen.blocks[*block].hash) " found by " (seen.name(find.miner)) " at " (format!("{:.3}", find.time)) " s" }
                                path d={ "M" (from_x) " " (from_y) "C" (x) " " (from_y) " " (from_x) " " (y) " " (x) " " (y) } {}
                                rect x=(x) y=(y - BLOCK[1] / 2) width=(BLOCK[0]) height=(BLOCK[1]) rx="7" {}
                                text.height x=(x + BLOCK[0] / 2) y=(y - 1) { (seen.tree.height(*block)) }
                                text x=(x + BLOCK[0] / 2) y=(y + 13) { (shorten(seen.name(find.miner), 8)) }
                            }
                        }
                    }
                }
            }
        }
    }
}
