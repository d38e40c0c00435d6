//! Validates what happens in a scenario: `[[step]]`, `[end]` and `[[assert]]`.
//!
//! A dry run applies the steps to the desired state, so that a step which cannot work is rejected
//! before any node starts.
//!
//! The desired state is the lab's model of its nodes, links and shares of the hash rate. A `Cursor`
//! is a position in the TOML file, at which an error is reported.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use quarry_core::util::input::quoted;

use super::cursor::{Cursor, Parsed};
use super::deserializer::ReadError;
use super::links::{Names, check_link_values};
use super::network::DEFAULT_BLOCK_TIME;
use super::step;
use super::tables::{ConditionTable, EndTable, File, MAX_CHOICES, StepTable};
use super::values::{OneOrList, Quantity, Time, Whole};
use crate::error::LabError;
use crate::model::action::{Action, Payment, check_label};
use crate::model::caption::{Question, TaskTerms};
use crate::model::chain::Retargeting;
use crate::model::config::{BackendKind, LabConfig, MAX_LISTED_NODES};
use crate::model::desired::DesiredState;
use crate::model::limits::{NOT_WITH_TRANSACTIONS, check_traffic};
use crate::model::values::{Coins, NodeRef, Percent};
use crate::scenario::attacker::Role;
use crate::scenario::condition::{Condition, Metric, NamedNode, Need};
use crate::scenario::task::{Task, describe_goal};
use crate::scenario::timeline::{Caption, End, Step, Timeline};

/// Maximum blocks of one `mine` step.
const MAX_MINED: u32 = 1_000;
/// Maximum blocks of one `mine` step with Quarry's retargeting. Mining this many blocks at once
/// multiplies the difficulty by 16.
const MAX_MINED_WITH_RETARGETING: u32 = 48;
/// A `shares` action that names groups is expanded to one share per node. This limits the expanded
/// shares of all steps together, which then take 80 MB.
const MAX_SPLIT_SHARES: usize = 10_000_000;
/// A step with any of these keys has a caption.
const CAPTION_KEYS: [&str; 7] = ["title", "text", "focus", "holds", "show", "task", "question"];

/// Validates the steps, the end and the assertions, and returns them as a timeline. It also
/// completes `config`: with a block time if a step controls the miners, and with `signs_payments`
/// if a simulated step needs real transactions.
pub(super) fn validate(
    file: &File,
    root: Cursor<'_>,
    config: &mut LabConfig,
    desired: DesiredState,
    attackers: &[Role],
) -> Parsed<Timeline> {
    let mut dry_run = DryRun {
        desired,
        backend: config.backend,
        retargeting: config.retargeting,
        attackers,
        labels: BTreeMap::new(),
        down: BTreeSet::new(),
        time: Duration::ZERO,
        split_shares: 0,
    };
    let end = dry_run.end(&file.end, root.at("end"))?;
    let cursors = root.at("step").items();
    let steps: Vec<_> =
        cursors.iter().map(|step| dry_run.step(*step, &end)).collect::<Parsed<_>>()?;
    check_questions(&steps, &cursors)?;
    let assertions = dry_run.conditions(&file.assert, root.at("assert"))?;

    let controls_miners = has_action(&steps, |action| {
        matches!(action, Action::Mining { .. } | Action::Shares { .. } | Action::HashRate { .. })
    });
    if controls_miners {
        config.block_time.get_or_insert(DEFAULT_BLOCK_TIME);
    }
    if config.backend == BackendKind::Simulator
        && let Some(first) = steps.iter().position(Step::needs_transactions)
    {
        if !can_sign_payments(config, &steps) {
            return Err(cursors[first].problem(NOT_WITH_TRANSACTIONS));
        }
        config.model.signs_payments = true;
    }
    check_end(&end, &steps, config, root.at("end"))?;
    Ok(Timeline { steps, end, assertions })
}

