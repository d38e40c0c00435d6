//! Decides which node a Docker Compose container serves.
//!
//! The containers share a volume with one data directory per node, and coordinate through file
//! locks on it. Node 1 is special, because the entrance (the service with the published ports)
//! forwards to it.
//!
//! Compose's container numbers are not stable identities: the replacement of a removed container
//! gets a new one. So the running container with the lowest number serves node 1. Compose removes
//! that container last when it scales down, and prefers it for `exec`. Any other container keeps
//! its node for as long as it exists, and a replacement takes a node that is free.

use std::fs::{File, TryLockError};
use std::io::{self, Write};
use std::thread::sleep;
use std::time::{Duration, Instant, SystemTime};

use super::volume::{Volume, is_locked};

/// The node to which the entrance leads.
pub(super) const FIRST_NODE: u32 = 1;
/// How long a container with a lower number may be absent before it counts as gone. With less, a
/// restart would move node 1. With more, the entrance would be closed for longer.
const ABSENCE_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a container waits at most for the others, before it takes any free node. This exceeds
/// the time that a node gets to stop.
const CLAIM_TIMEOUT: Duration = Duration::from_secs(60);
/// How long a container serves its own node again after node 1 has failed in it. Each attempt stops
/// that node for some seconds. With more, a repaired node 1 would wait longer for a container.
const TAKEOVER_PAUSE: Duration = Duration::from_secs(60);
/// A higher number is the random suffix of a container from `docker compose run`.
const MAX_NUMBER: u32 = 999;
/// Attempts to take a lock that other containers hold for an instant when they test it.
const LOCK_ATTEMPTS: u32 = 100;
const LOCK_PAUSE: Duration = Duration::from_millis(10);

/// The right to run a node, which ends on drop.
pub(super) struct Claim {
    pub(super) node: u32,
    /// The locked file that names this container as the node's host.
    host_file: File,
    _lock: File,
}

impl Claim {
    /// Marks the node as running by touching its host file. The hash rate is divided among the
    /// nodes with a recent heartbeat. The lock cannot show that, because a paused container keeps
    /// it.
    pub(super) fn heartbeat(&self) -> io::Result<()> {
        self.host_file.set_modified(SystemTime::now())
    }
}

/// This container, among the others of its service.
pub(super) struct Container {
    volume: Volume,
    host: String,
    /// The number in the container's name. A container without one ranks last.
    number: Option<u32>,
    /// How many containers with a lower number run.
    predecessors: u32,
    /// When `predecessors` last changed.
    last_change: Instant,
    /// The container does not take over node 1 before this time.
    next_takeover: Instant,
    /// The lock that shows the other containers that this one runs.
    _lock: Option<File>,
}

impl Container {
    /// Announces the container with the name or address `host` to the others.
    pub(super) fn announce(volume: &Volume, host: &str, now: Instant) -> io::Result<Self> {
        let mut container = Self {
            volume: volume.clone(),
            host: host.to_owned(),
            number: None,
            predecessors: 0,
            last_change: now,
            next_takeover: now,
            _lock: None,
        };
        if let Some(number) = number_in(host) {
            let file = File::create(volume.container_lock(number))?;
            if lock_with_retries(&file)? {
                container.number = Some(number);
                container._lock = Some(file);
            }
        }
        Ok(container)
    }

    fn count_predecessors(&mut self, now: Instant) {
        let mut count = 0;
        for number in 1..self.number.unwrap_or(MAX_NUMBER + 1) {
            if is_locked(&self.volume.container_lock(number)) {
                count += 1;
            }
        }
        if count != self.predecessors {
            self.predecessors = count;
            self.last_change = now;
        }
    }

    /// Returns true if no further container with a lower number is to be expected.
    fn is_settled(&self, now: Instant) -> bool {
        self.has_all_predecessors() || now.duration_since(self.last_change) >= ABSENCE_TIMEOUT
    }

    fn has_all_predecessors(&self) -> bool {
        self.number == Some(self.predecessors + 1)
    }

    /// Leaves node 1 alone for a while, because it has failed in this container.
    pub(super) fn pause_takeover(&mut self, now: Instant) {
        self.next_takeover = now + TAKEOVER_PAUSE;
    }

    /// Whether this container should serve node 1: it has the lowest number, and node 1 has not
    /// recently failed in it.
    fn is_due_for_first_node(&self, now: Instant) -> bool {
        self.predecessors == 0 && now >= self.next_takeover
    }

