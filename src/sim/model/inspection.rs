//! A payment in full, or a falsified copy of it, as the lessons on hashes and signatures show it.
//!
//! The doc comments of these types are the text of `docs/reference/lab.md`.

use quarry_core::primitives::{BlockHash, Txid};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A way to falsify a payment.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Forgery {
    /// The payment has another amount, and its old signature.
    Amount,
    /// The same coins are spent with the signature of another key.
    Key,
    /// The payment's block has another amount and the matching Merkle root, and its old nonce.
    Block,
    /// The same block has been mined again.
    MinedBlock,
}

/// A payment, or a falsified copy of it.
#[derive(Debug, Clone, PartialEq, Serialize, JsonSchema)]
pub struct Inspection {
    /// `original`, or the `what` of a `tamper` action.
    #[serde(serialize_with = "serialize_kind")]
    #[schemars(with = "String")]
    pub kind: Option<Forgery>,
    /// The txid of the original payment.
    pub payment: Txid,
    /// The number of the node that has paid.
    pub from: usize,
    /// The number of the node that was paid.
    pub to: usize,
    /// The txid of this version.
    pub txid: Txid,
    /// This version of the transaction, in hex.
    pub transaction: String,
    /// The amount that it pays, in coins with eight decimals.
    pub amount: String,
    /// The position of that amount's eight bytes in the transaction, counted from 0.
    pub amount_offset: usize,
    /// The amounts of the outputs that it spends, in coins with eight decimals.
    pub coins: Vec<String>,
    /// The amount that returns to the sender. It is null if none does.
    pub change: Option<String>,
    /// The fee. It is null if the outputs exceed the inputs.
    pub fee: Option<String>,
    /// The check of the first input's signature.
    pub signature: SignatureCheck,
    /// The block that contains this version. It is null if there is none.
    pub block: Option<InspectedBlock>,
    /// What the node has responded to a falsified copy. It is null for the original.
    pub response: Option<NodeResponse>,
}

fn serialize_kind<S: serde::Serializer>(
    kind: &Option<Forgery>,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    match kind {
        Some(forgery) => forgery.serialize(serializer),
        None => serializer.serialize_str("original"),
    }
}

/// The steps by which a node checks an input's signature.
#[derive(Debug, Clone, PartialEq, Serialize, JsonSchema)]
pub struct SignatureCheck {
    /// The address that owns the coin.
    pub owner: String,
    /// The public key in the input, in hex.
    pub public_key: String,
    /// The address of that key.
    pub key_address: String,
    /// The signature hash of the transaction, in hex.
    pub digest: String,
    /// The signature in DER, in hex.
    pub signature: String,
    /// Whether `key_address` is `owner`.
    pub key_matches: bool,
    /// Whether the signature is valid for the digest and the public key.
    pub verifies: bool,
}

/// The block of an inspected payment.
#[derive(Debug, Clone, PartialEq, Serialize, JsonSchema)]
pub struct InspectedBlock {
    /// The block's hash.
    pub hash: BlockHash,
    /// The block's height.
    pub height: u32,
    /// The 80 bytes of the header, in hex.
    pub header: String,
    /// The txids of all its transactions, in their order.
    pub txids: Vec<Txid>,
    /// The position of the payment in `txids`, counted from 0.
    pub index: usize,
    /// The greatest hash that is a valid proof of work, in hex.
    pub target: String,
    /// Whether the hash is at most the target.
    pub meets_target: bool,
    /// The hashes that it took to mine the block again. It is null for any other block.
    pub attempts: Option<u64>,
    /// The payments in the block that `pay` actions have made.
    pub payments: Vec<ListedPayment>,
    /// The next two blocks of the chain, as far as they exist. A falsified block has none.
    pub following: Vec<FollowingBlock>,
}

/// A payment in a block.
#[derive(Debug, Clone, PartialEq, Serialize, JsonSchema)]
pub struct ListedPayment {
    /// The txid of the original payment.
    pub txid: Txid,
    /// The number of the node that has paid.
    pub from: usize,
    /// The number of the node that was paid.
    pub to: usize,
    /// The amount in coins, with eight decimals.
    pub amount: String,
}

/// A block after the block of an inspected payment.
#[derive(Debug, Clone, PartialEq, Serialize, JsonSchema)]
pub struct FollowingBlock {
    /// The block's hash.
    pub hash: BlockHash,
    /// The block's height.
    pub height: u32,
    /// The 80 bytes of the header, in hex.
    pub header: String,
    /// The payments in the block that `pay` actions have made.
    pub payments: Vec<ListedPayment>,
}

/// A node's response to a falsified transaction or block.
#[derive(Debug, Clone, PartialEq, Serialize, JsonSchema)]
pub struct NodeResponse {
    /// The node's number.
    pub node: usize,
    /// Whether the node has stored it.
    pub accepted: bool,
    /// The node's reject reason. It is `inconclusive` for a block that is stored on a side branch.
    pub reason: Option<String>,
}
