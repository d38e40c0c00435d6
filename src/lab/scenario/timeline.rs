//! Reads what happens in a scenario: `[[step]]`, `[end]` and `[[assert]]`.
//!
//! A dry run applies the steps to the desired state, so that a step which cannot work is rejected before
//! any node starts.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU32;
use std::time::Duration;

use super::attacker::Role;
use super::condition::{Condition, Metric, Need};
use super::document::{Data, Parsed, Table, Value};
use super::network::{DEFAULT_BLOCK_TIME, LINK_KEYS, Names};
use super::observations::MAX_BLOCKS;
use super::strategy::Kind;
use crate::lab::error::LabError;
use crate::lab::model::action::{Action, Payment, check_label};
use crate::lab::model::config::{self, LabConfig};
use crate::lab::model::desired::DesiredState;
use crate::lab::model::values::NodeRef;

pub(super) const END_KEYS: [&str; 4] = ["time", "height", "blocks", "trials"];
const STEP_KEYS: [&str; 10] = [
    "at", "after", "height", "until", "action", "assert", "title", "text", "focus", "holds",
];
const CONDITION_KEYS: [&str; 7] = ["metric", "node", "peer", "payment", "min", "max", "equals"];

/// Each action and its keys.
const ACTIONS: [(&str, &[&str]); 13] = [
    ("cut", &["groups"]),
    ("heal", &[]),
    ("link", &LINK_KEYS),
    ("shares", &["shares"]),
    ("mining", &["on"]),
    ("traffic", &["rate"]),
    ("mine", &["node", "count"]),
    (
        "pay",
        &["from", "to", "amount", "label", "via", "double_spend"],
    ),
    ("fund", &["node"]),
    ("add", &[]),
    ("stop", &["node"]),
    ("kill", &["node"]),
    ("start", &["node"]),
];

/// Maximum blocks of one `mine` step.
const MAX_MINED: u32 = 1_000;

/// One entry of the timeline. Its parts take effect in the order of the fields.
#[derive(Debug, Clone)]
pub(crate) struct Step {
    /// The earliest time, from the start.
    pub(super) at: Duration,
    /// The earliest time, from the end of the previous step.
    pub(super) after: Duration,
    pub(super) until: Vec<Condition>,
    pub(crate) action: Option<Action>,
    pub(super) assert: Option<Condition>,
    pub(super) caption: Option<Caption>,
}

#[derive(Debug, Clone)]
pub(super) struct Caption {
    pub(super) title: String,
    pub(super) text: String,
    /// The label of the payment to show.
    pub(super) focus: Option<String>,
    /// What must be true while an audience sees it: its `holds`, and its step's `assert`.
    pub(super) claims: Vec<Condition>,
}

/// A run ends at the first of these limits or, without any, after its last step.
#[derive(Debug, Clone, Default)]
pub(super) struct End {
    pub(super) time: Option<Duration>,
    /// The value that each metric must reach.
    pub(super) counts: Vec<(Metric, u32)>,
}

impl End {
    pub(super) const fn is_set(&self) -> bool {
        self.time.is_some() || !self.counts.is_empty()
    }
}

pub(super) struct Timeline {
    pub(super) steps: Vec<Step>,
    pub(super) end: End,
    pub(super) assertions: Vec<Condition>,
}

