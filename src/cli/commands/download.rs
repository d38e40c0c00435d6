//! Keeps the wallet commands from trusting a chain that is still being downloaded.

use std::thread::sleep;
use std::time::{Duration, Instant};

use quarry_node::network::SyncStage;
use quarry_node::rpc::results::GetBlockchainInfo;

use crate::cli::context::Context;
use crate::cli::error::{CliError, CliResult};
use crate::cli::term::progress;
use crate::cli::wallet_client::WalletClient;

/// How long to wait while no peer delivers. A lost peer is dialed again sooner.
const STALL_TIMEOUT: Duration = Duration::from_secs(20);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Says how far the chain is behind, if it is. What the wallet shows is then partial.
pub(super) fn lag(chain: &GetBlockchainInfo) -> Option<String> {
    let sync = chain.sync?;
    let (height, target) = (sync.height, sync.target);
    Some(match sync.state {
        SyncStage::Synced => return None,
        SyncStage::BelowMinimumWork => {
            "the chain has less work than --minimum-chain-work".to_owned()
        }
        _ if height < target => {
            format!("the chain is downloaded only up to block {height} of {target}")
        }
        _ => "a chain with more work is not downloaded yet".to_owned(),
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

/// Waits while the node is behind, because the missing blocks may spend the wallet's coins. Fails if
/// no peer delivers them.
pub(super) fn wait(context: &Context, wallet: &WalletClient<'_>) -> CliResult {
    let (mut delivered_at, mut bar, mut reason) = (Instant::now(), None, String::new());
    let (mut target, mut is_cut_short) = (0, false);
    loop {
        let chain = wallet.chain()?;
        let Some(sync) = chain.sync else {
            return Ok(());
        };
        if sync.is_syncing() {
            (delivered_at, target, is_cut_short) = (Instant::now(), sync.target, false);
        }
        // A block of the node's own ends a stall, but it does not finish the awaited download.
        is_cut_short |= target > 0 && sync.state == SyncStage::Stalled;
        if let Some(lag) = lag(&chain) {
            reason = format!("{lag}, and a later block may spend your coins");
        } else if sync.connecting {
            reason = "the node has not met its peers yet".to_owned();
        } else if sync.height < target.min(sync.target) {
            delivered_at = Instant::now();
        } else if !sync.undelivered {
            return Ok(());
        } else if !is_cut_short {
            context.out.note(format_args!(
                "warning: a chain with more work exists, which no peer delivers; if it arrives \
                 and lacks the coins that you spend now, this transaction is lost"
            ));
            return Ok(());
        }
        if !wallet.has_node() || delivered_at.elapsed() >= STALL_TIMEOUT {
            let resume = context.command(if wallet.has_node() {
                "peers add ADDRESS"
            } else {
                "up"
            });
            let skip = match sync.state {
                SyncStage::BelowMinimumWork => "restart the node without that setting".to_owned(),
                _ => format!("run `{}` first", context.command("mine 1")),
            };
            return Err(CliError::Failure(format!(
                "{reason}; the download has stalled, so finish it with `{resume}`, or, to pay anyway, {skip}"
            )));
        }
        if sync.is_behind() {
            let bar = bar.get_or_insert_with(|| {
                context
                    .out
                    .note(format_args!("note: waiting, because {reason}"));
                progress::blocks("Downloading", sync.target.into())
            });
            bar.set_length(sync.target.into());
            bar.set_position(sync.height.into());
        }
        sleep(POLL_INTERVAL);
    }
}
