//! The lab's actions on a simulated network. Each takes effect at once.

use quarry_core::primitives::{Amount, Encode};
use quarry_core::util::format;

use super::payments::{Rejection, Terms};
use super::signed::{Ledger, SimulatedNode};
use super::world::World;
use crate::error::LabError;
use crate::model::action::{Action, Outcome, Payment, check_label};
use crate::model::chain_event::simulated_outpoint;
use crate::model::desired::DesiredState;
use crate::model::event::{Event, Level, Output};
use crate::model::limits::{NO_TRANSACTIONS, NOT_WITH_TRANSACTIONS};
use crate::model::payments::{Funding, with_fee};
use crate::model::values::NodeRef;

/// Maximum blocks of one action. They are all in flight together.
const MAX_MINED: u32 = 10_000;

/// Whether a step with this action lasts until the nodes have the best chain, as on real nodes.
pub(super) const fn waits_for_sync(action: &Action) -> bool {
    matches!(
        action,
        Action::Heal { .. } | Action::Fund { .. } | Action::Add {} | Action::Start { .. }
    )
}

/// The nodes must be up to date; see [`World::resume_nodes`].
pub(super) fn apply(world: &mut World, action: &Action) -> Result<Outcome, LabError> {
    match action {
        Action::Cut { groups, .. } => {
            let running = Vec::from_iter(world.running().map(|node| node + 1));
            change(world, |desired| match groups[..] {
                [] => desired.cut_in_halves(&running),
                _ => desired.cut(groups),
            })?;
            world.follow_desired();
            Ok(world.desired.cut_outcome(&world.desired.groups, &running))
        }
        Action::Heal { .. } => {
            let was_cut = change(world, |desired| Ok(desired.heal(true)))?;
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
        Action::Mine { node, count } => mine(world, running(world, node)?, count.get()),
        Action::Fund { node } => mine(world, running(world, node)?, world.spec.wallet_maturity()),
        Action::Pay(payment) => pay(world, payment),
        Action::Add {} => add(world),
        Action::Start { node } => {
            let node = world.desired.resolve(node)? - 1;
            if world.network.nodes[node].is_up {
                let number = node + 1;
                return Err(LabError::invalid(format!("node {number} is running already")));
            }
            Ok(set_up(world, node, true, "started"))
        }
        Action::Stop { node } => Ok(set_up(world, running(world, node)?, false, "stopped")),
        Action::Kill { node } => Ok(set_up(world, running(world, node)?, false, "killed")),
        Action::Inspect { payment } => {
            let (ledger, network) = (ledger(world)?, &world.network);
            let nodes = world.running().map(|node| SimulatedNode { ledger, network, node });
            let inspected = ledger.inspector(payment)?.inspect(nodes)?;
            Ok(report(world, inspected))
        }
        Action::Tamper { payment, what, amount, via } => {
            let (ledger, network, node) = (ledger(world)?, &world.network, running(world, via)?);
            let node = SimulatedNode { ledger, network, node };
            let tampered = ledger.inspector(payment)?.tamper(*what, amount.0, &node)?;
            Ok(report(world, tampered))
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

fn ledger(world: &World) -> Result<&Ledger, LabError> {
    world.ledger.as_deref().ok_or_else(|| LabError::invalid(NO_TRANSACTIONS))
}

fn report(world: &mut World, (outcome, events): (Outcome, Vec<Event>)) -> Outcome {
    for event in events {
        world.network.output.record(event);
    }
    outcome
}

/// Changes the desired state, and reports the difference.
fn change<T>(
    world: &mut World,
    edit: impl FnOnce(&mut DesiredState) -> Result<T, LabError>,
) -> Result<T, LabError> {
    let before = world.desired.clone();
    let result = edit(&mut world.desired)?;
    for event in world.desired.events_since(Some(&before)) {
        world.network.output.record(event);
    }
    Ok(result)
}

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
fn running(world: &World, node: &NodeRef) -> Result<usize, LabError> {
    let number = world.desired.resolve(node)?;
    let is_up = world.network.nodes[number - 1].is_up;
    is_up.then_some(number - 1).ok_or(LabError::NodeDown(number))
}

fn set_up(world: &mut World, node: usize, is_up: bool, verb: &str) -> Outcome {
    let network = &mut world.network;
    network.nodes[node].is_up = is_up;
    network.payments.on_stop(node, &mut network.output);
    world.report_node(node);
    world.follow_desired();
    let (number, name) = (node + 1, &world.desired.names[node]);
    Outcome::done(format!("{verb} node {number} ({name})"))
}

/// Adds a node, which has the blocks that all other nodes have.
fn add(world: &mut World) -> Result<Outcome, LabError> {
    let shared = world.shared_block([].into_iter());
    let shared = shared.expect("all tips descend from the oldest block");
    let before = world.desired.clone();
    let number = world.desired.add_node(None)?;
    world.network.add_node(shared);
    world.report_node(number - 1);
    let network = &mut world.network;
    (network.output).tip(&network.blocks, number - 1, shared, shared);
    (network.payments).on_tip(&network.blocks.tree, number - 1, shared, &mut network.output);
    for event in world.desired.events_since(Some(&before)) {
        world.network.output.record(event);
    }
    world.follow_desired();
    let name = &world.desired.names[number - 1];
    Ok(Outcome { node: Some(number), ..Outcome::done(format!("added node {number} ({name})")) })
}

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
    let mempool = payments.in_mempool(node).into_iter();
    let incoming = mempool.map(|at| &payments.all[at].terms);
    let incoming = incoming.filter(|terms| terms.to == node);
    incoming.fold(0, |sum, terms| sum.saturating_add(terms.amount))
}

pub(super) fn coins(satoshis: u64) -> Amount {
    Amount::from_units(satoshis).unwrap_or(Amount::MAX)
}

/// Makes sure that a node can pay `amount`. If one block reward would help, the node mines it first.
fn fund_payment(world: &mut World, node: usize, amount: Amount) -> Result<(), LabError> {
    let (number, had) = (node + 1, balance(world, node));
    let reward = world.spec.subsidy_at(world.tip(node).height + 1);
    if had >= amount.units() {
        return Ok(());
    } else if had.saturating_add(reward.units()) < amount.units() {
        return Err(LabError::too_poor(number, coins(had), amount));
    }
    mine(world, node, world.spec.wallet_maturity())?;
    let blocks = format::count(world.spec.wallet_maturity(), "block");
    let text = format!("node {number} had too few coins for a payment, and mined {blocks}");
    let level = Level::Info;
    world.network.output.record(Event::Note { level, text });
    Ok(())
}

/// Returns the coin and the fee for a rival of the latest payment with this txid or label.
fn rival_of(
    world: &World,
    name: &str,
    from: usize,
    amount: Amount,
) -> Result<(usize, u64), LabError> {
    let (txid, output) = (name.trim().parse().ok(), &world.network.output);
    let mut all = world.network.payments.all.iter().enumerate();
    let earlier = all.rfind(|(number, payment)| {
        Some(output.txid(*number)) == txid || payment.terms.label.as_deref() == Some(name)
    });
    let terms = &earlier.ok_or_else(|| LabError::unknown_payment(name))?.1.terms;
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
    let (amount, fee) = (payment.amount.0, payment.fee.map(|fee| fee.0));
    let (history, cost) = (&ledger(world)?.history, with_fee(amount, fee));
    if let Some(name) = &payment.double_spend {
        return history.funding_of_rival(name, from + 1, amount, fee);
    }
    fund_payment(world, from, cost)?;
    let coins = ledger(world)?.spendable(&world.network, from).cloned();
    Funding::select(coins.collect(), amount, fee)
        .map_err(|had| LabError::too_poor(from + 1, had, cost))
}

/// The outpoints that a payment spends, and its outputs.
pub(super) fn inputs_and_outputs(world: &World, payment: usize) -> (Vec<String>, Vec<Output>) {
    if let Some(ledger) = &world.ledger {
        let (tx, _) = &ledger.payments[payment];
        let inputs = tx.inputs.iter().map(|input| input.previous_output.to_string());
        return (inputs.collect(), ledger.outputs(tx));
    }
    let terms = &world.network.payments.all[payment].terms;
    let input = simulated_outpoint(world.network.output.seed, terms.coin);
    (vec![input], vec![output(terms.to, terms.amount)])
}

/// An output without an address.
pub(super) fn output(node: usize, satoshis: u64) -> Output {
    Output { address: None, amount: coins(satoshis).to_decimal_string8(), node: Some(node + 1) }
}

fn pay(world: &mut World, payment: &Payment) -> Result<Outcome, LabError> {
    let (from, to) = (running(world, &payment.from)?, running(world, &payment.to)?);
    let relay = running(world, payment.via.as_ref().unwrap_or(&payment.from))?;
    let (amount, label) = (payment.amount.0, payment.label.clone());
    label.as_deref().map_or(Ok(()), check_label)?;
    let mut terms = Terms {
        from,
        to,
        amount: amount.units(),
        label: label.clone(),
        coin: world.network.payments.all.len(),
        fee: 0,
        parents: Vec::new(),
        rewards: Vec::new(),
    };
    let is_signed = world.ledger.is_some() || payment.fee.is_some();
    let funding = is_signed.then(|| select_coins(world, from, payment)).transpose()?;
    match (&funding, &payment.double_spend) {
        (Some(funding), _) => {
            ledger(world)?.complete_terms(&mut terms, funding, &world.network.payments)
        }
        (None, Some(name)) => (terms.coin, terms.fee) = rival_of(world, name, from, amount)?,
        (None, None) => fund_payment(world, from, amount)?,
    }
    let network = &mut world.network;
    let rejected = |rejection| {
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
        LabError::Rejected(format!("node {} rejects the payment: {why}", relay + 1))
    };
    network.payments.check(&terms, relay).map_err(rejected)?;
    let (number, fee, size) = match world.ledger.as_mut().zip(funding) {
        Some((ledger, funding)) => {
            let number = ledger.sign(&terms, funding, amount);
            let (tx, fee) = &ledger.payments[number];
            if number == network.payments.all.len() {
                network.payments.add(terms);
                network.output.txids.push(tx.txid());
            }
            (number, Some(coins(*fee).to_decimal_string8()), Some(tx.encoded_len()))
        }
        None => (network.payments.add(terms), None, None),
    };
    let (inputs, outputs) = inputs_and_outputs(world, number);
    let network = &mut world.network;
    let txid = network.output.txid(number);
    network.output.record(Event::Transaction { txid, inputs, outputs });
    (network.payments.accept(number, relay, &mut network.output)).map_err(rejected)?;
    network.relay_payment(relay, number, None);
    network.output.record(Event::Payment {
        txid,
        from: from + 1,
        to: to + 1,
        amount: amount.to_decimal_string8(),
        label,
        fee,
        size,
    });
    Ok(Outcome::paid(txid, from + 1, to + 1, amount))
}
