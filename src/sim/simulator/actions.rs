//! The lab's actions on a simulated network. Each takes effect at once.
//!
//! The helpers here take node indices, counted from 0. Messages and events have node numbers,
//! counted from 1. A payment's "rival" is a double spend of the same coin.

use std::iter;

use quarry_core::primitives::{Amount, Encode};
use quarry_core::util::format;

use super::network::Network;
use super::payments::{Rejection, Terms};
use super::signed::{Ledger, SimulatedNode};
use super::world::World;
use crate::error::LabError;
use crate::model::action::{Action, Outcome, Payment, check_label};
use crate::model::chain_event::simulated_outpoint;
use crate::model::desired::DesiredState;
use crate::model::event::{Event, Level, NodeState, Output};
use crate::model::limits::{NO_TRANSACTIONS, NOT_WITH_TRANSACTIONS};
use crate::model::payments::{Funding, with_fee};
use crate::model::values::NodeRef;

/// Maximum number of blocks that one action mines. They are all in flight together.
const MAX_MINED: u32 = 10_000;

/// Whether a step with this action lasts until the nodes have the best chain, as on real nodes.
pub(super) const fn waits_for_sync(action: &Action) -> bool {
    matches!(
        action,
        Action::Heal { .. } | Action::Fund { .. } | Action::Add {} | Action::Start { .. }
    )
}

/// Applies an action. The nodes must be up to date; see [`World::resume_nodes`].
pub(super) fn apply(world: &mut World, action: &Action) -> Result<Outcome, LabError> {
    match action {
        Action::Cut { groups, .. } => {
            let running: Vec<usize> = world.running().map(|node| node + 1).collect();
            change(world, |desired| match groups[..] {
                [] => desired.cut_in_halves(&running),
                _ => desired.cut(groups),
            })?;
            world.follow_desired();
            Ok(world.desired.cut_outcome(&world.desired.groups, &running))
        }
        Action::Heal { .. } => {
            let with_students = true;
            let was_cut = change(world, |desired| Ok(desired.heal(with_students)))?;
            world.follow_desired();
            Ok(Outcome::done(if was_cut { "healed" } else { "not cut" }))
        }
        Action::Link(link) => {
            let (edge, link) = change(world, |desired| desired.change_link(link))?;
            world.follow_desired();
            Ok(Outcome::link(edge, link.up, link.shape))
        }
        Action::Shares { shares } => change_miners(world, |desired| {
            desired.shares = desired.fractions(shares)?;
            Ok(Outcome::shares(&desired.shares))
        }),
        Action::HashRate { factor, node } => change_miners(world, |desired| {
            let total = desired.scale_hash_rate(factor.0, node.as_ref())?;
            Ok(Outcome::hash_rate(total))
        }),
        Action::Mining { on } => change_miners(world, |desired| {
            desired.mining = *on;
            Ok(Outcome::mining(*on))
        }),
        Action::Traffic { rate } if rate.0 > 0.0 && world.ledger.is_some() => {
            Err(LabError::invalid(NOT_WITH_TRANSACTIONS))
        }
        Action::Traffic { rate } => {
            world.set_traffic(rate.0);
            Ok(Outcome::traffic(*rate))
        }
        Action::Mine { node, count } => mine(world, running_node(world, node)?, count.get()),
        Action::Fund { node } => {
            mine(world, running_node(world, node)?, world.spec.wallet_maturity())
        }
        Action::Reorg(_) => Err(LabError::invalid(
            "only real nodes can replace blocks on demand; in a simulation, use `cut`, `mine` and \
             `heal`, or start the network without --simulate",
        )),
        Action::Pay(payment) => pay(world, payment),
        Action::Add {} => add(world),
        Action::Start { node } => start(world, node),
        Action::Stop { node } => {
            Ok(set_state(world, running_node(world, node)?, NodeState::Stopped, "stopped"))
        }
        Action::Kill { node } => {
            Ok(set_state(world, running_node(world, node)?, NodeState::Stopped, "killed"))
        }
        Action::Inspect { payment } => {
            let ledger = ledger(world)?;
            let network = &world.network;
            let nodes = world.running().map(|node| SimulatedNode { ledger, network, node });
            let (outcome, events) = ledger.inspector(payment)?.inspect(nodes)?;
            record_all(world, events);
            Ok(outcome)
        }
        Action::Tamper { payment, what, amount, via } => {
            let ledger = ledger(world)?;
            let node =
                SimulatedNode { ledger, network: &world.network, node: running_node(world, via)? };
            let (outcome, events) = ledger.inspector(payment)?.tamper(*what, amount.0, &node)?;
            record_all(world, events);
            Ok(outcome)
        }
        Action::Class(_) | Action::Student(_) | Action::Leave { .. } | Action::Return { .. } => {
            Err(LabError::no_class())
        }
        // The session of a live simulation handles these.
        Action::Next {}
        | Action::Restart {}
        | Action::Lesson { .. }
        | Action::Down {}
        | Action::Wait(_)
        | Action::Speed { .. } => {
            Err(LabError::invalid("a simulated network cannot do this itself"))
        }
    }
}

