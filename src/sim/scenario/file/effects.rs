//! Finds the settings that have an effect only together with others, so that the user can be told
//! when one does nothing. For example, `block_size` changes nothing while no bandwidth is limited.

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
    /// The unmet requirement. It is `None` if the setting has an effect.
    lacks: Option<Requirement>,
}

impl Effect {
    /// Says why the setting has no effect, if it has none.
    pub fn absence(&self) -> Option<String> {
        self.lacks.map(|lacks| format!("`{}` has no effect unless {}", self.key, lacks.text))
    }

    /// Whether the results would differ from those of the network that the setting describes.
    pub fn is_misleading(&self) -> bool {
        self.lacks.is_some_and(|lacks| lacks.is_essential)
    }
}

/// Something that a setting needs in order to have an effect.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Requirement {
    is_met: bool,
    /// Whether a run without it contradicts the setting. Otherwise the setting has nothing to act
    /// on, as `gamma` without an attacker, and the results are right.
    is_essential: bool,
    /// The requirement, in words that follow "has no effect unless".
    text: &'static str,
}

impl Requirement {
    const fn essential(is_met: bool, text: &'static str) -> Self {
        Self { is_met, is_essential: true, text }
    }

    const fn harmless(is_met: bool, text: &'static str) -> Self {
        Self { is_met, is_essential: false, text }
    }
}

/// What the links are like at the start.
pub(super) struct Links {
    count: usize,
    has_latency: bool,
    has_bandwidth: bool,
}

impl Links {
    pub(super) fn of(desired: &DesiredState) -> Self {
        Self {
            count: desired.links.len(),
            has_latency: desired.links.values().any(|link| !link.shape.latency.is_zero()),
            has_bandwidth: desired.links.values().any(|link| link.shape.bandwidth.is_some()),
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
    /// Whether a seed decides on links or regions.
    pub(super) is_random: bool,
    /// See `Inputs::names_regions`.
    pub(super) names_regions: bool,
    /// Says whether a value comes from `--set`.
    pub(super) is_from_flag: &'a dyn Fn(Cursor<'_>) -> bool,
}

impl Parts<'_> {
    /// Returns each setting of the scenario that depends on others.
    pub(super) fn effects(&self) -> Vec<Effect> {
        let mut effects = Vec::new();
        self.add_link_effects(&mut effects);
        self.add_flag_effects(&mut effects);
        self.add_model_effects(&mut effects);
        self.add_delay_effects(&mut effects);
        effects
    }

    /// Adds the settings that give all links their values.
    fn add_link_effects(&self, effects: &mut Vec<Effect>) {
        let network = &self.file.network;
        let links = self.needs_links();
        let needs_default = |key, has_value| Requirement {
            is_met: self.uses_default(key, has_value),
            is_essential: self.is_flag(key),
            text: "some link gets no such value from the file of links or from a [[link]] table",
        };

        if is_positive(network.latency) {
            let default = needs_default("latency", |link| link.latency.is_some());
            effects.push(self.effect("latency", &[links, default]));
        }
        if is_positive(network.jitter) {
            let default = needs_default("jitter", |link| link.jitter.is_some());
            let latency = Requirement::essential(
                self.has_latency(),
                "a link has a latency, which limits its jitter",
            );
            effects.push(self.effect("jitter", &[links, default, latency]));
        }
        if is_limited(network.bandwidth) {
            let default = needs_default("bandwidth", |link| link.bandwidth.is_some());
            effects.push(self.effect("bandwidth", &[links, default]));
        }
        if network.regions.is_some() {
            let gives_latency = self.uses_default("regions", |link| link.latency.is_some());
            let usage = Requirement {
                is_met: gives_latency || self.names_regions,
                is_essential: self.is_flag("regions"),
                text: "some link gets no latency from the file of links or from a [[link]] table",
            };
            effects.push(self.effect("regions", &[links, usage]));
        }
    }

    /// Adds the settings that are checked only if they come from `--set`.
    fn add_flag_effects(&self, effects: &mut Vec<Effect>) {
        if self.is_flag("topology_seed") {
            let randomness = Requirement::harmless(
                self.is_random || self.adds_links(),
                "the topology or the regions of the nodes are random",
            );
            effects.push(self.effect("topology_seed", &[randomness]));
        }
        if self.is_flag("max_block_size") {
            let is_free = self.config.model.block_size.is_none();
            let free_size = Requirement::essential(is_free, "`block_size` is not set");
            let payments = Requirement::harmless(
                self.has_payments(),
                "`traffic` or a payment fills the blocks",
            );
            effects.push(self.effect("max_block_size", &[free_size, payments]));
        }
        let table = &self.file.model;
        for (key, rate) in [("upload", table.upload), ("download", table.download)] {
            if self.is_flag(key) && is_limited(rate) {
                effects.push(self.effect(key, &[self.needs_links()]));
            }
        }
    }

