//! The limits of the model that apply to a run (`docs/simulator.md`). Unlike a warning, a limit
//! needs no remedy: it says how far a correct result can be trusted.

use std::borrow::Cow;

use super::warnings::has_limited_link;
use crate::model::action::Action;
use crate::model::chain::Retargeting;
use crate::model::config::{BackendKind, Model, Relay, SAMPLED_ARRIVALS};
use crate::scenario::observations::{BlockSize, Observations};
use crate::scenario::{Effect, Scenario};

/// A real node relays a larger block in compact form.
const MAX_WHOLE_BLOCK: usize = 1 << 10;
/// A median delay below that of this many hops depends on the model's own delays.
const FEW_HOPS: f64 = 5.0;

pub(super) const SHARED_SEEDS: &str =
    "The points of the sweep share their seeds, so they tend to err in the same direction.";
pub(super) const GIVEN_TIES: &str = "A given gamma moves miners between tied blocks, so the counts \
    and rates of reorgs that this changes are withheld.";

/// Whether a limit applies, and its text.
type Limit = (bool, &'static str);

/// Returns a sentence for each limit that applies to the run.
pub fn limits(scenario: &Scenario, seen: &Observations) -> Vec<Cow<'static, str>> {
    let candidates = [of_attackers(scenario), of_links(scenario, seen), of_timeline(scenario)];
    // Also name each setting that has no effect in this run. An experiment rejects only those
    // without which its results would be wrong.
    let absences = scenario.inputs.effects.iter().filter_map(Effect::absence);
    candidates
        .into_iter()
        .flatten()
        .filter_map(|(applies, text)| applies.then_some(text.into()))
        .chain(absences.map(|text| format!("The setting {text}.").into()))
        .collect()
}

/// The limits that concern attackers and their strategies.
fn of_attackers(scenario: &Scenario) -> Vec<Limit> {
    let config = &scenario.config;
    let roles = &scenario.attackers;
    let withholds = roles.iter().any(|role| !role.kind.is_race());
    let races = roles.iter().any(|role| role.kind.is_race());
    vec![
        (
            roles.iter().any(|role| !role.is_linked),
            "An attacker without links reaches all its peers at once, wherever they are.",
        ),
        (
            roles.iter().any(|role| role.is_linked),
            "An attacker with links relays only the blocks that it publishes or adopts, and knows \
             at once when a peer has accepted one.",
        ),
        (
            races && config.nodes.len() > 2,
            "A race counts as won when one node switches to the attacker's branch. With delays, \
             that branch can still become stale.",
        ),
        (
            withholds,
            "Revenues and the depths of reorgs hold only for the γ of this run. Revenue counts \
             blocks, without fees or costs.",
        ),
        (
            withholds && config.retargeting == Retargeting::None,
            "The difficulty is fixed, so a larger part of the chain is not a larger income per hour.",
        ),
        (
            withholds && config.retargeting == Retargeting::Quarry,
            "With Quarry's retargeting, work and not γ decides forks of more than one block, and a \
             block that was withheld for long gives its children the emergency difficulty.",
        ),
        (scenario.has_given_ties(), GIVEN_TIES),
    ]
}