/// Returns the real blocks and transactions, or fails if this simulation does not sign payments.
fn ledger(world: &World) -> Result<&Ledger, LabError> {
    world.ledger.as_deref().ok_or_else(|| LabError::invalid(NO_TRANSACTIONS))
}

fn record_all(world: &mut World, events: Vec<Event>) {
    for event in events {
        world.network.output.record(event);
    }
}

/// Changes the desired state, and reports the difference.
fn change<T>(
    world: &mut World,
    edit: impl FnOnce(&mut DesiredState) -> Result<T, LabError>,
) -> Result<T, LabError> {
    let before = world.desired.clone();
    let result = edit(&mut world.desired)?;
    record_all(world, world.desired.events_since(Some(&before)));
    Ok(result)
}

/// Like `change`, for an edit of the hash rates. Fails if the nodes have no miners.
fn change_miners(
    world: &mut World,
    edit: impl FnOnce(&mut DesiredState) -> Result<Outcome, LabError>,
) -> Result<Outcome, LabError> {
    if !world.has_miners {
        return Err(LabError::no_miners());
    }
    let outcome = change(world, edit)?;
    world.follow_shares();
    Ok(outcome)
}

/// Returns the index of a node that is up.
fn running_node(world: &World, node: &NodeRef) -> Result<usize, LabError> {
    let number = world.desired.resolve(node)?;
    if !world.network.nodes[number - 1].is_up {
        return Err(LabError::NodeDown(number));
    }
    Ok(number - 1)
}

fn start(world: &mut World, node: &NodeRef) -> Result<Outcome, LabError> {
    let number = world.desired.resolve(node)?;
    if world.network.nodes[number - 1].is_up {
        return Err(LabError::invalid(format!("node {number} is running already")));
    }
    Ok(set_state(world, number - 1, NodeState::Up, "started"))
}

/// Starts or stops a node. `verb` describes that in the outcome.
fn set_state(world: &mut World, node: usize, state: NodeState, verb: &str) -> Outcome {
    let network = &mut world.network;
    network.nodes[node].is_up = state == NodeState::Up;
    network.payments.on_stop(node, &mut network.output);
    world.report_node(node);
    world.follow_desired();
    let number = node + 1;
    let name = &world.desired.names[node];
    Outcome::done(format!("{verb} node {number} ({name})"))
}

/// Adds a node, which has the blocks that all other nodes have.
fn add(world: &mut World) -> Result<Outcome, LabError> {
    let shared = world.shared_block(iter::empty()).expect("all tips descend from the oldest block");
    let before = world.desired.clone();
    let number = world.desired.add_node(None)?;
    let node = number - 1;
    world.network.add_node(shared);
    world.report_node(node);

    let network = &mut world.network;
    network.output.tip(&network.blocks, node, shared, shared);
    network.payments.on_tip(&network.blocks.tree, node, shared, &mut network.output);
    record_all(world, world.desired.events_since(Some(&before)));
    world.follow_desired();
    let name = &world.desired.names[node];
    Ok(Outcome { node: Some(number), ..Outcome::done(format!("added node {number} ({name})")) })
}

/// Lets a node find `count` blocks without any time passing.
fn mine(world: &mut World, node: usize, count: u32) -> Result<Outcome, LabError> {
    if count > MAX_MINED {
        return Err(LabError::invalid(format!(
            "a simulated node can mine at most {MAX_MINED} blocks at once, not {count}"
        )));
    }
    world.network.finish_validation(node);
    let mut blocks = Vec::new();
    for _ in 0..count {
        let block = world.find(node)?;
        world.resume_nodes();
        blocks.push(world.network.output.hash(block));
    }
    Ok(Outcome::mined(node + 1, blocks))
}

