//! The relay policy that the node and the simulator share. It does not affect validity.

/// A gossiped block is neither relayed nor stored if its chain has less work than ours had this
/// many blocks ago. Work is compared, not height, because low-work blocks are free to produce.
const RELAY_DEPTH: u32 = 6;

/// The height in the active chain whose chain work a gossiped block's parent must reach for the
/// block to be relayed.
pub const fn min_relay_height(tip_height: u32) -> u32 {
    // The limit applies to the parent, which is one block deeper than the gossiped block.
    tip_height.saturating_sub(RELAY_DEPTH + 1)
}
