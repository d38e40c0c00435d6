//! Connects a lab (the running network of `quarry network`) to the user: to the terminal and its
//! keys or, with `--detach`, to the foreground process that waits until the network is ready.

use std::fs::File;
use std::process::{Command, Stdio};
use std::sync::{Arc, Mutex};
use std::{io, thread};

use quarry_core::os::files::{Readers, write_atomic};
use quarry_core::os::process::URL_OPENER;
use quarry_core::os::signals::spawn_in_own_group;
use quarry_core::util::format;
use quarry_core::util::sync::lock;
use quarry_lab::dashboard::Ticket;
use quarry_lab::directory::Endpoint;
use quarry_lab::session::{Frontend, Session, SessionConfig};
use quarry_sim::model::action::{Action, SPEEDS, Speed};
use quarry_sim::model::backend::LiveNetwork;
use quarry_sim::model::event::{Pace, Record};
use quarry_sim::model::status::{SimulationStatus, Status};
use tokio::sync::mpsc;

use super::explain;
use super::table::format_status;
use super::view::View;
use crate::cli::args::network::LabArgs;
use crate::cli::context::Context;
use crate::cli::deletion;
use crate::cli::detach::{self, Caller, WaitingCaller};
use crate::cli::error::{CliError, CliResult, Context as _};
use crate::cli::foreground::{run_until_stopped, start_output};
use crate::cli::term::keyboard;
use crate::cli::term::screen::Screen;

/// The most key presses that may wait to be handled. Further presses are dropped.
const MAX_WAITING_KEYS: usize = 16;

/// The factor by which a key changes the speed of a simulation.
const SPEED_STEP: f64 = 2.0;

/// The frontend of a lab's session, which displays its events and reports when it is ready.
struct Terminal<'a> {
    context: &'a Context,
    args: &'a LabArgs,
    screen: Option<&'a Screen>,
    view: View<'a>,
    /// The caller of `--detach`, until the network is ready.
    caller: Option<WaitingCaller>,
    /// The number of nodes that the flags or the scenario ask for.
    configured_nodes: usize,
    /// The pace of a simulation as it was last shown, which the keys change.
    pace: Arc<Mutex<Option<Pace>>>,
    /// Issues the URL with which `--open` gives a browser control of the dashboard.
    ticket: Ticket,
}

/// Runs a lab until it is stopped.
pub(super) fn run(
    context: &Context,
    args: &LabArgs,
    config: SessionConfig,
    caller: Option<Caller>,
) -> CliResult {
    run_until_stopped(|stop| async move {
        let screen = start_output(context, caller.as_ref())?;
        if let Some(name) = context.named_wallet() {
            context.out.note(format_args!(
                "note: the wallet '{name}' is not used: each node uses its own default wallet"
            ));
        }

        let configured_nodes = config.config.nodes.len();
        let ticket = config.access.ticket.clone();
        let note = |text: &str| context.out.note(format_args!("note: {text}"));
        let session = Session::open(context.lab(), config, stop.clone(), note)
            .await
            .map_err(|error| explain(context, error))?;
        deletion::exit_when_deleted(context.lab().lock_file(), stop.clone());
        // The lab is locked by now, so no other lab is writing to the log.
        let caller = caller.map(|caller| caller.leave(&create_log(context)?));

        let (action_sender, actions) = mpsc::channel(MAX_WAITING_KEYS);
        let pace = Arc::new(Mutex::new(None));
        let _keys = screen.as_ref().and_then(|screen| {
            let pace = Arc::clone(&pace);
            keyboard::watch(screen, stop, move |key| {
                if let Some(action) = action_of(key, *lock(&pace)) {
                    let _ = action_sender.try_send(action);
                }
            })
        });

        let screen = screen.as_deref();
        let mut terminal = Terminal {
            context,
            args,
            screen,
            view: View::new(context, screen),
            caller: caller.transpose()?,
            configured_nodes,
            pace,
            ticket,
        };
        let result = session.run(&mut terminal, actions).await;
        if let Some(screen) = screen {
            screen.clear_status();
        }
        result
    })
}