fn has_action(steps: &[Step], is_wanted: fn(&Action) -> bool) -> bool {
    steps.iter().flat_map(|step| &step.action).any(is_wanted)
}

/// Rejects a question that is asked twice, and an answer that no later caption reveals.
fn check_questions(steps: &[Step], cursors: &[Cursor<'_>]) -> Parsed<()> {
    let mut asked = BTreeSet::new();
    for (step, cursor) in steps.iter().zip(cursors) {
        if let Some(caption) = &step.caption
            && let Some(question) = &caption.question
            && !asked.insert(&question.text)
        {
            let reason = "an earlier step asks it too; reword it, so that both answers are kept";
            return Err(cursor.at("question").invalid(reason));
        }
    }

    let last_caption = cursors.iter().rfind(|step| step.get("title").is_some());
    if let Some(answer) = last_caption.and_then(|step| step.get("answer")) {
        let reason = "the next caption reveals the answer, so add a step with a `title`";
        return Err(answer.invalid(reason));
    }
    Ok(())
}

/// Whether the simulator can give this scenario real, signed transactions.
fn can_sign_payments(config: &LabConfig, steps: &[Step]) -> bool {
    let has_traffic = config.traffic > 0.0
        || has_action(steps, |action| matches!(action, Action::Traffic { .. }));
    !has_traffic && config.model.block_size.is_none() && config.retargeting == Retargeting::None
}

/// Rejects a scenario that has nothing to do, or that can never reach its end.
fn check_end(end: &End, steps: &[Step], config: &LabConfig, cursor: Cursor<'_>) -> Parsed<()> {
    if !end.is_set() && steps.is_empty() {
        return Err(cursor.problem(
            "the scenario has nothing to do; \
             add a [[step]], or an [end] with a time, height, blocks or trials",
        ));
    }
    let mines = config.mining
        || has_action(steps, |action| {
            matches!(action, Action::Mining { on: true } | Action::Mine { .. })
        });
    if end.time.is_none() && end.is_set() && !mines {
        return Err(cursor.problem("the end is never reached, because mining is off"));
    }
    Ok(())
}

/// The state of the lab after the steps read so far.
struct DryRun<'a> {
    desired: DesiredState,
    backend: BackendKind,
    retargeting: Retargeting,
    attackers: &'a [Role],
    /// The sender of each labelled payment.
    labels: BTreeMap<String, usize>,
    /// The nodes that a step has stopped.
    down: BTreeSet<usize>,
    /// The earliest time at which the last step can happen.
    time: Duration,
    /// The number of shares that splitting those of groups has created.
    split_shares: usize,
}

