//! The `mine` command: mines blocks on demand. It is fast only at low difficulty.
//!
//! A running node mines the blocks, or else this process does. They include the mempool's
//! transactions and the wallets' pending payments.
//!
//! A guest is a node that has joined, by invitation, a network whose miners limit their hash rate.
//! It mines only through its running node, which enforces the guest's limit.

use std::time::{Duration, Instant};

use quarry_core::primitives::{BlockHash, PubkeyHash};
use quarry_miner::{GuestDoesNotMine, GuestMining};
use quarry_rpc::requests;
use quarry_rpc::results::GeneratedBlocks;
use serde_json::json;

use crate::cli::args::MineArgs;
use crate::cli::backend::{Backend, IfMissing, open_wallets, rpc_failure};
use crate::cli::context::Context;
use crate::cli::error::{CliError, CliResult, Context as _};
use crate::cli::term::progress;
use crate::cli::{guest, mining_address, wallet_access};

/// Target duration of one batch of blocks; progress is reported after each. The batch size doubles
/// after a faster batch and halves after a slower one.
const BATCH_TIME: Duration = Duration::from_millis(500);
/// Maximum number of blocks per batch, which bounds the size of the RPC response.
const MAX_BATCH: u32 = 10_000;

/// Mines the blocks and prints their hashes.
pub(super) fn run(context: &Context, args: &MineArgs) -> CliResult {
    let given = context.optional_address("--address", args.address.as_deref())?;
    if given.is_none() && context.named_wallet().is_some() {
        // A mistyped name must not create a chain.
        wallet_access::check_exists(context)?;
    }
    let backend = Backend::find(context, IfMissing::Create)?;
    check_guest_limit(context, &backend)?;
    let payout = match given {
        Some(address) => address.pubkey_hash(),
        // This may create the default wallet, so it comes after the chain has been opened
        // successfully.
        None => default_payout(context, args, &backend)?,
    };
    let address = context.address_of(payout).to_string();

    let mut hashes = Vec::new();
    let result = match backend {
        Backend::Online(client) => {
            let mine = |count, following_blocks| {
                let request = requests::generatetoaddress_batch(count, &address, following_blocks);
                client.get(&request).map(|GeneratedBlocks(hashes)| hashes).map_err(rpc_failure)
            };
            in_batches(context, args.count.get(), mine, &mut hashes)
        }
        Backend::Offline(chain) => {
            let wallets = open_wallets(context, chain).or_fail_to("open the mempool")?;
            wallets.submit_unconfirmed();
            let mine =
                |count, following_blocks| wallets.mine(payout, count, following_blocks).or_fail();
            let result = in_batches(context, args.count.get(), mine, &mut hashes);
            Backend::Offline(wallets.into_chain()).close()?;
            result
        }
    };

    if context.out.is_json() && (result.is_ok() || !hashes.is_empty()) {
        context.out.json(&json!({ "address": address, "blocks": hashes }))?;
    }
    result.map_err(|error| {
        error.map_message(|why| explain(context, args, &address, hashes.len(), &why))
    })
}

/// Fails if this is a guest that may not mine. If the guest mines at a limited rate, prints a note
/// that the blocks will be slow.
fn check_guest_limit(context: &Context, backend: &Backend) -> CliResult {
    let limit = match backend {
        Backend::Online(client) => client.get(&requests::getminingstatus()).or_fail()?.guest,
        Backend::Offline(_) => guest::is_guest(context)?.then_some(GuestMining::Off),
    };
    match limit {
        Some(GuestMining::Off) => return Err(CliError::failure(GuestDoesNotMine)),
        Some(limit) => context.out.note(format_args!(
            "note: {}, so each block may take long; Ctrl-C ends the wait",
            limit.describe()
        )),
        None => {}
    }
    Ok(())
}

/// Returns the configured mining address, or else the wallet's first address.
fn default_payout(context: &Context, args: &MineArgs, backend: &Backend) -> CliResult<PubkeyHash> {
    let node = match backend {
        Backend::Online(client) => Some(client),
        Backend::Offline(_) => None,
    };
    if !args.has_wallet_flag
        && let Some(payout) = mining_address::configured(context, node)?
    {
        return Ok(payout);
    }
    let is_new = !context.wallet_file.exists();
    if is_new && let Some(client) = node {
        wallet_access::note_if_default_joins(context, client);
    }
    let payout = wallet_access::payout(context)?;
    if is_new {
        wallet_access::note_recovery_phrase(context);
    }
    Ok(payout)
}

/// Formats the error for a run that stopped early: the blocks mined, the reason, and the command
/// that mines the rest.
fn explain(context: &Context, args: &MineArgs, address: &str, mined: usize, why: &str) -> String {
    if mined == 0 {
        return format!("no block was mined: {why}");
    }
    let wanted = args.count.get() as usize;
    let left = wanted.saturating_sub(mined);
    let rest = context.command(&format!("mine {left} --address {address}"));
    format!(
        "only {mined} of {wanted} blocks were mined: {why}\nto mine the rest later, run\n  {rest}"
    )
}

/// Mines `count` blocks in batches and appends their hashes to `hashes`. `mine` receives the batch
/// size and the number of blocks remaining after the batch. Each batch is printed immediately, so
/// an interrupted command has reported nearly all of its blocks.
fn in_batches(
    context: &Context,
    count: u32,
    mine: impl Fn(u32, u32) -> CliResult<Vec<BlockHash>>,
    hashes: &mut Vec<BlockHash>,
) -> CliResult {
    let bar = progress::blocks("Mining", count.into());
    let mut left = count;
    let mut batch = 1;
    while left > 0 {
        let begin = Instant::now();
        let size = batch.min(left);
        let mined = mine(size, left - size)?;
        batch = if begin.elapsed() < BATCH_TIME {
            (batch * 2).min(MAX_BATCH)
        } else {
            (batch / 2).max(1)
        };
        left = left.saturating_sub(u32::try_from(mined.len()).unwrap_or(u32::MAX));
        bar.inc(mined.len() as u64);
        if !context.out.is_json() {
            match bar.suspend(|| mined.iter().try_for_each(|hash| context.out.line(hash))) {
                // Keep mining if the reader has closed the pipe, as in `quarry mine 101 | head`.
                Err(CliError::PipeClosed) => {}
                printed => printed?,
            }
        }
        hashes.extend(mined);
    }
    bar.finish_and_clear();
    Ok(())
}
