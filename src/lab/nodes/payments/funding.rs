//! Selects the coins of a payment, and has the sender's wallet sign it.

use quarry_core::consensus::ChainSpec;
use quarry_core::keys::Address;
use quarry_core::primitives::{Amount, Encode, OutPoint};
use quarry_node::rpc::results::SignRawTransaction;
use quarry_sim::error::LabError;
use serde_json::json;

use super::transaction::{Utxo, size, total, unsigned};
use crate::nodes::client::NodeClient;

/// Fee rate of a payment in satoshis per byte. A double spend pays twice its rival's fee, which
/// lets it replace the rival in a mempool.
const FEE_RATE: u64 = 2;

/// The coins and the fee of a payment.
#[derive(Debug, Clone)]
pub(super) struct Funding {
    pub(super) inputs: Vec<Utxo>,
    pub(super) fee: u64,
}

impl Funding {
    /// Selects the largest of `utxos`. If they do not suffice, returns their total instead.
    /// Without `fee`, the fee follows from the size.
    pub(super) fn select(
        mut utxos: Vec<Utxo>,
        amount: Amount,
        fee: Option<Amount>,
    ) -> Result<Self, Amount> {
        let fee = fee.map(Amount::units);
        utxos.sort_by_key(|utxo| utxo.amount);
        let mut inputs = Vec::new();
        while let Some(utxo) = utxos.pop() {
            inputs.push(utxo);
            // The network's minimum fee is zero, so a node can pay all that it has.
            if let Some(left) = total(&inputs).checked_sub(amount.units())
                && left >= fee.unwrap_or(0)
            {
                let fee = fee.unwrap_or_else(|| left.min(FEE_RATE * size(inputs.len(), 2)));
                return Ok(Self { inputs, fee });
            }
        }
        Err(Amount::from_units(total(&inputs)).unwrap_or(Amount::MAX))
    }

    /// Returns the signed transaction in hex. The change returns to `from`.
    pub(super) fn sign(
        &self,
        sender: &NodeClient,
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
            let amount = utxo.amount.to_string();
            json!({ "txid": txid, "vout": vout, "scriptPubKey": utxo.script, "amount": amount })
        });
        let params = json!([hex::encode(tx.to_bytes()), Vec::from_iter(previous)]);
        let signed: SignRawTransaction = sender.get("signrawtransactionwithwallet", params)?;
        if signed.complete {
            return Ok(signed.hex);
        }
        let reason = signed.errors.first().map_or("", |first| &first.error);
        Err(LabError::invalid(format!(
            "node {} cannot sign the payment: {reason:?}",
            sender.number
        )))
    }
}
