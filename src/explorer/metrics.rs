//! `/metrics`, in the Prometheus text exposition format.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use axum::extract::State;
use quarry_chain::ChainReader;
use quarry_core::primitives::unix_now;
use quarry_core::util::build::VERSION;
use quarry_http::MetricsPage;
use quarry_mempool::MempoolInfo;
use quarry_miner::{MinerStatus, StratumInfo};
use quarry_network::{NetworkHandle, NetworkStatus};

use super::counters::Counters;
use super::error::RequestError;
use super::health::is_ready;
use super::site::Site;

/// `GET /metrics`: the metrics of the node, and of each optional component that is running.
pub(super) async fn metrics(State(site): State<Arc<Site>>) -> Result<MetricsPage, RequestError> {
    let mempool = site.context.mempool.info().await?;
    let is_faucet_empty = match site.context.faucet.clone() {
        Some(faucet) => faucet.check_empty().await,
        None => None,
    };

    let mut page = MetricsPage::default();
    add_node_info(&mut page, &site);
    add_chain(&mut page, site.reader());
    add_event_counters(&mut page, &site.counters);
    add_mempool(&mut page, &mempool);
    if let Some(network) = &site.context.network {
        add_network(&mut page, network, site.reader());
    }
    if let Some(miner) = &site.context.miner {
        add_miner(&mut page, &miner.status());
    }
    if let Some(is_empty) = is_faucet_empty {
        page.gauge(
            "quarry_faucet_empty",
            "1 if the faucet's wallet has too little for the largest payment, otherwise 0.",
            u8::from(is_empty),
        );
    }
    if let Some(stratum) = &site.context.stratum {
        add_stratum(&mut page, &stratum.info());
    }
    add_process(&mut page, &site);
    Ok(page)
}

fn add_node_info(page: &mut MetricsPage, site: &Site) {
    page.labelled(
        "gauge",
        "quarry_node_info",
        "Always 1, with the node's `name`, `version` and `chain`.",
        ["name", "version", "chain"],
        [([&*site.node_name(), VERSION, &site.reader().spec().name], 1)],
    );
}

fn add_chain(page: &mut MetricsPage, reader: &ChainReader) {
    let tip = reader.tip();
    let best = reader.best_header();
    page.gauge("quarry_chain_height", "Height of the active chain tip.", tip.height);
    page.gauge("quarry_chain_header_height", "Height of the best known header.", best.height);
    page.gauge(
        "quarry_chain_tip_timestamp_seconds",
        "Header timestamp of the tip, as Unix time.",
        tip.header.time,
    );
    let age = unix_now().saturating_sub(tip.header.time.into());
    page.gauge(
        "quarry_chain_tip_age_seconds",
        "Seconds since the header timestamp of the tip.",
        age,
    );
    page.gauge(
        "quarry_chain_target_spacing_seconds",
        "Target time between blocks, from the chain spec.",
        reader.spec().target_spacing,
    );
    page.gauge(
        "quarry_database_memory_bytes",
        "Memory used by RocksDB memtables and block cache, in bytes.",
        reader.database_memory(),
    );
}

fn add_event_counters(page: &mut MetricsPage, counters: &Counters) {
    page.counter(
        "quarry_chain_blocks_connected_total",
        "Blocks connected since startup.",
        counters.connected.load(Ordering::Relaxed),
    );
    page.counter(
        "quarry_chain_reorgs_total",
        "Chain reorganisations since startup.",
        counters.reorgs.load(Ordering::Relaxed),
    );
    page.counter(
        "quarry_chain_blocks_rejected_total",
        "Blocks rejected as invalid since startup.",
        counters.rejected.load(Ordering::Relaxed),
    );
    page.counter(
        "quarry_events_missed_total",
        "Node events dropped before the chain counters could process them.",
        counters.missed.load(Ordering::Relaxed),
    );
}

fn add_mempool(page: &mut MetricsPage, mempool: &MempoolInfo) {
    page.gauge("quarry_mempool_transactions", "Transactions in the mempool.", mempool.count);
    page.gauge(
        "quarry_mempool_bytes",
        "Total serialized size of mempool transactions, in bytes.",
        mempool.bytes,
    );
    page.gauge(
        "quarry_mempool_usage_bytes",
        "Estimated memory usage of the mempool, in bytes.",
        mempool.usage,
    );
}