impl DryRun<'_> {
    fn names(&self) -> Names<'_> {
        Names { names: &self.desired.names, attackers: self.attackers }
    }

    fn end(&self, table: &EndTable, cursor: Cursor<'_>) -> Parsed<End> {
        let time = table.time.map(|Time(time)| time);
        if time == Some(Duration::ZERO) {
            return Err(cursor.at("time").invalid("a run must last longer than 0"));
        }
        let mut counts = Vec::new();
        for (metric, limit) in [
            (Metric::Height, &table.height),
            (Metric::Blocks, &table.blocks),
            (Metric::Trials, &table.trials),
        ] {
            if let Some(limit) = limit {
                let cursor = cursor.at(metric.into());
                counts.push((metric, limit.read(cursor, self.backend)?));
                self.check_metric(metric, cursor)?;
            }
        }
        Ok(End { time, counts })
    }

    /// Validates the next step, and applies its action to the state of the dry run.
    fn step(&mut self, cursor: Cursor<'_>, end: &End) -> Parsed<Step> {
        let (table, mut action) = step::read(cursor, &self.desired.names)?;
        let Time(at) = table.at.unwrap_or_default();
        let Time(after) = table.after.unwrap_or_default();
        if table.at.is_some() && at < self.time {
            return Err(cursor.at("at").invalid(
                "steps run in the order of the file, and an earlier step is later than this",
            ));
        }
        self.time = self.time.saturating_add(after).max(at);
        if end.time.is_some_and(|end| self.time >= end) {
            let late = cursor.get("at").unwrap_or(cursor.at("after"));
            return Err(late.invalid("the run ends before this step"));
        }

        let mut until = Vec::new();
        if let Some(height) = &table.height {
            let height = height.read(cursor.at("height"), self.backend)?;
            until.push(Condition::at_least(Metric::Height, height));
        }
        if let Some(condition) = &table.until {
            until.push(self.condition(condition, cursor.at("until"))?);
        }

        if let Some(action) = &mut action {
            self.apply(action, cursor)?;
        }
        let assert = match &table.assert {
            Some(assert) => Some(self.condition(assert, cursor.at("assert"))?),
            None => None,
        };
        Ok(Step {
            delays_audience: table.audience.unwrap_or(true),
            at,
            after,
            until,
            action,
            caption: self.caption(table, assert.clone(), cursor)?,
            assert,
        })
    }

    /// Returns the step's caption, or `None` if the step has none of `CAPTION_KEYS`.
    fn caption(
        &self,
        step: StepTable,
        assert: Option<Condition>,
        cursor: Cursor<'_>,
    ) -> Parsed<Option<Caption>> {
        check_dependent_keys(cursor)?;
        let task = self.task(&step, cursor)?;
        let question = question(&step, cursor)?;
        if CAPTION_KEYS.iter().all(|key| cursor.get(key).is_none()) {
            return Ok(None);
        }
        let mut claims = self.one_or_more(step.holds.as_ref(), cursor.at("holds"))?;
        claims.extend(assert);
        let title = step.title.ok_or_else(|| cursor.missing("title"))?;
        if let Some(label) = &step.focus {
            self.sender(label, cursor.at("focus"))?;
        }
        Ok(Some(Caption {
            title,
            text: step.text.unwrap_or_default(),
            focus: step.focus,
            claims,
            show: step.show,
            task,
            question,
        }))
    }

    /// Returns the step's task, if it has one: the goals that a learner must meet.
    fn task(&self, step: &StepTable, cursor: Cursor<'_>) -> Parsed<Option<Task>> {
        let goals = self.one_or_more(step.task.as_ref(), cursor.at("task"))?;
        if goals.is_empty() {
            return match cursor.get("task") {
                Some(empty_list) => Err(empty_list.invalid("it needs a condition")),
                None => Ok(None),
            };
        }

        let learner = match &step.learner {
            Some(node) => Some(self.running(node, cursor.at("learner"))?),
            None => None,
        };
        let is_about = |number: usize| {
            goals.iter().flat_map(Condition::nodes).any(|node| node.number == number)
        };
        if learner.is_some_and(|learner| !is_about(learner)) {
            let reason = "no condition of the task names this node";
            return Err(cursor.at("learner").invalid(reason));
        }
        if step.goals.as_ref().is_some_and(|names| names.len() != goals.len()) {
            let reason = format!(
                "it needs one name for each condition of `task`, which has {}",
                goals.len()
            );
            return Err(cursor.at("goals").invalid(reason));
        }

        let mut names = step.goals.iter().flatten().cloned();
        let plan = goals.iter().map(|goal| describe_goal(goal, names.next(), learner)).collect();
        let buttons = cursor
            .at("buttons")
            .items()
            .into_iter()
            .map(|table| step::read_button(table, &self.desired.names))
            .collect::<Parsed<_>>()?;
        // The node that pays the students their coins is an honest one that no goal mentions.
        let payer = (1..=self.desired.names.len())
            .find(|node| !is_about(*node) && !self.names().is_attacker(*node));
        let terms = TaskTerms {
            plan,
            buttons,
            hint: step.hint.clone(),
            learner,
            goals: goals.len(),
            payer,
            attacks: step.attacks.unwrap_or(false),
            coins: step.coins.map(|Coins(coins)| coins.to_decimal_string8()),
        };
        Ok(Some(Task { goals, terms }))
    }

    fn one_or_more(
        &self,
        tables: Option<&OneOrList<ConditionTable>>,
        cursor: Cursor<'_>,
    ) -> Parsed<Vec<Condition>> {
        match tables {
            None => Ok(Vec::new()),
            Some(OneOrList::One(table)) => Ok(vec![self.condition(table, cursor)?]),
            Some(OneOrList::List(tables)) => self.conditions(tables, cursor),
        }
    }

    /// The sender of the earlier payment that has this label.
    fn sender(&self, label: &str, cursor: Cursor<'_>) -> Parsed<usize> {
        self.labels.get(label).copied().ok_or_else(|| {
            cursor.invalid(format!("no earlier payment has the label {}", quoted(label)))
        })
    }

    /// Returns the number of a node, which must be running.
    fn running(&self, node: &NodeRef, cursor: Cursor<'_>) -> Parsed<usize> {
        let node = self.names().node(node, cursor)?;
        if self.down.contains(&node) {
            return Err(cursor.invalid(format!("an earlier step has stopped node {node}")));
        }
        Ok(node)
    }

    /// Rejects an action that cannot work after the earlier steps, and records what it changes.
    /// Replaces the shares of groups with those of their nodes.
    fn apply(&mut self, action: &mut Action, step: Cursor<'_>) -> Parsed<()> {
        let tag = step.at(step::TAG);
        let failed = |key| move |error: LabError| step.get(key).unwrap_or(tag).invalid(error);
        match action {
            Action::Cut { groups, .. } => {
                // Without groups, the sides of a cut depend on which nodes are running then. The
                // dry run cuts off node 1 instead.
                let stand_in = [vec![NodeRef::from(1)]];
                let groups = if groups.is_empty() { &stand_in[..] } else { &groups[..] };
                self.desired.cut(groups).map_err(failed("groups"))?;
            }
            Action::Link(change) => {
                check_link_values(change.settings(), step, self.backend)?;
                let change = self.names().link(change, step)?;
                self.desired.change_link(&change).map_err(failed("b"))?;
            }
            Action::Traffic { rate } => {
                check_traffic(rate.0, self.backend).map_err(failed("rate"))?
            }
            Action::Shares { shares } => {
                let fractions = self.desired.fractions(shares).map_err(failed("shares"))?;
                if fractions.len() != shares.len() {
                    self.split_shares += fractions.len();
                    if self.split_shares > MAX_SPLIT_SHARES {
                        return Err(tag.invalid(format!(
                            "the steps can set at most {MAX_SPLIT_SHARES} shares of nodes in all; \
                             use fewer steps or fewer nodes"
                        )));
                    }
                    *shares = fractions.iter().map(|share| Percent(share * 100.0)).collect();
                }
            }
            Action::HashRate { factor, node } => {
                self.desired.scale_hash_rate(factor.0, node.as_ref()).map_err(failed("factor"))?;
            }
            Action::Mine { node, count, .. } => {
                self.check_mined_count(count.get(), step.at("count"))?;
                self.running(node, step.at("node"))?;
            }
            Action::Fund { node } => {
                self.running(node, step.at("node"))?;
            }
            Action::Pay(payment) => self.pay(payment, step)?,
            Action::Inspect { payment } => {
                self.sender(payment, step.at("payment"))?;
            }
            Action::Tamper { payment, via, .. } => {
                self.sender(payment, step.at("payment"))?;
                self.running(via, step.at("via"))?;
            }
            Action::Add {} => {
                if self.names().check_linked(1).is_err() {
                    return Err(tag.invalid(
                        "a new node is linked to node 1, so list the node with the strategy later",
                    ));
                }
                self.desired.add_node(None).map_err(failed(step::TAG))?;
            }
            Action::Start { node } => {
                let cursor = step.at("node");
                let node = self.names().node(node, cursor)?;
                if !self.down.remove(&node) {
                    return Err(cursor.invalid(format!("node {node} is running already")));
                }
            }
            Action::Stop { node } | Action::Kill { node } => {
                let cursor = step.at("node");
                let node = self.running(node, cursor)?;
                if self.names().is_attacker(node) {
                    return Err(cursor.invalid("a node with a strategy cannot be stopped"));
                }
                self.down.insert(node);
            }
            // Reading the step has checked the action's values, and that its nodes exist.
            _ => {}
        }
        Ok(())
    }

    fn check_mined_count(&self, count: u32, cursor: Cursor<'_>) -> Parsed<()> {
        if count > MAX_MINED {
            return Err(cursor.expected(format!("a whole number from 1 to {MAX_MINED}")));
        }
        if count > MAX_MINED_WITH_RETARGETING && self.retargeting == Retargeting::Quarry {
            return Err(cursor.expected(format!(
                "at most {MAX_MINED_WITH_RETARGETING}, because each of these blocks \
                 raises the difficulty"
            )));
        }
        Ok(())
    }

    /// Checks a `pay` action, and records its label for later steps.
    fn pay(&mut self, payment: &Payment, step: Cursor<'_>) -> Parsed<()> {
        let from = self.running(&payment.from, step.at("from"))?;
        if let Some(label) = &payment.double_spend {
            let cursor = step.at("double_spend");
            let sender = self.sender(label, cursor)?;
            if sender != from {
                let reason = format!("only node {sender} can spend those coins again");
                return Err(cursor.invalid(reason));
            }
        }
        if let Some(label) = &payment.label {
            let cursor = step.at("label");
            check_label(label).map_err(|error| cursor.invalid(error))?;
            if self.labels.insert(label.clone(), from).is_some() {
                return Err(
                    cursor.invalid(format!("an earlier payment has the label {}", quoted(label)))
                );
            }
        }
        self.running(&payment.to, step.at("to"))?;
        if let Some(via) = &payment.via {
            self.running(via, step.at("via"))?;
        }
        Ok(())
    }

    /// Rejects a metric that this scenario cannot measure.
    fn check_metric(&self, metric: Metric, cursor: Cursor<'_>) -> Parsed<()> {
        let has_race = self.attackers.iter().any(|role| role.kind.is_race());
        match metric {
            Metric::Trials | Metric::SuccessRate if !has_race => {
                Err(cursor.invalid("no node has strategy = \"race\""))
            }
            Metric::Balance if self.desired.names.len() > MAX_LISTED_NODES => {
                let reason = format!("balances are followed for at most {MAX_LISTED_NODES} nodes");
                Err(cursor.invalid(reason))
            }
            _ => Ok(()),
        }
    }

    fn conditions(&self, tables: &[ConditionTable], list: Cursor<'_>) -> Parsed<Vec<Condition>> {
        tables
            .iter()
            .zip(list.items())
            .map(|(table, cursor)| self.condition(table, cursor))
            .collect()
    }

    fn condition(&self, table: &ConditionTable, cursor: Cursor<'_>) -> Parsed<Condition> {
        let metric = table.metric;
        self.check_metric(metric, cursor.at("metric"))?;
        for (key, need) in [
            ("node", metric.needs_node()),
            ("peer", metric.needs_peer()),
            ("payment", metric.needs_payment()),
        ] {
            match (need, cursor.get(key)) {
                (Need::Always, None) => return Err(cursor.missing(key)),
                (Need::Never, Some(given)) => {
                    return Err(given.invalid(format!("{metric} takes no {key}")));
                }
                _ => {}
            }
        }
        let (min, max) = bounds(table, cursor)?;
        let node = self.named_node(table.node.as_ref(), cursor.at("node"))?;
        let peer = self.named_node(table.peer.as_ref(), cursor.at("peer"))?;
        if let Some(label) = &table.payment {
            self.sender(label, cursor.at("payment"))?;
        }
        Ok(Condition { metric, node, peer, payment: table.payment.clone(), min, max })
    }

    fn named_node(&self, node: Option<&NodeRef>, cursor: Cursor<'_>) -> Parsed<Option<NamedNode>> {
        let Some(node) = node else {
            return Ok(None);
        };
        let number = self.names().node(node, cursor)?;
        Ok(Some(NamedNode { number, name: self.desired.names[number - 1].clone() }))
    }
}

