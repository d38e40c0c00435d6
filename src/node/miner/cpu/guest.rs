//! How much a guest of a paced network may mine.
//!
//! One CPU core outmines such a network. It would replace the network's blocks, and leave a difficulty
//! at which the network stalls.

use quarry_core::consensus::{ChainSpec, ParentContext, required_bits};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::config::HashRate;

/// A guest mines one in this many of the network's blocks. With a lower number, a few guests together
/// would raise the difficulty. With a higher one, a guest would hardly ever see a block of its own.
const SHARE_DIVISOR: f64 = 20.0;

/// The limit on a guest's CPU miner and on the blocks that it generates on demand.
///
/// With `Off`, the guest mines no block. With `Share`, it keeps to a twentieth of the network's rate, and
/// with `Rate`, to the rate that its user has set.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
#[allow(
    missing_docs,
    reason = "a documented variant loses its type in the schema"
)]
pub enum GuestMining {
    Off,
    Share,
    Rate,
}

impl GuestMining {
    /// Explains the limit to the node's user.
    pub const fn describe(self) -> &'static str {
        match self {
            Self::Off => {
                "a guest of a paced network does not mine, unless the command line of `up` has a \
                 mining flag, such as --mining-address"
            }
            Self::Share => "a guest of a paced network mines at a twentieth of the network's rate",
            Self::Rate => "a guest of a paced network mines at the rate of --hash-rate",
        }
    }
}

/// A request for blocks from a guest that does not mine.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "{}; to get coins from the network's faucet, run `quarry faucet ADDRESS --url URL` with the URL \
     of the inviter's explorer",
    GuestMining::Off.describe()
)]
pub struct GuestDoesNotMine;

/// Returns a guest's share of the rate that mines a child of `parent` in the target spacing.
///
/// The share ignores the emergency difficulty adjustment. A late block therefore gets easier for a
/// guest too, which keeps a chain alive whose other miners have left.
pub(crate) fn guest_share(spec: &ChainSpec, parent: &ParentContext) -> HashRate {
    let bits = required_bits(spec, parent, parent.latest_time).base;
    let target = bits.to_target().unwrap_or_else(|_| spec.pow_limit_target());
    let network_rate = target.work().to_f64() / f64::from(spec.target_spacing);
    HashRate::saturating(network_rate / SHARE_DIVISOR)
}

#[cfg(test)]
mod tests {
    use quarry_core::consensus::HeaderChain;
    use quarry_core::primitives::CompactTarget;

    use super::*;

    #[test]
    fn share_is_a_twentieth_of_the_rate_that_the_difficulty_needs() {
        let spec = ChainSpec::dev();
        let mut parent = *HeaderChain::from_genesis(&spec).tip_context();
        // A block needs 2^21 hashes every 10 s.
        assert_eq!(guest_share(&spec, &parent).get().round(), 10_486.0);
        // This target is 256 times as hard.
        parent.base = CompactTarget(0x1d07_ffff);
        assert_eq!(
            (guest_share(&spec, &parent).get() / 256.0).round(),
            10_486.0
        );
    }
}
