//! Partitions and reconnects a running lab. It uses only the nodes' RPC, so it works from any
//! process, not just from the supervisor.

use std::collections::HashSet;
use std::panic::resume_unwind;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use serde_json::json;

use super::connectivity::has_converged;
use super::status::{peer_id, query};
use super::{Lab, LabError, NODES};
use crate::rpc::{Client, ClientError, code};

/// Duration in seconds of the bans that form a partition: ten years.
const BAN_SECONDS: u64 = 10 * 365 * 86_400;
/// How long [`Network::wait_for_convergence`] waits.
const CONVERGE_TIMEOUT: Duration = Duration::from_secs(10);
/// Interval between convergence checks.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// A running node.
struct Member {
    number: u64,
    client: Client,
    /// The multiaddr at which the other nodes dial it.
    address: String,
    /// Its libp2p peer ID.
    id: String,
}

/// RPC clients for the running nodes of a lab. There is at least one node.
pub(crate) struct Network<'a> {
    lab: &'a Lab,
    members: Vec<Member>,
}

impl Lab {
    /// Finds the running nodes. `chain` is the `--chain` value; without it, any chain matches.
    pub(crate) fn attach(&self, chain: Option<&str>) -> Result<Network<'_>, LabError> {
        let members = self.members(chain)?;
        if !members.is_empty() {
            return Ok(Network { lab: self, members });
        }
        let datadir = self.datadir.path().to_owned();
        Err(match chain {
            Some(chain) if !self.members(None)?.is_empty() => LabError::OtherChain {
                datadir,
                chain: chain.to_owned(),
            },
            _ => LabError::NotRunning(datadir),
        })
    }

    fn members(&self, chain: Option<&str>) -> Result<Vec<Member>, ClientError> {
        let mut members = Vec::new();
        for number in NODES {
            let datadir = self.node_dir(number);
            // Each node's data directory stores the lab's chain spec, so `chain` is optional.
            let Ok(spec) = datadir.chain(chain) else {
                continue;
            };
            let client = match Client::find(datadir.network(&spec).path()) {
                Err(error) if error.is_offline() => continue,
                found => found?,
            };
            members.push(Member {
                number,
                id: peer_id(&client),
                address: client.node().p2p.first().cloned().unwrap_or_default(),
                client,
            });
        }
        Ok(members)
    }
}

impl Network<'_> {
    /// Splits the nodes into two halves that ban each other's peer IDs. Returns the node numbers of
    /// each half.
    pub(crate) fn cut(&self) -> Result<[Vec<u64>; 2], LabError> {
        if let [only] = &self.members[..] {
            let is_stopped =
                |number: &u64| *number != only.number && self.lab.node_dir(number).path().exists();
            let stopped = NODES.filter(is_stopped).collect();
            return Err(LabError::SingleNode { stopped });
        }
        let half = self.members.len().div_ceil(2);
        let (first, second) = self.members.split_at(half);
        self.in_parallel(|index, member| {
            let others = if index < half { second } else { first };
            for other in others {
                let params = json!([other.id, "add", BAN_SECONDS]);
                match member.client.call("setban", params) {
                    // The ban exists from an earlier cut.
                    Err(error) if error.code() == Some(code::CLIENT_NODE_ALREADY_ADDED) => {}
                    banned => drop(banned?),
                }
            }
            Ok(())
        })?;
        Ok([first, second].map(|half| half.iter().map(|member| member.number).collect()))
    }

    /// Removes the bans between the nodes and makes them dial each other. Returns true if there
    /// were such bans.
    pub(crate) fn connect(&self) -> Result<bool, LabError> {
        let members = &self.members;
        let was_cut = AtomicBool::new(false);
        // Remove all bans before dialling, or the dialled node could still reject the connection.
        self.in_parallel(|_, member| {
            let bans = member.client.call("listbanned", json!([]))?;
            let bans = bans.as_array().into_iter().flatten();
            let banned: HashSet<&str> = bans.filter_map(|ban| ban["address"].as_str()).collect();
            for other in members.iter().filter(|other| banned.contains(&*other.id)) {
                member.client.call("setban", json!([other.id, "remove"]))?;
                was_cut.store(true, Ordering::Relaxed);
            }
            Ok(())
        })?;
        // Each node dials the nodes 1, 2, 4, 8, … positions before it. That keeps paths short, also
        // within each half of a later cut. Peer discovery adds the remaining connections.
        self.in_parallel(|index, member| {
            let steps = (0..).map(|power| 1 << power);
            for step in steps.take_while(|step| *step <= index) {
                let address = &members[index - step].address;
                member.client.call("addnode", json!([address, "onetry"]))?;
            }
            Ok(())
        })?;
        Ok(was_cut.into_inner())
    }

    /// Waits until all nodes are connected and have the same tip. Returns false on timeout.
    pub(crate) fn wait_for_convergence(&self) -> Result<bool, LabError> {
        let begin = Instant::now();
        loop {
            // Query all nodes at the same time, because a mining network changes its tip often.
            let nodes = Mutex::new(Vec::new());
            self.in_parallel(|_, member| {
                let status = query(&member.client, "")?;
                let mut nodes = nodes.lock().unwrap_or_else(PoisonError::into_inner);
                nodes.push((member.number, status));
                Ok(())
            })?;
            let nodes = nodes.into_inner().unwrap_or_else(PoisonError::into_inner);
            let nodes: Vec<_> = nodes.iter().map(|(number, node)| (*number, node)).collect();
            if has_converged(&nodes) {
                return Ok(true);
            }
            if begin.elapsed() > CONVERGE_TIMEOUT {
                return Ok(false);
            }
            thread::sleep(POLL_INTERVAL);
        }
    }

    /// Calls `work` for each node with its index, on one thread per node. Returns the first error.
    fn in_parallel(
        &self,
        work: impl Fn(usize, &Member) -> Result<(), ClientError> + Sync,
    ) -> Result<(), ClientError> {
        let work = &work;
        thread::scope(|scope| {
            let members = self.members.iter().enumerate();
            let running: Vec<_> = members
                .map(|(index, member)| scope.spawn(move || work(index, member)))
                .collect();
            let mut results = running.into_iter().map(|thread| thread.join());
            results.try_for_each(|result| result.unwrap_or_else(|panic| resume_unwind(panic)))
        })
    }
}
