//! Chain access for commands: over RPC if a node is running, otherwise by opening the database.
//!
//! An ephemeral node is one that `up --ephemeral` has started on temporary data.

use std::io;
use std::thread::sleep;
use std::time::{Duration, Instant};

use itertools::Itertools;
use quarry_core::primitives::{Block, BlockHash, Decode};
use quarry_node::{NetworkDir, Occupant, OfflineChain, OfflineWallets, OpenError};
use quarry_rpc::results::GetBlockHash;
use quarry_rpc::{Client, ClientError, requests};

use super::context::Context;
use super::error::{CliError, CliResult, Context as _};
use super::occupant::{name_and_flag, other_node_hint};
use super::ownership;
use super::term::progress;

/// Blocks per RPC request. With more, a response with the largest blocks could exceed the limit of
/// the RPC server.
const BLOCKS_PER_REQUEST: usize = 24;
/// Block hashes per RPC request. With fewer, the round trips would dominate. With more, the
/// responses take more memory.
pub(crate) const HASHES_PER_REQUEST: usize = 1_000;
/// How long to wait for the database lock, which another command or a node that is starting or
/// stopping may hold.
const LOCK_TIMEOUT: Duration = Duration::from_secs(5);
/// Interval between attempts to find the node or open the database.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The source from which a command reads the chain.
pub(crate) enum Backend {
    /// The RPC server of the running node.
    Online(Client),
    /// The database, opened by this process.
    Offline(OfflineChain),
}

/// What a command does if the data directory has no chain yet.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum IfMissing {
    /// Fail with an error.
    Fail,
    /// Create a chain with only the genesis block. Still fail if the data directory has a running
    /// node that the user probably meant to address.
    Create,
}

impl Backend {
    /// Connects to the running node or, if there is none, opens the database. While another process
    /// holds the database lock, both are retried for up to `LOCK_TIMEOUT`.
    pub(crate) fn find(context: &Context, if_missing: IfMissing) -> CliResult<Self> {
        if let Some(node) = &context.remote {
            return Ok(Self::Online(node.client.clone()));
        }
        let network = context.network();
        let start = Instant::now();
        loop {
            match Client::find(network.path()) {
                Ok(client) => return Ok(Self::Online(client)),
                Err(error) if error.is_offline() => {}
                Err(error) => return Err(CliError::failure(error)),
            }

            // A command never opens the database of an ephemeral node, so wait while that node
            // starts.
            if context.is_ephemeral() {
                if start.elapsed() >= LOCK_TIMEOUT
                    || !context.selected.runs_ephemeral(&context.spec)
                {
                    return running_node(context).map(Self::Online);
                }
                sleep(POLL_INTERVAL);
                continue;
            }

            network.check_links().or_fail()?;
            let other_node = other_node_hint(context);
            let may_create = if_missing == IfMissing::Create && other_node.is_none();
            if !network.has_chain() && !may_create {
                return Err(CliError::Failure(format!(
                    "no chain for network '{}' in {}: {}",
                    context.spec.name,
                    context.datadir.path().display(),
                    missing_chain_hint(context)
                )));
            }
            ownership::check(&context.selected)?;

            let open = || OfflineChain::open(&network, &context.spec);
            match progress::during("Opening the chain", open) {
                Ok(chain) => {
                    if let Some(hint) = other_node {
                        context.out.note(format_args!(
                            "note: using the data directory's own chain; {hint}"
                        ));
                    }
                    return Ok(Self::Offline(chain));
                }
                Err(OpenError::InUse { .. }) if start.elapsed() < LOCK_TIMEOUT => {
                    sleep(POLL_INTERVAL)
                }
                Err(error) => return Err(CliError::failure(error)),
            }
        }
    }

    /// Returns the height and hash of the chain tip.
    pub(crate) fn tip(&self) -> CliResult<(u32, BlockHash)> {
        match self {
            Self::Offline(chain) => {
                let tip = chain.tip();
                Ok((tip.height, tip.hash))
            }
            Self::Online(client) => {
                let info = client.get(&requests::getblockchaininfo()).or_fail()?;
                Ok((info.blocks, info.bestblockhash))
            }
        }
    }

    /// Returns the hashes of the active chain's blocks at `heights`, with one request.
    pub(crate) fn hashes_at(
        &self,
        heights: impl Iterator<Item = u32>,
    ) -> CliResult<Vec<BlockHash>> {
        let hashes: Option<Vec<BlockHash>> = match self {
            Self::Offline(chain) => heights.map(|height| chain.hash_at(height)).collect(),
            Self::Online(client) => {
                let batch: Vec<_> = heights.map(requests::getblockhash).collect();
                match client.get_each(&batch) {
                    // The node rejects a height above its tip, so the chain has become shorter.
                    Err(ClientError::Rpc(_)) => None,
                    response => {
                        let hashes = response.or_fail()?;
                        Some(hashes.into_iter().map(|GetBlockHash(hash)| hash).collect())
                    }
                }
            }
        };
        hashes.ok_or_else(|| {
            CliError::failure("the chain was reorganised while the command ran; try again")
        })
    }

