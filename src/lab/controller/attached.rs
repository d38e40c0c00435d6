//! How the controller takes in nodes that it has not started.

use std::sync::Arc;
use std::thread::sleep;
use std::time::Instant;

use super::{Controller, POLL_INTERVAL, SETTLE_TIMEOUT, START_TIMEOUT};
use crate::lab::attach::{Contact, Finder};
use crate::lab::member::Member;
use crate::lab::topology::Topology;
use crate::lab::{LabError, lock};

impl Controller {
    /// Waits for the first nodes, and lays the network out for them.
    pub(super) fn attach_first_nodes(&self, finder: &Finder) -> Result<(), LabError> {
        let contacts = finder.gather(self)?;
        let mut names = Vec::from_iter(contacts.iter().map(|contact| contact.name.as_deref()));
        let attachment = &finder.attachment;
        let layout = if attachment.is_scenario {
            self.plan.layout()?
        } else if attachment.has_default_topology {
            self.plan
                .layout_for(&names, Topology::default_for(names.len()))?
        } else {
            self.plan.layout_for(&names, self.plan.topology.clone())?
        };
        for (name, contact) in layout.names.iter().zip(&contacts) {
            self.attach_member(&self.add_member(name), Arc::clone(contact))?;
        }
        // A strategy's node has no links, so it must get the others' chain before the start.
        if self.plan.allow_disconnected {
            names.fill(None);
            *lock(&self.layout) = self.plan.layout_for(&names, Topology::Star)?;
            self.wait_until_all_up()?;
            self.send_controls()?;
            self.wait_for_convergence(START_TIMEOUT)?;
        }
        *lock(&self.layout) = layout;
        Ok(())
    }

    /// Adds a node that has appeared, and links it.
    pub(in crate::lab) fn admit(&self, contact: Arc<Contact>) -> Result<(), LabError> {
        let is_default = self
            .finder()
            .is_some_and(|finder| finder.attachment.has_default_topology);
        let member = self.change(|layout| {
            if is_default {
                layout.topology = Topology::default_for(layout.names.len() + 1);
            }
            let number = layout.add_node(contact.name.as_deref())?;
            let member = self.add_member(&layout.names[number - 1]);
            self.attach_member(&member, contact).map(|()| member)
        })?;
        self.wait_until_up(&member)?;
        self.send_controls()
    }

    /// Gives a node that has returned its links, its side of a partition and its share.
    pub(in crate::lab) fn readmit(
        &self,
        member: &Arc<Member>,
        contact: Arc<Contact>,
    ) -> Result<(), LabError> {
        self.attach_member(member, contact)?;
        // A stream that fails again logs no event, so this polls.
        let begin = Instant::now();
        while member.session().is_err()
            && member.contact().is_some()
            && begin.elapsed() < SETTLE_TIMEOUT
        {
            sleep(POLL_INTERVAL);
        }
        self.send_controls()
    }

    fn attach_member(&self, member: &Arc<Member>, contact: Arc<Contact>) -> Result<(), LabError> {
        // `shutdown` takes this lock too, so it either sees the connection or prevents it.
        let _members = lock(&self.members);
        if self.stop.is_cancelled() {
            return Err(LabError::Stopping);
        }
        member.attach(contact, &self.observer)
    }
}
