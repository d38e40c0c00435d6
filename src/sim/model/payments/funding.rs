//! Selects the coins of a payment.

use quarry_core::primitives::{Amount, PubkeyHash, Transaction};

use super::transaction::{Utxo, size, total, unsigned};

/// Fee rate of a payment in satoshis per byte. A double spend pays twice its rival's fee, which
/// lets it replace the rival in a mempool.
const FEE_RATE: u64 = 2;
/// The outputs of a payment: the amount and the change.
const OUTPUTS: usize = 2;

/// The coins and the fee of a payment.
#[derive(Debug, Clone)]
pub struct Funding {
    pub inputs: Vec<Utxo>,
    /// In satoshis.
    pub fee: u64,
}

impl Funding {
    /// Selects coins from `utxos`, largest first, until they cover `amount` and the given `fee`.
    /// Without `fee`, the fee follows from the size, but is limited to what the selected coins have
    /// left.
    ///
    /// If the coins do not suffice, the error is their total value.
    pub fn select(
        mut utxos: Vec<Utxo>,
        amount: Amount,
        fee: Option<Amount>,
    ) -> Result<Self, Amount> {
        let chosen_fee = fee.map(Amount::units);
        utxos.sort_by_key(|utxo| utxo.amount);
        let mut inputs = Vec::new();
        while let Some(utxo) = utxos.pop() {
            inputs.push(utxo);
            // The network's minimum fee is zero, so a node can pay all that it has.
            if let Some(surplus) = total(&inputs).checked_sub(amount.units())
                && surplus >= chosen_fee.unwrap_or(0)
            {
                let usual_fee = FEE_RATE * size(inputs.len(), OUTPUTS);
                let fee = chosen_fee.unwrap_or(surplus.min(usual_fee));
                return Ok(Self { inputs, fee });
            }
        }
        Err(Amount::from_units(total(&inputs)).unwrap_or(Amount::MAX))
    }

    /// Returns the unsigned transaction. The change returns to `from`.
    pub fn transaction(&self, [from, to]: [PubkeyHash; 2], amount: Amount) -> Transaction {
        let change = total(&self.inputs) - amount.units() - self.fee;
        unsigned(&self.inputs, &[(to, amount.units()), (from, change)])
    }
}
