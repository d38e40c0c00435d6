//! The actions `inspect` and `tamper`, which show a payment in full and submit falsified copies of it.

use std::collections::BTreeMap;

use quarry_core::consensus::ChainSpec;
use quarry_core::keys::{
    Address, SIGHASH_ALL, SecretKey, parse_script_sig, signature_hash, verify,
};
use quarry_core::primitives::{
    Amount, Block, Decode, Encode, PubkeyHash, Script, Target, Transaction, Txid, sha256,
};
use tokio_util::sync::CancellationToken;

use super::history::{History, SentPayment};
use super::transaction::{total, unsigned};
use crate::error::LabError;
use crate::model::action::Outcome;
use crate::model::chain::find_nonce;
use crate::model::event::Event;
use crate::model::inspection::{
    FollowingBlock, Forgery, InspectedBlock, Inspection, ListedPayment, NodeResponse,
    SignatureCheck,
};

/// What a falsified transaction adds to the fee, in satoshis per input. A node that has the original
/// would otherwise reject the copy for its fee, without looking at its signature.
const REPLACEMENT_FEE: u64 = 1_000;
/// Maximum hashes for mining a block: about a minute of one core.
const MAX_ATTEMPTS: u32 = 200_000_000;
/// The hashes between two checks of whether the lab is stopping.
const ATTEMPTS_PER_ROUND: u32 = 100_000;
/// The number of later blocks that an inspection describes. More do not fit on a projector.
const FOLLOWING_BLOCKS: usize = 2;

/// BIP22's response to a block that is stored on a side branch.
pub(crate) const SIDE_BRANCH: &str = "inconclusive";

/// A real or a simulated node.
pub trait InspectedNode {
    /// The node's number, counted from 1.
    fn number(&self) -> usize;

    /// Finds the block of the node's best chain that contains `txid`. Returns its height, and at
    /// most `count` consecutive blocks that begin with it.
    fn blocks_from(&self, txid: Txid, count: usize) -> Option<(u32, Vec<Block>)>;

    /// Submits a transaction. Returns the node's reject reason, or `None` if the node accepts it.
    fn submit_transaction(&self, tx: &Transaction) -> Result<Option<String>, LabError>;

    /// Submits a block. Returns the BIP22 result of `submitblock`, which is `None` on acceptance.
    fn submit_block(&self, block: &Block) -> Result<Option<String>, LabError>;
}

/// A block, and where a payment is in it.
struct ContainingBlock {
    block: Block,
    height: u32,
    index: usize,
    /// The hashes that it took to mine a falsified block again.
    attempts: Option<u64>,
    payments: Vec<ListedPayment>,
    following: Vec<FollowingBlock>,
}

/// Who has paid how much to whom.
#[derive(Clone, Copy)]
struct Transfer {
    from: usize,
    to: usize,
    amount: Amount,
}

/// Describes and falsifies one payment of the lab.
pub struct Inspector<'a> {
    spec: &'a ChainSpec,
    stop: &'a CancellationToken,
    /// The recent payments, by which those in a block are recognised.
    transfers: BTreeMap<Txid, Transfer>,
    payment: SentPayment,
    tx: Transaction,
    /// The owner of the first coin that the payment spends.
    owner: PubkeyHash,
}

fn decode<T: Decode>(hex: &str) -> Result<T, LabError> {
    let bytes = hex::decode(hex).map_err(LabError::invalid)?;
    T::from_bytes(&bytes).map_err(LabError::invalid)
}

fn target(block: &Block) -> Result<Target, LabError> {
    block.header.bits.to_target().map_err(LabError::invalid)
}

fn not_p2pkh() -> LabError {
    LabError::invalid("the payment is not a P2PKH transaction")
}

impl<'a> Inspector<'a> {
    /// Prepares to inspect the latest payment in `history` whose txid or label is `name`.
    pub fn new(
        spec: &'a ChainSpec,
        stop: &'a CancellationToken,
        history: &History,
        name: &str,
    ) -> Result<Self, LabError> {
        let payment = history.find(name)?.clone();
        let tx = decode(&payment.hex)?;
        // Invalid hex gives an empty script, which the next line rejects.
        let script = hex::decode(&payment.funding.inputs[0].script).unwrap_or_default();
        let owner = Script::from(script).as_p2pkh().ok_or_else(not_p2pkh)?;
        let transfers = history
            .iter()
            .map(|&SentPayment { txid, sender, recipient, amount, .. }| {
                (txid, Transfer { from: sender, to: recipient, amount })
            })
            .collect();
        Ok(Self { spec, stop, transfers, payment, tx, owner })
    }

    /// Describes the original payment, with its block at the first of `nodes` that has one.
    pub fn inspect(
        &self,
        mut nodes: impl Iterator<Item = impl InspectedNode>,
    ) -> Result<(Outcome, Vec<Event>), LabError> {
        let block = nodes.find_map(|node| self.block_at(&node));
        let outcome = Outcome {
            txid: Some(self.payment.txid),
            ..Outcome::done("the dashboard shows the payment")
        };
        Ok((outcome, vec![self.original_event(block.as_ref())?]))
    }

