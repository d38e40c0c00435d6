//! Chain access for commands: over RPC if a node is running, otherwise by opening the database.

use std::path::Path;
use std::thread::sleep;
use std::time::{Duration, Instant};

use itertools::Itertools;
use quarry_core::consensus::ChainSpec;
use quarry_core::primitives::{Block, BlockHash, Decode};
use quarry_lab::NODES;
use quarry_node::node::{OfflineChain, OpenError, shell_word};
use quarry_node::rpc::results::GetBlockchainInfo;
use quarry_node::rpc::{Client, ClientError};
use serde_json::{Value, json};

use super::context::{Context, quarry_command};
use super::error::{CliError, CliResult, Context as _};

/// With more, a response with the largest blocks could exceed the limit of the RPC server.
const BLOCKS_PER_REQUEST: usize = 24;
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
    /// Connects to the running node or, if there is none, opens the database.
    pub(crate) fn find(context: &Context, missing: IfMissing) -> CliResult<Self> {
        let datadir = context.network();
        let start = Instant::now();
        loop {
            match Client::find(datadir.path()) {
                Ok(client) => return Ok(Self::Online(client)),
                Err(error) if error.is_offline() => {}
                Err(error) => return Err(CliError::failure(error)),
            }
            // Only an ephemeral node opens its database, so wait for one that is starting.
            if context.is_ephemeral() {
                if start.elapsed() >= LOCK_TIMEOUT
                    || !context.selected.runs_ephemeral(&context.spec)
                {
                    return running_node(context).map(Self::Online);
                }
                sleep(POLL_INTERVAL);
                continue;
            }
            let other = other_node_hint(context);
            if !datadir.has_chain() && (missing == IfMissing::Fail || other.is_some()) {
                return Err(CliError::Failure(format!(
                    "no chain for network '{}' in {}: {}",
                    context.spec.name,
                    context.datadir.path().display(),
                    missing_chain_hint(context)
                )));
            }
            super::ownership::check(&context.selected)?;
            match OfflineChain::open(&datadir, &context.spec) {
                Ok(chain) => {
                    if let Some(hint) = other {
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
                let info: GetBlockchainInfo =
                    client.get("getblockchaininfo", json!([])).or_fail()?;
                Ok((info.blocks, info.bestblockhash))
            }
        }
    }

    /// Returns the hash of the active chain's block at `height`.
    pub(crate) fn hash_at(&self, height: u32) -> CliResult<BlockHash> {
        let gone = || {
            CliError::Failure(format!(
                "no block at height {height}: the chain was reorganised while the command ran; try again"
            ))
        };
        match self {
            Self::Offline(chain) => chain.hash_at(height).ok_or_else(gone),
            Self::Online(client) => match client.get("getblockhash", json!([height])) {
                Err(ClientError::Rpc(_)) => Err(gone()),
                other => other.or_fail(),
            },
        }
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
                let mut blocks = chain.reader().each_raw_block();
                return blocks.try_for_each(|raw| visit(&raw.or_fail()?));
            }
        };
        for heights in &(0..=height).chunks(BLOCKS_PER_REQUEST) {
            let hashes = client.get_each("getblockhash", heights.map(|at| json!([at])));
            let hashes: Vec<BlockHash> =
                hashes.or_fail_to("read the chain, which may have been reorganised")?;
            let params = hashes.iter().map(|hash| json!([hash, 0]));
            for text in client.get_each::<String>("getblock", params).or_fail()? {
                visit(&hex::decode(text).or_fail_to("decode the getblock response")?)?;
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
                let text: String = client.get("getblock", json!([hash, 0])).or_fail()?;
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

/// Returns the remedy for a missing chain. If the user selected a network, its spec exists already,
/// so `init-blockchain` is not suggested.
fn missing_chain_hint(context: &Context) -> String {
    if let Some(hint) = other_node_hint(context) {
        return hint;
    }
    let up = context.command("up");
    if context.settings.chain.is_some() {
        return format!("create it with `{up}`");
    }
    match find_other_network(context, |network| network.join("db/CURRENT").exists()) {
        Some((name, chain)) => {
            format!(
                "to use the existing '{name}' chain add --chain {chain}, or create a new one with `{up}`"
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
    Client::find(context.network().path()).map_err(|error| match error {
        ClientError::NotRunning(_) => {
            let start = || format!("start one with `{}`", context.command("up"));
            CliError::Failure(format!(
                "no node is running for network '{}' in {}; {}",
                context.spec.name,
                context.datadir.path().display(),
                other_node_hint(context).unwrap_or_else(start)
            ))
        }
        stale @ ClientError::Stale { .. } => CliError::Failure(format!(
            "{stale}; if the node was killed, restart it with `{}`",
            context.command("up")
        )),
        other => CliError::failure(other),
    })
}

/// Returns a hint for reaching a running node that the user probably meant, but that uses another
/// data directory or network than this command.
pub(crate) fn other_node_hint(context: &Context) -> Option<String> {
    lab_hint(context).or_else(|| other_network_hint(context))
}

/// If `quarry network` is running in this data directory, returns a hint for addressing one of its
/// nodes, each of which has its own data directory. Returns `None` if the user selected a different
/// chain.
fn lab_hint(context: &Context) -> Option<String> {
    let matches = |spec: &ChainSpec| context.settings.chain.is_none() || *spec == context.spec;
    let mut members = NODES.map(|number| context.lab().node_dir(number));
    let member = members.find(|member| {
        let spec = member.chain(None).ok().filter(matches);
        spec.is_some_and(|spec| Client::find(member.network(&spec).path()).is_ok())
    })?;
    let status = quarry_command(&member, "", "status");
    Some(format!(
        "`quarry network` is running, and each node has its own data directory: try `{status}`"
    ))
}

/// If the user selected no chain and a node of another network is running in this data directory,
/// returns a hint for addressing that node.
pub(crate) fn other_network_hint(context: &Context) -> Option<String> {
    if context.settings.chain.is_some() {
        return None;
    }
    let (name, chain) = find_other_network(context, |network| Client::find(network).is_ok())?;
    Some(format!(
        "a node of network '{name}' is running here: add --chain {chain}"
    ))
}

/// Finds the first other network in the data directory whose path satisfies `matches`. Returns its
/// name and the `--chain` value that selects it.
fn find_other_network(
    context: &Context,
    matches: impl Fn(&Path) -> bool,
) -> Option<(String, String)> {
    let mut networks = context.datadir.network_paths();
    let own = context.network();
    let network = networks.find(|path| path != own.path() && matches(path))?;
    let name = network.file_name()?.to_string_lossy().into_owned();
    let chain = match &*name {
        "dev" | "regtest" => name.clone(),
        // The database stores the chain spec, so `--chain` accepts its path.
        _ => shell_word(&network.join("db")),
    };
    Some((name, chain))
}

/// Calls an RPC method of the running node.
pub(crate) fn call(client: &Client, method: &str, params: Value) -> CliResult<Value> {
    client.call(method, params).or_fail()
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
