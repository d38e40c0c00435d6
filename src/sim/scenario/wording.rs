//! Puts actions and conditions into the sentences that a lesson shows.

use super::condition::{Condition, Metric};
use super::observations::Observations;
use crate::model::action::Action;

/// Says what an action does, in words that complete the sentence "The lesson is …".
pub(super) const fn doing(action: &Action) -> &'static str {
    match action {
        Action::Cut { .. } => "splitting the network",
        Action::Heal { .. } => {
            "healing the network, and waits for the nodes to exchange their blocks"
        }
        Action::Link(_) => "changing a link",
        Action::Mine { .. } | Action::Fund { .. } => "mining, and waits for the blocks to arrive",
        Action::Pay(_) | Action::Traffic { .. } => "making payments",
        Action::Inspect { .. } | Action::Tamper { .. } => "examining a payment",
        Action::Add {} | Action::Start { .. } => "starting a node, and waits for it to sync",
        Action::Stop { .. } | Action::Kill { .. } => "stopping a node",
        _ => "changing the nodes' settings",
    }
}

/// Names what a condition measures, as the subject of a sentence.
fn subject(condition: &Condition) -> String {
    let node = condition.node.as_ref().map(|node| node.name.as_str());
    let node_after = |word: &str| node.map_or_else(String::new, |node| format!(" {word} {node}"));
    let payment = condition.payment.as_deref().unwrap_or_default();
    let to_peer =
        condition.peer.as_ref().map_or_else(String::new, |peer| format!(" to {}", peer.name));
    match condition.metric {
        Metric::Height => format!("the height{}", node_after("of")),
        Metric::Blocks => format!("the number of blocks found{}", node_after("by")),
        Metric::StaleBlocks => "the number of stale blocks".to_owned(),
        Metric::StaleRate => "the stale rate".to_owned(),
        Metric::MeanInterval => "the mean block interval in seconds".to_owned(),
        Metric::MedianDelay => "the median delay in seconds".to_owned(),
        Metric::Share => format!("the share of the blocks found{}", node_after("by")),
        Metric::Revenue => format!("the share of the best chain mined{}", node_after("by")),
        Metric::Reorgs => format!("the number of reorgs{}", node_after("at")),
        Metric::DeepestReorg => format!("the depth of the deepest reorg{}", node_after("at")),
        Metric::Tips => "the number of different tips".to_owned(),
        Metric::ForkDepth => "the length of the losing branch".to_owned(),
        Metric::BranchBlocks => format!("the number of unshared blocks found{}", node_after("by")),
        Metric::Confirmations => {
            format!("the number of confirmations of the payment '{payment}'{}", node_after("at"))
        }
        Metric::Seen => format!("the number of nodes that have seen the payment '{payment}'"),
        Metric::Trials => "the number of trials".to_owned(),
        Metric::SuccessRate => "the attacker's success rate".to_owned(),
        Metric::Difficulty => "the difficulty".to_owned(),
        Metric::Balance => format!("the balance{}", node_after("of")),
        Metric::Paid => format!("the amount paid{}{to_peer}", node_after("by")),
        Metric::PaidConfirmed => format!("the confirmed amount paid{}{to_peer}", node_after("by")),
        Metric::Reversed => format!("the reversed amount paid{}{to_peer}", node_after("by")),
        Metric::Rejections => "the number of rejected copies".to_owned(),
        Metric::Peers => format!("the number of peers{}", node_after("of")),
        Metric::Reachable => format!("the number of nodes in the network{}", node_after("of")),
    }
}

/// States a yes-or-no condition, as true or as false. Returns `None` for any other condition.
fn statement(condition: &Condition, is_true: bool) -> Option<String> {
    let node = &condition.node.as_ref()?.name;
    match (condition.metric, &condition.peer, &condition.payment) {
        (Metric::Reachable, Some(peer), _) => {
            let verb = if is_true { "can" } else { "cannot" };
            Some(format!("{node} {verb} reach {}", peer.name))
        }
        // A running node always reaches itself.
        (Metric::Reachable, None, _) if condition.min == Some(1.0) && condition.max.is_none() => {
            let verb = if is_true { "is" } else { "is not" };
            Some(format!("{node} {verb} running"))
        }
        (Metric::Seen, _, Some(payment)) => {
            let verb = if is_true { "has" } else { "has not" };
            Some(format!("{node} {verb} seen the payment '{payment}'"))
        }
        _ => None,
    }
}

/// States what a condition requires, as a clause such as "the height is at least 5".
pub(super) fn wanted(condition: &Condition) -> String {
    let wants_true = condition.min.is_some_and(|min| min > 0.0);
    if let Some(statement) = statement(condition, wants_true) {
        return statement;
    }
    let bound = match (condition.min, condition.max) {
        (Some(min), Some(max)) if min == max => min.to_string(),
        (Some(min), Some(max)) => format!("from {min} to {max}"),
        (Some(min), None) => format!("at least {min}"),
        (None, max) => format!("at most {}", max.unwrap_or(f64::INFINITY)),
    };
    format!("{} is {bound}", subject(condition))
}

/// States what a condition measures now, as a sentence such as "It is 3."
pub(super) fn actual(condition: &Condition, seen: &Observations) -> String {
    if let Some(stopped) = condition.nodes().find(|node| !seen.tips.is_up(node.number)) {
        return format!("But {} is not running.", stopped.name);
    }
    let Some(value) = condition.measure(seen) else {
        return "There is nothing to measure yet.".to_owned();
    };
    match statement(condition, value > 0.0) {
        Some(statement) => format!("In fact, {statement}."),
        None => format!("It is {}.", (value * 1e3).round() / 1e3),
    }
}
