//! Validates the strategies: those of the `[[node]]` tables, and the programs of `--strategy`.

use std::collections::BTreeMap;
use std::mem;
use std::sync::Arc;

use super::cursor::{Cursor, Parsed, Problem};
use super::nodes::Described;
use super::tables::{NodeTable, RuleTable, StrategyName};
use crate::model::config::LabNodeConfig;
use crate::model::names::NodeNames;
use crate::model::values::NodeRef;
use crate::scenario::attacker::Role;
use crate::scenario::strategy::rules::{self, ANY, Fault, Rule};
use crate::scenario::strategy::{Kind, Program};

/// The node, or group, and the program of one `--strategy`.
pub type GivenProgram = (NodeRef, Arc<dyn Program>);

/// The offset of a problem with such a flag.
pub(super) const PROGRAM_OFFSET: usize = usize::MAX;
pub(super) const NO_LINKS: &str =
    "a node with a strategy has no links, unless it has `linked = true` in the simulator";
const DEFAULT_RACE_GIVE_UP: u32 = 10;
/// The trail-stubborn miner of Nayak et al. that goes on when it is one block behind.
const DEFAULT_TRAIL_GIVE_UP: u32 = 2;
/// Maximum rules of one table, which are tried in turn at every event.
const MAX_RULES: usize = 500;
/// Maximum of the attackers times the nodes. Each attacker keeps 24 bytes about each node.
const MAX_CONTACTS: usize = 10_000_000;

/// Returns the attackers in the order of their nodes.
pub(super) fn validate(
    tables: &[Described<'_>],
    nodes: &[LabNodeConfig],
    names: &NodeNames,
    programs: &[GivenProgram],
    gamma: Option<f64>,
) -> Parsed<Vec<Role>> {
    let mut kinds = given_programs(programs, names)?;
    let problem = |node: usize, key, message: &str| {
        let described = tables.iter().find(|table| table.nodes.contains(&node));
        let cursor = described.map(|table| table.cursor);
        match cursor.and_then(|table| table.get(key).or(table.get("strategy"))) {
            Some(cursor) => cursor.invalid(message),
            None => Problem::new(PROGRAM_OFFSET, message),
        }
    };
    for described in tables {
        let open = Vec::from_iter(described.nodes.clone().filter(|node| !kinds.contains_key(node)));
        if let Some(&first) = open.first()
            && let Some(kind) = kind(described.table, described.cursor, &nodes[first - 1], gamma)?
        {
            kinds.extend(open.into_iter().map(|node| (node, kind.clone())));
        }
    }
    let honest = (1..=nodes.len()).filter(|node| !kinds.contains_key(node));
    let honest: Arc<[usize]> = honest.collect();
    let is_opposed = honest.iter().any(|node| nodes[node - 1].share > 0.0);
    let mut roles = Vec::new();
    for (&node, kind) in &kinds {
        if nodes[node - 1].share <= 0.0 || !is_opposed {
            let reason = "the attacker and the honest nodes both need some of the hash rate";
            return Err(problem(node, "share", reason));
        } else if (roles.len() + 1) * nodes.len() > MAX_CONTACTS {
            let most = format!("at most {} of so many nodes can have a strategy", roles.len());
            return Err(problem(node, "count", &most));
        }
        let described = tables.iter().find(|table| table.nodes.contains(&node));
        let listed = described.and_then(|table| Some((table.table.peers.as_ref()?, table.cursor)));
        let is_linked = described.is_some_and(|table| table.table.linked == Some(true));
        let peers = match listed {
            Some(_) if is_linked => {
                return Err(problem(node, "peers", "the links of this attacker give its peers"));
            }
            Some((list, table)) => peers(list, table.at("peers"), names, &kinds)?,
            None => Arc::clone(&honest),
        };
        let kind = kind.clone();
        roles.push(Role { node, kind, peers, is_linked });
    }
    Ok(roles)
}

fn given_programs(programs: &[GivenProgram], names: &NodeNames) -> Parsed<BTreeMap<usize, Kind>> {
    let mut kinds = BTreeMap::new();
    for (nodes, program) in programs {
        let nodes = names.nodes(nodes);
        for node in nodes.map_err(|error| Problem::new(PROGRAM_OFFSET, error))? {
            if kinds.insert(node, Kind::External(Arc::clone(program))).is_some() {
                let message = format!("node {node} ({}) is given two programs", names[node - 1]);
                return Err(Problem::new(PROGRAM_OFFSET, message));
            }
        }
    }
    Ok(kinds)
}

/// Returns each node of a list that can also have groups and ranges, once.
fn peers(
    peers: &[NodeRef],
    list: Cursor<'_>,
    names: &NodeNames,
    attackers: &BTreeMap<usize, Kind>,
) -> Parsed<Arc<[usize]>> {
    if peers.is_empty() {
        return Err(list.invalid("the attacker needs at least one peer"));
    }
    let (mut numbers, mut is_listed) = (Vec::new(), vec![false; names.len() + 1]);
    for (peer, cursor) in peers.iter().zip(list.items()) {
        let nodes = names.nodes(peer).map_err(|error| cursor.invalid(error))?;
        if attackers.range(nodes.clone()).next().is_some() {
            return Err(cursor.invalid(
                "a node with a strategy has no links to other such nodes; list honest peers",
            ));
        }
        numbers.extend(nodes.filter(|node| !mem::replace(&mut is_listed[*node], true)));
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
    let give_up = |default| table.give_up.map_or(default, |depth| depth.0);
    let kind = match table.strategy.unwrap_or(StrategyName::Honest) {
        StrategyName::Honest => {
            reject(&["peers", "confirmations", "give_up", "rules"], "a `strategy`")?;
            return Ok(None);
        }
        StrategyName::Race => Kind::Race {
            confirmations: (table.confirmations.map(|depth| depth.0))
                .ok_or_else(|| cursor.missing("confirmations"))?,
            give_up: give_up(DEFAULT_RACE_GIVE_UP),
        },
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

fn rule_table(tables: &[RuleTable], list: Cursor<'_>) -> Parsed<Arc<[Rule]>> {
    if tables.len() > MAX_RULES {
        return Err(list.invalid(format!("a table has at most {MAX_RULES} rules")));
    }
    let rule = |table: &RuleTable| {
        let [private, public, lead] = [&table.private, &table.public, &table.lead]
            .map(|bounds| bounds.as_ref().map_or(ANY, |bounds| bounds.0.clone()));
        Rule { event: table.event, private, public, lead, tie: table.tie, choice: table.r#do }
    };
    let (table, items): (Arc<[Rule]>, _) = (tables.iter().map(rule).collect(), list.items());
    rules::check(&table).map_err(|fault| match fault {
        Fault::NoRule(now) => list.invalid(format!(
            "no rule applies when {now}; add one, such as a last rule {{ do = \"wait\" }}"
        )),
        Fault::Impossible(index, now, need) => items[index].at("do").problem(format!(
            "rule {} also applies when {now}, but \"{}\" needs {need}; add a condition, or an \
             earlier rule for that case",
            index + 1,
            table[index].choice
        )),
        Fault::Unused(index) => items[index].problem(format!(
            "rule {} never applies: its conditions cannot hold together, or earlier rules take all \
             its cases",
            index + 1
        )),
    })?;
    Ok(table)
}
