//! A scenario that has been loaded and validated.

use std::iter::zip;

use quarry_core::consensus::{ChainSpec, Retarget};

use super::attacker::Role;
use super::condition::{Condition, Metric};
use super::error::ScenarioError;
use super::file::{GivenProgram, Inputs};
use super::roster::Roster;
use super::source::Source;
use super::strategy::Kind;
use super::timeline::{Caption, End, Step};
use crate::error::LabError;
use crate::model::action::Action;
use crate::model::caption::Panel;
use crate::model::chain::Retargeting;
use crate::model::config::{BackendKind, LabConfig};
use crate::model::topology::Topology;

/// A validated scenario: a network of nodes, a timeline of steps, and assertions about the result.
#[derive(Debug, Clone)]
pub struct Scenario {
    pub source: Source,
    pub title: String,
    pub description: String,
    /// The file's parameters and the other keys that `--set` has changed, with their values.
    pub parameters: serde_json::Map<String, serde_json::Value>,
    pub config: LabConfig,
    /// The nodes that have a mining strategy, in the order of their numbers.
    pub attackers: Vec<Role>,
    pub steps: Vec<Step>,
    pub(super) end: End,
    pub(super) assertions: Vec<Condition>,
    /// If the times and miners of the blocks come from a list instead of being random, its length.
    pub given_finds: Option<u32>,
    /// Whether another seed gives other links or regions.
    pub has_random_network: bool,
    /// The topology, if it follows from the number of nodes because the file names none.
    pub default_topology: Option<Topology>,
    /// The CSV files that the scenario names, and the warnings from loading it.
    pub inputs: Inputs,
}

impl Scenario {
    /// Loads a built-in scenario or a file. `overrides` holds the keys and values of `--set`, and
    /// `programs` holds the values of `--strategy`.
    pub fn load(
        name_or_path: &str,
        overrides: &[(String, String)],
        programs: &[GivenProgram],
        backend: BackendKind,
    ) -> Result<Self, ScenarioError> {
        Self::from_source(&Source::find(name_or_path)?, overrides, programs, backend)
    }

    /// Like `load`, for a text that has been read already.
    pub fn from_source(
        source: &Source,
        overrides: &[(String, String)],
        programs: &[GivenProgram],
        backend: BackendKind,
    ) -> Result<Self, ScenarioError> {
        let repeat = 0;
        Self::for_repeat(source, overrides, programs, backend, repeat)
    }

    /// The parameters as `KEY=VALUE`, the form that `--set` takes.
    pub fn parameter_list(&self) -> Vec<String> {
        let pair = |(key, value): (_, &serde_json::Value)| match value.as_str() {
            Some(text) => format!("{key}={text}"),
            None => format!("{key}={value}"),
        };
        self.parameters.iter().map(pair).collect()
    }

    /// The numbers of the nodes that have a strategy, in order.
    pub fn attacker_nodes(&self) -> Vec<usize> {
        self.attackers.iter().map(|role| role.node).collect()
    }

    pub(crate) fn roster(&self) -> Roster {
        Roster::new(&self.attacker_nodes(), &self.config.groups)
    }

    /// Prepares the scenario for attached nodes, which are already running outside the lab on
    /// `chain`. Fails with the reason if it cannot run on them.
    pub fn attach(&mut self, chain: &ChainSpec) -> Result<(), LabError> {
        if let Some(reason) = self.obstacle_to_attaching(chain) {
            return Err(LabError::invalid(format!(
                "the scenario cannot run on attached nodes: {reason}"
            )));
        }
        self.config.chain = chain.clone();
        Ok(())
    }

    /// Returns the first reason why the scenario cannot run on attached nodes of `chain`.
    fn obstacle_to_attaching(&self, chain: &ChainSpec) -> Option<String> {
        for (number, step) in (1_usize..).zip(&self.steps) {
            if let Some(verb) = step.action.as_ref().and_then(Action::process_verb) {
                return Some(format!(
                    "step {number} is '{verb}', which needs control of a node's process"
                ));
            }
        }

        let name = &chain.name;
        let parameters = |spec: &ChainSpec| {
            [
                ("subsidy", spec.subsidy.to_string()),
                ("halving_interval", spec.halving_interval.to_string()),
                ("maturity", spec.coinbase_maturity.to_string()),
                ("max_block_size", spec.max_block_size.to_string()),
            ]
        };
        for ((key, wanted), (_, actual)) in zip(parameters(&self.config.chain), parameters(chain)) {
            if wanted != actual {
                return Some(format!(
                    "it needs a new chain with {key} = {wanted}, and '{name}' has {actual}"
                ));
            }
        }

        if self.config.retargeting != Retargeting::None {
            return Some("it needs a new chain with its own `retarget`".to_owned());
        }
        if self.config.block_time.is_some() && chain.retarget != Retarget::Fixed {
            return Some(format!(
                "its block time needs a chain with a fixed difficulty, and '{name}' retargets"
            ));
        }
        None
    }

