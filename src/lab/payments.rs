//! Selects coins for a payment from a node's default wallet, and builds and signs it.

use std::collections::VecDeque;
use std::time::Duration;

use serde_json::{Value, json};

use super::LabError;
use super::session::Session;
use crate::consensus::ChainSpec;
use crate::keys::Address;
use crate::primitives::{
    Amount, BlockHash, Encode, OutPoint, PubkeyHash, SEQUENCE_FINAL, Script, Transaction, TxIn,
    TxOut, Txid, UncheckedAmount,
};
use crate::rpc::code;
use crate::util::input;

/// Fee rate of a payment in satoshis per byte. A double spend pays twice its rival's fee, which
/// lets it replace the rival in a mempool.
const FEE_RATE: u64 = 2;
/// Maximum number of blocks that one action mines.
const MAX_BLOCKS: u32 = 10_000;
/// Timeout for mining them.
const MINING_TIMEOUT: Duration = Duration::from_secs(600);
/// Number of payments that can be double-spent later.
const REMEMBERED: usize = 1_000;
/// Maximum length of a payment's label, in characters.
const MAX_LABEL_LENGTH: usize = 80;

/// Rejects a label that cannot be shown beside other text.
pub(super) fn check_label(label: &str) -> Result<(), LabError> {
    if label.chars().count() > MAX_LABEL_LENGTH {
        return Err(LabError::invalid(format!(
            "a label has at most {MAX_LABEL_LENGTH} characters"
        )));
    }
    if label.chars().any(input::is_direction_mark) {
        return Err(LabError::invalid(
            "a label must have no character that changes the direction of text",
        ));
    }
    Ok(())
}

/// Reads an amount from an RPC result.
pub(super) fn coins(value: &Value) -> Option<Amount> {
    value.as_number()?.to_string().parse().ok()
}

/// An unspent output.
#[derive(Debug, Clone)]
pub(super) struct Utxo {
    pub(super) outpoint: OutPoint,
    pub(super) amount: Amount,
    script: String,
}

impl Utxo {
    /// Reads an entry of `listunspent` or `scantxoutset`.
    pub(super) fn from_rpc(entry: &Value) -> Option<Self> {
        Some(Self {
            outpoint: OutPoint {
                txid: entry["txid"].as_str()?.parse().ok()?,
                vout: entry["vout"].as_u64()?.try_into().ok()?,
            },
            amount: coins(&entry["amount"])?,
            script: entry["scriptPubKey"].as_str()?.to_owned(),
        })
    }

    /// Describes an output of a transaction that the lab has built.
    pub(super) fn new(outpoint: OutPoint, amount: Amount) -> Self {
        Self {
            outpoint,
            amount,
            script: String::new(),
        }
    }
}

/// Returns the total of `utxos` in satoshis.
pub(super) fn total(utxos: &[Utxo]) -> u64 {
    utxos.iter().map(|utxo| utxo.amount.units()).sum()
}

/// Returns an upper bound of the size in bytes of a signed P2PKH transaction.
pub(super) const fn size(inputs: usize, outputs: usize) -> u64 {
    (14 + 148 * inputs + 34 * outputs) as u64
}

/// Builds an unsigned transaction. Amounts are in satoshis, and empty outputs are left out.
pub(super) fn unsigned(inputs: &[Utxo], outputs: &[(PubkeyHash, u64)]) -> Transaction {
    let input = |utxo: &Utxo| TxIn {
        previous_output: utxo.outpoint,
        script_sig: Script::default(),
        sequence: SEQUENCE_FINAL,
    };
    let output = |(hash, units): &(PubkeyHash, u64)| TxOut {
        value: UncheckedAmount(*units),
        script_pubkey: Script::p2pkh(hash),
    };
    Transaction {
        version: 2,
        inputs: inputs.iter().map(input).collect(),
        outputs: outputs
            .iter()
            .filter(|(_, units)| *units > 0)
            .map(output)
            .collect(),
        lock_time: 0,
    }
}

/// Returns the first address of a node's default wallet, and creates the wallet if necessary.
pub(super) fn wallet_address(session: &Session) -> Result<String, LabError> {
    let addresses: Vec<String> = match session.get("listaddresses", json!([])) {
        Err(LabError::Rpc { source, .. }) if source.code() == Some(code::WALLET_NOT_FOUND) => {
            session.call("createwallet", json!([""]))?;
            session.get("listaddresses", json!([]))?
        }
        listed => listed?,
    };
    match addresses.into_iter().next() {
        Some(first) => Ok(first),
        None => session.get("getnewaddress", json!([])),
    }
}

/// Mines `count` blocks that pay `address`.
pub(super) fn mine(
    session: &Session,
    count: u32,
    address: &str,
) -> Result<Vec<BlockHash>, LabError> {
    if count > MAX_BLOCKS {
        return Err(LabError::invalid(format!(
            "cannot mine {count} blocks at once: the limit is {MAX_BLOCKS}"
        )));
    }
    let hashes =
        session.call_within("generatetoaddress", json!([count, address]), MINING_TIMEOUT)?;
    session.parse("generatetoaddress", hashes)
}

