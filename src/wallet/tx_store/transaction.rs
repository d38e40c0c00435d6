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
    pub status: TxStatus,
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
    /// The transaction's `nLockTime`.
    pub(crate) lock_time: u32,
}

impl WalletTx {
    /// Returns the outpoint of one of the transaction's outputs.
    #[must_use]
    pub(crate) const fn outpoint(&self, output: &Payee) -> OutPoint {
        OutPoint { txid: self.txid, vout: output.vout }
    }

    /// Describes `tx`, given its outputs that pay the wallet (`credits`) and the wallet outputs
    /// that it spends (`debits`). For an unconfirmed transaction, the caller must set `seen`.
    pub(super) fn new(
        tx: &Transaction,
        txid: Txid,
        status: TxStatus,
        credits: Vec<Payee>,
        debits: Vec<(OutPoint, Coin)>,
    ) -> Self {
        let payees = if debits.is_empty() { Vec::new() } else { payees(tx, txid, &credits) };
        let fee = fee(tx, &debits);
        let seen = match status {
            TxStatus::Block { time, .. } => u64::from(time),
            TxStatus::Mempool
            | TxStatus::Sent
            | TxStatus::Abandoned
            | TxStatus::Conflicted { .. } => 0,
        };
        Self {
            txid,
            status,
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

    /// Returns whether any input is not a known wallet output, which leaves the fee unknown.
    pub(crate) const fn has_foreign_inputs(&self) -> bool {
        self.fee.is_none()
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
            self.own_inputs = tx
                .inputs
                .iter()
                .filter_map(|input| parse_script_sig(&input.script_sig).ok())
                .filter(|(_, key)| owns(&key.pubkey_hash()))
                .count();
        }
    }

    /// Returns whether the wallet sent the transaction or funds at least one of its inputs.
    #[must_use]
    pub fn is_outgoing(&self) -> bool {
        self.is_own || !self.debits.is_empty()
    }

    /// Copies what the transaction itself does not show from an earlier view of it.
    pub(super) fn copy_metadata(&mut self, tx: &Transaction, earlier: &Self) {
        self.seen = earlier.seen;
        self.own_inputs = earlier.own_inputs;
        if earlier.is_own {
            self.mark_sent(tx);
        }
    }

    /// Returns the net effect on the wallet's balance, in satoshis: credits minus debits. If the
    /// debits are not all known, returns minus the amount paid to others, which excludes the fee.
    #[must_use]
    pub fn balance_change(&self) -> i128 {
        let sum =
            |outputs: &[Payee]| -> u64 { outputs.iter().map(|output| output.value.units()).sum() };
        let lacks_debits =
            self.own_inputs > self.debits.len() || (self.is_own && self.debits.is_empty());
        if lacks_debits {
            return -i128::from(sum(&self.payees));
        }
        let debit: u64 = self.debits.iter().map(|(_, coin)| coin.value.units()).sum();
        i128::from(sum(&self.credits)) - i128::from(debit)
    }
}

/// Returns the fee of a transaction, if all its inputs are among `debits`.
fn fee(tx: &Transaction, debits: &[(OutPoint, Coin)]) -> Option<Amount> {
    if debits.len() != tx.inputs.len() {
        return None;
    }
    let input_value = Amount::checked_sum(debits.iter().map(|(_, coin)| coin.value))?;
    let output_values: Option<Vec<Amount>> =
        tx.outputs.iter().map(|output| output.value.check().ok()).collect();
    input_value.checked_sub(Amount::checked_sum(output_values?)?)
}

/// Returns the P2PKH outputs of a transaction.
fn outputs(tx: &Transaction, txid: Txid) -> impl Iterator<Item = Payee> {
    // A `Payee` keeps neither the height nor the coinbase flag.
    let is_coinbase = false;
    coins_of(tx, txid, UNCONFIRMED, is_coinbase).map(|(point, coin)| Payee::of(&point, &coin))
}

/// Returns the outputs of a transaction that are not among its `credits`.
fn payees(tx: &Transaction, txid: Txid, credits: &[Payee]) -> Vec<Payee> {
    outputs(tx, txid)
        .filter(|output| credits.binary_search_by_key(&output.vout, |credit| credit.vout).is_err())
        .collect()
}

/// Returns the outputs of a transaction that pay the wallet, in output order.
pub(super) fn credits(
    tx: &Transaction,
    txid: Txid,
    owns: &dyn Fn(&PubkeyHash) -> bool,
) -> Vec<Payee> {
    outputs(tx, txid).filter(|output| owns(&output.hash)).collect()
}

/// Returns the height with which a coinbase's script begins (BIP34). Returns `None` for any other
/// transaction, and for the heights up to 16, which are opcodes.
pub(super) fn reward_height(tx: &Transaction) -> Option<u32> {
    let input = tx.inputs.first().filter(|_| tx.is_coinbase())?;
    let (length, rest) = input.script_sig.as_bytes().split_first()?;
    let length = usize::from(*length);
    let mut height = [0; size_of::<u32>()];
    height.get_mut(..length)?.copy_from_slice(rest.get(..length)?);
    Some(u32::from_le_bytes(height))
}

/// Returns the outputs that a transaction spends, which for a coinbase are none.
pub(super) fn inputs(tx: &Transaction) -> impl Iterator<Item = OutPoint> {
    #[cfg(test)]
    super::tests::PASSES.with(|passes| passes.update(|count| count + 1));
    tx.inputs.iter().filter(|_| !tx.is_coinbase()).map(|input| input.previous_output)
}