    fn captions(&self) -> impl Iterator<Item = &Caption> {
        self.steps.iter().filter_map(|step| step.caption.as_ref())
    }

    pub fn has_captions(&self) -> bool {
        self.captions().next().is_some()
    }

    /// The numbers of the captions that have a task, as an audience counts them.
    pub fn task_steps(&self) -> Vec<usize> {
        let tasks = (1..).zip(self.captions()).filter(|(_, caption)| caption.task.is_some());
        tasks.map(|(step, _)| step).collect()
    }

    /// The texts that an audience can see, which a language file can translate.
    pub fn texts(&self) -> Vec<&String> {
        let mut texts = vec![&self.title, &self.description];
        texts.extend(self.config.nodes.iter().map(|node| &node.name));
        let mut actions: Vec<_> = self.actions().collect();
        for caption in self.captions() {
            texts.extend([&caption.title, &caption.text]);
            if let Some(question) = &caption.question {
                texts.push(&question.text);
                texts.extend(&question.choices);
            }
            if let Some(task) = &caption.task {
                texts.extend(&task.terms.hint);
                texts.extend(task.terms.plan.iter().flat_map(|goal| &goal.name));
                texts.extend(task.terms.buttons.iter().map(|button| &button.text));
                actions.extend(task.terms.buttons.iter().map(|button| &button.action));
            }
        }
        texts.extend(actions.into_iter().filter_map(|action| match action {
            Action::Pay(payment) => payment.label.as_ref(),
            _ => None,
        }));
        texts
    }

    /// Whether the dashboard shows the balances beside one of its captions.
    pub(super) fn shows_balances(&self) -> bool {
        self.captions().any(|caption| {
            matches!(caption.show, Some(Panel::Balances | Panel::Branches | Panel::Network))
        })
    }

    /// Whether one of its conditions has this metric.
    pub(crate) fn uses_metric(&self, metric: Metric) -> bool {
        let step_conditions = self.steps.iter().flat_map(|step| {
            let claims = step.caption.iter().flat_map(|caption| &caption.claims);
            step.until.iter().chain(&step.assert).chain(claims)
        });
        step_conditions.chain(&self.assertions).any(|condition| condition.metric == metric)
    }

    pub(crate) fn actions(&self) -> impl Iterator<Item = &Action> {
        self.steps.iter().flat_map(|step| &step.action)
    }

    /// Whether the timeline leaves the miners and the links alone.
    pub(crate) fn is_steady(&self) -> bool {
        self.actions().all(|action| matches!(action, Action::Traffic { .. }))
    }

    /// Whether the scenario's `gamma` (γ), rather than the network's delays, decides the ties that
    /// an attacker forces. The simulator then moves only the miner of the next block to the
    /// attacker's side, so the nodes' reorgs differ from those of a network that really has that γ.
    pub(crate) fn has_given_ties(&self) -> bool {
        self.config.model.gamma.is_some() && self.attackers.iter().any(|role| !role.kind.is_race())
    }

    /// The least depth at which the count of reorg events is valid despite `has_given_ties`. It is
    /// 0 if all counts are valid, and `u32::MAX` if none is. A single selfish miner goes on to win
    /// every tie of several blocks, so it distorts only the events of depth 1.
    pub(crate) fn least_reorg_depth(&self) -> u32 {
        if !self.has_given_ties() {
            return 0;
        }
        match &self.attackers[..] {
            [role] if matches!(role.kind, Kind::Selfish) => 2,
            _ => u32::MAX,
        }
    }

    /// Whether `[end]` stops a run after this number of double-spend attempts (trials).
    pub(crate) fn ends_at_trial(&self, trials: usize) -> bool {
        self.end.counts.contains(&(Metric::Trials, trials as u32))
    }

    /// Returns true if the file has an `[end]`.
    pub(crate) const fn has_end(&self) -> bool {
        self.end.is_set()
    }
}