/// Returns the action of a key. `pace` is the speed of a simulation, and whether it is paused. It
/// is `None` for real nodes, on which the keys `p`, `f` and `s` do nothing.
fn action_of(key: char, pace: Option<Pace>) -> Option<Action> {
    let scaled = |pace: Pace, factor: f64| Action::Speed {
        speed: Some(Speed((pace.speed * factor).clamp(*SPEEDS.start(), *SPEEDS.end()))),
        paused: None,
    };
    Some(match key {
        'c' => Action::Cut { groups: Vec::new(), fund: None },
        'h' => Action::Heal { students: None },
        'p' => Action::Speed { speed: None, paused: Some(!pace?.paused) },
        'f' => scaled(pace?, SPEED_STEP),
        's' => scaled(pace?, 1.0 / SPEED_STEP),
        'n' => Action::Next {},
        'r' => Action::Restart {},
        _ => return None,
    })
}

impl Frontend for Terminal<'_> {
    type Error = CliError;

    fn serving(&mut self, endpoint: &Endpoint) {
        if self.args.open && !self.args.detach {
            open_browser(&self.ticket, endpoint, |text| self.context.out.note(text));
        }
    }

    fn show(
        &mut self,
        records: &[Arc<Record>],
        network: &dyn LiveNetwork,
        endpoint: &Endpoint,
    ) -> CliResult {
        // The time of a simulation passes without records too.
        if records.is_empty() && !network.log().is_simulated() {
            return Ok(());
        }
        let status = network.status(&endpoint.url);
        *lock(&self.pace) = status.simulation.as_ref().map(SimulationStatus::pace);
        self.view.show(records, &status, endpoint)?;
        match self.caller.take_if(|_| status.ready) {
            Some(caller) => self.announce(caller, &status, endpoint),
            None => Ok(()),
        }
    }

    fn stopping(&mut self) {
        if let Some(screen) = self.screen {
            screen.set_status("Stopping…".to_owned());
        }
        // A lesson that restarts begins with new nodes.
        self.view = View::new(self.context, self.screen);
    }
}

impl Terminal<'_> {
    /// Reports to the caller of `--detach` that the network is ready.
    fn announce(&self, caller: WaitingCaller, status: &Status, endpoint: &Endpoint) -> CliResult {
        let note = |text: &str| {
            if !self.context.out.is_json() {
                caller.note(text);
            }
        };
        if self.args.open {
            open_browser(&self.ticket, endpoint, note);
        }
        let students = status.class.as_ref().map_or(0, |class| class.students.len());
        let added = status.nodes.len().saturating_sub(self.configured_nodes + students);
        if added > 0 && !status.attached {
            let added = format::count(added, "node");
            note(&format!(
                "note: the network includes {added} that `network add` created earlier; \
                 --fresh starts without, and deletes the chain and the wallets of all nodes"
            ));
        }
        caller.release(&format_status(self.context, endpoint, status))
    }
}

/// Creates the empty log of a detached lab.
fn create_log(context: &Context) -> CliResult<File> {
    let path = context.lab().log_file();
    // Only the user may read the log, because it can hold the token.
    write_atomic(&path, b"", Readers::Owner)
        .and_then(|()| File::options().append(true).open(&path))
        .or_fail_to(format_args!("write {}", path.display()))
}

/// Opens the dashboard in the user's browser. A failure is only reported through `note`.
fn open_browser(ticket: &Ticket, endpoint: &Endpoint, note: impl Fn(&str)) {
    let mut command = Command::new(URL_OPENER);
    command
        .env_remove(detach::MARK)
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::null());
    let url = ticket.issue(endpoint).map_err(io::Error::other);
    match url.and_then(|url| spawn_in_own_group(command.arg(url))) {
        Ok(mut child) => {
            // The program may run as long as the browser does, so a thread waits for it.
            thread::spawn(move || child.wait());
        }
        Err(error) => note(&format!("note: cannot open a browser with {URL_OPENER}: {error}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn time_keys_follow_the_pace_of_a_simulation_and_do_nothing_otherwise() {
        let (speed, paused) = (600_000.0, true);
        for (key, new_speed, new_paused) in [
            ('p', None, Some(false)),
            ('s', Some(Speed(300_000.0)), None),
            ('f', Some(Speed(1e6)), None),
        ] {
            let expected = Action::Speed { speed: new_speed, paused: new_paused };
            assert_eq!(action_of(key, Some(Pace { speed, paused })), Some(expected));
            assert_eq!(action_of(key, None), None);
        }
    }
}
