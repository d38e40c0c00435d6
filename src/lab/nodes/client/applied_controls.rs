//! The controls that a node has received, so that the lab sends only those that change.
//!
//! A control is an RPC call that sets the node's peers, link shapes or hash rate.

use std::collections::BTreeMap;
use std::sync::Mutex;

use quarry_core::util::sync::lock;
use quarry_rpc::requests::{self, Request};
use quarry_sim::error::LabError;
use serde::de::IgnoredAny;

use crate::nodes::attach::running_node::RunningNode;

/// The request of a control.
pub(crate) type Control = Request<IgnoredAny>;

/// The last successful request of each method, by the method's name.
type LastRequests = BTreeMap<&'static str, Control>;

/// The control that lets a node have any peer.
fn allow_any_peer() -> Control {
    requests::setallowedpeers(None).ignore_result()
}

/// Whether the node's last `setallowedpeers` had a list. Returns `None` if that is unknown.
fn is_restricted(applied: &LastRequests) -> Option<bool> {
    let unrestricted = allow_any_peer();
    applied.get(unrestricted.method()).map(|last| *last != unrestricted)
}

/// The controls that the lab has sent to one node since that node started.
#[derive(Default)]
pub(crate) struct AppliedControls {
    applied: Mutex<LastRequests>,
    /// The peers that the node had when the lab last began to restrict them.
    earlier_peers: Mutex<Vec<String>>,
}

impl AppliedControls {
    /// Passes each control to `call`, unless its parameters are those of the last call.
    pub(super) fn update(
        &self,
        controls: impl IntoIterator<Item = Control>,
        call: impl Fn(&Control) -> Result<(), LabError>,
    ) -> Result<(), LabError> {
        let mut applied = lock(&self.applied);
        for control in controls {
            let method = control.method();
            if applied.get(method) != Some(&control) {
                // If the call times out, the node may have the old parameters or the new ones.
                applied.remove(method);
                call(&control)?;
                applied.insert(method, control);
            }
        }
        Ok(())
    }

    /// Makes the next update send every control.
    pub(super) fn forget(&self) {
        lock(&self.applied).clear();
    }

    /// Keeps the lab's list of allowed peers from expiring at an attached node, which is one that
    /// the lab has not started. If the list has expired already, forgets it, so that the next
    /// update sends it again.
    pub(super) fn renew_lease(&self, attached: Option<&RunningNode>) {
        let mut applied = lock(&self.applied);
        let has_list = is_restricted(&applied) == Some(true);
        let has_expired = has_list && attached.is_some_and(RunningNode::renew_lease);
        if has_expired {
            applied.remove(allow_any_peer().method());
        }
    }

    /// Returns the IDs of the peers that an attached node had before the lab restricted it.
    pub(super) fn earlier_peers(&self, attached: Option<&RunningNode>) -> Vec<String> {
        let restricted = is_restricted(&lock(&self.applied));
        let mut earlier_peers = lock(&self.earlier_peers);
        // Read the peers again while the node is unrestricted. If the last call has been forgotten,
        // a restriction may still be in force, so keep any list that was read before.
        let needs_refresh = match restricted {
            Some(restricted) => !restricted,
            None => earlier_peers.is_empty(),
        };
        if needs_refresh && let Some(node) = attached {
            *earlier_peers = node.peers().into_iter().map(|peer| peer.peerid).collect();
        }
        earlier_peers.clone()
    }
}
