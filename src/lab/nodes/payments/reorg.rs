//! The action `reorg`: one node replaces the last blocks, and the lab sees to it that its branch wins.
//!
//! The node's RPC method `reorg` returns once the new branch is the node's active chain. Another miner
//! can still extend the old branch before the new one reaches it.

use std::sync::Mutex;
use std::time::Instant;

use quarry_core::primitives::{BlockHash, Txid};
use quarry_core::util::format;
use quarry_core::util::input::{clean, excerpt};
use quarry_core::util::sync::lock;
use quarry_rpc::requests::{self, ReorgParams};
use quarry_rpc::results::{self, BlockId, GetBlockHash};
use quarry_sim::error::LabError;
use quarry_sim::model::action::{Outcome, Reorg};
use quarry_sim::model::names::format_groups;
use quarry_sim::model::payments::History;

use super::wallet_rpc::{self, MINING_TIMEOUT};
use crate::nodes::client::{NodeClient, rejection};
use crate::nodes::convergence;
use crate::nodes::reconciler::{POLL_INTERVAL, Reconciler, SETTLE_TIMEOUT};

/// Maximum number of branches that one action mines. A branch is lost if the other miners find two
/// blocks before it reaches them, which takes slow links.
const MAX_ATTEMPTS: usize = 3;
/// The node that mines by default. On Compose and Helm, its wallet pays for the faucet.
const DEFAULT_NODE: usize = 1;

/// Replaces the last blocks, and waits until the nodes that the miner can reach have the new branch.
pub(crate) fn reorg(
    reconciler: &Reconciler,
    request: &Reorg,
    history: &Mutex<History>,
) -> Result<Outcome, LabError> {
    // Each of two actions would take the other's branch for the old one, and replace it again.
    static REPLACING: Mutex<()> = Mutex::new(());

    let cluster = &reconciler.cluster;
    let target = request.double_spend.as_deref().map(|name| find_target(name, history));
    let (txid, sender) = target.transpose()?.unzip();
    let default_node = sender.unwrap_or(DEFAULT_NODE).into();
    let miner = cluster.client(request.node.as_ref().unwrap_or(&default_node))?;
    let address = wallet_rpc::register_address(cluster, &miner)?;
    let call = requests::reorg(ReorgParams {
        depth: request.depth,
        drop: &[],
        double_spend: txid.as_slice(),
        unconfirm: &[],
        address: Some(&address),
    });

    let _one_at_a_time = lock(&REPLACING);
    for _ in 0..MAX_ATTEMPTS {
        cluster.check_running()?;
        let report =
            miner.get_within(&call, MINING_TIMEOUT).map_err(|error| match rejection(&error) {
                Some(rejection) => {
                    LabError::Rejected(format!("node {}: {}", miner.number, rejection.message))
                }
                None => error,
            })?;
        let mut blocks: Vec<_> = report.connected.iter().map(|block| block.hash).collect();
        if let Some(first) = report.connected.first()
            && spread(reconciler, &miner, &address, first, &mut blocks)?
        {
            return Ok(outcome(miner.number, &report, blocks));
        }
    }
    Err(LabError::NotConverged(format!(
        "the other miners have overtaken the new branch {MAX_ATTEMPTS} times; pause mining, and \
         try again"
    )))
}

/// Returns the txid that `name` stands for, and the node that is most likely to have its keys.
fn find_target(name: &str, history: &Mutex<History>) -> Result<(Txid, usize), LabError> {
    if let Ok(payment) = lock(history).find(name) {
        return Ok((payment.txid, payment.sender));
    }
    let txid = clean(name).parse().map_err(|_| {
        LabError::invalid(format!(
            "cannot double-spend {:?}: expected a txid of 64 hexadecimal digits, or the label of a \
             payment",
            excerpt(name)
        ))
    })?;
    Ok((txid, DEFAULT_NODE))
}

/// Returns true if `block` is in the node's active chain.
fn has_block(client: &NodeClient, block: &BlockId) -> bool {
    let active = client.get(&requests::getblockhash(block.height));
    active.is_ok_and(|GetBlockHash(hash)| hash == block.hash)
}

/// Waits until every node that `miner` can reach has the branch that begins with `first`. Breaks a tie
/// with a further block, which it adds to `blocks`. Returns false if the miner has lost the branch.
fn spread(
    reconciler: &Reconciler,
    miner: &NodeClient,
    address: &str,
    first: &BlockId,
    blocks: &mut Vec<BlockHash>,
) -> Result<bool, LabError> {
    let cluster = &reconciler.cluster;
    let deadline = Instant::now() + SETTLE_TIMEOUT;
    loop {
        let side = reconciler.sides().into_iter().find(|side| side.contains(&miner.number));
        let side = side.ok_or(LabError::NodeDown(miner.number))?;
        let mut clients = cluster.clients();
        clients.retain(|client| side.contains(&client.number));
        // The work is read first, so that a node that switches in between is not taken for a rival.
        let chains = convergence::query(&clients);
        clients.retain(|client| !has_block(client, first));
        let behind: Vec<_> = clients.iter().map(|client| client.number).collect();
        if behind.is_empty() || behind.contains(&miner.number) {
            return Ok(behind.is_empty());
        }
        if Instant::now() > deadline {
            return Err(LabError::NotConverged(format!(
                "node {} has replaced the blocks, but these nodes do not follow it yet: {}",
                miner.number,
                format_groups(&[behind])
            )));
        }

        let work = |node: &usize| chains.get(node).map(|chain| chain.chainwork);
        if let Some(miner_work) = work(&miner.number)
            && behind.iter().filter_map(work).any(|rival_work| rival_work >= miner_work)
        {
            blocks.extend(wallet_rpc::mine(miner, 1, address)?);
        }
        cluster.sleep(POLL_INTERVAL)?;
    }
}

fn outcome(node: usize, report: &results::Reorg, blocks: Vec<BlockHash>) -> Outcome {
    let fork_height = report.fork.height;
    let tip = blocks.last().map(BlockHash::to_string).unwrap_or_default();
    let change = if report.disconnected.is_empty() {
        let mined = format::count(blocks.len(), "block");
        format!("mined {mined} after block {fork_height} and replaced none")
    } else {
        let replaced = format::count(report.disconnected.len(), "block");
        format!("replaced {replaced} after block {fork_height} with {}", blocks.len())
    };
    let mut parts = vec![format!("node {node} {change}, tip {}", format::tail(&tip))];

    let double_spend = report.double_spends.first();
    if let Some(results::DoubleSpend { txid, replaced, .. }) = double_spend {
        parts.push(if replaced == txid {
            format!("double-spent {txid}")
        } else {
            format!("double-spent {txid} through its ancestor {replaced}")
        });
    }
    // These have spent a replaced block reward, or an output of a replaced transaction.
    let is_named = |txid: &Txid| double_spend.is_some_and(|spend| spend.txid == *txid);
    let others = report.dropped.iter().filter(|txid| !is_named(txid)).count();
    if others > 0 {
        parts.push(format!("{} lost an input", format::count(others, "confirmed transaction")));
    }
    let txid = double_spend.map(|spend| spend.replacement);
    Outcome { txid, blocks, ..Outcome::done(parts.join("; ")) }
}
