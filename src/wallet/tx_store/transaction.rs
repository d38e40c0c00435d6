//! A wallet transaction and its confirmation status.

use quarry_core::keys::parse_script_sig;
use quarry_core::primitives::{
    Amount, BlockHash, Coin, OutPoint, PubkeyHash, Transaction, Txid, coins_of,
};

use crate::payment_tag::PaymentTag;

/// Placeholder height of unconfirmed outputs.
pub(super) const UNCONFIRMED: u32 = u32::MAX;

/// The state of a wallet transaction. Only confirmed and mempool transactions add to a balance.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TxStatus {
    /// Confirmed in the active chain.
    Block {
        /// The block's hash.
        hash: BlockHash,
        /// The block's height.
        height: u32,
        /// The transaction's position in the block.
        index: u32,
        /// The block's timestamp.
        time: u32,
    },
    /// In the mempool.
    Mempool,
    /// Inactive: neither confirmed nor in the mempool, but without a known conflict. It was
    /// evicted, left the chain in a reorg, or waits for its lock time. Its inputs stay reserved.
    Sent,
    /// Abandoned by the user, or an orphaned coinbase, or a descendant of either. Its inputs are
    /// released.
    Abandoned,
    /// Another transaction spends an input of this one or of an ancestor. Its inputs are released.
    Conflicted {
        /// The hash and height of the conflicting block; `None` for a conflict in the mempool.
        with: Option<(BlockHash, u32)>,
    },
}

impl TxStatus {
    /// Returns the hash and height of the block that conflicts with the transaction.
    pub const fn conflicting_block(&self) -> Option<(BlockHash, u32)> {
        match self {
            Self::Conflicted { with } => *with,
            Self::Block { .. } | Self::Mempool | Self::Sent | Self::Abandoned => None,
        }
    }

    /// Returns whether the transaction is in the active chain.
    #[must_use]
    pub(crate) const fn is_confirmed(&self) -> bool {
        matches!(self, Self::Block { .. })
    }

    /// Returns whether the transaction's inputs are unavailable to other payments.
    pub(crate) const fn reserves_inputs(&self) -> bool {
        matches!(self, Self::Mempool | Self::Sent)
    }

    /// Returns the hash and height of the confirming block.
    pub(crate) const fn block(&self) -> Option<(BlockHash, u32)> {
        match self {
            Self::Block { hash, height, .. } => Some((*hash, *height)),
            Self::Mempool | Self::Sent | Self::Abandoned | Self::Conflicted { .. } => None,
        }
    }
}

/// An output of a wallet transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Payee {
    /// The output index.
    pub vout: u32,
    /// The recipient's public key hash.
    pub hash: PubkeyHash,
    /// The output's value.
    pub value: Amount,
}

impl Payee {
    pub(super) const fn of(point: &OutPoint, coin: &Coin) -> Self {
        Self { vout: point.vout, hash: coin.pubkey_hash, value: coin.value }
    }
}

/// A transaction that pays the wallet or spends its outputs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WalletTx {
    /// The transaction ID.
    pub txid: Txid,
    /// The confirmation status.
    pub place: TxStatus,
    /// Unix time when the transaction was first seen, or the block time if it was first seen in a
    /// block.
    pub seen: u64,
    /// Whether this is a coinbase transaction.
    pub is_coinbase: bool,
    /// Whether the wallet recorded this as a transaction that it sent.
    pub is_own: bool,
    /// The number of inputs that the wallet signed, or 0 if they were not counted. It exceeds the
    /// number of `debits` if the wallet has no record of a parent.
    pub(super) own_inputs: usize,
    /// The outputs that pay the wallet.
    pub credits: Box<[Payee]>,
    /// The wallet outputs that the transaction spends.
    pub(crate) debits: Box<[(OutPoint, Coin)]>,
    /// The outputs that pay others; empty unless the transaction [is outgoing](Self::is_outgoing).
    pub payees: Box<[Payee]>,
    /// The fee, known only if all inputs are the wallet's.
    pub fee: Option<Amount>,
    pub(crate) lock_time: u32,
}

impl WalletTx {
    /// Returns the outpoint of one of the transaction's outputs.
    #[must_use]
    pub(crate) const fn outpoint(&self, output: &Payee) -> OutPoint {
        OutPoint { txid: self.txid, vout: output.vout }
    }

