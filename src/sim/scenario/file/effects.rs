//! Finds the settings that have an effect only together with others.

use std::time::Duration;

use itertools::Itertools;

use super::cursor::Cursor;
use super::tables::File;
use crate::model::action::Action;
use crate::model::chain::EMPTY_BLOCK_SIZE;
use crate::model::config::{BackendKind, LabConfig, Model, Relay};
use crate::model::desired::DesiredState;
use crate::model::values::{Bandwidth, Delay, LinkSettings};
use crate::scenario::attacker::Role;
use crate::scenario::timeline::Step;

/// A delay of `[model]` up to this describes what a real node does anyway, for the cross-check. A
/// longer one asks for nodes that are slower than the real ones.
const MAX_REAL_DELAY: Duration = Duration::from_millis(20);

/// A setting that a scenario has, and that needs something else to have an effect.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Effect {
    pub key: &'static str,
    /// Whether its value comes from `--set`.
    pub is_flag: bool,
    /// What the scenario lacks. The text follows "unless".
    lacks: Option<&'static str>,
}

impl Effect {
    /// Says why the setting has no effect, if it has none.
    pub fn absence(&self) -> Option<String> {
        (self.lacks).map(|lacks| format!("`{}` has no effect unless {lacks}", self.key))
    }
}

/// Whether a requirement of a setting is met, and its text.
type Need = (bool, &'static str);

/// What the links are like at the start.
pub(super) struct Links {
    count: usize,
    has_bandwidth: bool,
}

impl Links {
    pub(super) fn of(desired: &DesiredState) -> Self {
        Self {
            count: desired.links.len(),
            has_bandwidth: (desired.links.values()).any(|link| link.shape.bandwidth.is_some()),
        }
    }
}

/// The parts of a validated scenario on which the effects depend.
pub(super) struct Parts<'a> {
    pub(super) file: &'a File,
    pub(super) root: Cursor<'a>,
    pub(super) config: &'a LabConfig,
    pub(super) attackers: &'a [Role],
    pub(super) steps: &'a [Step],
    pub(super) links: Links,
    pub(super) is_random: bool,
    pub(super) names_regions: bool,
}

