//! Validates the strategies: those of the `[[node]]` tables, and the programs of `--strategy`.
//!
//! A node that has a mining strategy is an attacker, and all others are honest. `gamma` is the
//! fraction of the honest hash rate that mines on an attacker's block in a tie.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::cursor::{Cursor, Parsed, Problem};
use super::nodes::{Described, Nodes, table_of};
use super::tables::{NodeTable, RuleTable, StrategyName};
use super::values::{Bounds, Whole};
use crate::model::config::LabNodeConfig;
use crate::model::names::NodeNames;
use crate::model::values::NodeRef;
use crate::scenario::attacker::Role;
use crate::scenario::strategy::rules::{self, ANY, Rule, TableError};
use crate::scenario::strategy::{Kind, Program};

/// The node, or group, and the program of one `--strategy`.
pub type GivenProgram = (NodeRef, Arc<dyn Program>);

/// A `Problem` has this offset, which no file reaches, if it is about a `--strategy` flag.
pub(super) const PROGRAM_OFFSET: usize = usize::MAX;
pub(super) const NO_LINKS: &str =
    "a node with a strategy has no links, unless it has `linked = true` in the simulator";
/// By default, a double-spend attempt is abandoned when the attacker is this many blocks behind.
const DEFAULT_RACE_GIVE_UP: u32 = 10;
/// By default, a trail-stubborn miner gives up when it is this many blocks behind. This is the
/// variant of Nayak et al., "Stubborn mining" (2016), that goes on when it is one block behind.
const DEFAULT_TRAIL_GIVE_UP: u32 = 2;
/// Maximum rules of one table, which are tried in turn at every event.
const MAX_RULES: usize = 500;
/// Maximum of the attackers times the nodes. Each attacker keeps 24 bytes about each node.
const MAX_CONTACTS: usize = 10_000_000;

/// Returns the attackers in the order of their nodes.
pub(super) fn validate(
    nodes: &Nodes<'_>,
    programs: &[GivenProgram],
    gamma: Option<f64>,
) -> Parsed<Vec<Role>> {
    let kinds = kinds(nodes, programs, gamma)?;
    let node_count = nodes.configs.len();
    let has_share = |node: usize| nodes.configs[node - 1].share > 0.0;
    let honest: Arc<[usize]> = (1..=node_count).filter(|node| !kinds.contains_key(node)).collect();
    let is_opposed = honest.iter().any(|node| has_share(*node));

    let mut roles = Vec::new();
    for (&node, kind) in &kinds {
        let described = table_of(&nodes.tables, node);
        if !has_share(node) || !is_opposed {
            let reason = "the attacker and the honest nodes both need some of the hash rate";
            return Err(problem(described, "share", reason));
        }
        if (roles.len() + 1) * node_count > MAX_CONTACTS {
            let reason = format!("at most {} of so many nodes can have a strategy", roles.len());
            return Err(problem(described, "count", &reason));
        }

        let is_linked = described.is_some_and(Described::is_linked);
        let peers = if let Some(Described { table, cursor, .. }) = described
            && let Some(listed) = &table.peers
        {
            if is_linked {
                return Err(problem(
                    described,
                    "peers",
                    "the links of this attacker give its peers",
                ));
            }
            peers(listed, cursor.at("peers"), &nodes.names, &kinds)?
        } else {
            Arc::clone(&honest)
        };
        roles.push(Role { node, kind: kind.clone(), peers, is_linked });
    }
    Ok(roles)
}

/// Reports a problem with an attacker at `key` or at `strategy` in its table, or else at `--strategy`.
fn problem(described: Option<&Described<'_>>, key: &str, message: &str) -> Problem {
    let entry =
        described.and_then(|Described { cursor, .. }| cursor.get(key).or(cursor.get("strategy")));
    match entry {
        Some(entry) => entry.invalid(message),
        None => Problem::new(PROGRAM_OFFSET, message),
    }
}

/// Returns the strategy of each attacker. A program takes precedence over the node's table.
fn kinds(
    nodes: &Nodes<'_>,
    programs: &[GivenProgram],
    gamma: Option<f64>,
) -> Parsed<BTreeMap<usize, Kind>> {
    let mut kinds = given_programs(programs, &nodes.names)?;
    for Described { table, cursor, nodes: members } in &nodes.tables {
        let without_program: Vec<_> =
            members.clone().filter(|node| !kinds.contains_key(node)).collect();
        if let Some(&first) = without_program.first()
            && let Some(kind) = kind(table, *cursor, &nodes.configs[first - 1], gamma)?
        {
            kinds.extend(without_program.into_iter().map(|node| (node, kind.clone())));
        }
    }
    Ok(kinds)
}

fn given_programs(programs: &[GivenProgram], names: &NodeNames) -> Parsed<BTreeMap<usize, Kind>> {
    let mut kinds = BTreeMap::new();
    for (nodes, program) in programs {
        let nodes = names.nodes(nodes).map_err(|error| Problem::new(PROGRAM_OFFSET, error))?;
        for node in nodes {
            if kinds.insert(node, Kind::External(Arc::clone(program))).is_some() {
                let message = format!("node {node} ({}) is given two programs", names[node - 1]);
                return Err(Problem::new(PROGRAM_OFFSET, message));
            }
        }
    }
    Ok(kinds)
}

