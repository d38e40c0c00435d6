//! The open Stratum connections: their tasks, the per-host limit, and eviction when all slots are in
//! use.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use quarry_core::util::log;
use tokio::task::{Id, JoinSet};

use super::limits::{FAIR_SHARE_SLOTS, MAX_PER_ADDRESS};
use super::slot::{Idleness, Slot};

/// Selects the /64 prefix of an IPv6 address.
const IPV6_PREFIX_MASK: u128 = u128::MAX << 64;

/// The unit for per-host limits: one IP address, or one /64 for public IPv6, where that is the
/// smallest allocation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
struct IpGroup(IpAddr);

impl IpGroup {
    fn of(address: IpAddr) -> Self {
        let address = address.to_canonical();
        let IpAddr::V6(ip) = address else {
            return Self(address);
        };
        if ip.is_loopback() || ip.is_unique_local() || ip.is_unicast_link_local() {
            return Self(address);
        }
        Self(IpAddr::V6((ip.to_bits() & IPV6_PREFIX_MASK).into()))
    }

    const fn is_loopback(self) -> bool {
        self.0.is_loopback()
    }
}

/// The eviction order of connections, highest first. The fields are compared in order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct EvictionRank {
    is_idle: bool,
    /// The number of slots that count against the fair share of the connection's IP group.
    group_slots: usize,
    idleness: Idleness,
}

/// The connection tasks, with the IP group and slot of each.
#[derive(Default)]
pub(super) struct Connections {
    tasks: JoinSet<()>,
    slots: HashMap<Id, (IpGroup, Arc<Slot>)>,
    slot_counts: HashMap<IpGroup, usize>,
}

impl Connections {
    pub(super) fn is_empty(&self) -> bool {
        self.tasks.is_empty()
    }

    /// Returns whether the per-address limit allows another connection from `from`.
    pub(super) fn admits(&self, from: IpAddr) -> bool {
        let group = IpGroup::of(from);
        group.is_loopback() || self.slot_count(&group) < MAX_PER_ADDRESS
    }

    fn slot_count(&self, group: &IpGroup) -> usize {
        self.slot_counts.get(group).copied().unwrap_or(0)
    }

    /// Evicts the least useful connection to admit one from `from`: an idle connection, or else one
    /// from an IP group with more than its fair share of slots. Returns whether a connection was
    /// evicted.
    pub(super) fn evict_for(&self, from: IpAddr, now: Duration) -> bool {
        // A group loses a connection only if it holds more slots than the new connection's group
        // would after admission, and more than `FAIR_SHARE_SLOTS`.
        let fair_share = (self.slot_count(&IpGroup::of(from)) + 1).max(FAIR_SHARE_SLOTS);
        let victim = self
            .slots
            .values()
            .filter(|(_, slot)| !slot.close.is_cancelled())
            .map(|(group, slot)| (self.eviction_rank(group, slot, now), slot))
            .filter(|(rank, _)| rank.is_idle || rank.group_slots > fair_share)
            .max_by_key(|(rank, _)| *rank);
        let Some((_, slot)) = victim else {
            return false;
        };
        slot.close.cancel();
        true
    }

    fn eviction_rank(&self, group: &IpGroup, slot: &Slot, now: Duration) -> EvictionRank {
        // Loopback has no fair-share limit, because it may be a proxy for many miners.
        let group_slots = if group.is_loopback() { 0 } else { self.slot_count(group) };
        EvictionRank { is_idle: slot.is_idle(now), group_slots, idleness: slot.idleness(now) }
    }

    /// Starts a connection's task, and counts its slot against the IP group of `from`.
    pub(super) fn spawn(
        &mut self,
        from: IpAddr,
        slot: Arc<Slot>,
        task: impl Future<Output = ()> + Send + 'static,
    ) {
        let group = IpGroup::of(from);
        let id = self.tasks.spawn(task).id();
        self.slots.insert(id, (group, slot));
        *self.slot_counts.entry(group).or_default() += 1;
    }

