//! Keeps the wallet commands from trusting a chain that is still being downloaded.

use std::thread::sleep;
use std::time::{Duration, Instant};

use quarry_network::{Condition, SyncStage};
use quarry_rpc::results::GetBlockchainInfo;

use crate::cli::context::Context;
use crate::cli::error::{CliError, CliResult};
use crate::cli::term::progress;
use crate::cli::wallet_client::WalletClient;

/// How long to wait while no peer delivers. A lost peer is dialed again sooner.
const STALL_TIMEOUT: Duration = Duration::from_secs(20);
/// How long to wait for the last few blocks, which do not make the node behind.
const LAST_BLOCKS_TIMEOUT: Duration = Duration::from_secs(2);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Says how far the chain is behind, if it is. What the wallet shows is then partial.
pub(super) fn lag(chain: &GetBlockchainInfo) -> Option<String> {
    Some(Condition::behind(chain.sync)?.cause)
}

/// Prints the node's conditions that are not among those `shown`, which it updates.
pub(super) fn note_conditions(
    context: &Context,
    chain: &GetBlockchainInfo,
    shown: &mut Vec<Condition>,
) {
    let before = std::mem::replace(shown, chain.conditions.clone());
    for condition in shown.iter().filter(|it| !it.is_in(&before)) {
        context.out.note(format_args!("note: {}", condition.lines()));
    }
}

/// Says why what the wallet shows may differ from what the network knows, as the end of a sentence.
pub(super) fn caveat(wallet: &WalletClient<'_>, chain: &GetBlockchainInfo) -> Option<String> {
    if let Some(lag) = lag(chain) {
        Some(format!("is partial, because {lag}"))
    } else if let Some(undelivered) = Condition::undelivered(chain.sync) {
        Some(format!("may be outdated, because {}", undelivered.cause))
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
/// no peer delivers them. Returns the warnings for the receipt.
pub(super) fn wait(context: &Context, wallet: &WalletClient<'_>) -> CliResult<Vec<String>> {
    let (mut delivered_at, mut bar, mut target) = (Instant::now(), None, None);
    let (mut was_syncing, mut conditions) = (false, Vec::new());
    loop {
        let chain = wallet.chain()?;
        let sync = chain.sync;
        if sync.is_syncing() {
            (delivered_at, target, was_syncing) = (Instant::now(), None, true);
        }
        let is_late = !wallet.has_node() || delivered_at.elapsed() >= STALL_TIMEOUT;
        let undelivered = Condition::undelivered(sync).map(|it| it.cause);
        let reason = if let Some(lag) = lag(&chain) {
            format!("{lag}, and a later block may spend your coins")
        } else if sync.connecting {
            "the node is waiting for a peer's chain".to_owned()
        } else if let Some(cause) =
            undelivered.clone().filter(|_| was_syncing && !(is_late && wallet.has_peer()))
        {
            // The peer may only be restarting.
            cause
        } else if sync.height < sync.target.min(*target.get_or_insert(sync.target))
            && delivered_at.elapsed() < LAST_BLOCKS_TIMEOUT
        {
            String::new()
        } else {
            let risk = "if it arrives and lacks these coins, this transaction is lost";
            let warning = undelivered.map(|cause| format!("{cause}; {risk}"));
            return Ok(warning.into_iter().collect());
        };
        if is_late {
            let resume = match wallet.has_node() {
                true => format!("the sync has stalled, so check `{}`", context.command("status")),
                false => format!("finish the download with `{}`", context.command("up")),
            };
            let skip = match sync.state {
                SyncStage::BelowMinimumWork => "restart the node without that setting".to_owned(),
                _ if sync.undelivered => "repeat this command".to_owned(),
                _ => format!("run `{}` first", context.command("mine 1")),
            };
            let text = format!("{reason}; {resume}, or, to pay anyway, {skip}");
            return Err(CliError::Failure(text));
        }
        let mut note = || note_conditions(context, &chain, &mut conditions);
        if !sync.is_behind() {
            note();
        } else {
            let bar =
                bar.get_or_insert_with(|| progress::blocks("Downloading", sync.target.into()));
            bar.suspend(note);
            bar.set_length(sync.target.into());
            bar.set_position(sync.height.into());
        }
        sleep(POLL_INTERVAL);
    }
}
