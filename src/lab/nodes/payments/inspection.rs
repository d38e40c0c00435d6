//! The actions `inspect` and `tamper`, which show a payment in full and submit falsified copies of it.

use std::iter;
use std::sync::Mutex;

use quarry_core::keys::{
    Address, SIGHASH_ALL, SecretKey, parse_script_sig, signature_hash, verify,
};
use quarry_core::primitives::{
    Amount, Block, BlockHash, Decode, Encode, PubkeyHash, Script, Target, Transaction, Txid, sha256,
};
use quarry_core::util::sync::lock;
use quarry_node::rpc::results::{GetBlockHeader, GetRawTransaction};
use quarry_sim::error::LabError;
use quarry_sim::model::action::Outcome;
use quarry_sim::model::event::Event;
use quarry_sim::model::inspection::{
    FollowingBlock, Forgery, InspectedBlock, Inspection, ListedPayment, NodeResponse,
    SignatureCheck,
};
use serde_json::json;

use super::history::{History, Made};
use super::transaction::{total, unsigned};
use crate::nodes::client::{NodeClient, rejection};
use crate::nodes::cluster::Cluster;

/// What a falsified transaction adds to the fee, in satoshis per input. A node that has the original
/// would otherwise reject the copy for its fee, without looking at its signature.
const REPLACEMENT_FEE: u64 = 1_000;
/// Maximum hashes for mining a block again: about a minute of one core.
const MAX_ATTEMPTS: u32 = 200_000_000;
/// The number of later blocks that an inspection describes. More do not fit on a projector.
const FOLLOWING: usize = 2;

/// A block, and where a payment is in it.
struct Containing {
    block: Block,
    height: u32,
    index: usize,
    attempts: Option<u64>,
    payments: Vec<ListedPayment>,
    following: Vec<FollowingBlock>,
}

/// A payment of the lab, as it was made.
pub(crate) struct Inspector<'a> {
    cluster: &'a Cluster,
    history: &'a Mutex<History>,
    made: Made,
    tx: Transaction,
    /// The owner of the first coin that it spends.
    owner: PubkeyHash,
}

fn decode<T: Decode>(hex: &str) -> Result<T, LabError> {
    let bytes = hex::decode(hex).map_err(|error| LabError::invalid(error.to_string()))?;
    T::from_bytes(&bytes).map_err(|error| LabError::invalid(error.to_string()))
}

fn target(block: &Block) -> Result<Target, LabError> {
    let target = block.header.bits.to_target();
    target.map_err(|error| LabError::invalid(error.to_string()))
}

fn not_p2pkh() -> LabError {
    LabError::invalid("the payment is not a P2PKH transaction")
}

impl<'a> Inspector<'a> {
    pub(crate) fn new(
        cluster: &'a Cluster,
        history: &'a Mutex<History>,
        payment: &str,
    ) -> Result<Self, LabError> {
        let made = lock(history).find(payment)?.clone();
        let script = hex::decode(&made.funding.inputs[0].script).unwrap_or_default();
        Ok(Self {
            cluster,
            history,
            tx: decode(&made.hex)?,
            owner: Script::from(script).as_p2pkh().ok_or_else(not_p2pkh)?,
            made,
        })
    }

    /// Logs the original payment.
    pub(crate) fn inspect(&self) -> Result<Outcome, LabError> {
        let mut clients = self.cluster.clients().into_iter();
        let block = clients.find_map(|client| self.block_at(&client));
        self.log(None, &self.tx, block.as_ref(), None)?;
        Ok(Outcome {
            txid: Some(self.made.txid),
            ..Outcome::done("the dashboard shows the payment")
        })
    }

    /// Submits a falsified copy to `node`, and logs the original and the copy.
    pub(crate) fn tamper(
        &self,
        what: Forgery,
        amount: Amount,
        node: &NodeClient,
    ) -> Result<Outcome, LabError> {
        if what != Forgery::Key && self.tx.outputs[0].value == amount.into() {
            return Err(LabError::invalid(format!(
                "the payment's amount is {amount} already; choose another"
            )));
        }
        let original = self.block_at(node);
        let (tx, block, response) = match what {
            Forgery::Amount | Forgery::Key => {
                let tx = self.falsified_transaction(what, amount)?;
                let response = submit_transaction(node, &tx)?;
                (tx, None, response)
            }
            Forgery::Block | Forgery::MinedBlock => {
                let original = original.as_ref().ok_or_else(|| {
                    LabError::invalid(format!(
                        "the payment is in no block of node {}; mine one first",
                        node.number
                    ))
                })?;
                let copy = self.falsified_block(original, what, amount)?;
                let response = self.submit_block(node, &copy.block)?;
                let tx = copy.block.transactions[copy.index].clone();
                (tx, Some(copy), response)
            }
        };
        let done = match (response.accepted, &response.reason) {
            (false, Some(reason)) => format!("node {} rejects the copy: {reason}", node.number),
            (_, Some(_)) => format!("node {} stores the copy on a side branch", node.number),
            (_, None) => format!("node {} accepts the copy", node.number),
        };
        self.log(None, &self.tx, original.as_ref(), None)?;
        self.log(Some(what), &tx, block.as_ref(), Some(response))?;
        Ok(Outcome::done(done))
    }