fn add_network(page: &mut MetricsPage, network: &NetworkHandle, reader: &ChainReader) {
    // A condition is a problem that keeps the node from working as usual. Only its name is
    // exported, because its text may be private. The set removes duplicate names.
    let names: BTreeSet<_> =
        network.conditions(reader).into_iter().map(|condition| condition.name).collect();
    page.labelled(
        "gauge",
        "quarry_node_condition",
        "1 for each `condition` that the node has now. The others have no sample.",
        ["condition"],
        names.iter().map(|name| ([name], 1)),
    );
    let status = network.status().borrow().clone();
    page.gauge("quarry_network_peers", "Connected peers.", status.peers);
    page.gauge("quarry_network_peers_inbound", "Connected inbound peers.", status.inbound);
    add_network_status(page, &status);
    page.counter(
        "quarry_network_poll_discoveries_total",
        "Times since startup that only the periodic status poll revealed a peer's better \
         chain.",
        network.counters().poll_discoveries.load(Ordering::Relaxed),
    );
    page.counter(
        "quarry_network_penalties_total",
        "Times since startup that a peer's misbehavior score was raised.",
        network.counters().penalties.load(Ordering::Relaxed),
    );
}

fn add_miner(page: &mut MetricsPage, status: &MinerStatus) {
    page.gauge("quarry_miner_hashes_per_second", "Hash rate of the CPU miner.", status.hash_rate);
    page.gauge("quarry_miner_threads", "Number of CPU mining threads.", status.threads);
    page.counter(
        "quarry_miner_blocks_found_total",
        "Blocks found by the CPU miner that became the tip.",
        status.blocks_found,
    );
    page.counter(
        "quarry_miner_stale_blocks_total",
        "Stale blocks found by the CPU miner.",
        status.stale_blocks,
    );
    if let Some(time) = status.expected_time {
        page.gauge(
            "quarry_miner_expected_block_seconds",
            "Expected seconds for the CPU miner to find a block at the current hash rate \
             and target.",
            time.as_secs_f64(),
        );
    }
}

fn add_process(page: &mut MetricsPage, site: &Site) {
    page.gauge(
        "quarry_ready",
        "1 if the node is ready (as reported by /ready), otherwise 0.",
        u8::from(is_ready(site)),
    );
    page.gauge(
        "quarry_runtime_tasks",
        "Number of live tokio tasks.",
        tokio::runtime::Handle::current().metrics().num_alive_tasks(),
    );
    page.gauge(
        "quarry_uptime_seconds",
        "Seconds since startup.",
        site.context.started.elapsed().as_secs(),
    );
}

fn add_network_status(page: &mut MetricsPage, network: &NetworkStatus) {
    let metrics = &network.metrics;
    page.labelled(
        "gauge",
        "quarry_network_peers_by_direction",
        "Connected peers, by connection direction.",
        ["direction"],
        [
            (["inbound"], network.inbound),
            (["outbound"], network.peers.saturating_sub(network.inbound)),
        ],
    );
    page.labelled(
        "gauge",
        "quarry_network_mesh_peers",
        "Peers in the gossipsub mesh, by topic.",
        ["topic"],
        [(["blocks"], metrics.mesh_blocks), (["txs"], metrics.mesh_transactions)],
    );
    page.counter(
        "quarry_network_silent_links_total",
        "Connections closed since startup because the peer's gossip did not arrive.",
        metrics.silent_links,
    );
    page.gauge("quarry_network_bans", "Active bans.", metrics.bans);
    page.gauge("quarry_network_known_peers", "Peers in the address book.", metrics.addresses);
    page.labelled(
        "counter",
        "quarry_network_bytes_total",
        "Bytes transferred on peer streams since startup, by direction.",
        ["direction"],
        [(["received"], metrics.bytes.received), (["sent"], metrics.bytes.sent)],
    );
}

fn add_stratum(page: &mut MetricsPage, stratum: &StratumInfo) {
    page.gauge("quarry_stratum_connections", "Open Stratum connections.", stratum.connections);
    page.gauge("quarry_stratum_workers", "Connected Stratum workers.", stratum.active_workers);
    page.gauge(
        "quarry_stratum_hashes_per_second",
        "Hash rate of Stratum workers, estimated from accepted shares.",
        stratum.hash_rate,
    );
    page.counter(
        "quarry_stratum_shares_accepted_total",
        "Accepted Stratum shares.",
        stratum.accepted,
    );
    page.counter("quarry_stratum_shares_stale_total", "Stale Stratum shares.", stratum.stale);
    page.counter(
        "quarry_stratum_shares_rejected_total",
        "Rejected Stratum shares, excluding stale shares.",
        stratum.rejected,
    );
    page.counter(
        "quarry_stratum_blocks_found_total",
        "Blocks found by Stratum workers that became the tip.",
        stratum.blocks_found,
    );
    page.counter(
        "quarry_stratum_stale_blocks_total",
        "Stale blocks found by Stratum workers.",
        stratum.stale_blocks,
    );
}