/// The satoshis that a node can spend, by its own chain and its own payments.
pub(super) fn balance(world: &World, node: usize) -> u64 {
    let network = &world.network;
    if let Some(ledger) = &world.ledger {
        return ledger.spendable(network, node).map(|coin| coin.amount.units()).sum();
    }
    let rewards = network.blocks.rewards(node, world.tip(node).block, &world.spec);
    let (received, paid) = network.payments.received_and_paid(node);
    rewards.saturating_add(received).saturating_sub(paid)
}

/// The satoshis that the payments in a node's mempool pay it.
pub(super) fn pending(world: &World, node: usize) -> u64 {
    let payments = &world.network.payments;
    payments
        .in_mempool(node)
        .into_iter()
        .map(|number| &payments.all[number].terms)
        .filter(|terms| terms.to == node)
        .fold(0, |sum, terms| sum.saturating_add(terms.amount))
}

fn saturating_amount(satoshis: u64) -> Amount {
    Amount::from_units(satoshis).unwrap_or(Amount::MAX)
}

/// Formats satoshis as coins with eight decimals.
pub(super) fn format_coins(satoshis: u64) -> String {
    saturating_amount(satoshis).to_decimal_string8()
}

/// Makes sure that a node can pay `amount`. If its balance is too low by at most one block reward,
/// the node mines until a new reward is spendable. If more is missing, this fails.
fn fund_payment(world: &mut World, node: usize, amount: Amount) -> Result<(), LabError> {
    let number = node + 1;
    let available = balance(world, node);
    if available >= amount.units() {
        return Ok(());
    }
    let reward = world.spec.subsidy_at(world.tip(node).height + 1);
    if available.saturating_add(reward.units()) < amount.units() {
        return Err(LabError::insufficient_funds(number, saturating_amount(available), amount));
    }
    mine(world, node, world.spec.wallet_maturity())?;
    let blocks = format::count(world.spec.wallet_maturity(), "block");
    let text = format!("node {number} had too few coins for a payment, and mined {blocks}");
    world.network.output.record(Event::Note { level: Level::Info, text });
    Ok(())
}

/// Prepares an unsigned double spend of the latest payment whose txid or label is `name`. Returns
/// that payment's coin, and a fee that is just high enough to replace it in a mempool.
fn rival_of(
    world: &World,
    name: &str,
    from: usize,
    amount: Amount,
) -> Result<(usize, u64), LabError> {
    let Network { payments, output, .. } = &world.network;
    // If `name` does not parse as a txid, it can still match a label.
    let txid = name.trim().parse().ok();
    let earlier = payments.all.iter().enumerate().rfind(|(number, payment)| {
        Some(output.txid(*number)) == txid || payment.terms.label.as_deref() == Some(name)
    });
    let (_, earlier) = earlier.ok_or_else(|| LabError::unknown_payment(name))?;

    let terms = &earlier.terms;
    if terms.from != from {
        return Err(LabError::other_sender(terms.from + 1));
    }
    if amount.units() > balance(world, from).saturating_add(terms.amount) {
        return Err(LabError::rival_too_large(amount));
    }
    Ok((terms.coin, terms.fee + 1))
}

/// Selects the coins of a signed payment.
fn select_coins(world: &mut World, from: usize, payment: &Payment) -> Result<Funding, LabError> {
    let amount = payment.amount.0;
    let fee = payment.fee.map(|fee| fee.0);
    let history = &ledger(world)?.history;
    if let Some(name) = &payment.double_spend {
        return history.funding_of_rival(name, from + 1, amount, fee);
    }

    let cost = with_fee(amount, fee);
    fund_payment(world, from, cost)?;
    let utxos = ledger(world)?.spendable(&world.network, from).cloned().collect();
    Funding::select(utxos, amount, fee)
        .map_err(|available| LabError::insufficient_funds(from + 1, available, cost))
}

/// The outpoints that a payment spends, and its outputs.
pub(super) fn inputs_and_outputs(world: &World, payment: usize) -> (Vec<String>, Vec<Output>) {
    if let Some(ledger) = &world.ledger {
        let tx = &ledger.payments[payment].tx;
        let inputs = tx.inputs.iter().map(|input| input.previous_output.to_string());
        return (inputs.collect(), ledger.outputs(tx));
    }
    let terms = &world.network.payments.all[payment].terms;
    let input = simulated_outpoint(world.network.output.seed, terms.coin);
    (vec![input], vec![output_to(terms.to, terms.amount)])
}

