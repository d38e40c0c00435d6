//! Builds a block from a node's template, for a miner outside that node.

use quarry_core::consensus::coinbase;
use quarry_core::primitives::{
    Amount, Block, BlockHeader, CompactTarget, Decode, MerkleRoot, PubkeyHash, Target, Transaction,
};
use quarry_rpc::requests;
use quarry_rpc::results::GetBlockTemplate;
use quarry_sim::error::LabError;

use super::client::NodeClient;

/// A block that lacks only its nonce.
#[derive(Debug, Clone)]
pub(crate) struct Template {
    pub(crate) block: Block,
    pub(crate) height: u32,
    pub(crate) target: Target,
    /// The subsidy and the fees.
    pub(crate) reward: Amount,
}

impl Template {
    /// Requests a node's template. Each `extra_nonce` gives another header.
    pub(super) fn request(
        node: &NodeClient,
        payout: PubkeyHash,
        extra_nonce: u64,
    ) -> Result<Self, LabError> {
        let template = node.get(&requests::getblocktemplate())?;
        Self::build(&template, payout, extra_nonce).ok_or_else(|| {
            LabError::invalid(format!("node {} has sent an invalid template", node.number))
        })
    }

    fn build(template: &GetBlockTemplate, payout: PubkeyHash, extra_nonce: u64) -> Option<Self> {
        let reward = Amount::from_units(template.coinbasevalue).ok()?;
        let mut transactions = vec![coinbase(template.height, extra_nonce, reward, &payout)];
        for entry in &template.transactions {
            let bytes = hex::decode(&entry.data).ok()?;
            transactions.push(Transaction::from_bytes(&bytes).ok()?);
        }

        let header = BlockHeader {
            version: template.version,
            prev_block: template.previousblockhash,
            merkle_root: MerkleRoot::ZERO,
            time: template.curtime,
            bits: CompactTarget(u32::from_str_radix(&template.bits, 16).ok()?),
            nonce: 0,
        };
        let mut block = Block { header, transactions };
        let (merkle_root, _is_mutated) = block.compute_merkle_root();
        block.header.merkle_root = merkle_root;
        Some(Self { target: header.bits.to_target().ok()?, height: template.height, block, reward })
    }
}