    /// Passes the serialized blocks of the active chain to `visit`, up to the tip's `height`.
    pub(crate) fn each_raw_block(
        &self,
        height: u32,
        mut visit: impl FnMut(&[u8]) -> CliResult,
    ) -> CliResult {
        let client = match self {
            Self::Online(client) => client,
            Self::Offline(chain) => {
                return chain.reader().each_raw_block().try_for_each(|raw| visit(&raw.or_fail()?));
            }
        };
        for heights in &(0..=height).chunks(HASHES_PER_REQUEST) {
            for hashes in self.hashes_at(heights)?.chunks(BLOCKS_PER_REQUEST) {
                let batch: Vec<_> = hashes.iter().copied().map(requests::getblock_hex).collect();
                for text in client.get_each(&batch).or_fail()? {
                    visit(&hex::decode(text).or_fail_to("decode the getblock response")?)?;
                }
            }
        }
        Ok(())
    }

    /// Returns a serialized block.
    fn raw_block(&self, hash: &BlockHash) -> CliResult<Vec<u8>> {
        match self {
            Self::Offline(chain) => chain
                .raw_block(hash)
                .or_fail()?
                .ok_or_else(|| CliError::Failure(format!("block {hash} is not stored"))),
            Self::Online(client) => {
                let text = client.get(&requests::getblock_hex(*hash)).or_fail()?;
                hex::decode(text).or_fail_to("decode the getblock response")
            }
        }
    }

    /// Returns a decoded block.
    pub(crate) fn block(&self, hash: &BlockHash) -> CliResult<Block> {
        Block::from_bytes(&self.raw_block(hash)?).or_fail_to(format!("read block {hash}"))
    }

    /// Flushes and closes the database, if this process opened it.
    pub(crate) fn close(self) -> CliResult {
        match self {
            Self::Offline(chain) => chain.close().or_fail(),
            Self::Online(_) => Ok(()),
        }
    }
}

/// Opens the wallets in this process, for a command that has found no running node. This can take
/// long, because the transactions of the saved mempool are validated again.
pub(crate) fn open_wallets(context: &Context, chain: OfflineChain) -> io::Result<OfflineWallets> {
    progress::during("Loading the saved mempool", || {
        OfflineWallets::open(chain, &context.datadir, context.settings.max_tx_fee())
    })
}

/// Returns the remedy for a missing chain. If the user selected a network, its spec exists already,
/// so `init-blockchain` is not suggested.
pub(crate) fn missing_chain_hint(context: &Context) -> String {
    if let Some(hint) = other_node_hint(context) {
        return hint;
    }
    let up = context.command("up");
    if context.settings.chain.is_some() {
        return format!("create it with `{up}`");
    }
    let stored = context
        .datadir
        .networks()
        .filter(NetworkDir::has_chain)
        .find_map(|network| name_and_flag(network.path()));
    match stored {
        Some((name, chain)) => {
            format!(
                "to use the existing '{name}' chain add --chain {chain}, or create a new one with \
                 `{up}`"
            )
        }
        None => format!(
            "create it with `{up}`, or create a custom network with `{}`",
            context.command("init-blockchain --address ADDRESS")
        ),
    }
}

/// Connects to the running node, for commands that have no offline mode.
pub(crate) fn running_node(context: &Context) -> CliResult<Client> {
    find_node(context, &format!("; start one with `{}`", context.command("up")))
}

/// Connects to the running node. The error says what runs instead of it or, if nothing does, ends
/// with `advice`.
pub(crate) fn find_node(context: &Context, advice: &str) -> CliResult<Client> {
    let network = context.network();
    let error = match Client::find(network.path()) {
        Ok(client) => return Ok(client),
        Err(error) if error.is_offline() => error,
        Err(error) => return Err(CliError::failure(error)),
    };

    let dir = context.datadir.path().display();
    let unresponsive = |process: String, harmless_state: &str| {
        format!(
            "{process} does not respond; unless it is {harmless_state}, it runs in another container, so \
             run this command there"
        )
    };
    let message = match network.occupant() {
        Some(Occupant::Node(pid)) => unresponsive(format!("the node (process {pid})"), "stopping"),
        Some(_) => unresponsive(format!("the process in {dir}"), "a command, or starting"),
        None => {
            let cause = match error {
                ClientError::NotRunning(_) => String::new(),
                _ => format!("{error}\n"),
            };
            let name = &context.spec.name;
            let hint = match other_node_hint(context) {
                Some(hint) => format!("; {hint}"),
                None => advice.to_owned(),
            };
            format!("{cause}no node is running for network '{name}' in {dir}{hint}")
        }
    };
    Err(CliError::Failure(message))
}

/// Converts an RPC client error and omits the numeric error code from the message.
pub(crate) fn rpc_failure(error: ClientError) -> CliError {
    match error {
        ClientError::Rpc(error) => {
            let message = error.message.clone();
            CliError::failure(error).map_message(|_| message)
        }
        other => CliError::failure(other),
    }
}