/// An output that pays a node, without an address.
pub(super) fn output_to(node: usize, satoshis: u64) -> Output {
    Output { address: None, amount: format_coins(satoshis), node: Some(node + 1) }
}

/// Completes `terms` with what the payment spends. Returns its coins if it is signed.
fn choose_inputs(
    world: &mut World,
    payment: &Payment,
    terms: &mut Terms,
) -> Result<Option<Funding>, LabError> {
    // Only signed payments can have a chosen fee. Without a ledger, `select_coins` rejects it.
    let is_signed = world.ledger.is_some() || payment.fee.is_some();
    if is_signed {
        let funding = select_coins(world, terms.from, payment)?;
        ledger(world)?.complete_terms(terms, &funding, &world.network.payments);
        return Ok(Some(funding));
    }
    let amount = payment.amount.0;
    match &payment.double_spend {
        Some(name) => (terms.coin, terms.fee) = rival_of(world, name, terms.from, amount)?,
        None => fund_payment(world, terms.from, amount)?,
    }
    Ok(None)
}

/// Adds a payment that no node has yet, and returns its number. A signed payment that equals an earlier
/// one keeps the earlier number.
fn add_payment(world: &mut World, terms: Terms, funding: Option<Funding>, amount: Amount) -> usize {
    let network = &mut world.network;
    let (Some(ledger), Some(funding)) = (&mut world.ledger, funding) else {
        return network.payments.add(terms);
    };
    let number = ledger.sign(&terms, funding, amount);
    let is_new = number == network.payments.all.len();
    if is_new {
        network.payments.add(terms);
        network.output.txids.push(ledger.payments[number].tx.txid());
    }
    number
}

fn rejection_error(rejection: Rejection, node: usize) -> LabError {
    let why = match rejection {
        Rejection::RivalInChain => {
            "a block of its chain has spent these coins already. Split the network before you \
             pay, and spend again through a node on the other side"
        }
        Rejection::Known | Rejection::RivalInMempool => {
            "it already has a transaction that spends these coins and pays as much. Choose a \
             node that has not seen that transaction"
        }
    };
    LabError::Rejected(format!("node {} rejects the payment: {why}", node + 1))
}

/// Creates a payment, submits it to the mempool of the sender or of `payment.via`, and relays it.
fn pay(world: &mut World, payment: &Payment) -> Result<Outcome, LabError> {
    let from = running_node(world, &payment.from)?;
    let to = running_node(world, &payment.to)?;
    let via = running_node(world, payment.via.as_ref().unwrap_or(&payment.from))?;
    let amount = payment.amount.0;
    if let Some(label) = &payment.label {
        check_label(label)?;
    }

    let mut terms = Terms {
        from,
        to,
        amount: amount.units(),
        label: payment.label.clone(),
        // The payment's own number stands for a new coin. `choose_inputs` changes it for a rival.
        coin: world.network.payments.all.len(),
        fee: 0,
        parents: Vec::new(),
        rewards: Vec::new(),
    };
    let funding = choose_inputs(world, payment, &mut terms)?;
    let rejected = |rejection| rejection_error(rejection, via);
    world.network.payments.check(&terms, via).map_err(rejected)?;
    let number = add_payment(world, terms, funding, amount);

    let (inputs, outputs) = inputs_and_outputs(world, number);
    let network = &mut world.network;
    let txid = network.output.txid(number);
    network.output.record(Event::Transaction { txid, inputs, outputs });
    network.payments.accept(number, via, &mut network.output).map_err(rejected)?;
    network.relay_payment(via, number, None);

    let signed = world.ledger.as_ref().map(|ledger| &ledger.payments[number]);
    network.output.record(Event::Payment {
        txid,
        from: from + 1,
        to: to + 1,
        amount: amount.to_decimal_string8(),
        label: payment.label.clone(),
        fee: signed.map(|signed| format_coins(signed.fee)),
        size: signed.map(|signed| signed.tx.encoded_len()),
    });
    Ok(Outcome::paid(txid, from + 1, to + 1, amount))
}
