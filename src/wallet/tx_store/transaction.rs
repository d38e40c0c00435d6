//! A wallet transaction and its confirmation status.

use crate::primitives::{
    Amount, BlockHash, Coin, OutPoint, PubkeyHash, Transaction, Txid, coins_of,
};

/// Placeholder height of unconfirmed outputs.
pub(super) const UNCONFIRMED: u32 = u32::MAX;

/// The confirmation status of a wallet transaction.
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
    /// Sent by the wallet but not in the mempool (evicted, expired or replaced). Its inputs stay
    /// reserved.
    Sent,
    /// Abandoned, and neither confirmed nor in the mempool. Its inputs are released.
    Abandoned,
    /// Double-spent by a confirmed transaction.
    Conflicted {
        /// The hash and height of the conflicting block, if known.
        with: Option<(BlockHash, u32)>,
    },
}

impl TxStatus {
    /// Returns whether the transaction is in the active chain.
    #[must_use]
    pub const fn is_confirmed(&self) -> bool {
        matches!(self, Self::Block { .. })
    }

    /// Returns whether the transaction's inputs are unavailable to other payments.
    pub(super) const fn reserves_inputs(&self) -> bool {
        matches!(self, Self::Mempool | Self::Sent)
    }

    /// Returns the hash and height of the confirming block.
    pub(super) const fn block(&self) -> Option<(BlockHash, u32)> {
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
        Self {
            vout: point.vout,
            hash: coin.pubkey_hash,
            value: coin.value,
        }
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
    /// Sequence number among outgoing transactions. The history order cannot replace it, because
    /// the mempool is loaded first at startup.
    pub(super) send_sequence: u32,
    /// Whether the wallet abandoned the transaction. Other nodes may still relay or mine it.
    pub(super) is_abandoned: bool,
    /// Whether `debits` is incomplete, because the store was built after a reorg removed some of
    /// the wallet outputs that the transaction spends.
    pub(super) lacks_debits: bool,
    /// The outputs that pay the wallet.
    pub credits: Box<[Payee]>,
    /// The wallet outputs that the transaction spends.
    pub debits: Box<[(OutPoint, Coin)]>,
    /// The outputs that pay others; empty unless the transaction [is outgoing](Self::is_outgoing).
    pub payees: Box<[Payee]>,
    /// The fee, known only if all inputs are the wallet's.
    pub fee: Option<Amount>,
}

impl WalletTx {
    /// Returns the outpoint of one of the transaction's outputs.
    #[must_use]
    pub const fn outpoint(&self, output: &Payee) -> OutPoint {
        OutPoint {
            txid: self.txid,
            vout: output.vout,
        }
    }

    pub(super) fn new(
        tx: &Transaction,
        txid: Txid,
        place: TxStatus,
        credits: Vec<Payee>,
        debits: Vec<(OutPoint, Coin)>,
    ) -> Self {
        let payees = if debits.is_empty() {
            Vec::new()
        } else {
            payees(tx, txid, &credits)
        };
        let spent = Amount::checked_sum(debits.iter().map(|(_, coin)| coin.value));
        let outputs = tx.outputs.iter().map(|output| output.value.check().ok());
        let made = outputs
            .collect::<Option<Vec<_>>>()
            .and_then(Amount::checked_sum);
        let all_ours = debits.len() == tx.inputs.len();
        let fee = spent
            .zip(made)
            .filter(|_| all_ours)
            .and_then(|(spent, made)| spent.checked_sub(made));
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
            send_sequence: 0,
            is_abandoned: false,
            lacks_debits: false,
            credits: credits.into(),
            debits: debits.into(),
            // Copy to an exact-size allocation: shrinking in place would fragment the heap for as
            // long as the wallet is loaded.
            payees: payees.as_slice().into(),
            fee,
        }
    }

    /// Marks the transaction as sent by the wallet, and records its payees even if a reorg removed
    /// all the outputs that it spends.
    pub(super) fn mark_sent(&mut self, tx: &Transaction, number: u32) {
        (self.is_own, self.send_sequence) = (true, number);
        if self.debits.is_empty() {
            self.payees = payees(tx, self.txid, &self.credits).into();
        }
    }

    /// Returns whether the wallet sent the transaction or funds at least one of its inputs.
    #[must_use]
    pub fn is_outgoing(&self) -> bool {
        self.is_own || !self.debits.is_empty()
    }

    /// Copies the wallet metadata (first seen, sent, abandoned) from an earlier entry.
    pub(super) fn copy_metadata(&mut self, tx: &Transaction, before: &Self) {
        self.seen = self.seen.min(before.seen);
        if before.is_own {
            self.mark_sent(tx, before.send_sequence);
        }
        self.is_abandoned = before.is_abandoned;
    }

    /// Returns the status of an outgoing transaction that is neither confirmed nor in the mempool.
    pub(super) const fn evicted_status(&self) -> TxStatus {
        if self.is_abandoned {
            TxStatus::Abandoned
        } else {
            TxStatus::Sent
        }
    }

    /// Returns the net effect on the wallet's balance, in satoshis: credits minus debits. If the
    /// debits are not all known, returns minus the amount paid to others, which excludes the fee.
    #[must_use]
    pub fn balance_change(&self) -> i128 {
        let sum = |outputs: &[Payee]| -> u64 { outputs.iter().map(|it| it.value.units()).sum() };
        if self.lacks_debits || (self.is_own && self.debits.is_empty()) {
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
        .filter(|payee| !credits.iter().any(|credit| credit.vout == payee.vout))
        .collect()
}
