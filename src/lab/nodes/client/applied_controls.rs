//! The controls that a node has received, so that the lab sends only those that change.
//!
//! A control is an RPC call that sets the node's peers, link shapes or hash rate.

use std::collections::BTreeMap;
use std::sync::Mutex;

use quarry_core::util::sync::lock;
use quarry_sim::error::LabError;
use serde_json::Value;

use crate::nodes::attach::running_node::RunningNode;

/// The method that restricts a node's peers. Its parameter is a list, or null for no restriction.
const SET_ALLOWED_PEERS: &str = "setallowedpeers";

/// The controls that the lab has sent to one node since that node started.
#[derive(Default)]
pub(crate) struct AppliedControls {
    /// The parameters of the last successful call of each method.
    params: Mutex<BTreeMap<&'static str, Value>>,
    /// The peers that the node had when the lab last began to restrict them.
    earlier_peers: Mutex<Vec<String>>,
}

impl AppliedControls {
    /// Passes each control to `call`, unless its parameters are those of the last call.
    pub(super) fn update(
        &self,
        controls: impl IntoIterator<Item = (&'static str, Value)>,
        call: impl Fn(&str, Value) -> Result<(), LabError>,
    ) -> Result<(), LabError> {
        let mut applied = lock(&self.params);
        for (method, params) in controls {
            if applied.get(method) != Some(&params) {
                // If the call times out, the node may have the old parameters or the new ones.
                applied.remove(method);
                call(method, params.clone())?;
                applied.insert(method, params);
            }
        }
        Ok(())
    }

    /// Makes the next update send every control.
    pub(super) fn forget(&self) {
        lock(&self.params).clear();
    }

    /// Keeps the lab's list of allowed peers from expiring at an attached node, which is one that
    /// the lab has not started. If the list has expired already, forgets it, so that the next
    /// update sends it again.
    pub(super) fn renew_lease(&self, attached: Option<&RunningNode>) {
        let mut applied = lock(&self.params);
        let has_list = applied.get(SET_ALLOWED_PEERS).is_some_and(|params| params[0].is_array());
        let has_expired = has_list && attached.is_some_and(RunningNode::renew_lease);
        if has_expired {
            applied.remove(SET_ALLOWED_PEERS);
        }
    }

    /// Returns the IDs of the peers that an attached node had before the lab restricted it.
    pub(super) fn earlier_peers(&self, attached: Option<&RunningNode>) -> Vec<String> {
        let last_params = lock(&self.params).get(SET_ALLOWED_PEERS).cloned();
        let mut earlier_peers = lock(&self.earlier_peers);
        // Read the peers again while the node is unrestricted. If the last call has been forgotten,
        // a restriction may still be in force, so keep any list that was read before.
        let needs_refresh = match last_params {
            Some(params) => params[0].is_null(),
            None => earlier_peers.is_empty(),
        };
        if needs_refresh && let Some(node) = attached {
            *earlier_peers = node.peers().into_iter().map(|peer| peer.peerid).collect();
        }
        earlier_peers.clone()
    }
}
