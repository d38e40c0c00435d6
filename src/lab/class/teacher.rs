//! The teacher's actions on a class and on one student.

use quarry_core::util::sync::lock;
use quarry_sim::error::LabError;
use quarry_sim::model::action::{Action, ClassChange, Outcome, StudentChange};
use quarry_sim::model::backend::LiveNetwork;
use quarry_sim::model::values::NodeRef;

use super::names::tidy_name;
use super::rejection::Reason;
use super::state::{Class, State};

/// Changes what the students may do. A setting that is `None` keeps its value.
pub(crate) fn change_class(class: &Class, change: ClassChange) -> Result<Outcome, LabError> {
    let ClassChange { locked, paused, attacks, readmit, limit_addresses, step } = change;
    if let Some(step) = step {
        let shown = review(class, step)?;
        // This must not wait while the students' nodes start.
        if (ClassChange { step: None, ..change }) == ClassChange::default() {
            return Ok(shown);
        }
    }
    let _seating = lock(&class.seating);
    let mut state = class.state();
    let before = state.event();
    state.roster.locked = locked.unwrap_or(state.roster.locked);
    state.roster.attacks = attacks.unwrap_or(state.roster.attacks);
    state.roster.shares_addresses = !limit_addresses.unwrap_or(!state.roster.shares_addresses);
    state.readmitted_at = readmit.map_or(state.readmitted_at, |is_on| is_on.then(|| class.now()));
    let network = state.network_mut()?;
    let nodes = network.nodes.clone();
    let controller = nodes.controller();
    let is_mining = controller.log().observed(|own| own.mining);
    let mining = match paused {
        Some(true) if is_mining => Some(false),
        Some(false) if network.has_paused_mining => Some(true),
        _ => None,
    };
    network.is_paused = paused.unwrap_or(network.is_paused);
    network.has_paused_mining = mining.map_or(network.has_paused_mining, |is_on| !is_on);
    if network.is_paused {
        (network.members.values_mut()).for_each(|member| member.miner.stop());
    }
    if state.event() != before {
        controller.log().push(state.event());
    }
    state.notify_all();
    let pick = |is_set: bool, set: &'static str, unset| if is_set { set } else { unset };
    let done = match (readmit, limit_addresses) {
        (Some(true), _) => "returning students can take their seats for ten minutes".to_owned(),
        (Some(false), _) => "the seats are closed to new browsers".to_owned(),
        (_, Some(false)) => "any number of students can share an address".to_owned(),
        _ => format!(
            "the class is {} and {}, and attacks are {}",
            pick(state.roster.locked, "locked", "open"),
            pick(state.is_paused(), "paused", "running"),
            pick(state.roster.attacks, "allowed", "forbidden"),
        ),
    };
    let ends_attacks = attacks == Some(false) && !state.allows_attacks();
    drop(state);
    class.save()?;
    if let Some(on) = mining {
        controller.apply(&Action::Mining { on })?;
    }
    if ends_attacks {
        nodes.return_all()?;
    }
    Ok(Outcome::done(done))
}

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

fn find(state: &State, student: &NodeRef) -> Result<usize, LabError> {
    let by_node = || state.network.as_ref()?.student_at(student.0.parse().ok()?);
    let found = state.roster.with_name(&student.0).or_else(by_node);
    found.ok_or_else(|| {
        LabError::invalid(format!(
            "no student has the name or the node '{student}'; `quarry network class` lists them"
        ))
    })
}

pub(crate) fn change_student(class: &Class, change: &StudentChange) -> Result<Outcome, LabError> {
    let seating = lock(&class.seating);
    let mut state = class.state();
    let (id, nodes) = (find(&state, &change.student)?, state.network()?.nodes.clone());
    // The projector shows the outcome, and the old name may be the reason for the change.
    let subject = match change.name.is_some() || change.remove {
        true => "the student".to_owned(),
        false => state.roster.seat(id).name.clone(),
    };
    let mut done = Vec::new();
    let node = state.member(id).map(|member| member.node);
    let name = change.name.as_deref().map(tidy_name).transpose()?;
    if let Some(name) = &name {
        let is_seat_name = state.roster.with_name(name).is_some_and(|other| other != id);
        let other_node =
            nodes.resolve(&NodeRef(name.clone())).ok().filter(|own| Some(*own) != node);
        if is_seat_name || other_node.is_some() {
            return Err(Reason::NameTaken
                .because(format!("the name {name} is taken by a student or a node"))
                .into());
        }
        state.roster.seat_mut(id).name.clone_from(name);
        done.push(format!("is now called {name}"));
    }
    let seat = state.roster.seat_mut(id);
    if let Some(may_mine) = change.mining {
        seat.may_mine = may_mine;
        done.push(format!("may {}mine", if may_mine { "" } else { "not " }));
    }
    if change.release {
        seat.token_hash = None;
        done.push("can join again with the same name".to_owned());
    }
    if change.remove {
        seat.removed = true;
        done.push("has been removed".to_owned());
    }
    if done.is_empty() {
        return Err(LabError::invalid("give `name`, `mining`, `release` or `remove`"));
    }
    let members = &mut state.network_mut()?.members;
    if change.remove {
        members.remove(&id);
    } else if let Some(member) = members.get_mut(&id).filter(|_| change.mining == Some(false)) {
        member.miner.stop();
    }
    state.notify_all();
    drop(state);
    class.save()?;
    if let Some((node, name)) = node.zip(name) {
        nodes.rename(node, &name)?;
    }
    // Others can join while the node shuts down.
    drop(seating);
    if let Some(node) = node.filter(|_| change.remove) {
        nodes.remove(node)?;
    }
    Ok(Outcome::done(format!("{subject} {}", done.join(", and "))))
}
