//! Limits the requests from each IP address while a class listens on the LAN, so that one device
//! cannot take all connections.

use std::collections::HashMap;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use quarry_core::util::TokenBucket;
use quarry_core::util::sync::lock;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The requests of each student at an address within [`PERIOD`]. Loading the dashboard takes about 60.
const REQUESTS: u64 = 100;
const PERIOD: Duration = Duration::from_secs(5);
/// The requests and streams that each student at an address may have in flight. A browser opens six
/// connections.
const CONCURRENT: usize = 6;
/// The addresses that are remembered. Beyond that, those without a request in flight are dropped.
const MAX_ADDRESSES: usize = 4_096;

/// The requests that one IP address may still make.
struct Allowance {
    requests: TokenBucket,
    in_flight: Arc<Semaphore>,
}

/// Limits the rate of requests, and the requests in flight, for each IP address.
pub(super) struct AddressLimits {
    /// The students who may share one address.
    students: usize,
    /// This machine's addresses, from which a proxy or a script can act for a whole class.
    local: Vec<IpAddr>,
    allowances: Mutex<HashMap<IpAddr, Allowance>>,
    started: Instant,
}

impl AddressLimits {
    pub(super) fn new(students: usize) -> Self {
        // If the interfaces cannot be listed, only loopback is exempt from the limits.
        let interfaces = if_addrs::get_if_addrs().unwrap_or_default();
        let loopback = [Ipv4Addr::LOCALHOST.into(), Ipv6Addr::LOCALHOST.into()];
        Self {
            students,
            local: interfaces.iter().map(|interface| interface.ip()).chain(loopback).collect(),
            allowances: Mutex::default(),
            started: Instant::now(),
        }
    }

    pub(super) fn applies_to(&self, address: IpAddr) -> bool {
        !self.local.contains(&address)
    }

    /// Returns a permit that the request holds until its response has ended, or `None` if the address
    /// has made too many.
    pub(super) fn admit(&self, address: IpAddr) -> Option<OwnedSemaphorePermit> {
        let mut allowances = lock(&self.allowances);
        if allowances.len() >= MAX_ADDRESSES {
            // Each request in flight holds a reference to the semaphore through its permit.
            allowances.retain(|_, allowance| Arc::strong_count(&allowance.in_flight) > 1);
        }
        let allowance = allowances.entry(address).or_insert_with(|| Allowance {
            requests: TokenBucket::new(REQUESTS * self.students as u64, PERIOD),
            in_flight: Arc::new(Semaphore::new(CONCURRENT * self.students)),
        });
        let permit = Arc::clone(&allowance.in_flight).try_acquire_owned().ok()?;
        allowance.requests.try_acquire(self.started.elapsed(), 1).then_some(permit)
    }
}
