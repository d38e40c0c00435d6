//! Says in sentences what happens at a node, and summarises bursts.

use std::mem::{Discriminant, discriminant};
use std::time::{Duration, Instant};

use crossterm::style::Stylize;
use itertools::Itertools;
use quarry_core::primitives::Amount;
use quarry_core::util::format::count;
use quarry_node::node::{Activity, ActivityWatch, Payment, PaymentKind, PaymentState, Reorg};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use crate::cli::term::screen::Screen;

/// Events are read this often, because unread blocks occupy memory.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// The least time between two outputs, which lets a burst accumulate.
const PAUSE: Duration = Duration::from_secs(2);
/// More activities of one topic in one output become a summary.
const MAX_LINES_PER_TOPIC: usize = 3;

/// Prints the node's activity until `stop` is cancelled.
pub(super) async fn print(screen: &Screen, mut watch: ActivityWatch, stop: &CancellationToken) {
    let (mut waiting, mut next_output) = (Vec::new(), Instant::now());
    while stop
        .run_until_cancelled(sleep(POLL_INTERVAL))
        .await
        .is_some()
    {
        waiting.extend(watch.poll(stop).await);
        if waiting.is_empty() || Instant::now() < next_output || stop.is_cancelled() {
            continue;
        }
        for (topic, line) in describe(&std::mem::take(&mut waiting)) {
            match topic {
                Topic::Reorg => {
                    screen.styled(&format!("{} {line}", " REORG ".black().on_yellow().bold()))
                }
                _ => screen.line(&line),
            }
        }
        next_output = Instant::now() + PAUSE;
    }
}

/// Logs the reorgs that take coins away, until `stop` is cancelled.
pub(super) async fn log_losses(mut watch: ActivityWatch, stop: &CancellationToken) {
    while let Some(reorg) = watch.next_reorg(stop).await {
        if !reorg.lost.is_empty() {
            tracing::warn!(target: "reorg", "{}", reorgs(&[&reorg]));
        }
    }
}

/// Activities of one topic can share a sentence.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum Topic {
    Peer(bool),
    Block,
    Payment(PaymentKind, Discriminant<PaymentState>),
    Reorg,
    Skipped,
}

fn topic(activity: &Activity) -> Topic {
    match activity {
        Activity::Peer { has_joined, .. } => Topic::Peer(*has_joined),
        Activity::Block { .. } => Topic::Block,
        Activity::Payment(payment, state) => Topic::Payment(payment.kind, discriminant(state)),
        Activity::Reorg(_) => Topic::Reorg,
        Activity::Skipped => Topic::Skipped,
    }
}

/// Returns the lines in the order of the activities. A summary stands in place of its last one.
fn describe(activities: &[Activity]) -> Vec<(Topic, String)> {
    let groups = activities
        .iter()
        .into_group_map_by(|activity| topic(activity));
    let line = |activity| {
        let topic = topic(activity);
        let group = &groups[&topic];
        if group.len() <= MAX_LINES_PER_TOPIC && topic != Topic::Skipped {
            return Some((topic, sentence(activity, &[activity])));
        }
        std::ptr::eq(*group.last()?, activity).then(|| (topic, sentence(activity, group)))
    };
    activities.iter().filter_map(line).collect()
}

/// Describes a `group` of one topic, which ends with `last`.
fn sentence(last: &Activity, group: &[&Activity]) -> String {
    let (mut amounts, mut mined, mut all_reorgs) = (Vec::new(), 0, Vec::new());
    for activity in group {
        match activity {
            Activity::Block {
                is_mined_here,
                reward,
                ..
            } => {
                amounts.push(*reward);
                mined += usize::from(*is_mined_here);
            }
            Activity::Payment(payment, _) => amounts.push(payment.amount),
            Activity::Reorg(reorg) => all_reorgs.push(reorg),
            Activity::Peer { .. } | Activity::Skipped => {}
        }
    }
    let number = group.len();
    match last {
        Activity::Peer { name, has_joined } => {
            let verb = if *has_joined { "joined" } else { "left" };
            match number {
                1 => format!("Peer {name} {verb}."),
                _ => format!("{number} peers {verb}."),
            }
        }
        Activity::Block { height, .. } => {
            let text = match (number, mined) {
                (1, 0) => format!("Block {height} arrived."),
                (1, _) => format!("This node found block {height}."),
                (_, 0) => format!("{number} blocks arrived, up to height {height}."),
                _ if mined == number => {
                    format!("This node found {number} blocks, up to height {height}.")
                }
                _ => format!(
                    "This node found {mined} of {number} new blocks, up to height {height}."
                ),
            };
            if amounts.iter().all(|amount| *amount == Amount::ZERO) {
                return text;
            }
            format!("{text} Your reward is {}.", coins(&amounts))
        }
        Activity::Payment(payment, state) => {
            let subject = payments(payment.kind, &amounts);
            let was = if number == 1 { "was" } else { "were" };
            let predicate = match state {
                PaymentState::Unconfirmed => "arrived in the mempool".to_owned(),
                PaymentState::Confirmed(height) if number == 1 => {
                    format!("was confirmed in block {height}")
                }
                PaymentState::Confirmed(height) => format!("were confirmed, up to block {height}"),
                PaymentState::Replaced => format!("{was} replaced by a fee bump or a double spend"),
                PaymentState::Dropped => format!("{was} dropped from the mempool"),
            };
            match number {
                1 => format!(
                    "{subject} {predicate} ({}…).",
                    &payment.txid.to_string()[..8]
                ),
                _ => format!("{subject} {predicate}."),
            }
        }
        Activity::Reorg(_) => reorgs(&all_reorgs),
        Activity::Skipped => "Events came too fast, so some of them are not shown.".to_owned(),
    }
}

