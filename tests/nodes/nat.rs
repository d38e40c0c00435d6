//! Two homes behind NAT routers, in network namespaces. Requires root, `ip`, `nft` and `miniupnpd`.

use std::fs;
use std::process::Command;

use test_support::harness::skipped;
use test_support::harness::{self, Process, output_of, output_with_input, stdout_of};

use crate::lan::{Lan, ip};
use crate::support::eventually;

/// Only responses and forwarded ports pass from outside. miniupnpd fills the last three chains.
const RULES: &str = "
table inet filter {
    chain forward {
        type filter hook forward priority 0; policy drop;
        iifname home accept; ct state established,related accept; jump miniupnpd;
    }
    chain input { type filter hook input priority 0; iifname eth0 drop; }
    chain prerouting { type nat hook prerouting priority -100; jump prerouting_miniupnpd; }
    chain postrouting { type nat hook postrouting priority 100; oifname eth0 masquerade; }
    chain miniupnpd {}
    chain prerouting_miniupnpd {}
    chain postrouting_miniupnpd {}
}
";
const MINIUPNPD: &str = "ext_ifname=eth0
listening_ip=home
secure_mode=no
ipv6_disable=yes
uuid=00000000-0000-4000-8000-000000000001
";

fn inside(lan: &Lan, host: usize, words: &str) -> Command {
    let mut command = harness::command("ip");
    command.args(["netns", "exec", &lan.host(host)]).args(words.split(' '));
    command
}

/// Makes the host `router` a NAT router, and moves `host` behind it. libp2p accepts only a public
/// address for the router. No packet can leave the namespaces.
fn build_home(lan: &Lan, router: usize, host: usize) {
    let (outer, inner) = (lan.host(router), lan.host(host));
    for words in [
        format!("-n {outer} addr flush dev eth0"),
        format!("-n {outer} addr add 11.0.0.{}/24 dev eth0", router + 1),
        format!("-n {inner} link delete eth0"),
        format!("-n {outer} link add name home type veth peer name eth0 netns {inner}"),
        format!("-n {outer} addr add 192.168.{router}.1/24 dev home"),
        format!("-n {outer} link set dev home up"),
        format!("-n {inner} addr add 192.168.{router}.2/24 dev eth0"),
        format!("-n {inner} link set eth0 up"),
        format!("-n {inner} route add default via 192.168.{router}.1"),
    ] {
        ip(&words).unwrap();
    }
    stdout_of(&mut inside(lan, router, "sysctl net.ipv4.ip_forward=1"));
    let loaded = output_with_input(&mut inside(lan, router, "nft -f -"), RULES);
    assert!(loaded.status.success(), "{loaded:?}");
}

#[test]
fn nodes_behind_two_nats_connect_only_with_upnp() {
    let Some(lan) = Lan::new(4) else {
        return;
    };
    for program in ["nft", "miniupnpd"] {
        if output_of(harness::command(program).arg("--version")).is_err() {
            return skipped("UPnP", &format!("it needs {program}"));
        }
    }
    build_home(&lan, 0, 2);
    build_home(&lan, 1, 3);
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("settings"), MINIUPNPD).unwrap();
    let mut daemon = inside(&lan, 0, "miniupnpd -d -f settings -P pid");
    let _daemon = Process::spawn_logged(daemon.current_dir(&dir));
    eventually(30, "the router listens for SSDP", || {
        stdout_of(&mut inside(&lan, 0, "ip maddr show dev home")).contains("239.255.255.250")
    });

    let (mut host, mut guest) = (lan.node(2, "regtest", &[]), lan.node(3, "", &[]));
    let invitation =
        format!("{}@11.0.0.1:7667", quarry_core::consensus::ChainSpec::regtest().chain_id());
    host.up(&[]);
    host.ok(&["mine", "3"]);
    let refused = harness::text_of(&guest.run_up(&["--join", &invitation]));
    assert!(refused.contains("cannot be reached (timed out"), "{refused}");
    host.stop();

    host.up(&["--upnp"]);
    eventually(60, "the summary has the router's address", || host.log().contains(&invitation));
    guest.up(&["--join", &invitation]);
    eventually(60, "the guest has synced", || guest.tip() == host.tip());
    guest.ok(&["mine", "1"]);
    eventually(60, "the host has the guest's block", || host.height() == 4);

    // The default route moves to a second address, as from a cable to Wi-Fi.
    let change = |words: &str| ip(&format!("-n {} addr {words} dev eth0", lan.host(2))).unwrap();
    stdout_of(&mut inside(&lan, 2, "sysctl net.ipv4.conf.eth0.promote_secondaries=1"));
    change("add 192.168.0.3/24");
    eventually(60, "the node listens there", || host.log().contains("192.168.0.3"));
    change("del 192.168.0.2/24");
    eventually(60, "the router forwards to that address", || {
        stdout_of(&mut inside(&lan, 0, "nft list ruleset")).contains("192.168.0.3")
    });
    change("del 192.168.0.3/24");
    eventually(60, "the end of the forwarding is reported", || {
        let status = host.ok(&["status"]);
        status.contains("no longer forwards") && !status.contains(&invitation)
    });
}

#[test]
fn node_runs_on_and_names_the_cause_if_no_router_responds() {
    let Some(lan) = Lan::new(1) else {
        return;
    };
    let mut node = lan.node(0, "regtest", &["--upnp"]);
    node.up(&[]);
    eventually(60, "the failure is reported", || {
        node.ok(&["status"]).contains("no router with UPnP")
            && node.log().contains("@10.77.0.1:7667")
    });
}
