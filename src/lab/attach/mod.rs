//! Finds running nodes for a lab that does not start any, and keeps finding them.
//!
//! A node is known by its peer ID, so it keeps its number when its address changes.
//!
//! | module | purpose |
//! |---|---|
//! | `target` | a name or address at which to look |
//! | `contact` | checks a node, and restores its settings at the end |
//! | `clock` | the offset of a node's clock |
//! | `lease` | lends the nodes to a scenario in another process |

mod clock;
mod contact;
mod lease;
mod target;

use std::collections::HashSet;
use std::fs::File;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use zeroize::Zeroizing;

use super::event::Level;
use super::links::for_each;
use super::{Controller, Lab, LabError, lock};
use crate::util::format;
use contact::Fault;
use lease::Lender;

pub(super) use contact::Contact;
pub(crate) use lease::Lease;
pub(crate) use target::Target;

/// Interval between two searches for nodes.
const SEARCH_INTERVAL: Duration = Duration::from_secs(2);
/// How long the lab waits for the expected number of nodes once it has found one.
const GATHER_TIMEOUT: Duration = Duration::from_secs(60);
/// How long a new node waits for those before it, so that `node-7` does not become node 6.
const TURN_TIMEOUT: Duration = Duration::from_secs(30);

/// Where the nodes are, and how the lab treats them.
#[derive(Clone)]
pub(crate) struct Attachment {
    pub(crate) targets: Vec<Target>,
    pub(crate) user: String,
    pub(crate) password: Zeroizing<String>,
    /// How long to look for the first nodes. Without it, the lab waits until there is one.
    pub(crate) timeout: Option<Duration>,
    /// Whether the plan's nodes are the roles of a scenario, rather than an expected number.
    pub(crate) is_scenario: bool,
    /// Whether the lab sets the hash rates.
    pub(crate) paces_miners: bool,
    /// Whether the topology follows the number of nodes, because the user has chosen none.
    pub(crate) has_default_topology: bool,
}

/// The state of a lab's search for nodes.
pub(super) struct Finder {
    pub(super) attachment: Attachment,
    /// The lab's locks. A scenario that runs under a [`Lease`] has none.
    locks: Option<Arc<(File, Lender)>>,
    /// The nodes for which a scenario has no role. Their miners are paused.
    spares: Mutex<Vec<Arc<Contact>>>,
    /// The messages of the last search, which the next one does not repeat.
    reported: Mutex<HashSet<String>>,
}

/// The result of one search.
#[derive(Default)]
struct Found {
    contacts: Vec<Arc<Contact>>,
    absent: Vec<String>,
    unusable: Vec<String>,
}

/// Orders names so that `node-2` comes before `node-10`.
fn name_order(name: &str) -> (String, Option<u64>) {
    let stem = name.trim_end_matches(|c: char| c.is_ascii_digit());
    (stem.to_owned(), name[stem.len()..].parse().ok())
}

/// Returns true if `name` continues a series in `names`, but not with the next number.
fn skips_a_number<'a>(name: &str, names: impl Iterator<Item = &'a str>) -> bool {
    let (stem, number) = name_order(name);
    let series = names.map(name_order).filter(|(other, _)| *other == stem);
    let last = series.filter_map(|(_, number)| number).max();
    number
        .zip(last)
        .is_some_and(|(number, last)| number.saturating_sub(last) > 1)
}

impl Finder {
    /// Locks `lab`, if there is one.
    pub(super) fn new(attachment: Attachment, lab: Option<&Lab>) -> Result<Self, LabError> {
        let locks = lab.map(|lab| Ok::<_, LabError>(Arc::new((lab.lock()?, Lender::new(lab)?))));
        Ok(Self {
            attachment,
            locks: locks.transpose()?,
            spares: Mutex::default(),
            reported: Mutex::default(),
        })
    }

    /// Returns a finder for the next lab of this process, which shares the locks.
    pub(super) fn successor(&self) -> Self {
        Self {
            attachment: self.attachment.clone(),
            locks: self.locks.clone(),
            spares: Mutex::default(),
            reported: Mutex::default(),
        }
    }