    /// Waits for one connection task to finish. A panic is logged as an error and affects only that
    /// connection.
    pub(super) async fn ended(&mut self) {
        let id = match self.tasks.join_next_with_id().await {
            None => return,
            Some(Ok((id, ()))) => id,
            Some(Err(error)) => {
                log::error!(%error, "Stratum connection task failed");
                error.id()
            }
        };
        let Some((group, _)) = self.slots.remove(&id) else {
            return;
        };
        if let Some(count) = self.slot_counts.get_mut(&group) {
            *count -= 1;
            if *count == 0 {
                self.slot_counts.remove(&group);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use tokio_util::sync::CancellationToken;

    use super::super::limits::SHARE_TIMEOUT;
    use super::*;

    fn slot(began: Duration) -> Arc<Slot> {
        Arc::new(Slot::new(began, CancellationToken::new()))
    }

    fn v6(subnet: u16, host: u16) -> IpAddr {
        [0x2001, 0xdb8, 0, subnet, 0, 0, 0, host].into()
    }

    #[tokio::test]
    async fn connections_per_ip_group_are_limited() {
        let mut connections = Connections::default();
        let (here, there) = (IpAddr::from([127, 0, 0, 1]), IpAddr::from([10, 0, 0, 1]));
        let ends = CancellationToken::new();
        let hosts: [fn(u16) -> IpAddr; 3] =
            [|_| [127, 0, 0, 1].into(), |_| [10, 0, 0, 1].into(), |host| v6(1, host)];
        for from in hosts {
            for host in 0..MAX_PER_ADDRESS as u16 {
                assert!(connections.admits(from(host)));
                let slot = slot(Duration::ZERO);
                connections.spawn(from(host), slot, ends.clone().cancelled_owned());
            }
        }
        assert!(!connections.admits(v6(1, 999)) && connections.admits(v6(2, 0)));
        assert!(connections.admits(here) && !connections.admits(there));
        // A dual-stack socket reports IPv4 peers as IPv4-mapped addresses.
        let mapped = |ip: [u8; 4]| IpAddr::from(Ipv4Addr::from(ip).to_ipv6_mapped());
        assert!(connections.admits(mapped([127, 0, 0, 1])));
        assert!(!connections.admits(mapped([10, 0, 0, 1])));
        assert!(connections.admits(IpAddr::from([10, 0, 0, 2])));
        ends.cancel();
        while !connections.is_empty() {
            connections.ended().await;
        }
        assert!(connections.admits(there));
        assert!(connections.slot_counts.is_empty() && connections.slots.is_empty());
    }

    // Sending an occasional line must not hold a slot forever, or 512 such connections would lock
    // out all miners.
    #[tokio::test]
    async fn idle_connection_is_evicted_when_full() {
        let mut connections = Connections::default();
        let second = Duration::from_secs(1);
        let slots: Vec<_> = (0..4_u32).map(|at| slot(at * second)).collect();
        for slot in &slots {
            let task = slot.close.clone().cancelled_owned();
            connections.spawn(IpAddr::from([127, 0, 0, 1]), Arc::clone(slot), task);
        }
        slots[0].record_share(10 * second);
        slots[1].record_share(5 * second);
        let closed = || -> Vec<bool> {
            let closed = slots.iter().map(|slot| slot.close.is_cancelled());
            closed.collect()
        };
        // Connections without any share are evicted first, oldest first, then those whose last
        // share is oldest.
        let evict_for = |now: Duration| connections.evict_for([127, 0, 0, 1].into(), now);
        assert!(!evict_for(12 * second), "the third is still in its grace period");
        assert!(evict_for(14 * second));
        assert_eq!(closed(), [false, false, true, false]);
        assert!(evict_for(14 * second));
        assert_eq!(closed(), [false, false, true, true]);
        assert!(!evict_for(14 * second), "the remaining two submit shares");
        assert!(evict_for(SHARE_TIMEOUT + 6 * second));
        assert_eq!(closed(), [false, true, true, true]);
        while connections.tasks.len() > 1 {
            connections.ended().await;
        }
    }

    // Occasional shares are cheap, so without a fair-share limit four addresses could hold all 512
    // slots.
    #[tokio::test]
    async fn active_connection_above_fair_share_is_evicted() {
        let now = Duration::from_secs(1);
        let mining = |from: IpAddr| {
            let mut connections = Connections::default();
            for at in 0..FAIR_SHARE_SLOTS as u64 + 2 {
                let slot = slot(Duration::ZERO);
                slot.record_share(Duration::from_millis(at));
                let task = slot.close.clone().cancelled_owned();
                connections.spawn(from, slot, task);
            }
            connections
        };
        let [many, one] = [1, 2].map(|host| IpAddr::from([10, 0, 0, host]));
        let mut connections = mining(many);
        assert!(!connections.evict_for(many, now));
        for _ in 0..2 {
            assert!(connections.evict_for(one, now));
            connections.ended().await;
        }
        assert!(!connections.evict_for(one, now), "the group is down to its fair share");
        assert!(!mining(Ipv4Addr::LOCALHOST.into()).evict_for(one, now));
    }
}
