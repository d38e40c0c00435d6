//! Which actions a student may send. Everything that is not listed here is the teacher's.

use quarry_sim::model::action::{Action, Payment};
use quarry_sim::model::values::NodeRef;

use super::rejection::{Reason, Rejection};
use crate::nodes::Presence;

/// An action that a student may send for the student's own node.
#[derive(Debug, PartialEq)]
pub(super) enum Permitted<'a> {
    Pay(&'a Payment),
    SetPresence(Presence),
}

/// Fails unless the student who has `student_node` may send `action`.
///
/// A student may pay from the own node. Attacks also need `allows_attacks`: leaving or rejoining
/// the network, handing a payment directly to its recipient, and a double spend that is not just a
/// fee bump. `resolve` gives the number of a node that exists.
pub(super) fn check<'a>(
    action: &'a Action,
    student_node: Option<usize>,
    allows_attacks: bool,
    is_fee_bump: impl Fn(&Payment) -> bool,
    resolve: impl Fn(&NodeRef) -> Option<usize>,
) -> Result<Permitted<'a>, Rejection> {
    let forbidden = |message: &str| Err(Reason::Forbidden.because(message));
    let is_own = |node: &NodeRef| student_node.is_some() && resolve(node) == student_node;

    let (node, permitted) = match action {
        Action::Leave { node } => (node, Permitted::SetPresence(Presence::Away)),
        Action::Return { node } => (node, Permitted::SetPresence(Presence::Connected)),
        Action::Pay(payment) if payment.label.is_some() => {
            return forbidden("Only the teacher can label a payment.");
        }
        Action::Pay(payment) => {
            if let Some(via) = &payment.via
                && !is_own(via)
                && resolve(via) != resolve(&payment.to)
            {
                return forbidden("You can hand a payment only to its recipient.");
            }
            (&payment.from, Permitted::Pay(payment))
        }
        _ => return forbidden("Only the teacher can do that."),
    };
    let is_attack = match permitted {
        Permitted::SetPresence(_) => true,
        Permitted::Pay(payment) => {
            let bypasses_own_node = payment.via.as_ref().is_some_and(|via| !is_own(via));
            bypasses_own_node || (payment.double_spend.is_some() && !is_fee_bump(payment))
        }
    };

    if !is_own(node) {
        return forbidden("You can control only your own node.");
    }
    if is_attack && !allows_attacks {
        return forbidden("The teacher has not allowed attacks.");
    }
    Ok(permitted)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn student_controls_one_node_and_attacks_only_when_allowed() {
        let pay = |more: serde_json::Value| {
            let mut action = json!({ "action": "pay", "from": 4, "to": 5, "amount": 1 });
            let keys = more.as_object().unwrap().clone();
            action.as_object_mut().unwrap().extend(keys);
            action
        };
        // Whether it is permitted without attacks, and with them.
        for (action, expected) in [
            (pay(json!({})), [true, true]),
            (pay(json!({ "fee": 0.1, "via": 4 })), [true, true]),
            (pay(json!({ "via": 5 })), [false, true]),
            (pay(json!({ "double_spend": "x" })), [false, true]),
            (json!({ "action": "leave", "node": 4 }), [false, true]),
            (json!({ "action": "return", "node": 4 }), [false, true]),
            (pay(json!({ "via": 6 })), [false, false]),
            (pay(json!({ "from": 5, "to": 4 })), [false, false]),
            (pay(json!({ "from": "nobody" })), [false, false]),
            (pay(json!({ "label": "welcome" })), [false, false]),
            (json!({ "action": "leave", "node": 5 }), [false, false]),
            (json!({ "action": "mine", "node": 4 }), [false, false]),
            (json!({ "action": "reorg", "node": 4 }), [false, false]),
        ] {
            let parsed: Action = serde_json::from_value(action.clone()).unwrap();
            let resolve = |node: &NodeRef| node.0.parse().ok();
            let found = [false, true]
                .map(|attacks| check(&parsed, Some(4), attacks, |_| false, resolve).is_ok());
            assert_eq!(found, expected, "{action}");
            assert!(check(&parsed, None, true, |_| true, resolve).is_err(), "{action}");
        }
    }
}