    pub(super) fn new(
        tx: &Transaction,
        txid: Txid,
        place: TxStatus,
        credits: Vec<Payee>,
        debits: Vec<(OutPoint, Coin)>,
    ) -> Self {
        let payees = if debits.is_empty() { Vec::new() } else { payees(tx, txid, &credits) };
        let spent = Amount::checked_sum(debits.iter().map(|(_, coin)| coin.value));
        let outputs = tx.outputs.iter().map(|output| output.value.check().ok());
        let made = outputs.collect::<Option<Vec<_>>>().and_then(Amount::checked_sum);
        let all_ours = debits.len() == tx.inputs.len();
        let fee =
            spent.zip(made).filter(|_| all_ours).and_then(|(spent, made)| spent.checked_sub(made));
        let seen = match place {
            TxStatus::Block { time, .. } => u64::from(time),
            TxStatus::Mempool
            | TxStatus::Sent
            | TxStatus::Abandoned
            | TxStatus::Conflicted { .. } => 0,
        };
        Self {
            txid,
            place,
            seen,
            is_coinbase: tx.is_coinbase(),
            is_own: false,
            own_inputs: 0,
            credits: credits.into(),
            debits: debits.into(),
            // Copy to an exact-size allocation: shrinking in place would fragment the heap for as
            // long as the wallet is loaded.
            payees: payees.as_slice().into(),
            fee,
            lock_time: tx.lock_time,
        }
    }

    /// Returns the lock time, if it can be part of a [`PaymentTag`].
    pub(crate) fn tagged_lock_time(&self) -> Option<u32> {
        PaymentTag::is_lock_time(self.lock_time).then_some(self.lock_time)
    }

    /// Marks the transaction as sent by the wallet, and records its payees even if a reorg removed
    /// all the outputs that it spends.
    pub(super) fn mark_sent(&mut self, tx: &Transaction) {
        self.is_own = true;
        if self.debits.is_empty() {
            self.payees = payees(tx, self.txid, &self.credits).into();
        }
    }

    /// Counts the inputs that contain one of the wallet's public keys, unless all are debits.
    pub(super) fn count_own_inputs(
        &mut self,
        tx: &Transaction,
        owns: &dyn Fn(&PubkeyHash) -> bool,
    ) {
        if self.debits.len() < tx.inputs.len() {
            let inputs = tx.inputs.iter();
            let signed = inputs.filter_map(|input| parse_script_sig(&input.script_sig).ok());
            self.own_inputs = signed.filter(|(_, key)| owns(&key.pubkey_hash())).count();
        }
    }

    /// Returns whether the wallet sent the transaction or funds at least one of its inputs.
    #[must_use]
    pub fn is_outgoing(&self) -> bool {
        self.is_own || !self.debits.is_empty()
    }

    /// Copies what the transaction itself does not show from an earlier view of it.
    pub(super) fn copy_metadata(&mut self, tx: &Transaction, before: &Self) {
        (self.seen, self.own_inputs) = (before.seen, before.own_inputs);
        if before.is_own {
            self.mark_sent(tx);
        }
    }

    /// Returns the net effect on the wallet's balance, in satoshis: credits minus debits. If the
    /// debits are not all known, returns minus the amount paid to others, which excludes the fee.
    #[must_use]
    pub fn balance_change(&self) -> i128 {
        let sum = |outputs: &[Payee]| -> u64 { outputs.iter().map(|it| it.value.units()).sum() };
        if self.own_inputs > self.debits.len() || (self.is_own && self.debits.is_empty()) {
            return -i128::from(sum(&self.payees));
        }
        let debit: u64 = self.debits.iter().map(|(_, coin)| coin.value.units()).sum();
        i128::from(sum(&self.credits)) - i128::from(debit)
    }
}

/// Returns the outputs of a transaction that are not among its `credits`.
fn payees(tx: &Transaction, txid: Txid, credits: &[Payee]) -> Vec<Payee> {
    coins_of(tx, txid, UNCONFIRMED, false)
        .map(|(point, coin)| Payee::of(&point, &coin))
        .filter(|payee| credits.binary_search_by_key(&payee.vout, |it| it.vout).is_err())
        .collect()
}

/// Returns the outputs of a transaction that pay the wallet, in output order.
pub(super) fn credits(
    tx: &Transaction,
    txid: Txid,
    owns: &dyn Fn(&PubkeyHash) -> bool,
) -> Vec<Payee> {
    coins_of(tx, txid, UNCONFIRMED, false)
        .filter(|(_, coin)| owns(&coin.pubkey_hash))
        .map(|(point, coin)| Payee::of(&point, &coin))
        .collect()
}

/// Returns the outputs that a transaction spends, which for a coinbase are none.
pub(super) fn inputs(tx: &Transaction) -> impl Iterator<Item = OutPoint> {
    #[cfg(test)]
    super::tests::PASSES.with(|passes| passes.update(|count| count + 1));
    let inputs = tx.inputs.iter().filter(|_| !tx.is_coinbase());
    inputs.map(|input| input.previous_output)
}