    /// Returns the block of a node's chain that contains the payment.
    fn block_at(&self, node: &NodeClient) -> Option<Containing> {
        let txid = self.made.txid;
        let found: GetRawTransaction = node.get("getrawtransaction", json!([txid, 1])).ok()?;
        let hash = found.blockhash.filter(|_| found.confirmations > Some(0))?;
        let read = |hash: BlockHash| -> Option<(GetBlockHeader, Block)> {
            let header = node.get("getblockheader", json!([hash])).ok()?;
            Some((header, decode(&node.raw_block(hash).ok()?).ok()?))
        };
        let mut chain = iter::successors(read(hash), |(header, _)| read(header.nextblockhash?));
        let (header, block) = chain.next()?;
        let following = chain.take(FOLLOWING).map(|(header, block)| FollowingBlock {
            hash: block.hash(),
            height: header.height,
            header: hex::encode(block.header.to_array()),
            payments: self.payments_in(&block),
        });
        Some(Containing {
            index: (block.transactions.iter()).position(|tx| tx.txid() == txid)?,
            payments: self.payments_in(&block),
            following: following.collect(),
            block,
            height: header.height,
            attempts: None,
        })
    }

    fn payments_in(&self, block: &Block) -> Vec<ListedPayment> {
        let history = lock(self.history);
        let made = block
            .transactions
            .iter()
            .filter_map(|tx| history.find(&tx.txid().to_string()).ok());
        let list = |made: &Made| ListedPayment {
            txid: made.txid,
            from: made.sender,
            to: made.recipient,
            amount: made.amount.to_decimal_string8(),
        };
        made.map(list).collect()
    }

    fn falsified_transaction(
        &self,
        what: Forgery,
        amount: Amount,
    ) -> Result<Transaction, LabError> {
        let (coins, fee) = (&self.made.funding.inputs, self.made.funding.fee);
        let cost = amount.units() + fee + REPLACEMENT_FEE * coins.len() as u64;
        let change = (total(coins).checked_sub(cost)).ok_or_else(|| {
            LabError::invalid(format!(
                "the coins of that payment do not cover {amount} and a fee; choose a smaller amount"
            ))
        })?;
        let recipient = self.tx.outputs[0].script_pubkey.as_p2pkh();
        let recipient = recipient.ok_or_else(not_p2pkh)?;
        let mut tx = unsigned(coins, &[(recipient, amount.units()), (self.owner, change)]);
        let key = SecretKey::from_bytes(&sha256(b"Quarry lab forger"));
        let key = key.expect("this hash is below the group order");
        for (index, original) in self.tx.inputs.iter().enumerate() {
            tx.inputs[index].script_sig = match what {
                Forgery::Key => self.forged_script(&tx, index, &key),
                _ => original.script_sig.clone(),
            };
        }
        Ok(tx)
    }

    /// Signs what the owner would sign, so that nothing is wrong but the key.
    fn forged_script(&self, tx: &Transaction, input: usize, key: &SecretKey) -> Script {
        let digest = signature_hash(tx, input, &Script::p2pkh(&self.owner));
        let signature = [key.sign(&digest).to_der(), vec![SIGHASH_ALL]].concat();
        let push = |data: &[u8]| [&[data.len() as u8], data].concat();
        Script::from([push(&signature), push(&key.public_key().to_bytes())].concat())
    }

    fn falsified_block(
        &self,
        original: &Containing,
        what: Forgery,
        amount: Amount,
    ) -> Result<Containing, LabError> {
        let mut block = original.block.clone();
        block.transactions[original.index].outputs[0].value = amount.into();
        block.header.merkle_root = block.compute_merkle_root().0;
        let attempts = (what == Forgery::MinedBlock).then(|| self.mine(&mut block));
        let mut payments = original.payments.clone();
        for payment in payments
            .iter_mut()
            .filter(|payment| payment.txid == self.made.txid)
        {
            payment.amount = amount.to_decimal_string8();
        }
        Ok(Containing {
            block,
            payments,
            following: Vec::new(),
            attempts: attempts.transpose()?,
            ..*original
        })
    }

