//! The event feed of `quarry up`: prints a sentence for each peer, block, payment and reorg, and
//! one summary in place of a burst of similar events.

use std::cell::Cell;
use std::time::{Duration, Instant};

use crossterm::style::Stylize;
use itertools::Itertools;
use quarry_core::primitives::Amount;
use quarry_core::util::format::{count, tail};
use quarry_node::{Activity, ActivityWatch, Reorg};
use quarry_rpc::results::{Direction, PaymentState};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use crate::cli::term::screen::Screen;

/// How long events accumulate before they are read. Unread blocks occupy memory.
const READ_DELAY: Duration = Duration::from_millis(200);
/// The least time between two outputs, which lets a burst accumulate.
const PAUSE: Duration = Duration::from_secs(2);
/// If more activities of one topic are printed at once, a single summary replaces their lines.
const MAX_LINES_PER_TOPIC: usize = 3;

/// The kind of an activity. Only activities of the same topic are summarised together.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum Topic {
    Peer {
        has_joined: bool,
    },
    Block,
    Payment(Direction, PaymentState),
    Reorg,
    /// Events were dropped, because they came faster than they were read.
    Skipped,
}

/// Prints the node's activity until `stop` is cancelled. It also updates `lost_rewards`, the number
/// of block rewards that reorgs have taken away, which the status line shows.
pub(super) async fn print(
    screen: &Screen,
    mut watch: ActivityWatch,
    lost_rewards: &Cell<usize>,
    stop: &CancellationToken,
) {
    let mut unprinted = Vec::new();
    let mut next_output = Instant::now();
    while stop.run_until_cancelled(sleep(READ_DELAY)).await.is_some() {
        unprinted.extend(watch.poll(stop).await);
        lost_rewards.set(watch.lost_rewards());
        if unprinted.is_empty() {
            stop.run_until_cancelled(watch.wait()).await;
            continue;
        }
        if Instant::now() < next_output || stop.is_cancelled() {
            continue;
        }
        for (topic, line) in describe(&std::mem::take(&mut unprinted)) {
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

/// Logs the reorgs that take rewards away, until `stop` is cancelled.
pub(super) async fn log_losses(mut watch: ActivityWatch, stop: &CancellationToken) {
    while let Some(reorg) = watch.next_reorg(stop).await {
        if !reorg.lost.is_empty() {
            tracing::warn!(target: "reorg", "{}", reorgs(&[&reorg]));
        }
    }
}

fn topic(activity: &Activity) -> Topic {
    match activity {
        Activity::Peer { has_joined, .. } => Topic::Peer { has_joined: *has_joined },
        Activity::Block { .. } => Topic::Block,
        Activity::Payment(event) => Topic::Payment(event.direction, event.state),
        Activity::Reorg(_) => Topic::Reorg,
        Activity::Skipped => Topic::Skipped,
    }
}

/// Returns the lines in the order of the activities. A summary stands where the last activity of
/// its topic would.
fn describe(activities: &[Activity]) -> Vec<(Topic, String)> {
    let groups = activities.iter().into_group_map_by(|activity| topic(activity));
    let mut lines = Vec::new();
    for activity in activities {
        let topic = topic(activity);
        let group = &groups[&topic];
        let is_summarised = group.len() > MAX_LINES_PER_TOPIC || topic == Topic::Skipped;
        if !is_summarised {
            lines.push((topic, sentence(activity, &[activity])));
        } else if group.last().is_some_and(|last| std::ptr::eq(*last, activity)) {
            lines.push((topic, sentence(activity, group)));
        }
    }
    lines
}

/// Describes a `group` of one topic, which ends with `last`.
fn sentence(last: &Activity, group: &[&Activity]) -> String {
    let mut amounts = Vec::new();
    let mut mined_here = 0;
    let mut all_reorgs = Vec::new();
    for activity in group {
        match activity {
            Activity::Block { is_mined_here, reward, .. } => {
                amounts.push(*reward);
                mined_here += usize::from(*is_mined_here);
            }
            Activity::Payment(event) => amounts.push(event.amount),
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
        Activity::Block { height, .. } => new_blocks(*height, mined_here, &amounts),
        Activity::Payment(event) if number == 1 => {
            format!("{event} (…{}).", tail(&event.txid.to_string()))
        }
        Activity::Payment(event) => format!(
            "{number} payments {} of {} in total are {}.",
            event.direction.describe(),
            coins(&amounts),
            event.state.describe(None)
        ),
        Activity::Reorg(_) => reorgs(&all_reorgs),
        Activity::Skipped => "Events came too fast, so some of them are not shown.".to_owned(),
    }
}

/// Describes the new blocks up to `height`. `rewards` has what each block pays to the operator.
fn new_blocks(height: u32, mined_here: usize, rewards: &[Amount]) -> String {
    let number = rewards.len();
    let text = match (number, mined_here) {
        (1, 0) => format!("Block {height} arrived."),
        (1, _) => format!("This node found block {height}."),
        (_, 0) => format!("{number} blocks arrived, up to height {height}."),
        _ if mined_here == number => {
            format!("This node found {number} blocks, up to height {height}.")
        }
        _ => format!("This node found {mined_here} of {number} new blocks, up to height {height}."),
    };
    if rewards.iter().all(|reward| *reward == Amount::ZERO) {
        return text;
    }
    format!("{text} Your reward is {}.", coins(rewards))
}

/// Says why blocks were disconnected, and which rewards the operator has lost by that.
fn reorgs(reorgs: &[&Reorg]) -> String {
    let blocks: u64 = reorgs.iter().map(|reorg| u64::from(reorg.disconnected)).sum();
    let blocks = count(blocks, "block");
    let mut text = match reorgs {
        [only] if only.is_invalidated => format!(
            "The node left {blocks} after height {}, because that branch is marked invalid.",
            only.fork_height
        ),
        [only] => {
            format!("A chain with more work replaced {blocks} after height {}.", only.fork_height)
        }
        _ => format!(
            "The node switched to a better chain {} times, which replaced {blocks}.",
            reorgs.len()
        ),
    };
    let lost: Vec<_> =
        reorgs.iter().flat_map(|reorg| &reorg.lost).unique().map(|(_, amount)| *amount).collect();
    if !lost.is_empty() {
        let rewards = count(lost.len(), "block reward");
        text += &format!(" You lost {} from {rewards}.", coins(&lost));
    }
    text
}

/// Formats the sum of `amounts`, such as "50 coins".
fn coins(amounts: &[Amount]) -> String {
    // The same coins can be paid many times, so the sum can exceed the supply.
    match Amount::checked_sum(amounts.iter().copied()) {
        Some(total) => count(total, "coin"),
        None => format!("more than {} coins", Amount::MAX),
    }
}

#[cfg(test)]
mod tests {
    use quarry_core::primitives::Txid;
    use quarry_node::PaymentEvent;

    use super::*;

    fn lines(activities: &[Activity]) -> Vec<String> {
        describe(activities).into_iter().map(|(_, line)| line).collect()
    }

    fn payment(direction: Direction, coins: &str, state: PaymentState) -> Activity {
        Activity::Payment(PaymentEvent {
            txid: Txid::from_bytes([0xab; 32]),
            direction,
            amount: coins.parse().unwrap(),
            state,
            description: state.describe(None),
            was: None,
        })
    }

    fn block(height: u32, is_mined_here: bool) -> Activity {
        let reward = if is_mined_here { "50" } else { "0" }.parse().unwrap();
        Activity::Block { height, is_mined_here, reward }
    }

    #[test]
    fn few_activities_keep_their_order_and_their_details() {
        let activities = [
            block(7, true),
            payment(Direction::Received, "1", PaymentState::Pending),
            block(8, false),
            payment(Direction::Received, "1", PaymentState::Confirmed),
        ];
        let expected = [
            "This node found block 7. Your reward is 50 coins.",
            "A payment to you of 1 coin is pending (…abababababab).",
            "Block 8 arrived.",
            "A payment to you of 1 coin is confirmed (…abababababab).",
        ];
        assert_eq!(lines(&activities), expected);
    }

    #[test]
    fn burst_takes_one_line_per_topic_and_hides_no_other_topic() {
        let peer = |has_joined| Activity::Peer { name: "X".into(), has_joined };
        let mut activities = vec![peer(false)];
        for height in 1..=1_000 {
            let sent = payment(Direction::Sent, "0.5", PaymentState::Confirmed);
            activities.extend([peer(true), block(height, height % 4 == 0), sent]);
        }
        let expected = [
            "Peer X left.",
            "1000 peers joined.",
            "This node found 250 of 1000 new blocks, up to height 1000. Your reward is 12500 coins.",
            "1000 payments from you of 500 coins in total are confirmed.",
        ];
        assert_eq!(lines(&activities), expected);
    }

    #[test]
    fn reorg_names_its_cause_and_counts_each_loss_once() {
        let lost = (0..37).map(|id| (Txid::from_bytes([id; 32]), "50".parse().unwrap())).collect();
        let reorg = Reorg { fork_height: 0, disconnected: 38, is_invalidated: false, lost };
        let losses = "You lost 1850 coins from 37 block rewards.";
        let one = format!("A chain with more work replaced 38 blocks after height 0. {losses}");
        assert!(reorgs(&[&reorg]).starts_with(&one));
        let many = lines(&vec![Activity::Reorg(reorg); 4]).concat();
        assert!(many.contains("4 times") && many.contains(losses), "{many}");
    }
}
