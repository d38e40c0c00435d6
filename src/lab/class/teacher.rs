//! The teacher's actions on a class and on one student.
//!
//! A *seat* is a student's entry in the stored roster. Releasing it lets another browser take it by
//! name.

use quarry_core::util::sync::lock;
use quarry_sim::error::LabError;
use quarry_sim::model::action::{Action, ClassChange, Outcome, StudentChange};
use quarry_sim::model::backend::LiveNetwork;
use quarry_sim::model::values::NodeRef;

use super::names::tidy_name;
use super::rejection::Reason;
use super::roster::Seat;
use super::state::{Class, Network, State};

/// Changes what the students may do. A setting that is `None` keeps its value.
pub(crate) fn change_class(class: &Class, change: ClassChange) -> Result<Outcome, LabError> {
    if let Some(step) = change.step {
        let outcome = review(class, step)?;
        // A change of the step alone must not wait while the students' nodes start.
        let other_changes = ClassChange { step: None, ..change };
        if other_changes == ClassChange::default() {
            return Ok(outcome);
        }
    }

    let _seating = lock(&class.seating);
    let mut state = class.state();
    let before = state.event();
    apply_settings(class, &mut state, change);
    let network = state.network_mut()?;
    let nodes = network.nodes.clone();
    let mining = apply_pause(network, change.paused);
    if state.event() != before {
        nodes.controller().log().push(state.event());
    }
    state.notify_all();
    let description = describe_change(&state, change);
    let ends_attacks = change.attacks == Some(false) && !state.allows_attacks();
    drop(state);

    class.save()?;
    if let Some(on) = mining {
        nodes.controller().apply(&Action::Mining { on })?;
    }
    if ends_attacks {
        nodes.return_all()?;
    }
    Ok(Outcome::done(description))
}

/// Applies the settings that outlast the present network.
fn apply_settings(class: &Class, state: &mut State, change: ClassChange) {
    if let Some(locked) = change.locked {
        state.roster.locked = locked;
    }
    if let Some(attacks) = change.attacks {
        state.roster.attacks = attacks;
    }
    if let Some(limit_addresses) = change.limit_addresses {
        state.roster.shares_addresses = !limit_addresses;
    }
    if let Some(readmit) = change.readmit {
        state.readmitted_at = readmit.then(|| class.now());
    }
}

/// Pauses or resumes the students. A pause also stops the teacher's miners, and its end restarts
/// them if it has stopped them. Returns the state, on or off, to which the caller must switch those
/// miners, or `None` to leave them alone.
fn apply_pause(network: &mut Network, paused: Option<bool>) -> Option<bool> {
    let is_mining = network.nodes.controller().log().observed(|observed| observed.mining);
    let mining = match paused {
        Some(true) if is_mining => Some(false),
        Some(false) if network.has_paused_mining => Some(true),
        _ => None,
    };
    if let Some(paused) = paused {
        network.is_paused = paused;
    }
    if let Some(mining) = mining {
        network.has_paused_mining = !mining;
    }
    if network.is_paused {
        for member in network.members.values_mut() {
            member.miner.stop();
        }
    }
    mining
}

/// Returns the sentence that confirms a change to the teacher.
fn describe_change(state: &State, change: ClassChange) -> String {
    match (change.readmit, change.limit_addresses) {
        (Some(true), _) => "returning students can take their seats for ten minutes".to_owned(),
        (Some(false), _) => "the seats are closed to new browsers".to_owned(),
        (_, Some(false)) => "any number of students can share an address".to_owned(),
        _ => format!(
            "the class is {} and {}, and attacks are {}",
            if state.roster.locked { "locked" } else { "open" },
            if state.is_paused() { "paused" } else { "running" },
            if state.roster.attacks { "allowed" } else { "forbidden" },
        ),
    }
}

