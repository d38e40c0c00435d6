//! The chain as a command reaches it: through a running node, or in the database when none runs.

use std::fs;
use std::path::Path;
use std::thread::sleep;
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use super::args::NODES;
use super::context::{Context, quarry_command};
use super::error::{CliError, CliResult, Context as _};
use crate::consensus::ChainSpec;
use crate::node::{OfflineChain, OpenError, shell_word};
use crate::primitives::{Block, BlockHash, Decode};
use crate::rpc::{Client, ClientError};

/// How long a command waits for another that has the database, or for a node that is just starting or stopping.
const PATIENCE: Duration = Duration::from_secs(5);
/// How long between two looks.
const PAUSE: Duration = Duration::from_millis(100);

/// How the chain is reached.
pub(super) enum Access {
    /// Through the running node.
    Online(Client),
    /// In the database.
    Offline(OfflineChain),
}

/// Whether a command may make the chain that it does not find.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Missing {
    /// Then it fails.
    Refuse,
    /// Then it makes one that has the first block only, unless a node runs here whose network was probably meant.
    Make,
}

impl Access {
    /// Finds the running node, or opens the database.
    pub(super) fn find(context: &Context, missing: Missing) -> CliResult<Self> {
        let folder = context.network();
        let start = Instant::now();
        loop {
            match Client::find(folder.path()) {
                Ok(client) => return Ok(Self::Online(client)),
                Err(error) if error.is_offline() => {}
                Err(error) => return Err(CliError::failure(error)),
            }
            let other = running_elsewhere(context);
            if !folder.has_chain() && (missing == Missing::Refuse || other.is_some()) {
                return Err(CliError::Failure(format!(
                    "there is no chain of network '{}' in {}: {}",
                    context.spec.name,
                    context.folder.path().display(),
                    how_to_make_one(context)
                )));
            }
            match OfflineChain::open(&folder, &context.spec) {
                Ok(chain) => {
                    if let Some(hint) = other {
                        context
                            .out
                            .note(format_args!("note: this is the folder's own chain; {hint}"));
                    }
                    return Ok(Self::Offline(chain));
                }
                Err(OpenError::InUse { .. }) if start.elapsed() < PATIENCE => sleep(PAUSE),
                Err(error) => return Err(CliError::failure(error)),
            }
        }
    }

    /// Height and hash of the best chain's end.
    pub(super) fn tip(&self) -> CliResult<(u32, BlockHash)> {
        match self {
            Self::Offline(chain) => {
                let tip = chain.tip();
                Ok((tip.height, tip.hash))
            }
            Self::Online(client) => {
                let info = client.call("getblockchaininfo", json!([])).or_fail()?;
                let height = info["blocks"]
                    .as_u64()
                    .and_then(|height| u32::try_from(height).ok());
                let hash = info["bestblockhash"]
                    .as_str()
                    .and_then(|hash| hash.parse().ok());
                height.zip(hash).ok_or_else(|| {
                    CliError::failure("the node's answer to getblockchaininfo has no tip")
                })
            }
        }
    }