    /// Submits a falsified copy to `node`, and describes the original and the copy.
    pub fn tamper(
        &self,
        forgery: Forgery,
        amount: Amount,
        node: &dyn InspectedNode,
    ) -> Result<(Outcome, Vec<Event>), LabError> {
        if forgery != Forgery::Key && self.tx.outputs[0].value == amount.into() {
            return Err(LabError::invalid(format!(
                "the payment's amount is {amount} already; choose another"
            )));
        }
        let original = self.block_at(node);
        let (tx, block, reason) = match forgery {
            Forgery::Amount | Forgery::Key => {
                let tx = self.falsified_transaction(forgery, amount)?;
                let reason = node.submit_transaction(&tx)?;
                (tx, None, reason)
            }
            Forgery::Block | Forgery::MinedBlock => {
                let original = original.as_ref().ok_or_else(|| {
                    LabError::invalid(format!(
                        "the payment is in no block of node {}; mine one first",
                        node.number()
                    ))
                })?;
                let copy = self.falsified_block(original, forgery, amount)?;
                let reason = node.submit_block(&copy.block)?;
                let tx = copy.block.transactions[copy.index].clone();
                (tx, Some(copy), reason)
            }
        };

        let response = NodeResponse {
            node: node.number(),
            accepted: matches!(reason.as_deref(), None | Some(SIDE_BRANCH | "duplicate")),
            reason,
        };
        let summary = match (response.accepted, &response.reason) {
            (false, Some(reason)) => format!("node {} rejects the copy: {reason}", node.number()),
            (_, Some(_)) => format!("node {} stores the copy on a side branch", node.number()),
            (_, None) => format!("node {} accepts the copy", node.number()),
        };
        let original = self.original_event(original.as_ref())?;
        let copy = Event::Inspection(Box::new(Inspection {
            kind: Some(forgery),
            block: block.as_ref().map(describe_block).transpose()?,
            response: Some(response),
            ..self.describe_version(&tx)?
        }));
        Ok((Outcome::done(summary), vec![original, copy]))
    }

    /// Returns the block of a node's chain that contains the payment.
    fn block_at(&self, node: &dyn InspectedNode) -> Option<ContainingBlock> {
        let txid = self.payment.txid;
        let (height, blocks) = node.blocks_from(txid, 1 + FOLLOWING_BLOCKS)?;
        let mut chain = blocks.into_iter();
        let block = chain.next()?;
        let following = chain.zip(height + 1..).map(|(block, height)| FollowingBlock {
            hash: block.hash(),
            height,
            header: hex::encode(block.header.to_array()),
            payments: self.payments_in(&block),
        });
        Some(ContainingBlock {
            index: block.transactions.iter().position(|tx| tx.txid() == txid)?,
            payments: self.payments_in(&block),
            following: following.collect(),
            block,
            height,
            attempts: None,
        })
    }

    fn payments_in(&self, block: &Block) -> Vec<ListedPayment> {
        let list = |txid| {
            let &Transfer { from, to, amount } = self.transfers.get(&txid)?;
            Some(ListedPayment { txid, from, to, amount: amount.to_decimal_string8() })
        };
        block.transactions.iter().map(Transaction::txid).filter_map(list).collect()
    }

    /// Builds a copy of the payment that pays `amount`. For `Forgery::Key` it is signed with a key
    /// that does not own the coins. Otherwise it keeps the original signatures, which no longer
    /// match.
    fn falsified_transaction(
        &self,
        forgery: Forgery,
        amount: Amount,
    ) -> Result<Transaction, LabError> {
        let coins = &self.payment.funding.inputs;
        let fee = self.payment.funding.fee;
        let cost = amount.units() + fee + REPLACEMENT_FEE * coins.len() as u64;
        let change = total(coins).checked_sub(cost).ok_or_else(|| {
            LabError::invalid(format!(
                "the coins of that payment do not cover {amount} and a fee; choose a smaller amount"
            ))
        })?;
        let recipient = self.tx.outputs[0].script_pubkey.as_p2pkh().ok_or_else(not_p2pkh)?;
        let mut tx = unsigned(coins, &[(recipient, amount.units()), (self.owner, change)]);
        let key = SecretKey::from_bytes(&sha256(b"Quarry lab forger"))
            .expect("this hash is below the group order");
        for (index, original) in self.tx.inputs.iter().enumerate() {
            tx.inputs[index].script_sig = match forgery {
                Forgery::Key => self.forged_script(&tx, index, &key),
                _ => original.script_sig.clone(),
            };
        }
        Ok(tx)
    }

    /// Returns an input script that signs the correct digest with `key`, so that only the key is
    /// wrong.
    fn forged_script(&self, tx: &Transaction, input: usize, key: &SecretKey) -> Script {
        let digest = signature_hash(tx, input, &Script::p2pkh(&self.owner));
        let signature = [key.sign(&digest).to_der(), vec![SIGHASH_ALL]].concat();
        let push = |data: &[u8]| [&[data.len() as u8], data].concat();
        Script::from([push(&signature), push(&key.public_key().to_bytes())].concat())
    }