/// Shows an earlier step on the students' pages or, with 0, the present one.
fn review(class: &Class, step: usize) -> Result<Outcome, LabError> {
    let mut state = class.state();
    match &mut state.network_mut()?.lesson {
        Some(lesson) => lesson.review(step)?,
        None if step == 0 => {}
        None => return Err(LabError::invalid("the class has no lesson now")),
    }
    state.notify_all();
    Ok(Outcome::done(match step {
        0 => "the students see the present step".to_owned(),
        _ => format!("the students see step {step}"),
    }))
}

/// Ends a pause that has stopped the miners, on which the next steps of a lesson depend.
pub(crate) fn resume_miners(class: &Class) -> Result<(), LabError> {
    if class.state().network()?.has_paused_mining {
        let resume = ClassChange { paused: Some(false), ..ClassChange::default() };
        change_class(class, resume)?;
    }
    Ok(())
}

/// Returns the ID of the student who has this name, or the node with this number.
fn find_student(state: &State, student: &NodeRef) -> Result<usize, LabError> {
    let NodeRef(name_or_number) = student;
    let by_node = || state.network.as_ref()?.student_at(name_or_number.parse().ok()?);
    state.roster.with_name(name_or_number).or_else(by_node).ok_or_else(|| {
        LabError::invalid(format!(
            "no student has the name or the node '{student}'; `quarry network class` lists them"
        ))
    })
}

/// Renames, releases or removes one student, or stops or allows the student's mining.
pub(crate) fn change_student(class: &Class, change: &StudentChange) -> Result<Outcome, LabError> {
    let seating = lock(&class.seating);
    let mut state = class.state();
    let id = find_student(&state, &change.student)?;
    let nodes = state.network()?.nodes.clone();
    let node = state.member(id).map(|member| member.node);
    // The projector shows the outcome, and the old name may be the reason for the change.
    let subject = if change.name.is_some() || change.remove {
        "the student".to_owned()
    } else {
        state.roster.seat(id).name.clone()
    };

    let new_name = change.name.as_deref().map(tidy_name).transpose()?;
    if let Some(name) = &new_name {
        let is_other_seat = state.roster.with_name(name).is_some_and(|other| other != id);
        let is_other_node =
            nodes.resolve(&NodeRef(name.clone())).is_ok_and(|other| Some(other) != node);
        if is_other_seat || is_other_node {
            let message = format!("the name {name} is taken by a student or a node");
            return Err(Reason::NameTaken.because(message).into());
        }
    }
    let effects = change_seat(state.roster.seat_mut(id), new_name.as_deref(), change);
    if effects.is_empty() {
        return Err(LabError::invalid("give `name`, `mining`, `release` or `remove`"));
    }

    let members = &mut state.network_mut()?.members;
    if change.remove {
        members.remove(&id);
    } else if change.mining == Some(false)
        && let Some(member) = members.get_mut(&id)
    {
        member.miner.stop();
    }
    state.notify_all();
    drop(state);

    class.save()?;
    if let (Some(node), Some(name)) = (node, new_name) {
        nodes.rename(node, &name)?;
    }
    // Others can join while the node shuts down.
    drop(seating);
    if change.remove
        && let Some(node) = node
    {
        nodes.remove(node)?;
    }
    Ok(Outcome::done(format!("{subject} {}", effects.join(", and "))))
}

/// Applies a change to a seat, and returns a phrase for each effect.
fn change_seat(seat: &mut Seat, new_name: Option<&str>, change: &StudentChange) -> Vec<String> {
    let mut effects = Vec::new();
    if let Some(name) = new_name {
        name.clone_into(&mut seat.name);
        effects.push(format!("is now called {name}"));
    }
    if let Some(may_mine) = change.mining {
        seat.may_mine = may_mine;
        effects.push(if may_mine { "may mine" } else { "may not mine" }.to_owned());
    }
    if change.release {
        seat.token_hash = None;
        effects.push("can join again with the same name".to_owned());
    }
    if change.remove {
        seat.removed = true;
        effects.push("has been removed".to_owned());
    }
    effects
}
