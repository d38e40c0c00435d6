//! Keeps the wallet commands from trusting a chain that is still being downloaded. A query adds a
//! caveat to its result, and a payment waits for the download.
//!
//! A `Condition` is a problem that the node has diagnosed, such as being behind its peers.

use std::thread::sleep;
use std::time::{Duration, Instant};

use quarry_network::{Condition, SyncProgress, SyncStage};
use quarry_rpc::results::GetBlockchainInfo;

use crate::cli::context::Context;
use crate::cli::error::{CliError, CliResult};
use crate::cli::term::progress;
use crate::cli::wallet_client::WalletClient;

/// How long a payment waits while no peer delivers blocks. This leaves the node enough time to
/// reconnect to a peer that it has lost.
const STALL_TIMEOUT: Duration = Duration::from_secs(20);
/// How long to wait for the last few blocks, which are too few for the node to count as behind.
const LAST_BLOCKS_TIMEOUT: Duration = Duration::from_secs(2);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Says how far the chain is behind, if it is. Balances and histories are then incomplete.
pub(super) fn lag(chain: &GetBlockchainInfo) -> Option<String> {
    Some(Condition::behind(chain.sync)?.cause)
}

/// Prints each current condition of the node that is not in `shown`, and then sets `shown` to the
/// current ones.
pub(super) fn note_conditions(
    context: &Context,
    chain: &GetBlockchainInfo,
    shown: &mut Vec<Condition>,
) {
    let before = std::mem::replace(shown, chain.conditions.clone());
    for condition in shown.iter().filter(|condition| !condition.is_in(&before)) {
        context.out.note(format_args!("note: {}", condition.lines()));
    }
}

/// Says why the wallet's data may differ from what the network knows, if it may. The text completes
/// a sentence such as "this balance …".
pub(super) fn caveat(wallet: &WalletClient<'_>, chain: &GetBlockchainInfo) -> Option<String> {
    if let Some(lag) = lag(chain) {
        Some(format!("is partial, because {lag}"))
    } else if let Some(undelivered) = Condition::undelivered(chain.sync) {
        Some(format!("may be outdated, because {}", undelivered.cause))
    } else if wallet.is_cut_off() {
        let missing = if wallet.has_node() { "no peer is connected" } else { "no node is running" };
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

/// Waits while the node is behind, because the missing blocks may spend the wallet's coins. Fails
/// if no peer delivers them. Returns the warnings for the receipt.
pub(super) fn wait(context: &Context, wallet: &WalletClient<'_>) -> CliResult<Vec<String>> {
    let mut download = Download::new();
    let mut bar = None;
    let mut conditions = Vec::new();
    loop {
        let chain = wallet.chain()?;
        let sync = chain.sync;
        download.observe(sync);
        let is_stalled = !wallet.has_node() || download.delivered_at.elapsed() >= STALL_TIMEOUT;
        let Some(reason) = download.reason_to_wait(wallet, &chain, is_stalled) else {
            return Ok(undelivered_warning(sync).into_iter().collect());
        };
        if is_stalled {
            return Err(stall_error(context, wallet, sync, &reason));
        }

        if sync.is_behind() {
            let bar =
                bar.get_or_insert_with(|| progress::blocks("Downloading", sync.target.into()));
            bar.suspend(|| note_conditions(context, &chain, &mut conditions));
            bar.set_length(sync.target.into());
            bar.set_position(sync.height.into());
        } else {
            note_conditions(context, &chain, &mut conditions);
        }
        sleep(POLL_INTERVAL);
    }
}

/// What [`wait`] has seen of the node's download so far.
struct Download {
    /// When the node was last seen syncing, or else when the wait began.
    delivered_at: Instant,
    was_syncing: bool,
    /// The sync target when the wait for the last few blocks began. Later blocks are not awaited.
    final_target: Option<u32>,
}

impl Download {
    fn new() -> Self {
        Self { delivered_at: Instant::now(), was_syncing: false, final_target: None }
    }

    fn observe(&mut self, sync: SyncProgress) {
        if sync.is_syncing() {
            self.delivered_at = Instant::now();
            self.was_syncing = true;
            self.final_target = None;
        }
    }

    /// Says why a payment must wait, if it must. The text is empty if only the last few blocks are
    /// missing.
    fn reason_to_wait(
        &mut self,
        wallet: &WalletClient<'_>,
        chain: &GetBlockchainInfo,
        is_stalled: bool,
    ) -> Option<String> {
        let sync = chain.sync;
        if let Some(lag) = lag(chain) {
            return Some(format!("{lag}, and a later block may spend your coins"));
        }
        if sync.connecting {
            return Some("the node is waiting for a peer's chain".to_owned());
        }
        // The node has given up on a better chain, because no peer delivers it. If blocks were
        // arriving during this wait, their peer may only be restarting, so the wait continues. Once
        // it has stalled, a node that still has a peer pays with a warning.
        if let Some(undelivered) = Condition::undelivered(sync)
            && self.was_syncing
            && !(is_stalled && wallet.has_peer())
        {
            return Some(undelivered.cause);
        }
        let target = sync.target.min(*self.final_target.get_or_insert(sync.target));
        let awaits_last_blocks =
            sync.height < target && self.delivered_at.elapsed() < LAST_BLOCKS_TIMEOUT;
        awaits_last_blocks.then(String::new)
    }
}

/// Returns the warning for a payment that is made although a peer has not delivered its better
/// chain.
fn undelivered_warning(sync: SyncProgress) -> Option<String> {
    let cause = Condition::undelivered(sync)?.cause;
    Some(format!("{cause}; if it arrives and lacks these coins, this transaction is lost"))
}

/// Says how to finish a download that makes no progress, and how to pay without it.
fn stall_error(
    context: &Context,
    wallet: &WalletClient<'_>,
    sync: SyncProgress,
    reason: &str,
) -> CliError {
    let resume = if wallet.has_node() {
        format!("the sync has stalled, so check `{}`", context.command("status"))
    } else {
        format!("finish the download with `{}`", context.command("up"))
    };
    let skip = match sync.state {
        SyncStage::BelowMinimumWork => "restart the node without that setting".to_owned(),
        _ if sync.undelivered => "repeat this command".to_owned(),
        _ => format!("run `{}` first", context.command("mine 1")),
    };
    CliError::Failure(format!("{reason}; {resume}, or, to pay anyway, {skip}"))
}