    /// The hash of the best chain's block at a height.
    pub(super) fn hash_at(&self, height: u32) -> CliResult<BlockHash> {
        let gone = || {
            CliError::Failure(format!(
                "block {height} is gone: the chain was reorganised meanwhile; try again"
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

    /// The encoded form of a block.
    pub(super) fn raw_block(&self, hash: &BlockHash) -> CliResult<Vec<u8>> {
        match self {
            Self::Offline(chain) => chain
                .raw_block(hash)
                .or_fail()?
                .ok_or_else(|| CliError::Failure(format!("block {hash} is not stored"))),
            Self::Online(client) => {
                let text: String = client.get("getblock", json!([hash, 0])).or_fail()?;
                hex::decode(text).or_fail_to("read the node's answer to getblock")
            }
        }
    }

    /// A block.
    pub(super) fn block(&self, hash: &BlockHash) -> CliResult<Block> {
        Block::from_bytes(&self.raw_block(hash)?).or_fail_to(format!("read block {hash}"))
    }

    /// Waits until everything that was done is on the disk.
    pub(super) fn close(self) -> CliResult {
        match self {
            Self::Offline(chain) => chain.close().or_fail(),
            Self::Online(_) => Ok(()),
        }
    }
}

/// What to do where there is no chain. A network that was asked for by name is there already, and needs its chain only.
fn how_to_make_one(context: &Context) -> String {
    if let Some(hint) = running_elsewhere(context) {
        return hint;
    }
    let up = context.command("up");
    if context.settings.chain.is_some() {
        return format!("make one with `{up}`");
    }
    match beside(context, |network| network.join("db/CURRENT").exists()) {
        Some((name, chain)) => {
            format!("for that of '{name}' add --chain {chain}, or make one with `{up}`")
        }
        None => format!(
            "make one with `{up}`, or a network of your own with `{}`",
            context.command("init-blockchain --address ADDRESS")
        ),
    }
}

/// The running node, for commands that make sense with one only.
pub(super) fn running_node(context: &Context) -> CliResult<Client> {
    Client::find(context.network().path()).map_err(|error| match error {
        ClientError::NotRunning(_) => {
            let start = || format!("start one with `{}`", context.command("up"));
            CliError::Failure(format!(
                "no node of network '{}' is running in {}; {}",
                context.spec.name,
                context.folder.path().display(),
                running_elsewhere(context).unwrap_or_else(start)
            ))
        }
        stale @ ClientError::Stale { .. } => CliError::Failure(format!(
            "{stale}; a killed one is started again with `{}`",
            context.command("up")
        )),
        other => CliError::failure(other),
    })
}

/// How a node is reached that was probably meant, although the command's own folder and network are not its.
fn running_elsewhere(context: &Context) -> Option<String> {
    running_network(context).or_else(|| running_beside(context))
}

/// Where a `quarry network` runs, unless another chain was asked for, how one of its nodes is asked: commands for the folder around
/// them do not reach them.
fn running_network(context: &Context) -> Option<String> {
    let is_meant = |spec: &ChainSpec| context.settings.chain.is_none() || *spec == context.spec;
    let mut members = NODES.map(|number| context.member(number));
    let member = members.find(|member| {
        let spec = member.chain(None).ok().filter(is_meant);
        spec.is_some_and(|spec| Client::find(member.network(&spec).path()).is_ok())
    })?;
    let status = quarry_command(&member, "", "status");
    Some(format!(
        "`quarry network` is running, with a folder for each node: try `{status}`"
    ))
}

/// Where no network was asked for and a node of another one runs in the folder, how it is reached.
pub(super) fn running_beside(context: &Context) -> Option<String> {
    if context.settings.chain.is_some() {
        return None;
    }
    let (name, chain) = beside(context, |network| Client::find(network).is_ok())?;
    Some(format!(
        "a node of network '{name}' is running here: add --chain {chain}"
    ))
}

/// The name of another network of the folder, and what `--chain` takes for it; the first that `is_meant`.
fn beside(context: &Context, is_meant: impl Fn(&Path) -> bool) -> Option<(String, String)> {
    let entries = fs::read_dir(context.folder.path()).ok()?;
    let mut networks = entries.flatten().map(|entry| entry.path());
    let own = context.network();
    let network = networks.find(|path| path != own.path() && is_meant(path))?;
    let name = network.file_name()?.to_string_lossy().into_owned();
    let chain = match &*name {
        "dev" | "regtest" => name.clone(),
        // A database tells of its network.
        _ => shell_word(&network.join("db")),
    };
    Some((name, chain))
}

/// Calls a method of the running node.
pub(super) fn call(client: &Client, method: &str, params: Value) -> CliResult<Value> {
    client.call(method, params).or_fail()
}

/// A node's error without its code, which is for programs.
pub(super) fn told(error: ClientError) -> CliError {
    match error {
        ClientError::Rpc(error) => {
            let message = error.message.clone();
            CliError::failure(error).map_message(|_| message)
        }
        other => CliError::failure(other),
    }
}
