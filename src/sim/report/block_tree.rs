//! The block tree of a run as inline SVG. Of a long run it shows the part with the longest fork.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use maud::{Markup, html};

use super::axis::shorten;
use crate::model::config::NodeGroup;
use crate::model::window::BlockId;
use crate::scenario::cycles::Mined;
use crate::scenario::observations::Observations;
use crate::scenario::tally::Tally;

const BLOCK_WIDTH: u32 = 58;
const BLOCK_HEIGHT: u32 = 42;
/// The distances from one column to the next, and from one row to the next.
const COLUMN_PITCH: u32 = 74;
const ROW_PITCH: u32 = 54;
/// The space for the link from a block to its parent.
const LINK_LENGTH: u32 = COLUMN_PITCH - BLOCK_WIDTH;
/// The space around the drawing.
const MARGIN: u32 = 2;
/// The characters of a miner's name that fit into a block.
const NAME_CHARS: usize = 8;

const MAIN_ROW: u32 = 0;

/// Gives each block a row. The main chain has row 0, and a stale block has its parent's row or the
/// next free one. `blocks` must be sorted by height.
fn rows(blocks: &[Mined]) -> BTreeMap<BlockId, u32> {
    let mut rows = BTreeMap::new();
    for same_height in blocks.chunk_by(|a, b| a.height == b.height) {
        let parent_row = |mined: &Mined| rows.get(&mined.parent?).copied();
        let mut preferred: Vec<_> = same_height
            .iter()
            .map(|mined| (parent_row(mined).unwrap_or(MAIN_ROW), mined))
            .collect();
        // Branches that are already away from the main chain keep their rows.
        preferred.sort_by_key(|(row, _)| Reverse(*row));
        let mut taken = vec![MAIN_ROW];
        for (mut row, mined) in preferred {
            while taken.contains(&row) {
                row += 1;
            }
            let row = if mined.is_stale() { row } else { MAIN_ROW };
            taken.push(row);
            rows.insert(mined.block, row);
        }
    }
    rows
}

/// The vertical coordinate of the middle of a row.
const fn middle_of(row: u32) -> u32 {
    MARGIN + row * ROW_PITCH + BLOCK_HEIGHT / 2
}

/// Where the blocks are drawn.
struct Layout {
    first_height: u32,
    rows: BTreeMap<BlockId, u32>,
}

impl Layout {
    /// The left edge of a block, at half its height. The first column leaves space for the links.
    fn position(&self, block: BlockId, height: u32) -> Option<[u32; 2]> {
        let row = self.rows.get(&block)?;
        let column = height - self.first_height;
        Some([MARGIN + LINK_LENGTH + column * COLUMN_PITCH, middle_of(*row)])
    }

    /// Where the link to a block at `[x, y]` starts: at its parent or, if that is not drawn, at the
    /// edge.
    fn link_start(&self, mined: &Mined, [x, y]: [u32; 2]) -> [u32; 2] {
        match mined.parent.and_then(|parent| self.position(parent, mined.height - 1)) {
            Some([parent_x, parent_y]) => [parent_x + BLOCK_WIDTH, parent_y],
            None if mined.stale_depth > 1 => [x - LINK_LENGTH, y],
            None => [x - LINK_LENGTH, middle_of(MAIN_ROW)],
        }
    }
}

/// Draws a block with the link to its parent. The blocks of a group have the group's name, and the
/// colour of its first node.
fn draw_block(mined: &Mined, layout: &Layout, groups: &[NodeGroup], seen: &Observations) -> Markup {
    let Some([x, y]) = layout.position(mined.block, mined.height) else {
        return html! {};
    };
    let [from_x, from_y] = layout.link_start(mined, [x, y]);
    let (name, first_node) = match groups.iter().find(|group| group.nodes.contains(&mined.miner)) {
        Some(group) => (group.name.as_str(), *group.nodes.start()),
        None => (seen.name(mined.miner), mined.miner),
    };
    let color = seen.node(first_node).map_or("gray", |node| node.color);
    html! {
        g.stale[mined.is_stale()] color=(color) {
            title {
                (seen.hash(mined.block)) " found by " (seen.name(mined.miner))
                " at " (format!("{:.3}", mined.time)) " s"
            }
            path d={
                "M" (from_x) " " (from_y)
                "C" (x) " " (from_y) " " (from_x) " " (y) " " (x) " " (y)
            } {}
            rect x=(x) y=(y - BLOCK_HEIGHT / 2) width=(BLOCK_WIDTH) height=(BLOCK_HEIGHT) rx="7" {}
            text.height x=(x + BLOCK_WIDTH / 2) y=(y - 1) { (mined.height) }
            text x=(x + BLOCK_WIDTH / 2) y=(y + 13) { (shorten(name, NAME_CHARS)) }
        }
    }
}

/// Draws the excerpt of the block tree that `tally` has kept, as a figure with a caption.
pub(super) fn render(groups: &[NodeGroup], seen: &Observations, tally: &Tally) -> Markup {
    let mut blocks = tally.excerpt.blocks().to_vec();
    blocks.sort_by_key(|mined| mined.height);
    let first_height = blocks.first().map_or(0, |mined| mined.height);
    let last_height = blocks.last().map_or(0, |mined| mined.height);
    let layout = Layout { first_height, rows: rows(&blocks) };
    let last_row = layout.rows.values().copied().max().unwrap_or(MAIN_ROW);
    let width = (last_height - first_height + 1) * COLUMN_PITCH + 2 * MARGIN;
    let height = last_row * ROW_PITCH + BLOCK_HEIGHT + 2 * MARGIN;
    html! {
        figure.card {
            figcaption {
                "Block tree"
                span.muted {
                    @if blocks.len() < seen.found {
                        " · heights " (first_height) " to " (last_height)
                        @if seen.stale_blocks() > 0 { ", with the longest fork" }
                    }
                    " · the main chain is on top, and stale blocks are dashed"
                }
            }
            .scroll tabindex="0" {
                svg.tree width=(width) height=(height) role="img" aria-label="Block tree" {
                    @for mined in &blocks { (draw_block(mined, &layout, groups, seen)) }
                }
            }
        }
    }
}