    fn is_served(&self, node: u32) -> bool {
        is_locked(&self.volume.host_file(node))
    }

    /// Claims a node, or returns `None` if the container must wait. `previous` is the node that it
    /// has served last, and `waited` the time since its first attempt.
    pub(super) fn try_claim(
        &mut self,
        previous: Option<u32>,
        waited: Duration,
        now: Instant,
    ) -> io::Result<Option<Claim>> {
        self.count_predecessors(now);
        // Without a number, there is no order to wait for.
        let may_wait = self.number.is_some() && waited < CLAIM_TIMEOUT;
        if self.is_due_for_first_node(now) {
            if may_wait && !self.is_settled(now) {
                return Ok(None);
            }
            let claim = self.claim(FIRST_NODE)?;
            if claim.is_some() || may_wait {
                return Ok(claim);
            }
        }

        // Otherwise prefer the node served last, and then the one with the container's own number.
        let previous = previous.filter(|node| *node != FIRST_NODE);
        let same_number = self.number.filter(|_| self.has_all_predecessors());
        for node in previous.into_iter().chain(same_number) {
            if let Some(claim) = self.claim(node)? {
                return Ok(Some(claim));
            }
        }

        // Wait until node 1 is served, because the container that moves there frees another node.
        if may_wait && !(self.is_settled(now) && self.is_served(FIRST_NODE)) {
            return Ok(None);
        }
        for node in FIRST_NODE + 1.. {
            if let Some(claim) = self.claim(node)? {
                return Ok(Some(claim));
            }
        }
        Ok(None)
    }

    /// Returns true if the container must give up `claim`, to take over node 1 or to hand it back.
    pub(super) fn must_move(&mut self, claim: &Claim, now: Instant) -> bool {
        self.count_predecessors(now);
        if claim.node == FIRST_NODE {
            return self.predecessors > 0;
        }
        self.is_due_for_first_node(now) && self.is_settled(now) && !self.is_served(FIRST_NODE)
    }

    /// Locks `node` and records this container as its host. Returns `None` if another container has
    /// it.
    fn claim(&self, node: u32) -> io::Result<Option<Claim>> {
        let lock = File::create(self.volume.node_lock(node))?;
        if !try_lock(&lock)? {
            return Ok(None);
        }
        let mut host_file = File::create(self.volume.host_file(node))?;
        writeln!(host_file, "{}", self.host)?;
        let is_ours = lock_with_retries(&host_file)?;
        Ok(is_ours.then_some(Claim { node, host_file, _lock: lock }))
    }
}

/// Returns the number at the end of a container's name, such as `quarry-node-2` or `quarry_node_2`.
fn number_in(host: &str) -> Option<u32> {
    let (_, suffix) = host.rsplit_once(['-', '_'])?;
    let number = suffix.parse().ok()?;
    (1..=MAX_NUMBER).contains(&number).then_some(number)
}

fn try_lock(file: &File) -> io::Result<bool> {
    match file.try_lock() {
        Ok(()) => Ok(true),
        Err(TryLockError::WouldBlock) => Ok(false),
        Err(TryLockError::Error(error)) => Err(error),
    }
}

