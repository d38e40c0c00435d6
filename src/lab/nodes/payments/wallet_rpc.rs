//! The calls to a node's default wallet and to its block generation.

use std::cmp::Reverse;
use std::time::Duration;

use quarry_core::consensus::ChainSpec;
use quarry_core::keys::Address;
use quarry_core::primitives::{Amount, BlockHash, Encode, OutPoint, PubkeyHash};
use quarry_rpc::code;
use quarry_rpc::requests::{self, SpentOutput};
use quarry_rpc::results::{GeneratedBlocks, ListAddresses, NewAddress, UnspentEntry};
use quarry_sim::error::LabError;
use quarry_sim::model::payments::{Funding, Utxo};

use crate::nodes::client::{NodeClient, has_code};
use crate::nodes::cluster::Cluster;

/// Maximum number of blocks that one action mines.
const MAX_BLOCKS: u32 = 10_000;
/// Timeout for mining them, or the branch of a reorg.
pub(super) const MINING_TIMEOUT: Duration = Duration::from_secs(600);

/// Returns the first address of a node's default wallet, and creates the wallet if necessary.
pub(crate) fn wallet_address(client: &NodeClient) -> Result<String, LabError> {
    let ListAddresses(addresses) = match client.get(&requests::listaddresses()) {
        Err(error) if has_code(&error, code::WALLET_NOT_FOUND) => {
            client.get(&requests::createwallet(""))?;
            client.get(&requests::listaddresses())?
        }
        result => result?,
    };
    match addresses.into_iter().next() {
        Some(first) => Ok(first),
        None => client.get(&requests::getnewaddress()).map(|NewAddress(address)| address),
    }
}

/// Like `wallet_address`, but also caches the address and records which node owns it, so that the
/// log can name the recipient of a payment to it.
pub(crate) fn register_address(cluster: &Cluster, client: &NodeClient) -> Result<String, LabError> {
    let address = wallet_address(client)?;
    cluster.observer.add_wallet_address(address.clone(), client.number);
    client.wallet.cache_address(address.clone());
    Ok(address)
}

/// Mines `count` blocks that pay `address`.
pub(crate) fn mine(
    client: &NodeClient,
    count: u32,
    address: &str,
) -> Result<Vec<BlockHash>, LabError> {
    if count > MAX_BLOCKS {
        return Err(LabError::invalid(format!(
            "cannot mine {count} blocks at once: the limit is {MAX_BLOCKS}"
        )));
    }
    let request = requests::generatetoaddress(count, address);
    let GeneratedBlocks(hashes) = client.get_within(&request, MINING_TIMEOUT)?;
    Ok(hashes)
}

/// Returns the coins that a node's default wallet can spend: confirmed ones first, and then by the
/// wallet's own rule, those that a reorg is least likely to erase.
pub(crate) fn spendable(client: &NodeClient) -> Result<Vec<Utxo>, LabError> {
    confirmed(client, 0)
}

/// Like [`spendable`], but only the coins that have this many confirmations.
pub(super) fn confirmed(client: &NodeClient, confirmations: u32) -> Result<Vec<Utxo>, LabError> {
    let mut unspent = client.get(&requests::listunspent(confirmations))?;
    unspent.retain(|entry| entry.spendable);
    unspent.sort_by_key(|entry| {
        (entry.confirmations == 0, entry.origin, Reverse(entry.confirmations))
    });
    let utxo = |entry: UnspentEntry| Utxo {
        outpoint: OutPoint { txid: entry.txid, vout: entry.vout },
        amount: entry.amount.0,
        script: entry.script_pubkey,
    };
    Ok(unspent.into_iter().map(utxo).collect())
}

/// Returns the public key hash of an address on this chain.
pub(crate) fn pubkey_hash(address: &str, spec: &ChainSpec) -> Result<PubkeyHash, LabError> {
    let address = Address::parse(address, spec.address_version).map_err(LabError::invalid)?;
    Ok(address.pubkey_hash())
}

/// Has the sender's wallet sign a payment, and returns it in hex. The change returns to `from`.
pub(super) fn sign(
    funding: &Funding,
    sender: &NodeClient,
    spec: &ChainSpec,
    from: &str,
    to: &str,
    amount: Amount,
) -> Result<String, LabError> {
    let tx = funding.transaction([pubkey_hash(from, spec)?, pubkey_hash(to, spec)?], amount);
    // The coins of a double spend may be spent in the sender's chain, so they are described.
    let prevouts: Vec<_> = funding
        .inputs
        .iter()
        .map(|utxo| SpentOutput {
            outpoint: utxo.outpoint,
            script_pubkey: &utxo.script,
            amount: utxo.amount,
        })
        .collect();
    let request = requests::signrawtransactionwithwallet(&hex::encode(tx.to_bytes()), &prevouts);
    let signed = sender.get(&request)?;
    if signed.complete {
        return Ok(signed.hex);
    }
    let reason = signed.errors.first().map_or("", |first| &first.error);
    Err(LabError::invalid(format!("node {} cannot sign the payment: {reason:?}", sender.number)))
}