impl Timeline {
    /// Gives `config` a block time if it has none and a step controls the miners.
    pub(super) fn read(
        root: Table<'_>,
        config: &mut LabConfig,
        attacker: Option<&Role>,
    ) -> Parsed<Self> {
        let desired = DesiredState::initial(config).map_err(|error| root.origin.problem(error))?;
        let mut dry_run = DryRun {
            desired,
            attacker,
            labels: BTreeMap::new(),
            down: BTreeSet::new(),
            time: Duration::ZERO,
        };
        let end = dry_run.end(root)?;
        let steps = root.sections("step")?.iter();
        let steps: Vec<_> = (steps.map(|step| dry_run.step(step, &end))).collect::<Parsed<_>>()?;
        let assertions = root.sections("assert")?.iter();
        let assertions =
            (assertions.map(|value| dry_run.condition(value))).collect::<Parsed<_>>()?;
        let has =
            |wanted: fn(&Action) -> bool| steps.iter().flat_map(|step| &step.action).any(wanted);
        if has(|action| matches!(action, Action::Mining { .. } | Action::Shares { .. })) {
            config.block_time.get_or_insert(DEFAULT_BLOCK_TIME);
        }
        let origin = root.section("end", &END_KEYS)?.origin;
        if !end.is_set() && steps.is_empty() {
            return Err(origin.problem(
                "the scenario has nothing to do; add a [[step]], or an [end] with a time, height, blocks or trials",
            ));
        }
        let mines = config.mining
            || has(|action| matches!(action, Action::Mining { on: true } | Action::Mine { .. }));
        if end.time.is_none() && end.is_set() && !mines {
            return Err(origin.problem("the end is never reached, because mining is off"));
        }
        Ok(Self {
            steps,
            end,
            assertions,
        })
    }
}

/// The state of the lab after the steps read so far.
struct DryRun<'a> {
    desired: DesiredState,
    attacker: Option<&'a Role>,
    /// The sender of each labelled payment.
    labels: BTreeMap<String, usize>,
    /// The nodes that a step has stopped.
    down: BTreeSet<usize>,
    /// The earliest time at which the last step can happen.
    time: Duration,
}

