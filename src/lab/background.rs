//! The threads that run beside a lab until it stops.

use std::collections::BTreeSet;
use std::mem;
use std::time::{Duration, Instant};

use serde_json::json;

use super::controller::Controller;
use super::event::Level;
use super::links::for_each;
use super::model::Model;
use super::plan::format_groups;
use super::session::Session;
use super::traffic::Choices;
use super::{LabError, lock};
use crate::primitives::BlockHash;

/// Interval between checks of the nodes' controls and miners.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// Number of payments over which a shortfall of traffic is measured.
const WINDOW: u32 = 200;
/// A payment that is this late is skipped, so that a stall is not followed by a burst.
const MAX_LATENESS: Duration = Duration::from_secs(1);

/// Repeats controls that a node has missed, stops the dialling of nodes that have exited, and
/// reports miners that fall behind their rate.
pub(super) fn maintain(controller: &Controller) {
    let mut slow = BTreeSet::new();
    while controller.wait_until(CHECK_INTERVAL, |_| false).is_ok() {
        if let Err(error) = controller.send_controls() {
            tracing::debug!(%error, "cannot update a node's controls");
        }
        let if_slow = |session: &Session| {
            session.payout.as_ref()?;
            let status = session.call("getminingstatus", json!([])).ok()?;
            (status["keeps_rate"] == false).then_some(session.number)
        };
        let now: BTreeSet<_> = for_each(&controller.sessions(), if_slow)
            .into_iter()
            .flatten()
            .collect();
        if !now.is_subset(&slow) {
            let nodes = format_groups(&[now.iter().copied().collect()]);
            let text = format!(
                "miners cannot keep their hash rate, so shares and block times are off: nodes {nodes}"
            );
            controller.log().note(Level::Warning, text);
        }
        slow = now;
    }
}

/// Admits the nodes that an attached lab finds.
pub(super) fn find_nodes(controller: &Controller) {
    if let Some(finder) = controller.finder() {
        finder.watch(controller);
    }
}

/// Sends background payments at the current rate.
pub(super) fn send_traffic(controller: &Controller) {
    while send_at_one_rate(controller).is_ok() {}
}

/// Sends payments until the rate changes, and warns once if it falls short.
fn send_at_one_rate(controller: &Controller) -> Result<(), LabError> {
    let rate = controller.log().model(|model| model.traffic);
    let has_changed = |model: &Model| model.traffic != rate;
    if rate == 0.0 {
        return controller.wait_until(Duration::MAX, has_changed).map(drop);
    }
    let (mut due, mut tried, mut missed, mut has_warned) = (Instant::now(), 0, 0, false);
    loop {
        let choices = lock(&controller.traffic).draw(rate);
        due += choices.interval;
        if controller.wait_until(due.saturating_duration_since(Instant::now()), has_changed)? {
            return Ok(());
        }
        let is_sent = due.elapsed() < MAX_LATENESS && send_payment(controller, &choices);
        (tried, missed) = (tried + 1, missed + u32::from(!is_sent));
        if tried == WINDOW {
            if missed > WINDOW / 5 && !mem::replace(&mut has_warned, true) {
                let text = format!(
                    "traffic is below {rate} per second: {missed} of {tried} payments lacked a running node, confirmed coins or CPU time"
                );
                controller.log().note(Level::Warning, text);
            }
            (tried, missed) = (0, 0);
        }
    }
}

/// Sends one payment. Returns false if the traffic falls short by it.
fn send_payment(controller: &Controller, choices: &Choices) -> bool {
    if controller.is_lent() {
        return true;
    }
    let mut traffic = lock(&controller.traffic);
    let sender = choices.sender;
    let tip = controller
        .log()
        .model(|model| model.node(sender).map_or(BlockHash::ZERO, |node| node.tip));
    let session = controller
        .member(&sender.into())
        .and_then(|member| member.session());
    let sent = session.and_then(|session| traffic.pay(&session, tip, choices));
    sent.inspect_err(|error| tracing::debug!(%error, "a background payment failed"))
        .unwrap_or(false)
}