fn lock_with_retries(file: &File) -> io::Result<bool> {
    for _ in 0..LOCK_ATTEMPTS {
        if try_lock(file)? {
            return Ok(true);
        }
        sleep(LOCK_PAUSE);
    }
    Ok(false)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    struct Replica {
        container: Container,
        claim: Option<Claim>,
        previous: Option<u32>,
        waiting_since: Instant,
    }

    /// The containers of a service, in virtual time.
    struct Service {
        dir: tempfile::TempDir,
        now: Instant,
        running: BTreeMap<u32, Replica>,
        /// The last node of each stopped container.
        stopped: BTreeMap<u32, Option<u32>>,
    }

    impl Service {
        fn with(numbers: &[u32]) -> Self {
            let mut service = Self {
                dir: tempfile::tempdir().unwrap(),
                now: Instant::now(),
                running: BTreeMap::new(),
                stopped: BTreeMap::new(),
            };
            for number in numbers {
                service.start(*number);
                service.pass(5);
            }
            service
        }

        fn volume(&self) -> Volume {
            Volume::new(self.dir.path().to_owned())
        }

        fn start(&mut self, number: u32) {
            let host = format!("quarry-node-{number}");
            let replica = Replica {
                container: Container::announce(&self.volume(), &host, self.now).unwrap(),
                claim: None,
                previous: self.stopped.remove(&number).flatten(),
                waiting_since: self.now,
            };
            self.running.insert(number, replica);
        }

        fn stop(&mut self, number: u32) {
            let replica = self.running.remove(&number).unwrap();
            self.stopped.insert(number, replica.previous);
        }

        /// Lets time pass, and returns the nodes in the order of their containers. 0 stands for none.
        fn pass(&mut self, seconds: u32) -> Vec<u32> {
            for _ in 0..seconds {
                self.now += Duration::from_secs(1);
                // The highest number wins every race.
                for replica in self.running.values_mut().rev() {
                    replica.step(self.now);
                }
            }
            let node = |replica: &Replica| replica.claim.as_ref().map_or(0, |claim| claim.node);
            self.running.values().map(node).collect()
        }
    }

    impl Replica {
        fn step(&mut self, now: Instant) {
            if let Some(claim) = &self.claim {
                if self.container.must_move(claim, now) {
                    self.claim = None;
                    self.waiting_since = now;
                }
                return;
            }
            let waited = now - self.waiting_since;
            self.claim = self.container.try_claim(self.previous, waited, now).unwrap();
            if let Some(claim) = &self.claim {
                self.previous = Some(claim.node);
            }
        }
    }

    #[test]
    fn containers_that_start_in_any_order_serve_the_nodes_with_their_numbers() {
        for order in [[1, 2, 3, 4, 5], [5, 4, 3, 2, 1], [2, 1, 5, 3, 4]] {
            assert_eq!(Service::with(&order).pass(0), [1, 2, 3, 4, 5]);
        }
    }

    #[test]
    fn restart_of_the_first_container_moves_no_node() {
        let mut service = Service::with(&[1, 2, 3]);
        service.stop(1);
        assert_eq!(service.pass(9), [2, 3]);
        service.start(1);
        assert_eq!(service.pass(1), [1, 2, 3]);
    }

    #[test]
    fn next_container_serves_node_1_until_the_first_returns() {
        let mut service = Service::with(&[1, 2, 3]);
        service.stop(1);
        assert_eq!(service.pass(12), [1, 3]);
        let host = std::fs::read_to_string(service.volume().host_file(1)).unwrap();
        assert_eq!(host, "quarry-node-2\n");
        service.start(1);
        assert_eq!(service.pass(2), [1, 2, 3]);
    }

    #[test]
    fn container_in_which_node_1_has_failed_serves_its_own_node_for_a_while() {
        let mut service = Service::with(&[1, 2, 3]);
        service.stop(1);
        assert_eq!(service.pass(12), [1, 3]);
        let second = service.running.get_mut(&2).unwrap();
        second.container.pause_takeover(service.now);
        second.claim = None;
        second.previous = Some(2);
        assert_eq!(service.pass(1), [2, 3]);
        assert_eq!(service.pass(58), [2, 3]);
        assert_eq!(service.pass(2), [1, 3]);
    }

    #[test]
    fn replacement_of_a_container_brings_back_the_same_nodes() {
        for (removed, nodes) in [(1, [1, 3, 2]), (2, [1, 3, 2]), (3, [1, 2, 3])] {
            let mut service = Service::with(&[1, 2, 3]);
            service.stop(removed);
            service.start(4);
            assert_eq!(service.pass(13), nodes, "without container {removed}");
        }
    }

    #[test]
    fn restarted_container_keeps_its_node_beside_a_stopped_one() {
        let mut service = Service::with(&[1, 2, 3]);
        service.stop(2);
        assert_eq!(service.pass(30), [1, 3]);
        service.stop(3);
        service.start(3);
        assert_eq!(service.pass(1), [1, 3]);
    }

    #[test]
    fn wait_for_node_1_ends_if_its_holder_never_hands_it_back() {
        let mut service = Service::with(&[2]);
        assert_eq!(service.pass(6), [1]);
        let _paused = service.running.remove(&2);
        service.start(1);
        assert_eq!(service.pass(59), [0]);
        assert_eq!(service.pass(1), [2]);
    }

    #[test]
    fn containers_without_numbers_take_the_free_nodes_at_once() {
        let service = Service::with(&[]);
        let claims = ["172.18.0.2", "quarry_node_run_3fa9", "quarry-node-run-123456"].map(|host| {
            let mut container = Container::announce(&service.volume(), host, service.now).unwrap();
            let claim = container.try_claim(None, Duration::ZERO, service.now);
            claim.unwrap().unwrap()
        });
        assert_eq!(claims.map(|claim| claim.node), [1, 2, 3]);
    }
}
