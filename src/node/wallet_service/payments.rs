//! Classifies transactions by what they mean to the owner of the loaded wallets.

use std::collections::HashSet;

use quarry_core::keys::split_script_sig;
use quarry_core::primitives::{Amount, PubkeyHash, Transaction, Txid, hash160};

use super::{LoadedWallet, WalletService};

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[allow(missing_docs)]
pub enum PaymentKind {
    /// A coinbase.
    Reward,
    Received,
    Sent,
    /// The owner pays only their own addresses.
    Internal,
}

/// A transaction that spends from or pays to the owner's addresses.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[allow(missing_docs)]
pub struct Payment {
    pub txid: Txid,
    pub kind: PaymentKind,
    /// What changes its owner: without change and fees.
    pub amount: Amount,
}

impl WalletService {
    /// Returns one entry for each transaction. The address `payout` also counts as the owner's, and
    /// a wallet that cannot be opened owns nothing. Blocking.
    pub(crate) fn payments(
        &self,
        coin_type: u32,
        payout: Option<PubkeyHash>,
        transactions: &[&Transaction],
    ) -> Vec<Option<Payment>> {
        let mut involved = HashSet::new();
        for tx in transactions {
            involved.extend(payers(tx).chain(payees(tx).map(|(hash, _)| hash)));
        }
        let mut owned: HashSet<_> = payout.into_iter().collect();
        let wallets: Vec<LoadedWallet> = self.loaded().values().cloned().collect();
        for wallet in wallets
            .iter()
            .filter(|it| !involved.is_empty() && it.exists())
        {
            let _ = wallet.with_keys(|keys| {
                owned.extend(involved.iter().filter(|hash| keys.watches(coin_type, hash)))
            });
        }
        transactions.iter().map(|tx| classify(tx, &owned)).collect()
    }
}

fn payers(tx: &Transaction) -> impl Iterator<Item = PubkeyHash> {
    let inputs = tx.inputs.iter().filter(|_| !tx.is_coinbase());
    inputs.filter_map(|input| Some(hash160(&split_script_sig(&input.script_sig)?.1)))
}

fn payees(tx: &Transaction) -> impl Iterator<Item = (PubkeyHash, Amount)> {
    let outputs = tx.outputs.iter();
    outputs.filter_map(|output| {
        output
            .script_pubkey
            .as_p2pkh()
            .zip(output.value.check().ok())
    })
}

fn classify(tx: &Transaction, owned: &HashSet<PubkeyHash>) -> Option<Payment> {
    let is_payer = !owned.is_empty() && payers(tx).any(|hash| owned.contains(&hash));
    let moved = payees(tx).filter(|(hash, _)| owned.contains(hash) != is_payer);
    let amount = Amount::checked_sum(moved.map(|(_, value)| value))?;
    let kind = match (is_payer, amount == Amount::ZERO) {
        (true, true) => PaymentKind::Internal,
        (true, false) => PaymentKind::Sent,
        (false, true) => return None,
        (false, false) if tx.is_coinbase() => PaymentKind::Reward,
        (false, false) => PaymentKind::Received,
    };
    Some(Payment {
        txid: tx.txid(),
        kind,
        amount,
    })
}
