//! Puts actions and conditions into the sentences that a lesson shows.

use super::condition::{Condition, Metric};
use super::observations::Observations;
use crate::model::action::Action;

/// Says what an action does, after "The lesson is".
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
    let node = condition.node.as_ref().map(|(_, name)| name.as_str());
    let with = |word: &str| node.map_or_else(String::new, |node| format!(" {word} {node}"));
    let payment = condition.payment.as_deref().unwrap_or_default();
    let to_peer = (condition.peer.as_ref()).map_or_else(String::new, |(_, to)| format!(" to {to}"));
    match condition.metric {
        Metric::Height => format!("the height{}", with("of")),
        Metric::Blocks => format!("the number of blocks found{}", with("by")),
        Metric::StaleBlocks => "the number of stale blocks".to_owned(),
        Metric::StaleRate => "the stale rate".to_owned(),
        Metric::MeanInterval => "the mean block interval in seconds".to_owned(),
        Metric::MedianDelay => "the median delay in seconds".to_owned(),
        Metric::Share => format!("the share of the blocks found{}", with("by")),
        Metric::Revenue => format!("the share of the best chain mined{}", with("by")),
        Metric::Reorgs => format!("the number of reorgs{}", with("at")),
        Metric::DeepestReorg => format!("the depth of the deepest reorg{}", with("at")),
        Metric::Tips => "the number of different tips".to_owned(),
        Metric::ForkDepth => "the length of the losing branch".to_owned(),
        Metric::BranchBlocks => format!("the number of unshared blocks found{}", with("by")),
        Metric::Confirmations => {
            format!("the number of confirmations of the payment '{payment}'{}", with("at"))
        }
        Metric::Seen => format!("the number of nodes that have seen the payment '{payment}'"),
        Metric::Trials => "the number of trials".to_owned(),
        Metric::SuccessRate => "the attacker's success rate".to_owned(),
        Metric::Difficulty => "the difficulty".to_owned(),
        Metric::Balance => format!("the balance{}", with("of")),
        Metric::Paid => format!("the amount paid{}{to_peer}", with("by")),
        Metric::PaidConfirmed => format!("the confirmed amount paid{}{to_peer}", with("by")),
        Metric::Reversed => format!("the reversed amount paid{}{to_peer}", with("by")),
        Metric::Rejections => "the number of rejected copies".to_owned(),
        Metric::Peers => format!("the number of peers{}", with("of")),
        Metric::Reachable => format!("the number of nodes in the network{}", with("of")),
    }
}

/// States a condition that can only be met or not met, for the value 1 or else 0.
fn statement(condition: &Condition, is_one: bool) -> Option<String> {
    let (_, node) = condition.node.as_ref()?;
    match (condition.metric, &condition.peer, &condition.payment) {
        (Metric::Reachable, Some((_, peer)), _) => {
            let verb = if is_one { "can" } else { "cannot" };
            Some(format!("{node} {verb} reach {peer}"))
        }
        // A running node always reaches itself.
        (Metric::Reachable, None, _) if (condition.min, condition.max) == (Some(1.0), None) => {
            let verb = if is_one { "is" } else { "is not" };
            Some(format!("{node} {verb} running"))
        }
        (Metric::Seen, _, Some(payment)) => {
            let verb = if is_one { "has" } else { "has not" };
            Some(format!("{node} {verb} seen the payment '{payment}'"))
        }
        _ => None,
    }
}

/// States a condition as a clause.
pub(super) fn wanted(condition: &Condition) -> String {
    let bound = match (condition.min, condition.max) {
        (Some(min), Some(max)) if min == max => min.to_string(),
        (Some(min), Some(max)) => format!("from {min} to {max}"),
        (Some(min), None) => format!("at least {min}"),
        (None, max) => format!("at most {}", max.unwrap_or(f64::INFINITY)),
    };
    statement(condition, condition.min > Some(0.0))
        .unwrap_or_else(|| format!("{} is {bound}", subject(condition)))
}

/// States what a condition measures now, as a sentence.
pub(super) fn actual(condition: &Condition, seen: &Observations) -> String {
    let down = (condition.node.iter().chain(&condition.peer))
        .find(|(number, _)| !seen.tips.is_up(*number));
    if let Some((_, name)) = down {
        return format!("But {name} is not running.");
    }
    let Some(value) = condition.measure(seen) else {
        return "There is nothing to measure yet.".to_owned();
    };
    match statement(condition, value > 0.0) {
        Some(statement) => format!("In fact, {statement}."),
        None => format!("It is {}.", (value * 1e3).round() / 1e3),
    }
}
