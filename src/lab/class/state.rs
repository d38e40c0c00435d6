//! The state of a class. No node is called and no file is written while its lock is held.
//!
//! A student has a *seat* in the stored roster, whose position is the student's *ID*; a `Device`,
//! the browser; and a `Member` in the present network, if the student has a node there. Times are
//! measured from the opening of the class.

use std::collections::{BTreeMap, HashMap};
use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use quarry_core::os::files::create_private_dir_all;
use quarry_core::primitives::PubkeyHash;
use quarry_core::util::sync::lock;
use quarry_sim::error::LabError;
use quarry_sim::model::event::Event;
use tokio::sync::watch;

use super::accounts::{ChainCounts, first_coins};
use super::allowance::Allowance;
use super::guesses::GuessLimit;
use super::ledger::Ledger;
use super::lesson::Lesson;
use super::miner::Miner;
use super::rejection::{Reason, Rejection};
use super::roster::{Roster, hash};
use super::settings::ClassSettings;
use crate::directory::{Endpoint, Lab};
use crate::nodes::{Gift, SignedTransaction, StudentNodes};

/// A browser is online for this long after a request. A page makes one every two seconds.
const ONLINE: Duration = Duration::from_secs(10);
/// How long seats stay open after the teacher has readmitted the class.
const READMISSION: Duration = Duration::from_secs(600);

/// Returns true if a browser's last request was at most `ONLINE` ago.
pub(super) fn is_online(last_request: Option<Duration>, now: Duration) -> bool {
    last_request.is_some_and(|time| now < time + ONLINE)
}

/// A student's device. Unlike a seat, it is not stored.
#[derive(Default)]
pub(super) struct Device {
    pub(super) allowance: Allowance,
    /// The address from which the student has joined, unless many students may share it.
    pub(super) address: Option<IpAddr>,
    pub(super) last_request: Option<Duration>,
    /// When a browser without the token last asked for the seat.
    pub(super) last_claim: Option<Duration>,
    /// Whether such a browser has taken the seat over.
    pub(super) has_returned: bool,
    /// Counts the changes of the student's page.
    pub(super) version: watch::Sender<u64>,
}

/// A student's node in one network.
pub(super) struct Member {
    pub(super) node: usize,
    /// The address of the node's wallet. It is set once the node has synced.
    pub(super) payout: Option<PubkeyHash>,
    /// Held while the node is prepared.
    pub(super) preparing: Arc<Mutex<()>>,
    /// In a lesson, the transactions with the student's coins, by the step of their task.
    pub(super) gifts: BTreeMap<usize, Vec<SignedTransaction>>,
    pub(super) is_away: bool,
    pub(super) miner: Miner,
}

/// The network that the lab runs now.
pub(super) struct Network {
    pub(super) nodes: StudentNodes,
    /// `None` for the class network.
    pub(super) lesson: Option<Lesson>,
    pub(super) ledger: Ledger,
    /// The students' nodes, by the students' IDs.
    pub(super) members: BTreeMap<usize, Member>,
    /// Whether the students who had joined before have their nodes.
    pub(super) is_ready: bool,
    pub(super) is_paused: bool,
    /// Whether the pause has also stopped the teacher's miners.
    pub(super) has_paused_mining: bool,
}

impl Network {
    /// Returns true if students get nodes in this network. In a lesson, they do once a task needs
    /// them.
    pub(super) fn has_students(&self) -> bool {
        self.lesson.as_ref().is_none_or(|lesson| lesson.has_students)
    }

    /// Returns the ID of the student who has this node.
    pub(super) fn student_at(&self, node: usize) -> Option<usize> {
        self.members.iter().find(|(_, member)| member.node == node).map(|(id, _)| *id)
    }

    /// The coins that each student gets in this network.
    pub(super) fn gift(&self) -> Option<Gift> {
        let (amount, payer) = match &self.lesson {
            Some(lesson) => {
                let task = lesson.task.as_ref()?;
                (task.coins.as_ref()?.parse().ok()?, task.payer)
            }
            None => (first_coins(), None),
        };
        Some(Gift { amount, payer })
    }
}

/// The mutable state of a class, which `Class::state` locks.
pub(super) struct State {
    pub(super) roster: Roster,
    /// The students' devices, by the students' IDs.
    pub(super) devices: HashMap<usize, Device>,
    /// The present network, which is set before the dashboard serves a request.
    pub(super) network: Option<Network>,
    /// When the teacher last readmitted the class.
    pub(super) readmitted_at: Option<Duration>,
    /// The last IP address that was rejected for exceeding its limits, and when.
    pub(super) limited: Option<(IpAddr, Duration)>,
    endpoint: Option<Endpoint>,
}

