//! A virtual LAN of network namespaces: hosts on one bridge, or on two bridges joined by an
//! emulated link. Requires root and `ip`.

use std::process::Command;
use std::sync::atomic::{AtomicUsize, Ordering};

use test_support::harness::output_of;
use test_support::harness::skipped;

use crate::cable::Cable;
use crate::support::Node;

/// Number of LANs that this process has created, for unique names.
static COUNT: AtomicUsize = AtomicUsize::new(0);

/// One namespace per host, joined by bridges in a further namespace. All are deleted on drop.
pub struct Lan {
    /// Prefix of all namespace and device names, unique across concurrent tests and processes.
    prefix: String,
    hosts: usize,
    cable: Option<Cable>,
}

pub fn ip(words: &str) -> Result<(), String> {
    let output = output_of(Command::new("ip").args(words.split(' ')))
        .map_err(|error| format!("cannot run 'ip': {error}"))?;
    if output.status.success() {
        return Ok(());
    }
    Err(format!("ip {words}: {}", String::from_utf8_lossy(&output.stderr).trim()))
}

impl Lan {
    /// Creates `hosts` namespaces with addresses 10.77.0.1, 10.77.0.2, … that reach only each
    /// other. If that is impossible, reports the test as skipped and returns `None`.
    pub fn new(hosts: usize) -> Option<Self> {
        Self::build_or_skip(hosts, false)
    }

    /// Like [`Self::new`], but a [`Cable`] separates the second half of the hosts from the first.
    pub fn in_halves(hosts: usize) -> Option<Self> {
        Self::build_or_skip(hosts, true)
    }

    fn build_or_skip(hosts: usize, in_halves: bool) -> Option<Self> {
        let number = COUNT.fetch_add(1, Ordering::Relaxed);
        let mut lan =
            Self { prefix: format!("q{}n{number}", std::process::id()), hosts, cable: None };
        match lan.build(in_halves) {
            Ok(()) => Some(lan),
            Err(reason) => {
                let why = format!("they need root and iproute2: {reason}");
                skipped("nodes in network namespaces", &why);
                None
            }
        }
    }

    fn build(&mut self, in_halves: bool) -> Result<(), String> {
        let switches = self.switches();
        ip(&format!("netns add {switches}"))?;
        for half in 0..=usize::from(in_halves) {
            ip(&format!("-n {switches} link add br{half} type bridge"))?;
            ip(&format!("-n {switches} link set br{half} up"))?;
        }
        if in_halves {
            let ends = [0, 1].map(|half| format!("{}t{half}", self.prefix));
            self.cable = Some(Cable::create(ends.clone())?);
            for (half, end) in ends.iter().enumerate() {
                ip(&format!("link set {end} netns {switches}"))?;
                ip(&format!("-n {switches} link set {end} master br{half}"))?;
                ip(&format!("-n {switches} link set {end} up"))?;
            }
        }
        for host in 0..self.hosts {
            let (name, link) = (self.host(host), self.link(host));
            let half = usize::from(in_halves && self.is_far(host));
            ip(&format!("netns add {name}"))?;
            ip(&format!("-n {name} link add eth0 type veth peer name {link} netns {switches}"))?;
            ip(&format!("-n {switches} link set {link} master br{half}"))?;
            ip(&format!("-n {switches} link set {link} up"))?;
            ip(&format!("-n {name} addr add 10.77.0.{}/24 brd + dev eth0", host + 1))?;
            ip(&format!("-n {name} link set lo up"))?;
            ip(&format!("-n {name} link set eth0 up"))?;
            ip(&format!("-n {name} route add 224.0.0.0/4 dev eth0"))?;
        }
        Ok(())
    }

    /// Replaces the IPv4 addresses with fd77::1, fd77::2, …
    pub fn ipv6_only(self) -> Self {
        for host in 0..self.hosts {
            let name = self.host(host);
            ip(&format!("-n {name} -4 addr flush dev eth0")).unwrap();
            ip(&format!("-n {name} addr add fd77::{}/64 dev eth0 nodad", host + 1)).unwrap();
        }
        self
    }

    /// Returns whether a host is in the second half.
    pub fn is_far(&self, host: usize) -> bool {
        host >= self.hosts.div_ceil(2)
    }

    /// Returns the link between the two halves.
    pub fn cable(&self) -> &Cable {
        self.cable.as_ref().expect("the network is in halves")
    }

    fn switches(&self) -> String {
        format!("{}br", self.prefix)
    }

    /// Returns the name of a host's namespace.
    pub fn host(&self, index: usize) -> String {
        format!("{}h{index}", self.prefix)
    }

    fn link(&self, index: usize) -> String {
        format!("veth{index}")
    }

    /// Sets a host's network link up or down.
    pub fn set_link(&self, host: usize, up: bool) {
        let state = if up { "up" } else { "down" };
        ip(&format!("-n {} link set {} {state}", self.switches(), self.link(host)))
            .expect("the link exists");
    }

    /// Gives a host the address 10.77.0.`last` instead of its present one.
    pub fn renumber(&self, host: usize, last: u8) {
        for command in ["-4 addr flush", &format!("addr add 10.77.0.{last}/24 brd +")] {
            ip(&format!("-n {} {command} dev eth0", self.host(host))).unwrap();
        }
    }

    /// Creates a node in a host's namespace, without starting it.
    pub fn node(&self, host: usize, chain: &str, flags: &[&str]) -> Node {
        Node::new(&["ip", "netns", "exec", &self.host(host)], chain, flags)
    }
}

impl Drop for Lan {
    fn drop(&mut self) {
        drop(self.cable.take());
        for host in 0..self.hosts {
            let _ = ip(&format!("netns delete {}", self.host(host)));
        }
        let _ = ip(&format!("netns delete {}", self.switches()));
    }
}