impl DryRun<'_> {
    fn names(&self) -> Names<'_> {
        Names {
            names: &self.desired.names,
            attacker: self.attacker.map(|role| role.node),
        }
    }

    fn end(&self, root: Table<'_>) -> Parsed<End> {
        let table = root.section("end", &END_KEYS)?;
        let time = table.read("time", |value| match value.duration()? {
            Duration::ZERO => Err(value.invalid("a run must last longer than 0")),
            time => Ok(time),
        })?;
        let mut counts = Vec::new();
        for metric in [Metric::Height, Metric::Blocks, Metric::Trials] {
            if let Some(value) = table.get(metric.into()) {
                self.check_strategy(metric, value)?;
                counts.push((metric, value.integer(1..=MAX_BLOCKS as u32 / 2)?));
            }
        }
        Ok(End { time, counts })
    }

    fn step(&mut self, value: &Value, end: &End) -> Parsed<Step> {
        let name = value.entries()?.iter().find(|entry| entry.key == "action");
        let own_keys = name.map(|name| {
            let found = ACTIONS
                .iter()
                .find(|(known, _)| name.keyword().is_ok_and(|name| name == *known));
            let all = || format!("one of {}", ACTIONS.map(|(known, _)| known).join(", "));
            found
                .map(|(_, keys)| *keys)
                .ok_or_else(|| name.expected(all()))
        });
        let own_keys = own_keys.transpose()?.unwrap_or_default();
        let table = value.table(&[own_keys, &STEP_KEYS].concat())?;
        let [at, after] = ["at", "after"].map(|key| table.read(key, Value::duration));
        let (at, after) = (at?.unwrap_or_default(), after?.unwrap_or_default());
        if let Some(value) = table.get("at").filter(|_| at < self.time) {
            return Err(value.invalid(
                "steps run in the order of the file, and an earlier step is later than this",
            ));
        }
        self.time = self.time.saturating_add(after).max(at);
        if end.time.is_some_and(|end| self.time >= end) {
            let late = table.get("at").or(table.get("after")).unwrap_or(value);
            return Err(late.invalid("the run ends before this step"));
        }
        let height = table.read("height", |height| height.integer(0..=MAX_BLOCKS as u32))?;
        let mut until = Vec::from_iter(height.map(|at| Condition::at_least(Metric::Height, at)));
        until.extend(table.read("until", |until| self.condition(until))?);
        Ok(Step {
            at,
            after,
            until,
            action: name.map(|name| self.action(name, table)).transpose()?,
            assert: table.read("assert", |assert| self.condition(assert))?,
            caption: self.caption(table)?,
        })
    }

    fn caption(&self, step: Table<'_>) -> Parsed<Option<Caption>> {
        if ["title", "text", "focus", "holds"]
            .iter()
            .all(|key| step.get(key).is_none())
        {
            return Ok(None);
        }
        let holds = step.read("holds", |holds| self.conditions(holds))?;
        let assert = step.read("assert", |assert| self.condition(assert))?;
        Ok(Some(Caption {
            claims: holds.into_iter().flatten().chain(assert).collect(),
            title: step.required("title")?.text()?.to_owned(),
            text: step
                .read("text", Value::text)?
                .unwrap_or_default()
                .to_owned(),
            focus: step.read("focus", |label| self.label(label))?,
        }))
    }

    /// The label of an earlier payment.
    fn label(&self, value: &Value) -> Parsed<String> {
        let label = value.text()?;
        let unknown = || value.invalid(format!("no earlier payment has the label {label:?}"));
        self.labels
            .contains_key(label)
            .then(|| label.to_owned())
            .ok_or_else(unknown)
    }

    fn running(&self, value: &Value) -> Parsed<usize> {
        match self.names().node(value)? {
            node if self.down.contains(&node) => {
                Err(value.invalid(format!("an earlier step has stopped node {node}")))
            }
            node => Ok(node),
        }
    }

    fn action(&mut self, name: &Value, step: Table<'_>) -> Parsed<Action> {
        let failed = |key| move |error: LabError| step.get(key).unwrap_or(name).invalid(error);
        Ok(match name.keyword()?.as_str() {
            "cut" => {
                let group = |group: &Value| -> Parsed<Vec<_>> {
                    let nodes = group
                        .list()
                        .map_err(|_| group.expected("a list of lists, such as [[1, 2], [3]]"))?;
                    nodes
                        .iter()
                        .map(|node| self.names().node(node).map(NodeRef::from))
                        .collect()
                };
                let groups = step.read("groups", Value::list)?.unwrap_or_default();
                let groups: Vec<_> = groups.iter().map(group).collect::<Parsed<_>>()?;
                let first = [vec![NodeRef::from(1)]];
                let checked = if groups.is_empty() {
                    &first[..]
                } else {
                    &groups
                };
                self.desired.cut(checked).map_err(failed("groups"))?;
                Action::Cut { groups, fund: None }
            }
            "heal" => Action::Heal {},
            "link" => {
                let change = self.names().link(step)?;
                self.desired.change_link(&change).map_err(failed("b"))?;
                Action::Link(change)
            }
            "shares" => {
                let shares = step.required("shares")?.list()?.iter();
                let shares: Vec<_> = shares.map(Value::parsed).collect::<Parsed<_>>()?;
                config::fractions(&shares, self.desired.names.len()).map_err(failed("shares"))?;
                Action::Shares { shares }
            }
            "mining" => Action::Mining {
                on: step.required("on")?.flag()?,
            },
            "traffic" => Action::Traffic {
                rate: step.required("rate")?.parsed()?,
            },
            "mine" => {
                let count = step.read("count", |count| count.integer(1..=MAX_MINED))?;
                Action::Mine {
                    node: self.running(step.required("node")?)?.into(),
                    count: count.and_then(NonZeroU32::new).unwrap_or(NonZeroU32::MIN),
                }
            }
            "pay" => Action::Pay(self.payment(step)?),
            "fund" => Action::Fund {
                node: self.running(step.required("node")?)?.into(),
            },
            "add" => {
                if self.attacker.is_some_and(|role| role.node == 1) {
                    return Err(name.invalid(
                        "a new node is linked to node 1, so list the node with the strategy later",
                    ));
                }
                self.desired.add_node(None).map_err(failed("action"))?;
                Action::Add {}
            }
            "start" => {
                let value = step.required("node")?;
                let node = self.names().node(value)?;
                if !self.down.remove(&node) {
                    return Err(value.invalid(format!("node {node} is running already")));
                }
                Action::Start { node: node.into() }
            }
            stop_or_kill => {
                let value = step.required("node")?;
                let node = self.running(value)?;
                if self.attacker.is_some_and(|role| role.node == node) {
                    return Err(value.invalid("a node with a strategy cannot be stopped"));
                }
                self.down.insert(node);
                match stop_or_kill {
                    "stop" => Action::Stop { node: node.into() },
                    _ => Action::Kill { node: node.into() },
                }
            }
        })
    }

    fn payment(&mut self, step: Table<'_>) -> Parsed<Payment> {
        let from = self.running(step.required("from")?)?;
        let double_spend = step.read("double_spend", |value| {
            let label = self.label(value)?;
            match self.labels[&label] {
                sender if sender == from => Ok(label),
                sender => {
                    Err(value.invalid(format!("only node {sender} can spend those coins again")))
                }
            }
        })?;
        let label = step.read("label", |value| {
            let label = value.text()?;
            check_label(label).map_err(|error| value.invalid(error))?;
            match self.labels.insert(label.to_owned(), from) {
                None => Ok(label.to_owned()),
                Some(_) => {
                    Err(value.invalid(format!("an earlier payment has the label {label:?}")))
                }
            }
        })?;
        Ok(Payment {
            from: from.into(),
            to: self.running(step.required("to")?)?.into(),
            amount: step.required("amount")?.parsed()?,
            label,
            via: step
                .read("via", |via| self.running(via))?
                .map(NodeRef::from),
            double_spend,
        })
    }

    fn check_strategy(&self, metric: Metric, value: &Value) -> Parsed<()> {
        let kind = self.attacker.map(|role| role.kind);
        match metric {
            Metric::Trials | Metric::SuccessRate if !matches!(kind, Some(Kind::Race { .. })) => {
                Err(value.invalid("no node has strategy = \"race\""))
            }
            _ => Ok(()),
        }
    }

    /// One condition, or a list of them.
    fn conditions(&self, value: &Value) -> Parsed<Vec<Condition>> {
        match &value.data {
            Data::List(items) => items.iter().map(|item| self.condition(item)).collect(),
            _ => Ok(vec![self.condition(value)?]),
        }
    }

    fn condition(&self, value: &Value) -> Parsed<Condition> {
        let table = value.table(&CONDITION_KEYS)?;
        let name = table.required("metric")?;
        let all = || {
            format!(
                "one of {}",
                <Metric as strum::VariantNames>::VARIANTS.join(", ")
            )
        };
        let metric: Metric = name.keyword()?.parse().map_err(|_| name.expected(all()))?;
        self.check_strategy(metric, name)?;
        let argument = |key, need| match (need, table.get(key)) {
            (Need::Always, _) => table.required(key).map(Some),
            (Need::Never, Some(value)) => Err(value.invalid(format!("{metric} takes no {key}"))),
            (_, value) => Ok(value),
        };
        let named = |value: &Value| -> Parsed<_> {
            let node = self.names().node(value)?;
            Ok((node, self.desired.names[node - 1].clone()))
        };
        let node = argument("node", metric.node())?.map(named);
        let peer = argument("peer", metric.peer())?.map(named);
        let payment = argument("payment", metric.payment())?.map(|label| self.label(label));
        let bound = |value: &Value| match metric {
            Metric::MeanInterval | Metric::MedianDelay => Ok(value.duration()?.as_secs_f64()),
            Metric::StaleRate | Metric::Share | Metric::Revenue | Metric::SuccessRate => {
                value.fraction()
            }
            _ => value.integer(0..=u32::MAX).map(f64::from),
        };
        let [min, max, equals] = ["min", "max", "equals"].map(|key| table.read(key, bound));
        let (min, max) = match (min?, max?, equals?) {
            (None, None, Some(exact)) => (Some(exact), Some(exact)),
            (None, None, None) | (_, _, Some(_)) => {
                return Err(table
                    .origin
                    .problem("give `min`, `max` or both, or else `equals`"));
            }
            (Some(min), Some(max), _) if min > max => {
                return Err(table.required("max")?.invalid("it is less than `min`"));
            }
            (min, max, None) => (min, max),
        };
        Ok(Condition {
            metric,
            node: node.transpose()?,
            peer: peer.transpose()?,
            payment: payment.transpose()?,
            min,
            max,
        })
    }
}