impl State {
    pub(super) fn new(roster: Roster) -> Self {
        Self {
            roster,
            devices: HashMap::new(),
            network: None,
            readmitted_at: None,
            limited: None,
            endpoint: None,
        }
    }

    /// Returns true while students who have lost their token may take their seats back by name.
    pub(super) fn is_readmitting(&self, now: Duration) -> bool {
        self.readmitted_at.is_some_and(|time| now < time + READMISSION)
    }

    /// Returns true if a browser without the token may take this seat. The class must be
    /// readmitting, and the seat's own browser must be offline and have made no request since the
    /// readmission began.
    pub(super) fn is_open(&self, id: usize, now: Duration) -> bool {
        let last_request = self.devices.get(&id).and_then(|device| device.last_request);
        self.is_readmitting(now)
            && last_request < self.readmitted_at
            && !is_online(last_request, now)
    }

    /// Returns the present network.
    pub(super) fn network(&self) -> Result<&Network, LabError> {
        self.network.as_ref().ok_or(LabError::Stopping)
    }

    pub(super) fn network_mut(&mut self) -> Result<&mut Network, LabError> {
        self.network.as_mut().ok_or(LabError::Stopping)
    }

    /// Returns the present network if it is that of `nodes`. A request can outlast a network.
    pub(super) fn network_of(&mut self, nodes: &StudentNodes) -> Result<&mut Network, LabError> {
        self.network.as_mut().filter(|network| network.nodes == *nodes).ok_or(LabError::Stopping)
    }

    pub(super) fn member(&self, id: usize) -> Option<&Member> {
        self.network.as_ref()?.members.get(&id)
    }

    pub(super) fn device(&mut self, id: usize) -> &mut Device {
        self.devices.entry(id).or_default()
    }

    /// Returns the number of present students who have joined from this IP address.
    pub(super) fn seats_at(&self, address: IpAddr) -> usize {
        self.roster
            .present()
            .filter_map(|(id, _)| self.devices.get(&id))
            .filter(|device| device.address == Some(address))
            .count()
    }

    pub(super) fn is_paused(&self) -> bool {
        self.network.as_ref().is_some_and(|network| network.is_paused)
    }

    /// Returns true if the teacher or the lesson's present task allows attacks.
    pub(super) fn allows_attacks(&self) -> bool {
        let lesson = self.network.as_ref().and_then(|network| network.lesson.as_ref());
        let task = lesson.and_then(|lesson| lesson.task.as_ref());
        self.roster.attacks || task.is_some_and(|task| task.attacks)
    }

    /// Returns the ID of the student who has this token.
    pub(super) fn identify(&self, token: &str) -> Result<usize, Rejection> {
        if let Some(id) = self.roster.with_token(token) {
            if self.roster.seat(id).removed {
                return Err(Reason::Removed.because("The teacher has removed you from the class."));
            }
            return Ok(id);
        }

        let hash = Some(hash(token));
        if self.roster.present().any(|(_, seat)| seat.replaced_hash == hash) {
            return Err(Reason::Replaced.because(
                "Another browser has signed in under your name. If that was not you, tell the \
                 teacher.",
            ));
        }
        Err(Reason::UnknownToken.because("This class does not know you. Join again."))
    }

    /// Wakes the page of one student.
    pub(super) fn notify(&mut self, id: usize) {
        self.device(id).version.send_modify(|version| *version += 1);
    }

    pub(super) fn notify_all(&mut self) {
        for device in self.devices.values() {
            device.version.send_modify(|version| *version += 1);
        }
    }

    /// The record that describes what the students may do.
    pub(super) fn event(&self) -> Event {
        Event::Class {
            locked: self.roster.locked,
            paused: self.is_paused(),
            attacks: self.roster.attacks,
        }
    }
}

/// A class of students with its stored roster. It outlasts the lab's networks, and any thread may
/// use it.
pub(crate) struct Class {
    pub(crate) settings: ClassSettings,
    /// Every code that a client sends is checked through this limit.
    pub(crate) guesses: GuessLimit,
    state: Mutex<State>,
    /// Held while seats or nodes are added or changed, so that the nodes have the same order and
    /// names as the seats.
    pub(super) seating: Mutex<()>,
    /// Held while students are paid their first coins, so that nobody gets them twice.
    pub(super) giving: Mutex<()>,
    /// The roster as the file has it. Held while the file is written.
    saved: Mutex<Option<Roster>>,
    /// The counts of the class network's chain. Held while they are updated from a node.
    pub(super) counts: Mutex<ChainCounts>,
    pub(super) lab: Lab,
    opened: Instant,
}