    /// Keeps scenarios of other processes out until the result is dropped. Fails with
    /// [`LabError::Lent`] if one has the nodes.
    pub(super) fn hold(&self) -> Result<Option<File>, LabError> {
        self.locks
            .as_deref()
            .map(|(_, lender)| lender.hold())
            .transpose()
    }

    /// Returns true if a scenario has changed the nodes' controls since the last call.
    pub(super) fn has_lent(&self) -> bool {
        self.locks
            .as_deref()
            .is_some_and(|(_, lender)| lender.has_lent())
    }

    /// Contacts the targets' addresses, except those in `known`. The nodes are in the order of
    /// their names, and then of their targets.
    fn search(&self, controller: &Controller, known: &HashSet<SocketAddr>) -> Found {
        let mut found = Found::default();
        let mut addresses = Vec::new();
        for (index, target) in self.attachment.targets.iter().enumerate() {
            match target.resolve() {
                Ok(resolved) => {
                    let new = resolved.into_iter().filter(|at| !known.contains(at));
                    addresses.extend(new.map(|at| Arc::new((index, at))));
                }
                Err(error) => found
                    .absent
                    .push(format!("cannot resolve {target}: {error}")),
            }
        }
        let chain = &controller.plan().chain;
        let mut contacts = Vec::new();
        for (index, result) in for_each(&addresses, |(index, at)| {
            (*index, Contact::open(*at, &self.attachment, chain))
        }) {
            match result {
                Ok(contact) => contacts.push((index, Arc::new(contact))),
                Err(Fault::Absent(reason)) => found.absent.push(reason),
                Err(Fault::Unusable(reason)) => found.unusable.push(reason),
            }
        }
        contacts.sort_by_cached_key(|(index, contact)| {
            (
                contact.name.as_deref().map(name_order),
                *index,
                contact.rpc(),
            )
        });
        // A node may have several addresses.
        let mut ids = HashSet::new();
        let contacts = contacts.into_iter().map(|(_, contact)| contact);
        found.contacts = contacts
            .filter(|contact| ids.insert(contact.peer_id.clone()))
            .collect();
        found
    }

    /// Logs the messages that the last search did not have.
    fn report(&self, controller: &Controller, level: Level, messages: Vec<String>) {
        let mut reported = lock(&self.reported);
        for message in messages.iter().filter(|text| !reported.contains(*text)) {
            controller.log().note(level, message);
        }
        *reported = messages.into_iter().collect();
    }

    /// Waits for the plan's number of nodes, and returns those that the lab starts with. Changes
    /// no node if it fails for lack of them.
    pub(super) fn gather(&self, controller: &Controller) -> Result<Vec<Arc<Contact>>, LabError> {
        let wanted = controller.plan().nodes.len();
        let mut deadline = self.attachment.timeout.map(|limit| Instant::now() + limit);
        let mut found = loop {
            let mut found = self.search(controller, &HashSet::new());
            if let Some(reason) = found.unusable.pop() {
                return Err(LabError::Invalid(reason));
            }
            let count = found.contacts.len();
            if count >= wanted || deadline.is_some_and(|deadline| Instant::now() > deadline) {
                break found;
            }
            if count > 0 {
                deadline.get_or_insert_with(|| Instant::now() + GATHER_TIMEOUT);
            }
            let why = found.absent.first().map(|why| format!(" ({why})"));
            let text = format!(
                "waiting for nodes: found {count} of {wanted}{}",
                why.unwrap_or_default()
            );
            self.report(controller, Level::Info, vec![text]);
            controller.wait_until(SEARCH_INTERVAL / 2, |_| false)?;
        };
        let count = found.contacts.len();
        let why = found.absent.first().map(|why| format!(": {why}"));
        let why = why.unwrap_or_default();
        if count == 0 {
            return Err(LabError::invalid(format!("found no node{why}")));
        }
        if self.attachment.is_scenario {
            if count < wanted {
                let wanted = format::count(wanted, "node");
                return Err(LabError::invalid(format!(
                    "the scenario needs {wanted}, but the lab found {count}{why}"
                )));
            }
            for spare in found.contacts.split_off(wanted) {
                self.set_aside(controller, spare);
            }
        }
        Ok(found.contacts)
    }