/// Says why blocks were disconnected, and what the operator has lost by that.
fn reorgs(reorgs: &[&Reorg]) -> String {
    let blocks: u64 = reorgs.iter().map(|it| u64::from(it.disconnected)).sum();
    let blocks = count(blocks, "block");
    let mut text = match reorgs {
        [only] if only.is_invalidated => format!(
            "The node left {blocks} after height {}, because that branch is marked invalid.",
            only.fork_height
        ),
        [only] => format!(
            "A chain with more work replaced {blocks} after height {}.",
            only.fork_height
        ),
        _ => format!(
            "The node switched to a better chain {} times, which replaced {blocks}.",
            reorgs.len()
        ),
    };
    let lost = reorgs
        .iter()
        .flat_map(|it| &it.lost)
        .unique_by(|it| it.txid);
    let lost = lost
        .map(|&Payment { kind, amount, .. }| (kind, amount))
        .into_group_map();
    for (kind, amounts) in lost.iter().sorted() {
        text += &match (kind, amounts.len()) {
            (PaymentKind::Reward, number) => format!(
                " You lost {} from {}.",
                coins(amounts),
                count(number, "block reward")
            ),
            (_, 1) => format!(" {} is no longer confirmed.", payments(*kind, amounts)),
            _ => format!(" {} are no longer confirmed.", payments(*kind, amounts)),
        };
    }
    if lost.keys().any(|kind| *kind != PaymentKind::Reward) {
        text += " A payment is lost unless it returns to the mempool or confirms again.";
    }
    text
}

/// The subject of a sentence about payments of one kind.
fn payments(kind: PaymentKind, amounts: &[Amount]) -> String {
    let (subject, total) = match amounts.len() {
        1 => ("A payment".to_owned(), ""),
        number => (format!("{number} payments"), " in total"),
    };
    let coins = coins(amounts);
    match kind {
        PaymentKind::Reward | PaymentKind::Received => {
            format!("{subject} to you of {coins}{total}")
        }
        PaymentKind::Sent => format!("{subject} from you of {coins}{total}"),
        PaymentKind::Internal => format!("{subject} between your own addresses"),
    }
}

fn coins(amounts: &[Amount]) -> String {
    // The same coins can be paid many times.
    match Amount::checked_sum(amounts.iter().copied()) {
        Some(total) => count(total, "coin"),
        None => format!("more than {} coins", Amount::MAX),
    }
}

#[cfg(test)]
mod tests {
    use quarry_core::primitives::Txid;

    use super::*;

    fn lines(activities: &[Activity]) -> Vec<String> {
        describe(activities)
            .into_iter()
            .map(|(_, line)| line)
            .collect()
    }

    fn payment(id: u8, kind: PaymentKind, coins: &str) -> Payment {
        Payment {
            txid: Txid::from_bytes([id; 32]),
            kind,
            amount: coins.parse().unwrap(),
        }
    }

    fn block(height: u32, is_mined_here: bool) -> Activity {
        let reward = if is_mined_here { "50" } else { "0" }.parse().unwrap();
        Activity::Block {
            height,
            is_mined_here,
            reward,
        }
    }

    #[test]
    fn few_activities_keep_their_order_and_their_details() {
        let paid = payment(0xab, PaymentKind::Received, "1");
        let activities = [
            block(7, true),
            Activity::Payment(paid, PaymentState::Unconfirmed),
            block(8, false),
            Activity::Payment(paid, PaymentState::Confirmed(8)),
        ];
        let expected = [
            "This node found block 7. Your reward is 50 coins.",
            "A payment to you of 1 coin arrived in the mempool (abababab…).",
            "Block 8 arrived.",
            "A payment to you of 1 coin was confirmed in block 8 (abababab…).",
        ];
        assert_eq!(lines(&activities), expected);
    }

    #[test]
    fn burst_takes_one_line_per_topic_and_hides_no_other_topic() {
        let peer = |has_joined| Activity::Peer {
            name: "X".into(),
            has_joined,
        };
        let mut activities = vec![peer(false)];
        for height in 1..=1_000 {
            let sent = payment(1, PaymentKind::Sent, "0.5");
            let sent = Activity::Payment(sent, PaymentState::Confirmed(height));
            activities.extend([peer(true), block(height, height % 4 == 0), sent]);
        }
        let expected = [
            "Peer X left.",
            "1000 peers joined.",
            "This node found 250 of 1000 new blocks, up to height 1000. Your reward is 12500 coins.",
            "1000 payments from you of 500 coins in total were confirmed, up to block 1000.",
        ];
        assert_eq!(lines(&activities), expected);
    }

    #[test]
    fn reorg_names_its_cause_and_counts_each_loss_once() {
        let mut lost: Vec<_> = (0..37)
            .map(|id| payment(id, PaymentKind::Reward, "50"))
            .collect();
        lost.push(payment(99, PaymentKind::Received, "2.5"));
        let reorg = Reorg {
            fork_height: 0,
            disconnected: 38,
            is_invalidated: false,
            lost,
        };
        let losses = "You lost 1850 coins from 37 block rewards. A payment to you of 2.5 coins is no longer confirmed.";
        let one = format!("A chain with more work replaced 38 blocks after height 0. {losses}");
        assert!(reorgs(&[&reorg]).starts_with(&one));
        let many = lines(&vec![Activity::Reorg(reorg); 4]).concat();
        assert!(many.contains("4 times") && many.contains(losses), "{many}");
    }
}