impl Class {
    /// Reads or creates the class of a lab, whose lock the caller holds.
    pub(crate) fn open(lab: &Lab, settings: ClassSettings) -> Result<Self, LabError> {
        let home = lab.home();
        create_private_dir_all(&home).map_err(LabError::file("create directory", &home))?;
        let mut roster = Roster::load(&lab.roster_file())?;
        // A limit that the teacher gives at the start ends an earlier lifting of the limits.
        if settings.per_address.is_some() {
            roster.shares_addresses = false;
        }
        let class = Self {
            settings,
            guesses: GuessLimit::new(),
            state: Mutex::new(State::new(roster)),
            seating: Mutex::default(),
            giving: Mutex::default(),
            saved: Mutex::default(),
            counts: Mutex::default(),
            lab: lab.clone(),
            opened: Instant::now(),
        };
        class.save()?;
        Ok(class)
    }

    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        lock(&self.state)
    }

    /// The time on the clock of leases and rate limits.
    pub(super) fn now(&self) -> Duration {
        self.opened.elapsed()
    }

    pub(crate) fn set_endpoint(&self, endpoint: Endpoint) {
        self.state().endpoint = Some(endpoint);
    }

    /// The URL at which students reach the dashboard, with a trailing slash. It follows the machine's
    /// address, because a teacher may join the room's network after the start.
    pub(super) fn url(&self) -> String {
        let endpoint = self.state().endpoint.clone();
        match (&self.settings.url, endpoint) {
            (Some(public), _) => public.base.clone(),
            (None, Some(endpoint)) => endpoint.share_url().unwrap_or(endpoint.url),
            (None, None) => String::new(),
        }
    }

    /// Whether the students who had joined before have their nodes.
    pub(crate) fn is_ready(&self) -> bool {
        self.state().network().is_ok_and(|network| network.is_ready)
    }

    /// Whether this is the token of a student, also of one who has been removed.
    pub(crate) fn knows(&self, token: &str) -> bool {
        self.state().roster.with_token(token).is_some()
    }

    pub(crate) fn code(&self) -> String {
        self.state().roster.code.clone()
    }

    /// Fails unless `secret` is the code, or the token of a student who is in the class.
    pub(crate) async fn check_viewer(&self, secret: &str) -> Result<(), Rejection> {
        // A token is too long to be guessed, so those who have one never wait behind wrong codes.
        let may_be_code = self.state().roster.may_be_code(secret);
        if may_be_code {
            self.guesses.check(|| self.check_secret(secret)).await
        } else {
            self.check_secret(secret)
        }
    }

    fn check_secret(&self, secret: &str) -> Result<(), Rejection> {
        let state = self.state();
        if secret.is_empty() {
            let message = "This class is private. Join it, or enter its code on the dashboard. A \
                           program sends the code or a token as 'Authorization: Bearer …'.";
            Err(Reason::UnknownToken.because(message))
        } else if state.roster.has_code(secret) {
            Ok(())
        } else {
            state.identify(secret).map(drop)
        }
    }

    /// Whether the teacher has lifted the limits for each IP address.
    pub(crate) fn shares_addresses(&self) -> bool {
        self.state().roster.shares_addresses
    }

    /// Lets the teacher see that a request from this address has exceeded its limits.
    pub(crate) fn report_limited(&self, address: IpAddr) {
        self.state().limited = Some((address, self.now()));
    }

    /// Writes the roster if it has changed.
    pub(crate) fn save(&self) -> Result<(), LabError> {
        let mut saved = lock(&self.saved);
        let roster = self.state().roster.clone();
        if saved.as_ref() != Some(&roster) {
            roster.save(&self.lab.roster_file())?;
            *saved = Some(roster);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn seat_is_open_only_while_the_class_is_readmitted_and_its_token_is_unused() {
        for (readmitted_at, last_request, now, expected) in [
            (None, None, 100, false),
            (Some(100), None, 100, true),
            (Some(100), Some(95), 101, false),
            (Some(100), Some(95), 106, true),
            (Some(100), Some(101), 300, false),
            (Some(100), None, 700, false),
        ] {
            let mut state = State::new(Roster::new().unwrap());
            state.readmitted_at = readmitted_at.map(Duration::from_secs);
            state.devices.entry(1).or_default().last_request =
                last_request.map(Duration::from_secs);
            assert_eq!(state.is_open(1, Duration::from_secs(now)), expected, "at {now} s");
        }
    }
}