/// Rejects a key of a step that has no meaning without another.
fn check_dependent_keys(step: Cursor<'_>) -> Parsed<()> {
    for (key, needed) in [
        ("hint", "task"),
        ("goals", "task"),
        ("buttons", "task"),
        ("learner", "task"),
        ("coins", "learner"),
        ("attacks", "learner"),
        ("choices", "question"),
        ("answer", "question"),
    ] {
        if let Some(given) = step.get(key)
            && step.get(needed).is_none()
        {
            return Err(given.invalid(format!("only a step with a `{needed}` can have this")));
        }
    }
    Ok(())
}

fn question(step: &StepTable, cursor: Cursor<'_>) -> Parsed<Option<Question>> {
    let Some(text) = step.question.clone() else {
        return Ok(None);
    };
    if step.task.is_some() {
        let reason = "a task cannot have one; ask it in a step of its own";
        return Err(cursor.at("question").invalid(reason));
    }
    let choices = step.choices.clone().ok_or_else(|| cursor.missing("choices"))?;
    let different: BTreeSet<_> = choices.iter().map(|choice| choice.trim()).collect();
    if !(2..=MAX_CHOICES).contains(&choices.len())
        || different.len() < choices.len()
        || different.contains("")
    {
        let reason = format!("it needs 2 to {MAX_CHOICES} different texts");
        return Err(cursor.at("choices").invalid(reason));
    }
    let answer = step.answer.map(|Whole(number)| number as usize);
    if answer.is_some_and(|answer| answer > choices.len()) {
        let range = format!("the number of a choice, from 1 to {}", choices.len());
        return Err(cursor.at("answer").expected(range));
    }
    Ok(Some(Question { text, choices, answer }))
}