    /// Builds a copy of the block in which the payment pays `amount`, with a matching Merkle root.
    /// Only for `Forgery::MinedBlock` is the proof of work redone.
    fn falsified_block(
        &self,
        original: &ContainingBlock,
        forgery: Forgery,
        amount: Amount,
    ) -> Result<ContainingBlock, LabError> {
        let mut block = original.block.clone();
        block.transactions[original.index].outputs[0].value = amount.into();
        (block.header.merkle_root, _) = block.compute_merkle_root();
        let attempts = match forgery {
            Forgery::MinedBlock => Some(solve(&mut block, self.stop)?),
            _ => None,
        };
        let mut payments = original.payments.clone();
        for payment in payments.iter_mut().filter(|payment| payment.txid == self.payment.txid) {
            payment.amount = amount.to_decimal_string8();
        }
        Ok(ContainingBlock { block, payments, following: Vec::new(), attempts, ..*original })
    }

    fn check_signature(&self, tx: &Transaction) -> Result<SignatureCheck, LabError> {
        let (signature, key) =
            parse_script_sig(&tx.inputs[0].script_sig).map_err(|_| not_p2pkh())?;
        let digest = signature_hash(tx, 0, &Script::p2pkh(&self.owner));
        let version = self.spec.address_version;
        Ok(SignatureCheck {
            owner: Address::new(self.owner, version).to_string(),
            public_key: hex::encode(key.to_bytes()),
            key_address: Address::new(key.pubkey_hash(), version).to_string(),
            digest: hex::encode(digest),
            signature: hex::encode(signature.to_der()),
            key_matches: key.pubkey_hash() == self.owner,
            verifies: verify(&key, &digest, &signature),
        })
    }

    fn original_event(&self, block: Option<&ContainingBlock>) -> Result<Event, LabError> {
        let inspection =
            Inspection { block: block.map(describe_block).transpose()?, ..self.describe()? };
        Ok(Event::Inspection(Box::new(inspection)))
    }

    /// Describes the original payment without its block.
    pub fn describe(&self) -> Result<Inspection, LabError> {
        self.describe_version(&self.tx)
    }

    /// Describes `tx`, which is the original payment or a falsified copy, without a block or a
    /// response.
    fn describe_version(&self, tx: &Transaction) -> Result<Inspection, LabError> {
        let bytes = tx.to_bytes();
        let coins = &self.payment.funding.inputs;
        let outputs_size: usize = tx.outputs.iter().map(|output| output.to_bytes().len()).sum();
        let amounts: Vec<_> =
            tx.outputs.iter().map(|output| output.value.check().unwrap_or(Amount::MAX)).collect();
        let paid_out = amounts.iter().map(|amount| amount.units()).sum();
        let fee = total(coins).checked_sub(paid_out).and_then(|fee| Amount::from_units(fee).ok());
        Ok(Inspection {
            kind: None,
            payment: self.payment.txid,
            from: self.payment.sender,
            to: self.payment.recipient,
            txid: tx.txid(),
            amount: amounts[0].to_decimal_string8(),
            // Only the lock time follows the outputs.
            amount_offset: bytes.len() - outputs_size - size_of::<u32>(),
            transaction: hex::encode(bytes),
            coins: coins.iter().map(|coin| coin.amount.to_decimal_string8()).collect(),
            change: amounts.get(1).map(|change| change.to_decimal_string8()),
            fee: fee.map(|fee| fee.to_decimal_string8()),
            signature: self.check_signature(tx)?,
            block: None,
            response: None,
        })
    }
}

/// Finds a nonce for a block, and returns the number of hashes that this took.
pub(crate) fn solve(block: &mut Block, stop: &CancellationToken) -> Result<u64, LabError> {
    let target = target(block)?;
    for first in (0..MAX_ATTEMPTS).step_by(ATTEMPTS_PER_ROUND as usize) {
        if stop.is_cancelled() {
            return Err(LabError::Stopping);
        }
        if let Some(nonce) = find_nonce(&block.header, target, first..first + ATTEMPTS_PER_ROUND) {
            block.header.nonce = nonce;
            return Ok(u64::from(nonce) + 1);
        }
    }
    Err(LabError::invalid("this chain's difficulty is too high to mine the block again"))
}

fn describe_block(containing: &ContainingBlock) -> Result<InspectedBlock, LabError> {
    let block = &containing.block;
    let target = target(block)?;
    Ok(InspectedBlock {
        hash: block.hash(),
        height: containing.height,
        header: hex::encode(block.header.to_array()),
        txids: block.transactions.iter().map(Transaction::txid).collect(),
        index: containing.index,
        target: hex::encode(target.to_be_bytes()),
        meets_target: target.is_met_by(&block.hash()),
        attempts: containing.attempts,
        payments: containing.payments.clone(),
        following: containing.following.clone(),
    })
}
