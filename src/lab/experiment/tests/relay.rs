//! When a block arrives under each kind of relay, with bandwidths and regions.

use super::run::{run_finds, scenario};

const NO_PROCESSING: &str = "[model]\nhop_delay = 0\nvalidation_delay = 0\n";

/// The seconds after which each other node has a block that node 1 has found.
fn delays(network: &str, model: &str) -> Vec<f64> {
    delays_from(0, network, model)
}

/// The same for a find at the second `start`.
fn delays_from(start: u64, network: &str, model: &str) -> Vec<f64> {
    let text = format!("[network]\n{network}\n{NO_PROCESSING}{model}\n[end]\nblocks = 1");
    let arrivals =
        run_finds(scenario(&text), &[(start * 1_000, 1)]).rows("arrivals.csv", &["seen_at"]);
    Vec::from_iter(arrivals[1..].iter().map(|time| time.parse::<f64>().unwrap() - start as f64))
}

#[test]
fn each_relay_takes_its_round_trips_and_its_bytes() {
    let line = "nodes = 3\ntopology = 'line'\nlatency = '100ms'\nbandwidth = '8mbit'";
    // This block has 1,000 transactions besides its coinbase, so its compact form has 6,177 bytes.
    for (relay, hop) in [
        ("'flood'", 0.1 + 0.360_177),
        ("'announce'", 0.3 + 0.360_177),
        ("'compact'", 0.3 + 0.006_177),
        ("'compact'\nmiss_rate = 1\nmiss_size = 0.5", 0.5 + 0.006_177 + 0.180_088),
    ] {
        let found = delays(line, &format!("block_size = 360177\nrelay = {relay}"));
        assert!(
            (found[0] - hop).abs() < 1e-9 && (found[1] - 2.0 * hop).abs() < 1e-9,
            "{relay}: {found:?}"
        );
    }
}

#[test]
fn transfers_of_one_node_share_its_upload() {
    let star = "nodes = 4\ntopology = 'star'";
    for relay in ["flood", "announce"] {
        let model = format!("block_size = 1000000\nrelay = '{relay}'\nupload = '8mbit'");
        assert_eq!(delays(star, &model), [1.0, 2.0, 3.0]);
        // A slow receiver does not hold up the others.
        let slow = format!("{model}\n[[node]]\n[[node]]\ndownload = '1mbit'");
        let by_its_turn = [[2.0, 3.0, 8.0], [1.0, 3.0, 9.0], [1.0, 2.0, 10.0]];
        let mut found: Vec<_> = (1..=12)
            .map(|seed| delays_from(seed, &format!("{star}\nseed = {seed}"), &slow))
            .collect();
        found.sort_by(|a, b| a[2].total_cmp(&b[2]));
        found.dedup();
        assert_eq!(found, by_its_turn, "{relay}");
    }
}

#[test]
fn announced_block_is_validated_before_it_is_passed_on() {
    let text = "[network]\nnodes = 3\ntopology = 'line'\n[model]\nrelay = 'announce'\nhop_delay = 0\n\
                validation_delay = '1s'\n[end]\nblocks = 1";
    let arrivals = run_finds(scenario(text), &[(0, 1)]).rows("arrivals.csv", &["seen_at"]);
    assert_eq!(arrivals, ["0.000000", "0.000000", "1.000000"]);
}

#[test]
fn region_gives_a_link_its_latency_and_a_node_its_bandwidth() {
    let nodes = "[[node]]\nregion = 'Japan'\n[[node]]\nregion = 'north america'";
    let network = "regions = 'internet-2015'\nlatency = '83ms'";
    // Japan sends 3.4 Mbit/s, and is 77 ms from North America.
    assert_eq!(delays(network, &format!("block_size = 425000\n{nodes}")), [1.16]);
    let faster = "[[region]]\nname = 'japan'\nupload = '6800kbit'";
    assert_eq!(delays(network, &format!("block_size = 425000\n{nodes}\n{faster}")), [0.66]);
}