impl Parts<'_> {
    fn has_action(&self, wanted: impl Fn(&Action) -> bool) -> bool {
        self.steps.iter().flat_map(|step| &step.action).any(wanted)
    }

    fn adds_links(&self) -> bool {
        self.has_action(|action| match action {
            Action::Link(change) => change.up == Some(true),
            other => matches!(other, Action::Add { .. }),
        })
    }

    /// Whether each link has a value of its own.
    fn all_links_have(&self, has: fn(&LinkSettings) -> bool) -> bool {
        let edges = self.config.links.iter().filter(|(_, link)| has(link));
        let edges = edges.map(|(edge, _)| edge);
        self.links.count > 0 && !self.adds_links() && edges.unique().count() == self.links.count
    }

    /// `is_from_flag` says whether a value comes from `--set`.
    pub(super) fn effects(&self, is_from_flag: impl Fn(Cursor<'_>) -> bool) -> Vec<Effect> {
        let Self { file, config, .. } = *self;
        let (network, model) = (&file.network, &config.model);
        let is_flag = |key: &str| {
            let mut sections = ["network", "chain", "model"].into_iter();
            let value = sections.find_map(|section| self.root.get(section)?.get(key));
            value.is_some_and(&is_from_flag)
        };
        let is_long = |delay: Option<Delay>| delay.is_some_and(|delay| !delay.0.is_zero());
        let is_limited = |rate: Option<Bandwidth>| rate.is_some_and(|bits| bits.0.is_some());
        let has_payments = config.traffic > 0.0
            || self.has_action(|action| matches!(action, Action::Traffic { .. } | Action::Pay(_)));
        let has_bandwidth = self.links.has_bandwidth
            || !model.bandwidths.is_empty()
            || self.has_action(|it| matches!(it, Action::Link(link) if is_limited(link.bandwidth)));
        let has_misses = model.relay == Relay::Compact && model.miss_rate > 0.0;

        let links = (
            self.links.count > 0 || self.adds_links() || self.attackers.is_empty(),
            "there are two honest nodes, or the attacker has `linked = true`",
        );
        // A file may state a default that its own tables replace everywhere.
        let default = |key, has| {
            let matters = network.links.is_some() || is_flag(key);
            (
                !(matters && self.all_links_have(has)),
                "some link gets no such value from the file of links or from a [[link]] table",
            )
        };
        let contents = (
            has_payments || model.block_size.is_some(),
            "`traffic`, a payment or the simulator's `block_size` fills the blocks",
        );
        let mut effects = Vec::new();
        let mut add = |key, is_set: bool, needs: &dyn Fn() -> Vec<Need>| {
            effects.extend(is_set.then(|| Effect {
                key,
                is_flag: is_flag(key),
                lacks: (needs().into_iter()).find_map(|(is_met, text)| (!is_met).then_some(text)),
            }));
        };
        add("latency", is_long(network.latency), &|| {
            vec![links, default("latency", |link| link.latency.is_some())]
        });
        add("jitter", is_long(network.jitter), &|| {
            vec![links, default("jitter", |link| link.jitter.is_some())]
        });
        add("bandwidth", is_limited(network.bandwidth), &|| {
            let default = default("bandwidth", |link| link.bandwidth.is_some());
            vec![links, default, contents]
        });
        add("regions", network.regions.is_some(), &|| {
            let is_used = default("regions", |link| link.latency.is_some()).0;
            let text = "some link gets no latency from the file of links or from a [[link]] table";
            vec![links, (is_used || self.names_regions, text)]
        });
        add("topology_seed", is_flag("topology_seed"), &|| {
            let text = "the topology or the regions of the nodes are random";
            vec![(self.is_random || self.adds_links(), text)]
        });
        add("max_block_size", is_flag("max_block_size"), &|| {
            let text = "`traffic` or a payment fills the blocks, and `block_size` is not set";
            vec![(has_payments && model.block_size.is_none(), text)]
        });
        for (key, rate) in [("upload", file.model.upload), ("download", file.model.download)] {
            add(key, is_flag(key) && is_limited(rate), &|| vec![links, contents]);
        }
        add("gamma", model.gamma.is_some(), &|| {
            let forces_ties = self.attackers.iter().any(|role| !role.kind.is_race());
            vec![(forces_ties, "a node has a strategy that forces ties")]
        });
        let has_size = model.block_size.is_some_and(|size| size > EMPTY_BLOCK_SIZE);
        add("block_size", has_size, &|| {
            let text = "a link or a node has a bandwidth";
            vec![(has_bandwidth || has_misses, text)]
        });
        add("miss_rate", model.miss_rate > 0.0, &|| {
            vec![(has_misses, "`relay` is \"compact\""), contents]
        });
        let has_miss_size = model.miss_size != Model::default().miss_size;
        add("miss_size", has_miss_size, &|| {
            vec![
                (has_misses, "compact relay has a `miss_rate` above 0"),
                (has_bandwidth, "a link or a node has a bandwidth"),
            ]
        });
        let simulator = (
            config.backend == BackendKind::Simulator,
            "the simulator runs the scenario, because real nodes have delays of their own",
        );
        for (key, delay) in [("hop_delay", model.hop), ("validation_delay", model.validation)] {
            add(key, is_flag(key) || delay > MAX_REAL_DELAY, &|| vec![simulator]);
        }
        let has_reaction = is_flag("reaction_delay") || model.reaction > MAX_REAL_DELAY;
        add("reaction_delay", has_reaction, &|| {
            vec![simulator, (!self.attackers.is_empty(), "a node has a strategy")]
        });
        effects
    }
}
