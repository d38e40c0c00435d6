//! A payment in full, or a falsified copy of it, as the lessons on hashes and signatures show it.
//!
//! The doc comments of these types are the text of `docs/reference/lab.md`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::primitives::{BlockHash, Txid};

/// A way to falsify a payment.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Forgery {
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
pub(crate) struct Inspection {
    /// `original`, or the `what` of a `tamper` action.
    #[serde(serialize_with = "serialize_kind")]
    #[schemars(with = "String")]
    pub(crate) kind: Option<Forgery>,
    /// The txid of the original payment.
    pub(crate) payment: Txid,
    /// The number of the node that has paid.
    pub(crate) from: usize,
    /// The number of the node that was paid.
    pub(crate) to: usize,
    /// The txid of this version.
    pub(crate) txid: Txid,
    /// This version of the transaction, in hex.
    pub(crate) transaction: String,
    /// The amount that it pays, in coins with eight decimals.
    pub(crate) amount: String,
    /// The position of that amount's eight bytes in the transaction, counted from 0.
    pub(crate) amount_offset: usize,
    /// The check of the first input's signature.
    pub(crate) signature: SignatureCheck,
    /// The block that contains this version. It is null if there is none.
    pub(crate) block: Option<InspectedBlock>,
    /// What the node has responded to a falsified copy. It is null for the original.
    pub(crate) response: Option<NodeResponse>,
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
pub(crate) struct SignatureCheck {
    /// The address that owns the coin.
    pub(crate) owner: String,
    /// The public key in the input, in hex.
    pub(crate) public_key: String,
    /// The address of that key.
    pub(crate) key_address: String,
    /// The signature hash of the transaction, in hex.
    pub(crate) digest: String,
    /// The signature in DER, in hex.
    pub(crate) signature: String,
    /// Whether `key_address` is `owner`.
    pub(crate) key_matches: bool,
    /// Whether the signature is valid for the digest and the public key.
    pub(crate) verifies: bool,
}

/// The block of an inspected payment.
#[derive(Debug, Clone, PartialEq, Serialize, JsonSchema)]
pub(crate) struct InspectedBlock {
    /// The block's hash.
    pub(crate) hash: BlockHash,
    /// The block's height.
    pub(crate) height: u32,
    /// The 80 bytes of the header, in hex.
    pub(crate) header: String,
    /// The txids of all its transactions, in their order.
    pub(crate) txids: Vec<Txid>,
    /// The position of the payment in `txids`, counted from 0.
    pub(crate) index: usize,
    /// The greatest hash that is a valid proof of work, in hex.
    pub(crate) target: String,
    /// Whether the hash is at most the target.
    pub(crate) meets_target: bool,
    /// The hashes that it took to mine the block again. It is null for any other block.
    pub(crate) attempts: Option<u64>,
}

/// A node's response to a falsified transaction or block.
#[derive(Debug, Clone, PartialEq, Serialize, JsonSchema)]
pub(crate) struct NodeResponse {
    /// The node's number.
    pub(crate) node: usize,
    /// Whether the node has stored it.
    pub(crate) accepted: bool,
    /// The node's reject reason. It is `inconclusive` for a block that is stored on a side branch.
    pub(crate) reason: Option<String>,
}