    /// Pauses a node that has no role, so that its blocks cannot replace the scenario's.
    fn set_aside(&self, controller: &Controller, spare: Arc<Contact>) {
        let mut spares = lock(&self.spares);
        // `release` takes this lock too, so it either sees the node or prevents the pause.
        if !controller.stop_token().is_cancelled() {
            if let Err(error) = spare.pause() {
                tracing::warn!(%error, "cannot pause a node that has no role in the scenario");
            }
            spares.push(spare);
        }
    }

    /// Admits the nodes that appear or return, until the lab stops.
    pub(super) fn watch(&self, controller: &Controller) {
        let mut waiting_since = None;
        while controller.wait_until(SEARCH_INTERVAL, |_| false).is_ok() {
            let mut in_use = Vec::from_iter(
                controller
                    .members()
                    .iter()
                    .filter_map(|member| member.contact()),
            );
            in_use.extend(lock(&self.spares).iter().cloned());
            let mut found = self.search(
                controller,
                &in_use.iter().map(|known| known.rpc()).collect(),
            );
            let mut is_waiting = false;
            for contact in found.contacts {
                if in_use.iter().any(|known| known.peer_id == contact.peer_id) {
                    continue;
                }
                let members = controller.members();
                let names = members.iter().map(|member| member.name.as_str());
                if contact
                    .name
                    .as_ref()
                    .is_some_and(|name| skips_a_number(name, names))
                    && waiting_since.get_or_insert_with(Instant::now).elapsed() < TURN_TIMEOUT
                {
                    is_waiting = true;
                } else if let Err(error) = self.admit(controller, &contact) {
                    found.unusable.push(format!(
                        "cannot attach the node at {}: {error}",
                        contact.rpc()
                    ));
                }
            }
            waiting_since = waiting_since.filter(|_| is_waiting);
            if controller.stop_token().is_cancelled() {
                return;
            }
            self.report(controller, Level::Warning, found.unusable);
        }
    }

    fn admit(&self, controller: &Controller, contact: &Arc<Contact>) -> Result<(), LabError> {
        let members = controller.members();
        let by_id = members
            .iter()
            .find(|member| member.has_peer_id(&contact.peer_id));
        // A pod without a persistent volume returns with its name and a new peer ID.
        let by_name = || {
            let mut down = members.iter().filter(|member| member.contact().is_none());
            down.find(|member| contact.name.as_ref() == Some(&member.name))
        };
        match by_id.or_else(by_name) {
            Some(member) => controller.readmit(member, Arc::clone(contact)),
            None if self.attachment.is_scenario => {
                self.set_aside(controller, Arc::clone(contact));
                Ok(())
            }
            None => controller.admit(Arc::clone(contact)),
        }
    }

    /// Restores the own settings of `contacts` and of the nodes without a role.
    pub(super) fn release(&self, mut contacts: Vec<Arc<Contact>>) {
        contacts.append(&mut lock(&self.spares));
        for error in for_each(&contacts, Contact::release)
            .into_iter()
            .filter_map(Result::err)
        {
            tracing::warn!(%error, "cannot restore a node's settings; a restart of the node does");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_ordered_by_their_numbers() {
        let mut names = ["node-10", "node-2", "alice", "node-1"];
        names.sort_by_key(|name| name_order(name));
        assert_eq!(names, ["alice", "node-1", "node-2", "node-10"]);
    }

    #[test]
    fn only_a_gap_in_a_series_of_names_delays_a_node() {
        let skips = |name| skips_a_number(name, ["node-1", "node-3", "pod-9"].into_iter());
        assert!(skips("node-5"));
        assert!(
            !["node-2", "node-4", "pod-10", "other-7", "node-"]
                .into_iter()
                .any(skips)
        );
    }
}
