//! An SVG diagram of the recent blocks of all branches. The active chain is the bottom row, and
//! height increases to the right.

use std::collections::HashMap;

use maud::{Markup, html};

use crate::chain::{ChainReader, HeaderInfo, TipStatus};
use crate::primitives::BlockHash;

/// Number of heights shown, up to and including the active tip.
const SPAN: u32 = 30;
/// Number of heights shown above the active tip, for branches whose blocks are not downloaded yet.
const AHEAD: u32 = 6;
/// Maximum number of branches shown, highest first. Bounds the work if an attacker creates many
/// forks.
const MAX_BRANCHES: usize = 24;
/// Spacing between heights and between rows, in SVG units.
const STEP: u32 = 32;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    Active,
    Fork,
    Pending,
    Invalid,
}

#[derive(Debug, Clone, Copy)]
struct Node {
    hash: BlockHash,
    parent: BlockHash,
    height: u32,
    row: u32,
    kind: Kind,
}

/// The blocks to draw, with their rows assigned.
pub(super) struct ForkTree {
    nodes: Vec<Node>,
    low: u32,
    high: u32,
}

impl ForkTree {
    /// Builds the tree from the current block index.
    pub(super) fn of(reader: &ChainReader) -> Self {
        let tip = reader.tip();
        let low = tip.height.saturating_sub(SPAN - 1);
        let mut tree = Self {
            nodes: Vec::new(),
            low,
            high: tip.height,
        };
        let mut rows: HashMap<BlockHash, u32> = HashMap::new();
        for height in low..=tip.height {
            if let Some(info) = reader
                .hash_at(height)
                .and_then(|hash| reader.header_info(&hash))
            {
                rows.insert(info.hash, 0);
                tree.nodes.push(Node {
                    hash: info.hash,
                    parent: info.header.prev_block,
                    height,
                    row: 0,
                    kind: Kind::Active,
                });
            }
        }
        let branches = reader
            .tips_from(low)
            .into_iter()
            .filter(|tip| tip.status != TipStatus::Active);
        for branch in branches.take(MAX_BRANCHES) {
            tree.add_branch(
                reader,
                branch.hash,
                tip.height.saturating_add(AHEAD),
                &mut rows,
            );
        }
        tree
    }

    fn add_branch(
        &mut self,
        reader: &ChainReader,
        tip: BlockHash,
        highest: u32,
        rows: &mut HashMap<BlockHash, u32>,
    ) {
        let mut found = Vec::new();
        let mut hash = tip;
        while !rows.contains_key(&hash) {
            let Some(info) = reader
                .header_info(&hash)
                .filter(|info| info.height >= self.low)
            else {
                break;
            };
            // Skip branches that extend far above the displayed range, to bound the walk.
            if info.height > highest.saturating_add(SPAN) {
                return;
            }
            if info.height <= highest {
                found.push(info);
            }
            hash = info.header.prev_block;
        }
        let (Some(last), Some(first)) = (found.first(), found.last()) else {
            return;
        };
        let (from, to) = (first.height.saturating_sub(1), last.height);
        let row = self.free_row(from, to);
        self.high = self.high.max(to);
        for info in found {
            rows.insert(info.hash, row);
            self.nodes.push(Node {
                hash: info.hash,
                parent: info.header.prev_block,
                height: info.height,
                row,
                kind: kind(&info),
            });
        }
    }

    /// Returns the lowest side-branch row that is empty between the heights `from` and `to`.
    fn free_row(&self, from: u32, to: u32) -> u32 {
        let is_free = |row: &u32| {
            !self
                .nodes
                .iter()
                .any(|node| node.row == *row && (from..=to).contains(&node.height))
        };
        (1..).find(is_free).unwrap_or(1)
    }

    /// Renders the tree as SVG.
    pub(super) fn draw(&self) -> Markup {
        let positions: HashMap<BlockHash, (u32, u32)> = self
            .nodes
            .iter()
            .map(|node| (node.hash, self.position(node.height, node.row)))
            .collect();
        let rows = self.nodes.iter().map(|node| node.row).max().unwrap_or(0);
        let (width, height) = ((self.high - self.low + 1) * STEP, (rows + 1) * STEP + 16);
        let base = rows * STEP + STEP / 2;
        html! {
            svg.tree viewBox={ "0 0 " (width) " " (height) } role="img" aria-label="Tree of the latest blocks" {
                g transform={ "translate(0 " (base) ")" } {
                    @for node in &self.nodes {
                        @if let (Some(from), Some(to)) = (positions.get(&node.parent), positions.get(&node.hash)) {
                            line x1=(from.0) y1={ "-" (from.1) } x2=(to.0) y2={ "-" (to.1) } {}
                        }
                    }
                    @for node in &self.nodes {
                        @let (x, y) = self.position(node.height, node.row);
                        a href={ "/block/" (node.hash) } {
                            title { (node.height) " " (node.hash) " (" (label(node.kind)) ")" }
                            circle class=(class(node.kind)) cx=(x) cy={ "-" (y) } r="8" {}
                        }
                        @if node.row == 0 && node.height % 5 == 0 {
                            text x=(x) y="24" { (node.height) }
                        }
                    }
                }
            }
        }
    }

    /// Renders the colour legend.
    pub(super) fn legend() -> Markup {
        html! {
            p.legend {
                @for kind in [Kind::Active, Kind::Fork, Kind::Pending, Kind::Invalid] {
                    span class=(class(kind)) { (label(kind)) }
                }
            }
        }
    }

    /// Returns a block's coordinates: x from the lowest height shown, and y upwards from the bottom
    /// row.
    fn position(&self, height: u32, row: u32) -> (u32, u32) {
        ((height - self.low) * STEP + STEP / 2, row * STEP)
    }
}

/// Classifies a block outside the active chain by its own status, which may differ from that of its
/// branch's tip.
const fn kind(info: &HeaderInfo) -> Kind {
    match info.tx_count {
        _ if info.is_invalid => Kind::Invalid,
        Some(_) => Kind::Fork,
        None => Kind::Pending,
    }
}

const fn class(kind: Kind) -> &'static str {
    match kind {
        Kind::Active => "active",
        Kind::Fork => "fork",
        Kind::Pending => "pending",
        Kind::Invalid => "invalid",
    }
}

const fn label(kind: Kind) -> &'static str {
    match kind {
        Kind::Active => "active chain",
        Kind::Fork => "side branch",
        Kind::Pending => "header only",
        Kind::Invalid => "invalid",
    }
}