/// Expands an attacker's `peers`, which can name groups and ranges, to distinct node numbers.
fn peers(
    peers: &[NodeRef],
    list: Cursor<'_>,
    names: &NodeNames,
    attackers: &BTreeMap<usize, Kind>,
) -> Parsed<Arc<[usize]>> {
    if peers.is_empty() {
        return Err(list.invalid("the attacker needs at least one peer"));
    }
    let mut numbers = Vec::new();
    let mut is_listed = vec![false; names.len() + 1];
    for (peer, cursor) in peers.iter().zip(list.items()) {
        let nodes = names.nodes(peer).map_err(|error| cursor.invalid(error))?;
        if attackers.range(nodes.clone()).next().is_some() {
            return Err(cursor.invalid(
                "a node with a strategy has no links to other such nodes; list honest peers",
            ));
        }
        for node in nodes {
            if !is_listed[node] {
                is_listed[node] = true;
                numbers.push(node);
            }
        }
    }
    Ok(numbers.into())
}

/// The strategy of a table's nodes, or `None` if they are honest. `node` is one of them.
fn kind(
    table: &NodeTable,
    cursor: Cursor<'_>,
    node: &LabNodeConfig,
    gamma: Option<f64>,
) -> Parsed<Option<Kind>> {
    let reject = |keys: &[&str], needs: &str| match keys.iter().find_map(|key| cursor.get(key)) {
        Some(entry) => Err(entry.key_problem(format!("`{}` needs {needs}", entry.key))),
        None => Ok(()),
    };
    let give_up = |default| table.give_up.map_or(default, |Whole(depth)| depth);
    let kind = match table.strategy.unwrap_or(StrategyName::Honest) {
        StrategyName::Honest => {
            reject(&["peers", "confirmations", "give_up", "rules"], "a `strategy`")?;
            return Ok(None);
        }
        StrategyName::Race => {
            let Whole(confirmations) =
                table.confirmations.ok_or_else(|| cursor.missing("confirmations"))?;
            Kind::Race { confirmations, give_up: give_up(DEFAULT_RACE_GIVE_UP) }
        }
        StrategyName::Selfish => Kind::Selfish,
        StrategyName::LeadStubborn => Kind::LeadStubborn,
        StrategyName::EqualForkStubborn => Kind::EqualForkStubborn,
        StrategyName::TrailStubborn => {
            Kind::TrailStubborn { give_up: give_up(DEFAULT_TRAIL_GIVE_UP) }
        }
        StrategyName::Optimal if node.share >= 0.5 => {
            let reason = "\"optimal\" needs less than half of the hash rate; with more, the best \
                          strategy is never to adopt";
            return Err(cursor.get("share").unwrap_or(cursor.at("strategy")).invalid(reason));
        }
        StrategyName::Optimal => Kind::Optimal { share: node.share, gamma: gamma.unwrap_or(0.0) },
        StrategyName::Rules => {
            let rules = table.rules.as_ref().ok_or_else(|| cursor.missing("rules"))?;
            Kind::Rules(rule_table(rules, cursor.at("rules"))?)
        }
        StrategyName::External => {
            return Err(cursor.at("strategy").invalid(format!(
                "a file cannot name a program; add --strategy '{}=COMMAND'",
                node.name
            )));
        }
    };

    if !kind.is_race() {
        reject(&["confirmations"], "strategy = \"race\"")?;
    }
    if !matches!(kind, Kind::Race { .. } | Kind::TrailStubborn { .. }) {
        reject(&["give_up"], "strategy = \"race\" or \"trail-stubborn\"")?;
    }
    if !matches!(kind, Kind::Rules(_)) {
        reject(&["rules"], "strategy = \"rules\"")?;
    }
    Ok(Some(kind))
}

fn rule(table: &RuleTable) -> Rule {
    let range =
        |bounds: &Option<Bounds>| bounds.as_ref().map_or(ANY, |Bounds(range)| range.clone());
    Rule {
        event: table.event,
        private: range(&table.private),
        public: range(&table.public),
        lead: range(&table.lead),
        tie: table.tie,
        choice: table.r#do,
    }
}

/// Converts the `rules` of a node, and checks that they decide every situation.
fn rule_table(tables: &[RuleTable], list: Cursor<'_>) -> Parsed<Arc<[Rule]>> {
    if tables.len() > MAX_RULES {
        return Err(list.invalid(format!("a table has at most {MAX_RULES} rules")));
    }
    let table: Arc<[Rule]> = tables.iter().map(rule).collect();
    let items = list.items();
    rules::check(&table).map_err(|error| match error {
        TableError::NoRule(situation) => list.invalid(format!(
            "no rule applies when {situation}; add one, such as a last rule {{ do = \"wait\" }}"
        )),
        TableError::Impossible { index, situation, need } => {
            items[index].at("do").problem(format!(
                "rule {} also applies when {situation}, but \"{}\" needs {need}; add a condition, \
                 or an earlier rule for that case",
                index + 1,
                table[index].choice
            ))
        }
        TableError::Unused { index } => items[index].problem(format!(
            "rule {} never applies: its conditions cannot hold together, or earlier rules take all \
             its cases",
            index + 1
        )),
    })?;
    Ok(table)
}
