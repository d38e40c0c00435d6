//! One transaction of the wallet.

use crate::primitives::{
    Amount, BlockHash, Coin, OutPoint, PubkeyHash, Transaction, Txid, coins_of,
};

/// The height that stands for "not in the chain".
pub(super) const UNCONFIRMED: u32 = u32::MAX;

/// Where a transaction is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Place {
    /// In the chain.
    Block {
        /// The block.
        hash: BlockHash,
        /// Its height.
        height: u32,
        /// The place in it.
        index: u32,
        /// Its time.
        time: u32,
    },
    /// In the mempool.
    Mempool,
    /// Nowhere, although the wallet sent it: it was evicted, expired or replaced. Its coins stay reserved.
    Sent,
    /// Nowhere, and given up.
    Abandoned,
    /// A block of the chain spends what it spends.
    Conflicted {
        /// That block and its height.
        with: Option<(BlockHash, u32)>,
    },
}

impl Place {
    /// Whether it is in the chain.
    #[must_use]
    pub const fn is_confirmed(&self) -> bool {
        matches!(self, Self::Block { .. })
    }

    /// Whether what it spends is not to be spent by another payment.
    pub(super) const fn holds_coins(&self) -> bool {
        matches!(self, Self::Mempool | Self::Sent)
    }

    /// The block that it is in.
    pub(super) const fn block(&self) -> Option<(BlockHash, u32)> {
        match self {
            Self::Block { hash, height, .. } => Some((*hash, *height)),
            Self::Mempool | Self::Sent | Self::Abandoned | Self::Conflicted { .. } => None,
        }
    }
}

/// An output of a transaction of the wallet.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Payee {
    /// Its place in the transaction.
    pub vout: u32,
    /// Whom it pays.
    pub hash: PubkeyHash,
    /// How much.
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

/// A transaction that pays the wallet or spends its coins.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WalletTx {
    /// Its id.
    pub txid: Txid,
    /// Where it is.
    pub place: Place,
    /// When it was first seen, in seconds since 1970; of one that was seen in a block only, the block's time.
    pub seen: u64,
    /// Whether it made new coins.
    pub is_coinbase: bool,
    /// Whether this wallet sent it, as its file says.
    pub is_own: bool,
    /// Its number among those that it sent. The order of the history tells nothing of that: after a start what waits is seen first.
    pub(super) sent_as: u32,
    /// Whether the wallet gave it up. It may be in the chain or the mempool all the same: others have it, too.
    pub(super) is_given_up: bool,
    /// Whether it spends more of the wallet's coins than its debits: the book was made after a reorganisation took the others.
    pub(super) lacks_debits: bool,
    /// Outputs to the wallet.
    pub credits: Box<[Payee]>,
    /// The coins of the wallet that it spends.
    pub debits: Box<[(OutPoint, Coin)]>,
    /// Outputs to others, if it [is outgoing](Self::is_outgoing).
    pub payees: Box<[Payee]>,
    /// What the miner gets, if all it spends is the wallet's.
    pub fee: Option<Amount>,
}

impl WalletTx {
    /// Where one of its outputs is.
    #[must_use]
    pub const fn point(&self, output: &Payee) -> OutPoint {
        OutPoint {
            txid: self.txid,
            vout: output.vout,
        }
    }

    pub(super) fn new(
        tx: &Transaction,
        txid: Txid,
        place: Place,
        credits: Vec<Payee>,
        debits: Vec<(OutPoint, Coin)>,
    ) -> Self {
        let payees = match debits.is_empty() {
            true => Vec::new(),
            false => payees(tx, txid, &credits),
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
            Place::Block { time, .. } => u64::from(time),
            Place::Mempool | Place::Sent | Place::Abandoned | Place::Conflicted { .. } => 0,
        };
        Self {
            txid,
            place,
            seen,
            is_coinbase: tx.is_coinbase(),
            is_own: false,
            sent_as: 0,
            is_given_up: false,
            lacks_debits: false,
            credits: credits.into(),
            debits: debits.into(),
            // A copy: a list that shrinks where it is leaves a hole beside it, for as long as the wallet is loaded.
            payees: payees.as_slice().into(),
            fee,
        }
    }

    /// Notes that the wallet sent it. Whom it pays is of interest then, even where a reorganisation took all that it spends.
    pub(super) fn make_own(&mut self, tx: &Transaction, number: u32) {
        (self.is_own, self.sent_as) = (true, number);
        if self.debits.is_empty() {
            self.payees = payees(tx, self.txid, &self.credits).into();
        }
    }

    /// Whether the wallet pays by it, alone or with others.
    #[must_use]
    pub fn is_outgoing(&self) -> bool {
        self.is_own || !self.debits.is_empty()
    }

    /// Takes over what does not follow from the transaction itself.
    pub(super) fn keep_notes(&mut self, tx: &Transaction, before: &Self) {
        self.seen = self.seen.min(before.seen);
        if before.is_own {
            self.make_own(tx, before.sent_as);
        }
        self.is_given_up = before.is_given_up;
    }

    /// Where a payment of the wallet is that is neither in the chain nor waiting.
    pub(super) const fn place_outside(&self) -> Place {
        match self.is_given_up {
            true => Place::Abandoned,
            false => Place::Sent,
        }
    }

    /// What the wallet got by it, in base units: less than nothing where it paid. Without the fee.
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

/// The outputs of a transaction that are not among its `credits`.
fn payees(tx: &Transaction, txid: Txid, credits: &[Payee]) -> Vec<Payee> {
    coins_of(tx, txid, UNCONFIRMED, false)
        .map(|(point, coin)| Payee::of(&point, &coin))
        .filter(|payee| !credits.iter().any(|credit| credit.vout == payee.vout))
        .collect()
}