/// Returns the coins that a node's default wallet can spend, the oldest first.
pub(super) fn spendable(session: &Session) -> Result<Vec<Utxo>, LabError> {
    let mut unspent: Vec<Value> = session.get("listunspent", json!([0]))?;
    unspent.retain(|entry| entry["spendable"] != false);
    unspent.sort_by_key(|entry| std::cmp::Reverse(entry["confirmations"].as_u64()));
    Ok(unspent.iter().filter_map(Utxo::from_rpc).collect())
}

/// The coins and the fee of a payment.
#[derive(Debug, Clone)]
pub(super) struct Funding {
    pub(super) inputs: Vec<Utxo>,
    fee: u64,
}

impl Funding {
    /// Selects the largest of `utxos`. If they do not suffice, returns their total instead.
    pub(super) fn select(mut utxos: Vec<Utxo>, amount: Amount) -> Result<Self, Amount> {
        utxos.sort_by_key(|utxo| utxo.amount);
        let mut inputs = Vec::new();
        while let Some(utxo) = utxos.pop() {
            inputs.push(utxo);
            // The network's minimum fee is zero, so a node can pay all that it has.
            if let Some(left) = total(&inputs).checked_sub(amount.units()) {
                let fee = left.min(FEE_RATE * size(inputs.len(), 2));
                return Ok(Self { inputs, fee });
            }
        }
        Err(Amount::from_units(total(&inputs)).unwrap_or(Amount::MAX))
    }

    /// Returns the signed transaction in hex. The change returns to `from`.
    pub(super) fn sign(
        &self,
        sender: &Session,
        spec: &ChainSpec,
        [from, to]: [&str; 2],
        amount: Amount,
    ) -> Result<String, LabError> {
        let hash = |address| {
            let parsed = Address::parse(address, spec.address_version);
            parsed
                .map(|address| address.pubkey_hash())
                .map_err(|error| LabError::invalid(error.to_string()))
        };
        let change = total(&self.inputs) - amount.units() - self.fee;
        let tx = unsigned(
            &self.inputs,
            &[(hash(to)?, amount.units()), (hash(from)?, change)],
        );
        // The coins of a double spend may be spent in the sender's chain, so they are described.
        let previous = self.inputs.iter().map(|utxo| {
            let OutPoint { txid, vout } = utxo.outpoint;
            json!({ "txid": txid, "vout": vout, "scriptPubKey": utxo.script, "amount": utxo.amount.to_string() })
        });
        let params = json!([hex::encode(tx.to_bytes()), Vec::from_iter(previous)]);
        let signed = sender.call("signrawtransactionwithwallet", params)?;
        match signed["hex"].as_str() {
            Some(hex) if signed["complete"] == true => Ok(hex.to_owned()),
            _ => Err(LabError::invalid(format!(
                "node {} cannot sign the payment: {}",
                sender.number, signed["errors"][0]["error"]
            ))),
        }
    }
}

/// A payment that was made.
struct Made {
    txid: Txid,
    label: Option<String>,
    sender: usize,
    funding: Funding,
}

/// The recent payments, whose coins can be spent again.
#[derive(Default)]
pub(super) struct History(VecDeque<Made>);

impl History {
    pub(super) fn add(
        &mut self,
        txid: Txid,
        label: Option<String>,
        sender: usize,
        funding: Funding,
    ) {
        self.0.truncate(REMEMBERED - 1);
        self.0.push_front(Made {
            txid,
            label,
            sender,
            funding,
        });
    }

    /// Returns the coins of the latest payment with this txid or label, for a rival of `amount`.
    pub(super) fn funding_of_rival(
        &self,
        payment: &str,
        sender: usize,
        amount: Amount,
    ) -> Result<Funding, LabError> {
        let txid = payment.trim().parse().ok();
        let Some(earlier) = self
            .0
            .iter()
            .find(|made| Some(made.txid) == txid || made.label.as_deref() == Some(payment))
        else {
            let payment: String = payment.chars().take(80).collect();
            return Err(LabError::invalid(format!(
                "no payment of this network has the txid or label '{payment}'"
            )));
        };
        if earlier.sender != sender {
            return Err(LabError::invalid(format!(
                "only node {}, which made that payment, can spend its coins again",
                earlier.sender
            )));
        }
        let Funding { inputs, fee } = earlier.funding.clone();
        match total(&inputs).checked_sub(amount.units()) {
            Some(left) => Ok(Funding {
                inputs,
                fee: left.min(fee.saturating_mul(2)),
            }),
            None => Err(LabError::invalid(format!(
                "the coins of that payment are worth less than {amount}"
            ))),
        }
    }
}
