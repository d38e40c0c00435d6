//! The hash rate of a guest that keeps to its share of a paced network.
//!
//! In a paced network, the miners hash at a low, fixed rate. A guest is a node that joined by
//! invitation. Its share is a twentieth of the network's rate, as implied by the difficulty.

use quarry_core::consensus::{ChainSpec, ParentContext, required_bits};

use super::config::HashRate;

/// A guest mines one in this many of the network's blocks. With a lower number, a few guests together
/// would raise the difficulty. With a higher one, a guest would hardly ever see a block of its own.
const SHARE_DIVISOR: f64 = 20.0;

/// Returns a guest's share of the hash rate at which a child of `parent` takes the target spacing.
///
/// A difficulty above that of the genesis block does not raise the share. The guests' own work raises
/// the difficulty, so twenty guests that followed it would drive each other to full speed.
///
/// The share ignores the emergency difficulty adjustment. A late block therefore gets easier for a
/// guest too, which keeps a chain alive whose other miners have left.
pub fn guest_share(spec: &ChainSpec, parent: &ParentContext) -> HashRate {
    let bits = required_bits(spec, parent, parent.latest_time).base;
    let target = bits.to_target().unwrap_or_else(|_| spec.pow_limit_target());
    let work = target.work().to_f64().min(spec.initial_work());
    let network_rate = work / f64::from(spec.target_spacing);
    HashRate::saturating(network_rate / SHARE_DIVISOR)
}

#[cfg(test)]
mod tests {
    use quarry_core::consensus::HeaderChain;
    use quarry_core::primitives::CompactTarget;

    use super::*;

    /// 256 times as hard as the genesis block of `dev`.
    const HARDER: CompactTarget = CompactTarget(0x1d07_ffff);

    fn share_at(spec: &ChainSpec, bits: CompactTarget) -> f64 {
        let mut parent = *HeaderChain::from_genesis(spec).tip_context();
        parent.base = bits;
        guest_share(spec, &parent).get()
    }

    #[test]
    fn share_is_a_twentieth_of_the_rate_that_the_difficulty_needs() {
        let mut spec = ChainSpec::dev();
        spec.genesis.bits = HARDER;
        // An easy block needs 2^21 hashes every 10 s.
        assert_eq!(share_at(&spec, spec.pow_limit).round(), 10_486.0);
        assert_eq!((share_at(&spec, HARDER) / 256.0).round(), 10_486.0);
    }

    #[test]
    fn difficulty_that_guests_have_raised_does_not_raise_their_share() {
        let spec = ChainSpec::dev();
        assert_eq!(share_at(&spec, HARDER).round(), 10_486.0);
    }
}
