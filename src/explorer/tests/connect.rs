//! Tests of `/connect` and `/api/connect`.

use quarry_chain::testing::TestChain;
use quarry_core::consensus::ChainSpec;
use quarry_http::testing::exchange;
use quarry_network::{NetworkHandle, NetworkMetrics, NetworkStatus};
use serde_json::{Value, json};
use tokio::sync::watch;

use super::{Site, text_of};
use crate::{Config, Ports};

/// Returns the JSON and the page's text for a request with `headers`.
fn visit(site: &Site, headers: &str) -> (Value, String) {
    let [data, page] = ["/api/connect", "/connect"].map(|path| {
        let request = format!("GET {path} HTTP/1.1\r\n{headers}\r\nConnection: close\r\n\r\n");
        let response = exchange(site.address, request.as_bytes());
        assert_eq!(response.status, 200, "{response:?}");
        response.body
    });
    (serde_json::from_str(&data).expect("JSON"), text_of(&page))
}

fn on_regtest(ports: Ports) -> Site {
    let config = Config { ports, ..Config::default() };
    Site::start(TestChain::with_spec(ChainSpec::regtest()), None, config)
}

fn behind_an_entrance() -> Site {
    on_regtest(Ports { published_p2p: "192.0.2.7:7657".parse().ok(), ..Ports::default() })
}

#[test]
fn page_and_json_have_the_addresses_of_this_visitor() {
    let site = behind_an_entrance();
    let (data, page) = visit(&site, "Host: 192.0.2.7:7659");
    let genesis = site.chain.reader().hash_at(0).expect("a genesis block").to_string();
    let snippet = data["snippet"].as_str().expect("a snippet");
    for (key, value) in [("esplora", "http://192.0.2.7:7659/api"), ("genesis_hash", &genesis)] {
        assert_eq!(data[key], value);
        assert!(page.contains(value) && snippet.contains(value), "{value}");
    }
    assert_eq!(data["faucet"], "http://192.0.2.7:7659/api/faucet");
    assert!(page.contains("ssh -N -L 9000:127.0.0.1:7658 192.0.2.7"), "{page}");
}

#[test]
fn commands_behind_an_https_proxy_work_and_keep_the_wallet_open() {
    let headers = "Host: localhost\r\nX-Explorer-Origin: https://a.example";
    let (_, page) = visit(&on_regtest(Ports::default()), headers);
    let faucet =
        "curl -d '{&quot;address&quot;: &quot;ADDRESS&quot;}' https://a.example/api/faucet";
    assert!(page.contains(faucet) && page.contains("python3 -i wallet.py"), "{page}");
}

#[test]
fn visitor_who_may_not_broadcast_is_warned_and_gets_no_regtest_faucet() {
    let site = on_regtest(Ports::default());
    for (headers, can_broadcast) in [("", true), ("\r\nVia: proxy", false)] {
        let (data, page) = visit(&site, &format!("Host: localhost{headers}"));
        assert_eq!(data["can_broadcast"], can_broadcast);
        assert_eq!(data["faucet"].is_string(), can_broadcast);
        assert_eq!(page.contains("--esplora-broadcast all"), !can_broadcast);
    }
}

#[test]
fn command_that_joins_a_private_network_has_a_placeholder_for_the_key() {
    let (_sender, status) = watch::channel(NetworkStatus {
        active: true,
        peers: 0,
        inbound: 0,
        listening: Vec::new(),
        external: vec!["/dns/a.example/tcp/9".to_owned()],
        metrics: NetworkMetrics::default(),
    });
    let mut network = NetworkHandle::showing(status);
    network.has_network_key = true;
    let (data, page) = visit(&Site::with_network(Some(network)), "Host: localhost");
    let invitation = data["invitation"].as_str().expect("an invitation");
    assert!(invitation.ends_with("@a.example:9"), "{invitation}");
    assert_eq!(data["needs_network_key"], true);
    assert!(page.contains(&format!("quarry up --network-key-file KEY --join {invitation}")));
}

#[test]
fn relayed_copy_leads_to_the_entrance_and_hides_the_nodes_address() {
    let (data, page) = visit(&behind_an_entrance(), "Host: 10.1.2.3\r\nForwarded: for=unknown");
    assert_eq!(data["url"], "http://192.0.2.7:7659/connect");
    assert!(page.contains("http://192.0.2.7:7659/connect"));
    for key in ["invitation", "faucet", "esplora", "snippet"] {
        assert_eq!(data.get(key), Some(&Value::Null), "{key}");
    }
    assert!(!format!("{data}{page}").contains("10.1.2.3"));
}

#[test]
fn address_version_that_bdk_does_not_know_has_no_snippet() {
    let chain = TestChain::with_spec(ChainSpec { address_version: 58, ..ChainSpec::regtest() });
    let (data, _) = visit(&Site::start(chain, None, Config::default()), "Host: localhost");
    let format = json!({ "type": "p2pkh", "version": 58, "bitcoin_network": null });
    assert_eq!(data["address_format"], format);
    assert_eq!(data["snippet"], Value::Null);
}
