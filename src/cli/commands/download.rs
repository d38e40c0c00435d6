//! Keeps the wallet commands from trusting a chain that is still being downloaded.

use std::thread::sleep;
use std::time::{Duration, Instant};

use quarry_node::network::{SyncProgress, SyncStage};
use quarry_node::rpc::results::{GetBlockchainInfo, GetNodeInfo};
use serde_json::json;

use crate::cli::context::Context;
use crate::cli::error::{CliError, CliResult};
use crate::cli::term::progress;
use crate::cli::wallet_client::WalletClient;

/// How long a node that is behind may make no progress. A stalled peer is replaced sooner.
const STALL_TIMEOUT: Duration = Duration::from_secs(20);
/// How long to wait for the headers of a peer that only claims to be ahead.
const CLAIM_TIMEOUT: Duration = Duration::from_secs(10);
/// How long to wait for the last few blocks.
const LAST_BLOCKS_TIMEOUT: Duration = Duration::from_secs(2);
/// The uptime within which a node usually reaches the peers that it knows.
const CONNECT_TIME: Duration = Duration::from_secs(3);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Says how far the chain is behind, if it is. What the wallet shows is then partial.
pub(super) fn lag(chain: &GetBlockchainInfo) -> Option<String> {
    let SyncProgress {
        state,
        height,
        target,
    } = chain.sync?;
    Some(match state {
        SyncStage::Synced => return None,
        SyncStage::Claimed => {
            format!("a peer reports more blocks than the {height} that are downloaded")
        }
        SyncStage::BelowMinimumWork => {
            "the chain has less work than --minimum-chain-work".to_owned()
        }
        _ if height < target => {
            format!("the chain is downloaded only up to block {height} of {target}")
        }
        SyncStage::Downloading | SyncStage::Stalled => {
            "a chain with more work is not downloaded yet".to_owned()
        }
    })
}

/// Says why what the wallet shows may differ from what the network knows, as the end of a sentence.
pub(super) fn caveat(wallet: &WalletClient<'_>, chain: &GetBlockchainInfo) -> Option<String> {
    if let Some(lag) = lag(chain) {
        Some(format!("is partial, because {lag}"))
    } else if wallet.is_cut_off() {
        let missing = match wallet.has_node() {
            true => "no peer is connected",
            false => "no node is running",
        };
        Some(format!(
            "is as of block {}; {missing}, and the network may have added or replaced blocks",
            chain.blocks
        ))
    } else {
        let is_new = wallet.has_node() && chain.blocks == 0 && !wallet.has_peer();
        let text = "may be partial, because the node has only the genesis block, and no peer yet";
        is_new.then(|| text.to_owned())
    }
}

/// Whether more than a peer's claim says that the node is behind. It must not pay then.
fn is_far_behind(chain: &GetBlockchainInfo) -> bool {
    chain
        .sync
        .is_some_and(|sync| sync.is_behind() && sync.state != SyncStage::Claimed)
}

/// Waits until the node has the blocks that it knows of, because they may spend the wallet's coins.
/// Fails if it stays far behind.
pub(super) fn wait(context: &Context, wallet: &WalletClient<'_>) -> CliResult {
    wait_for_first_peer(wallet)?;
    let mut chain = wallet.chain()?;
    let (mut target, mut last_progress, mut bar) = (chain.headers, Instant::now(), None);
    let give_up = |chain: &GetBlockchainInfo, why: String| {
        let lag = lag(chain).unwrap_or_default();
        let text = format!("{lag}, and a later block may spend your coins; {why}");
        Err(CliError::Failure(text))
    };
    if !wallet.has_node() {
        let why = format!("finish the download with `{}`", context.command("up"));
        return if is_far_behind(&chain) {
            give_up(&chain, why)
        } else {
            Ok(())
        };
    }
    while chain.initialblockdownload || chain.blocks < target.min(chain.headers) {
        let stalled = last_progress.elapsed();
        let state = chain.sync.map(|sync| sync.state);
        match (is_far_behind(&chain), chain.initialblockdownload) {
            // On a slow link, one response can take minutes.
            _ if state == Some(SyncStage::Downloading) => {}
            (true, _) if stalled >= STALL_TIMEOUT => {
                let peers = context.command("peers");
                return give_up(
                    &chain,
                    format!("the download has stalled, so check `{peers}`"),
                );
            }
            (false, true) if stalled >= CLAIM_TIMEOUT => break,
            (false, false) if stalled >= LAST_BLOCKS_TIMEOUT => break,
            _ => {}
        }
        if let Some((lag, sync)) = lag(&chain).zip(chain.sync) {
            let bar = bar.get_or_insert_with(|| {
                context
                    .out
                    .note(format_args!("note: waiting, because {lag}"));
                progress::blocks("Downloading", sync.target.into())
            });
            bar.set_length(sync.target.into());
            bar.set_position(sync.height.into());
        }
        sleep(POLL_INTERVAL);
        let before = std::mem::replace(&mut chain, wallet.chain()?);
        // The blocks that a node without peers mines itself are no progress.
        let position = |chain: &GetBlockchainInfo| (chain.sync.map(|it| it.height), chain.headers);
        let has_changed = position(&chain) != position(&before);
        if has_changed && (is_far_behind(&before) || is_far_behind(&chain)) && wallet.has_peer() {
            (target, last_progress) = (chain.headers, Instant::now());
        }
    }
    Ok(())
}

/// A node that has just started does not know yet that it is behind.
fn wait_for_first_peer(wallet: &WalletClient<'_>) -> CliResult {
    if wallet.has_node() && wallet.is_cut_off() {
        let node: GetNodeInfo = wallet.query("getnodeinfo", json!([]))?;
        let uptime = Duration::try_from_secs_f64(node.uptime).unwrap_or(CONNECT_TIME);
        let end = Instant::now() + CONNECT_TIME.saturating_sub(uptime);
        while Instant::now() < end && !wallet.has_peer() {
            sleep(POLL_INTERVAL);
        }
    }
    Ok(())
}