    /// Adds the settings of `[model]` for ties, block sizes and compact relay.
    fn add_model_effects(&self, effects: &mut Vec<Effect>) {
        let model = &self.config.model;
        let has_misses = model.relay == Relay::Compact && model.miss_rate > 0.0;
        let bandwidth =
            Requirement::harmless(self.has_bandwidth(), "a link or a node has a bandwidth");

        if model.gamma.is_some() {
            let ties = Requirement {
                is_met: self.attackers.iter().any(|role| !role.kind.is_race()),
                // The `race` strategy would succeed more often if it won ties.
                is_essential: !self.attackers.is_empty(),
                text: "a node has a strategy that forces ties",
            };
            effects.push(self.effect("gamma", &[ties]));
        }
        if model.block_size.is_some_and(|size| size > EMPTY_BLOCK_SIZE) {
            let cost = Requirement { is_met: bandwidth.is_met || has_misses, ..bandwidth };
            effects.push(self.effect("block_size", &[cost]));
        }
        if model.miss_rate > 0.0 {
            let relay = Requirement::harmless(has_misses, "`relay` is \"compact\"");
            effects.push(self.effect("miss_rate", &[relay, self.needs_contents()]));
        }
        if model.miss_size != Model::default().miss_size {
            let misses =
                Requirement::harmless(has_misses, "compact relay has a `miss_rate` above 0");
            effects.push(self.effect("miss_size", &[misses, bandwidth]));
        }
    }

    /// Adds the delays of `[model]`.
    fn add_delay_effects(&self, effects: &mut Vec<Effect>) {
        let model = &self.config.model;
        let is_set = |key, delay| self.is_flag(key) || delay > MAX_REAL_DELAY;
        let simulator = Requirement::essential(
            self.config.backend == BackendKind::Simulator,
            "the simulator runs the scenario, because real nodes have delays of their own",
        );

        for (key, delay) in [("hop_delay", model.hop), ("validation_delay", model.validation)] {
            if is_set(key, delay) {
                effects.push(self.effect(key, &[simulator]));
            }
        }
        if is_set("reaction_delay", model.reaction) {
            let attacker =
                Requirement::harmless(!self.attackers.is_empty(), "a node has a strategy");
            effects.push(self.effect("reaction_delay", &[simulator, attacker]));
        }
    }

    /// Describes the setting `key`, with the first of its requirements that is not met.
    fn effect(&self, key: &'static str, requirements: &[Requirement]) -> Effect {
        let unmet = requirements.iter().find(|requirement| !requirement.is_met);
        Effect { key, is_flag: self.is_flag(key), lacks: unmet.copied() }
    }

    /// Whether the value of `key` comes from `--set`.
    fn is_flag(&self, key: &str) -> bool {
        ["network", "chain", "model"]
            .into_iter()
            .find_map(|section| self.root.get(section)?.get(key))
            .is_some_and(self.is_from_flag)
    }

    /// The requirement that the network has links. Only a scenario with attackers can fail it.
    fn needs_links(&self) -> Requirement {
        Requirement::essential(
            self.links.count > 0 || self.adds_links() || self.attackers.is_empty(),
            "there are two honest nodes, or the attacker has `linked = true`",
        )
    }

    /// The requirement that blocks are not empty.
    fn needs_contents(&self) -> Requirement {
        Requirement::harmless(
            self.has_payments() || self.config.model.block_size.is_some(),
            "`traffic`, a payment or the simulator's `block_size` fills the blocks",
        )
    }

    /// Whether the default that `key` gives the links counts as used. `has_value` says whether a link
    /// replaces that default.
    fn uses_default(&self, key: &str, has_value: fn(&LinkSettings) -> bool) -> bool {
        // A file may state a default that its own tables replace everywhere.
        let must_be_used = self.file.network.links.is_some() || self.is_flag(key);
        !must_be_used || !self.all_links_have(has_value)
    }

    /// Whether each link has a value of its own.
    fn all_links_have(&self, has_value: fn(&LinkSettings) -> bool) -> bool {
        let edges =
            self.config.links.iter().filter(|(_, link)| has_value(link)).map(|(edge, _)| edge);
        self.links.count > 0 && !self.adds_links() && edges.unique().count() == self.links.count
    }

    fn has_action(&self, is_wanted: impl Fn(&Action) -> bool) -> bool {
        self.steps.iter().flat_map(|step| &step.action).any(is_wanted)
    }

    fn adds_links(&self) -> bool {
        self.has_action(|action| match action {
            Action::Link(change) => change.up == Some(true),
            Action::Add { .. } => true,
            _ => false,
        })
    }

    fn has_payments(&self) -> bool {
        self.config.traffic > 0.0
            || self.has_action(|action| matches!(action, Action::Traffic { .. } | Action::Pay(_)))
    }

    /// Whether a link has a latency at some time.
    fn has_latency(&self) -> bool {
        self.links.has_latency
            || !self.config.link.latency.is_zero()
            || self.has_action(
                |action| matches!(action, Action::Link(link) if is_positive(link.latency)),
            )
    }

    /// Whether a link or a node has a limited bandwidth at some time.
    fn has_bandwidth(&self) -> bool {
        self.links.has_bandwidth
            || !self.config.model.bandwidths.is_empty()
            || self.has_action(
                |action| matches!(action, Action::Link(link) if is_limited(link.bandwidth)),
            )
    }
}

fn is_positive(delay: Option<Delay>) -> bool {
    delay.is_some_and(|Delay(delay)| !delay.is_zero())
}

fn is_limited(rate: Option<Bandwidth>) -> bool {
    rate.is_some_and(|Bandwidth(bits)| bits.is_some())
}
