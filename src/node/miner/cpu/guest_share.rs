//! The hash rate of a guest that keeps to its share of a paced network.

use quarry_core::consensus::{ChainSpec, ParentContext, required_bits};

use super::config::HashRate;

/// A guest mines one in this many of the network's blocks. With a lower number, a few guests together
/// would raise the difficulty. With a higher one, a guest would hardly ever see a block of its own.
const SHARE_DIVISOR: f64 = 20.0;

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
