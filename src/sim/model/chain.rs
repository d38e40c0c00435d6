//! The chains that a lab creates, and their difficulty.

use std::ops::Range;
use std::time::Duration;

use quarry_core::consensus::{ChainSpec, Retarget};
use quarry_core::primitives::{
    Amount, BlockHash, BlockHeader, CompactTarget, HEADER_LEN, Target, sha256,
};
use schemars::JsonSchema;
use serde::Deserialize;
use sha2::{Digest, Sha256};

use super::memo::Memo;
use crate::error::LabError;

/// The name of the chain on which scenarios run. Its data is deleted at each start.
pub const SCENARIO_CHAIN: &str = "scenario";

/// The name of the chain of a class.
pub const CLASS_CHAIN: &str = "class";

/// The longest target spacing that a chain can have, in seconds. The lab paces the miners itself.
pub(crate) const MAX_SPACING: u32 = 86_400;
/// The fixed target of a chain that a lab creates: 65,537 hashes per block. That is enough for block
/// intervals to be exponential, and leaves the cores to the nodes at any block time.
pub const TARGET: CompactTarget = CompactTarget(0x1f00_ffff);
/// The expected hashes for a block at [`TARGET`].
pub const BLOCK_WORK: u64 = 65_537;
/// The easiest target of a chain that retargets, at 1/256 of the first difficulty.
const EASIEST_TARGET: CompactTarget = CompactTarget(0x2000_ffff);
/// The genesis target of such a chain. Its genesis block is old, so the adjustment after the first
/// block divides the difficulty by almost 4, which leads to about [`TARGET`].
const RETARGETING_GENESIS: CompactTarget = CompactTarget(0x1e3f_ffc0);
/// The default half-life of Quarry's difficulty adjustment, and the wait for its emergency rule, in target
/// spacings. The `dev` chain has the same values.
const HALF_LIFE: u32 = 12;
/// The size of a real block that has only its coinbase, in bytes.
pub(crate) const EMPTY_BLOCK_SIZE: u32 = 177;
/// The blocks between two adjustments of Bitcoin's difficulty.
pub(crate) const BITCOIN_PERIOD: u32 = 2_016;

/// How the difficulty follows the hash rate.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Retargeting {
    /// The difficulty is fixed.
    #[default]
    None,
    /// Quarry's rule adjusts it after every block.
    Quarry,
    /// Bitcoin's rule adjusts it every 2,016 blocks. Only the simulator has this rule.
    Bitcoin,
}

/// Caches the nonces of recently mined genesis blocks, by the header's hash before mining. Many
/// chains share a genesis block, because only the subsidy and the retargeting rule affect it.
static NONCES: Memo<BlockHash, u32> = Memo::new(1_000);

/// The consensus parameters that a scenario can choose.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ChainParameters {
    pub subsidy: Amount,
    /// The number of blocks between two halvings of the subsidy.
    pub halving_interval: u32,
    /// The coinbase maturity, in blocks.
    pub maturity: u32,
    pub max_block_size: u32,
    pub retargeting: Retargeting,
    /// The half-life of Quarry's rule in seconds, if it is not the default.
    pub half_life: Option<u32>,
}

impl Default for ChainParameters {
    fn default() -> Self {
        let dev = ChainSpec::dev();
        Self {
            subsidy: dev.subsidy,
            halving_interval: dev.halving_interval,
            maturity: dev.coinbase_maturity,
            max_block_size: dev.max_block_size,
            retargeting: Retargeting::None,
            half_life: None,
        }
    }
}

/// Returns the first of `nonces` with which a header meets the target.
pub(crate) fn find_nonce(
    header: &BlockHeader,
    target: Target,
    mut nonces: Range<u32>,
) -> Option<u32> {
    // The midstate saves a third of the work, which a browser does before a lesson's first step.
    let midstate = Sha256::new_with_prefix(&header.to_array()[..HEADER_LEN - size_of::<u32>()]);
    nonces.find(|nonce| {
        let inner_hash = midstate.clone().chain_update(nonce.to_le_bytes()).finalize();
        target.is_met_by(&BlockHash::from_bytes(sha256(&inner_hash)))
    })
}

/// Creates a chain. The same arguments give the same chain. Whether the back end can honour
/// `block_time` is checked with the rest of the configuration.
pub fn lab_chain(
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
    if parameters.retargeting == Retargeting::Quarry {
        let spacing = spec.target_spacing;
        spec.retarget = Retarget::Exponential {
            half_life: parameters.half_life.unwrap_or(HALF_LIFE * spacing),
            stall_after: HALF_LIFE * spacing,
            stall_doubling: spacing,
        };
        spec.max_future_drift = spec.max_future_drift.min(HALF_LIFE / 2 * spacing);
        spec.pow_limit = EASIEST_TARGET;
        spec.genesis.bits = RETARGETING_GENESIS;
    }

    let target = spec.genesis.bits.to_target().expect("the constants are valid targets");
    let header = spec.genesis_block().header;
    // At these easy targets a nonce is all but certain to exist, so the default is never used.
    spec.genesis.nonce =
        NONCES.get(header.hash(), || find_nonce(&header, target, 0..u32::MAX).unwrap_or_default());
    // Reading the spec back applies the checks that every node will apply.
    ChainSpec::from_toml(&spec.to_toml())
        .map_err(|error| LabError::invalid(format!("invalid chain parameters: {error}")))
}