/// The limits that concern the topology, the links and block relay.
fn of_links(scenario: &Scenario, seen: &Observations) -> Vec<Limit> {
    let config = &scenario.config;
    let model = &config.model;
    let is_simulated = config.backend == BackendKind::Simulator;
    let has_bandwidth = has_limited_link(scenario) || !model.bandwidths.is_empty();
    let BlockSize { bytes: size, transactions } = seen.largest.unwrap_or_default();
    let default_hop = Model::default().hop;
    let short_delay = FEW_HOPS * default_hop.as_secs_f64();
    let has_short_delays =
        seen.arrival_delays.quantile(0.5).is_some_and(|delay| delay < short_delay);
    vec![
        (
            scenario.has_random_network,
            "Random network: the seed draws the links or the regions. The intervals of one run \
             hold for its own network, and those of --repeat for the mean of all such networks.",
        ),
        (
            scenario.inputs.keeps_random_network,
            "The intervals hold only for the one random network that topology_seed keeps.",
        ),
        (
            scenario.inputs.has_simblock_regions,
            "SimBlock's regions apply round-trip times one way, so they overstate latencies and \
             stale rates.",
        ),
        (
            scenario.inputs.has_capped_jitter,
            "On a link whose latency is below its jitter, the jitter is capped at that latency.",
        ),
        (
            has_bandwidth,
            "Links have no TCP slow start and lose no packets, so large blocks arrive earlier than \
             on the Internet.",
        ),
        (
            has_bandwidth && model.bandwidths.is_empty(),
            "Each link has its own bandwidth, so a node sends to many peers as fast as to one.",
        ),
        (
            is_simulated && has_bandwidth && model.relay == Relay::Flood && size > MAX_WHOLE_BLOCK,
            "Simulated nodes send whole blocks, where real nodes send compact blocks and have \
             shorter delays.",
        ),
        (
            is_simulated && model.relay == Relay::Compact && model.miss_rate == 0.0,
            "Compact relay assumes complete mempools. Missing transactions, which miss_rate \
             models, raise delays and stale rates.",
        ),
        (
            is_simulated && (transactions > 1 || model.block_size.is_some()),
            "Validation takes the same time for every block, and background payments use no \
             bandwidth.",
        ),
        (
            is_simulated && model.hop == default_hop && has_short_delays,
            "The delays depend on the defaults of [model], which describe empty blocks on an idle \
             machine.",
        ),
        (
            is_simulated && seen.found as u64 * config.nodes.len() as u64 > SAMPLED_ARRIVALS,
            "The delays of a run of this size can come from a sample of its blocks.",
        ),
        (
            !is_simulated,
            "Real nodes ignore the delays of [model] and the bandwidths of regions. Their own \
             delays depend on the machine, and do not predict those of Bitcoin Core.",
        ),
    ]
}

/// The limits that concern the scenario's steps, the difficulty and the payments.
fn of_timeline(scenario: &Scenario) -> Vec<Limit> {
    let config = &scenario.config;
    let has_action = |wanted: fn(&Action) -> bool| scenario.actions().any(wanted);
    let stops = has_action(|action| matches!(action, Action::Stop { .. } | Action::Kill { .. }));
    let splits = stops
        || has_action(|action| match action {
            Action::Link(change) => change.up == Some(false),
            other => matches!(other, Action::Cut { .. }),
        });
    let changes_rate = splits || has_action(|action| matches!(action, Action::HashRate { .. }));
    let pays = config.backend == BackendKind::Simulator
        && has_action(|action| matches!(action, Action::Pay(_)));
    let mines = config.block_time.is_some();
    let is_fixed = config.retargeting == Retargeting::None;
    vec![
        (
            splits,
            "A node that loses its peers looks for no others, and the delays include the wait \
             until it is connected again.",
        ),
        (
            mines && changes_rate && is_fixed,
            "The difficulty is fixed, so blocks stay faster or slower when the hash rate on a \
             branch changes.",
        ),
        (
            !is_fixed,
            "Miners use true timestamps, and their hash rates do not react to the difficulty.",
        ),
        (
            mines && !scenario.is_steady(),
            "Steps change the network, but the confidence intervals are calibrated only for a \
             network that stays the same.",
        ),
        (
            pays && !config.model.signs_payments,
            "Payments have no coins and no fees, and stay valid if a reorg removes the reward that \
             paid for them.",
        ),
        (
            pays && config.model.signs_payments,
            "Mempools have no policy, so any higher fee replaces a rival payment.",
        ),
        (pays && stops, "A simulated node loses its mempool when it stops."),
        (
            scenario.given_finds.is_some(),
            "The given finds replace the scenario's block time, shares and [end], and do not react \
             to the difficulty or to a stopped node.",
        ),
    ]
}
