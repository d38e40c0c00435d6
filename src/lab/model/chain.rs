//! The chains that a lab creates, whose difficulty is fixed.

use std::time::Duration;

use super::memo::Memo;
use crate::consensus::{ChainSpec, Retarget};
use crate::lab::error::LabError;
use crate::primitives::{Amount, BlockHash, CompactTarget};

/// The name of the chain on which scenarios run. Its data is deleted at each start.
pub(crate) const SCENARIO_CHAIN: &str = "scenario";

/// The longest target spacing that a chain can have, in seconds. The lab paces the miners itself.
const MAX_SPACING: u32 = 86_400;
/// The fixed target of a chain that a lab creates: 65,537 hashes per block. That is enough for block
/// intervals to be exponential, and leaves the cores to the nodes at any block time.
const TARGET: CompactTarget = CompactTarget(0x1f00_ffff);

/// The nonces of the latest genesis blocks, by their hashes before the search. Of the parameters, only
/// the subsidy changes that block.
static NONCES: Memo<BlockHash, u32> = Memo::new(1_000);

/// The consensus parameters that a scenario can choose.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ChainParameters {
    pub(crate) subsidy: Amount,
    pub(crate) halving_interval: u32,
    pub(crate) maturity: u32,
    pub(crate) max_block_size: u32,
}

impl Default for ChainParameters {
    fn default() -> Self {
        let dev = ChainSpec::dev();
        Self {
            subsidy: dev.subsidy,
            halving_interval: dev.halving_interval,
            maturity: dev.coinbase_maturity,
            max_block_size: dev.max_block_size,
        }
    }
}

/// Creates a chain with a fixed difficulty. The same arguments give the same chain. Whether the back
/// end can honour `block_time` is checked with the rest of the configuration.
pub(crate) fn lab_chain(
    name: &str,
    block_time: Duration,
    parameters: ChainParameters,
) -> Result<ChainSpec, LabError> {
    let mut spec = ChainSpec {
        name: name.to_owned(),
        pow_limit: TARGET,
        target_spacing: (block_time.as_secs_f64().ceil() as u32).clamp(1, MAX_SPACING),
        retarget: Retarget::Fixed,
        subsidy: parameters.subsidy,
        halving_interval: parameters.halving_interval,
        coinbase_maturity: parameters.maturity,
        max_block_size: parameters.max_block_size,
        // Above six blocks a second, the median-time-past rule pushes timestamps ahead of the clock.
        max_future_drift: 86_400,
        ..ChainSpec::dev()
    };
    spec.genesis.bits = TARGET;
    spec.genesis.message = "Quarry lab".to_owned();
    let target = spec.pow_limit_target();
    let mut header = spec.genesis_block().header;
    spec.genesis.nonce = NONCES.get(header.hash(), || {
        let nonce = (0..=u32::MAX).find(|nonce| {
            header.nonce = *nonce;
            target.is_met_by(&header.hash())
        });
        nonce.unwrap_or_default()
    });
    // Reading the spec back applies the checks that every node will apply.
    ChainSpec::from_toml(&spec.to_toml())
        .map_err(|error| LabError::invalid(format!("invalid chain parameters: {error}")))
}