/// The least and the greatest value of a condition, in the unit of its metric.
fn bounds(table: &ConditionTable, cursor: Cursor<'_>) -> Parsed<(Option<f64>, Option<f64>)> {
    let convert = |bound: &Quantity| match table.metric {
        Metric::MeanInterval | Metric::MedianDelay => {
            bound.duration().map(|time| time.as_secs_f64())
        }
        Metric::StaleRate | Metric::Share | Metric::Revenue | Metric::SuccessRate => {
            bound.fraction()
        }
        Metric::Difficulty
        | Metric::Balance
        | Metric::Paid
        | Metric::PaidConfirmed
        | Metric::Reversed => bound.number(),
        _ => bound.whole::<u32, _>(0, u32::MAX.into()).map(f64::from),
    };
    let read = |bound: &Option<Quantity>, key| {
        let bound = bound.as_ref().map(convert).transpose();
        bound.map_err(|error: ReadError| error.at(cursor.at(key)))
    };
    let min = read(&table.min, "min")?;
    let max = read(&table.max, "max")?;
    let equals = read(&table.equals, "equals")?;
    match (min, max, equals) {
        (None, None, Some(exact)) => Ok((Some(exact), Some(exact))),
        (None, None, None) | (_, _, Some(_)) => {
            Err(cursor.problem("give `min`, `max` or both, or else `equals`"))
        }
        (Some(min), Some(max), _) if min > max => {
            Err(cursor.at("max").invalid("it is less than `min`"))
        }
        (min, max, None) => Ok((min, max)),
    }
}