    /// Finds a nonce for a block, and returns the number of hashes that this took.
    fn mine(&self, block: &mut Block) -> Result<u64, LabError> {
        let target = target(block)?;
        for nonce in 0..MAX_ATTEMPTS {
            if nonce % (1 << 16) == 0 {
                self.cluster.check_running()?;
            }
            block.header.nonce = nonce;
            if target.is_met_by(&block.hash()) {
                return Ok(u64::from(nonce) + 1);
            }
        }
        Err(LabError::invalid(
            "this chain's difficulty is too high to mine the block again",
        ))
    }

    fn submit_block(&self, node: &NodeClient, block: &Block) -> Result<NodeResponse, LabError> {
        (self.cluster.observer).credit_block(block.hash(), node.number);
        let data = hex::encode(block.to_bytes());
        let reason: Option<String> = node.get("submitblock", json!([data]))?;
        Ok(NodeResponse {
            node: node.number,
            // BIP22: "inconclusive" means that the block is stored on a side branch.
            accepted: matches!(reason.as_deref(), None | Some("inconclusive" | "duplicate")),
            reason,
        })
    }

    fn check_signature(&self, tx: &Transaction) -> Result<SignatureCheck, LabError> {
        let parsed = parse_script_sig(&tx.inputs[0].script_sig);
        let (signature, key) = parsed.map_err(|_| not_p2pkh())?;
        let digest = signature_hash(tx, 0, &Script::p2pkh(&self.owner));
        let version = self.cluster.config.chain.address_version;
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

    fn log(
        &self,
        kind: Option<Forgery>,
        tx: &Transaction,
        block: Option<&Containing>,
        response: Option<NodeResponse>,
    ) -> Result<(), LabError> {
        let inspection = Inspection {
            kind,
            block: block.map(describe).transpose()?,
            response,
            ..self.describe_version(tx)?
        };
        self.cluster
            .log
            .push(Event::Inspection(Box::new(inspection)));
        Ok(())
    }

    /// Describes the original payment without its block.
    pub(crate) fn describe(&self) -> Result<Inspection, LabError> {
        self.describe_version(&self.tx)
    }

    fn describe_version(&self, tx: &Transaction) -> Result<Inspection, LabError> {
        let (bytes, coins) = (tx.to_bytes(), &self.made.funding.inputs);
        let outputs: usize = tx
            .outputs
            .iter()
            .map(|output| output.to_bytes().len())
            .sum();
        let amounts: Vec<_> = tx
            .outputs
            .iter()
            .map(|output| output.value.check().unwrap_or(Amount::MAX))
            .collect();
        let fee = total(coins).checked_sub(amounts.iter().map(|amount| amount.units()).sum());
        Ok(Inspection {
            kind: None,
            payment: self.made.txid,
            from: self.made.sender,
            to: self.made.recipient,
            txid: tx.txid(),
            amount: amounts[0].to_decimal_string8(),
            // Only the lock time follows the outputs.
            amount_offset: bytes.len() - outputs - size_of::<u32>(),
            transaction: hex::encode(bytes),
            coins: coins
                .iter()
                .map(|coin| coin.amount.to_decimal_string8())
                .collect(),
            change: amounts.get(1).map(|change| change.to_decimal_string8()),
            fee: fee.and_then(|units| Some(Amount::from_units(units).ok()?.to_decimal_string8())),
            signature: self.check_signature(tx)?,
            block: None,
            response: None,
        })
    }
}

fn submit_transaction(node: &NodeClient, tx: &Transaction) -> Result<NodeResponse, LabError> {
    let data = hex::encode(tx.to_bytes());
    let reason = match node.get::<Txid>("sendrawtransaction", json!([data, 0])) {
        Ok(_) => None,
        Err(error) => Some(
            rejection(&error)
                .map(|it| it.message.clone())
                .ok_or(error)?,
        ),
    };
    Ok(NodeResponse {
        node: node.number,
        accepted: reason.is_none(),
        reason,
    })
}

fn describe(containing: &Containing) -> Result<InspectedBlock, LabError> {
    let (block, target) = (&containing.block, target(&containing.block)?);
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
