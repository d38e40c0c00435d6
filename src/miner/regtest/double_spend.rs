//! Finds the transactions that a reorg is asked to remove, and builds their replacements.
//!
//! A double spend needs the key of an input. With it, the replacement returns the money to its
//! payer. Without it, the nearest ancestor with known keys is replaced by a copy with another txid.
//! The recipients of that ancestor keep their money, and their wallets see the conflict.

use std::collections::{HashMap, HashSet, VecDeque};
use std::sync::Arc;

use quarry_chain::{ChainReader, Tip};
use quarry_core::keys::SecretKey;
use quarry_core::primitives::{Amount, OutPoint, PubkeyHash, Transaction, Txid};

use super::faucet::FAUCET;
use super::{Regtest, RegtestError, database_error, p2pkh_output, signed_transaction};

/// Maximum number of ancestors searched for one that can be replaced.
const MAX_ANCESTORS: usize = 1000;

/// Looks up the secret key of an address.
pub(crate) type KeySource<'a> = &'a dyn Fn(&PubkeyHash) -> Option<SecretKey>;

/// The transactions that [`Regtest::reorg`] does not mine again.
#[derive(Debug, Default)]
pub struct ReorgChanges {
    /// Transactions that stay out of the mempool until they are submitted manually.
    pub drop: Vec<Txid>,
    /// Transactions that are each replaced by a confirmed, conflicting transaction.
    pub double_spend: Vec<Txid>,
    /// Transactions that return to the mempool.
    pub unconfirm: Vec<Txid>,
}

/// How a transaction was made invalid.
#[derive(Debug)]
pub struct DoubleSpend {
    /// The transaction that is now invalid.
    pub txid: Txid,
    /// The transaction whose inputs were spent again: `txid` or an ancestor.
    pub replaced: Txid,
    /// The transaction that spends those inputs instead.
    pub replacement: Txid,
}

/// A transaction from the active chain, the mempool or the dropped transactions.
struct LocatedTx {
    txid: Txid,
    tx: Arc<Transaction>,
    /// The least depth of a reorg that disconnects its block; 0 if it is unconfirmed.
    confirmations: u32,
}

/// A transaction for which the node can sign a conflicting one.
struct Candidate {
    original: LocatedTx,
    replacement: Arc<Transaction>,
}

/// Plans the changes of one reorg.
pub(super) struct Planner<'a> {
    tools: &'a Regtest,
    keys: KeySource<'a>,
    /// The chain as it was when the reorg began. Other miners may extend it at any time.
    view: ChainReader,
    /// Transactions that earlier reorgs dropped.
    dropped: HashMap<Txid, Arc<Transaction>>,
    /// The replacement of each replaced transaction.
    replacements: HashMap<Txid, Arc<Transaction>>,
}

impl<'a> Planner<'a> {
    pub(super) fn new(tools: &'a Regtest, keys: KeySource<'a>) -> Result<Self, RegtestError> {
        let dropped =
            tools.mempool.dropped_blocking()?.into_iter().map(|tx| (tx.txid(), tx)).collect();
        let view = tools.chain.reader().view();
        Ok(Self { tools, keys, view, dropped, replacements: HashMap::new() })
    }

    /// Returns the tip from which depths are counted.
    pub(super) fn tip(&self) -> Tip {
        self.view.tip()
    }

    pub(super) fn into_replacements(self) -> HashMap<Txid, Arc<Transaction>> {
        self.replacements
    }

    fn locate(&self, txid: Txid) -> Result<Option<LocatedTx>, RegtestError> {
        if let Some(confirmed) = self.view.transaction(&txid).map_err(database_error)? {
            let confirmations = self.tip().height - confirmed.height + 1;
            return Ok(Some(LocatedTx { txid, tx: Arc::new(confirmed.tx), confirmations }));
        }
        let mut unconfirmed =
            self.tools.mempool.get_blocking(txid)?.or_else(|| self.dropped.get(&txid).cloned());
        if unconfirmed.is_none() {
            // A block after the view's tip may have taken it from the mempool.
            let later = self.tools.chain.reader().transaction(&txid).map_err(database_error)?;
            unconfirmed = later.map(|later| Arc::new(later.tx));
        }
        Ok(unconfirmed.map(|tx| LocatedTx { txid, tx, confirmations: 0 }))
    }

    /// Finds a transaction that the user named and that a reorg of `depth` blocks can remove.
    fn removable(&self, txid: Txid, depth: u32) -> Result<LocatedTx, RegtestError> {
        let located = self.locate(txid)?.ok_or(RegtestError::UnknownTransaction(txid))?;
        if located.tx.is_coinbase() {
            return Err(RegtestError::Coinbase(txid));
        }
        if located.confirmations > depth {
            return Err(RegtestError::TooDeep { txid, confirmations: located.confirmations });
        }
        Ok(located)
    }

    /// Returns the least depth with which a reorg can make `changes`, or 1 if there are none.
    pub(super) fn least_depth(&self, changes: &ReorgChanges) -> Result<u32, RegtestError> {
        let any_depth = u32::MAX;
        let mut depths = Vec::new();
        for txid in changes.drop.iter().chain(&changes.unconfirm) {
            depths.push(self.removable(*txid, any_depth)?.confirmations);
        }
        for txid in &changes.double_spend {
            let candidates = self.candidates(self.removable(*txid, any_depth)?)?;
            let least = candidates.iter().map(|candidate| candidate.original.confirmations).min();
            depths.push(least.ok_or(RegtestError::NoKey(*txid))?);
        }
        Ok(depths.into_iter().max().unwrap_or(1))
    }

    /// Returns the transaction `txid` if it is in one of the last `depth` blocks.
    pub(super) fn droppable(
        &self,
        txid: &Txid,
        depth: u32,
    ) -> Result<Arc<Transaction>, RegtestError> {
        let located = self.removable(*txid, depth)?;
        if located.confirmations == 0 {
            return Err(RegtestError::Unconfirmed(*txid));
        }
        Ok(located.tx)
    }

    /// Plans a replacement that makes the transaction `txid` invalid. It replaces the nearest
    /// candidate that a reorg of `depth` blocks reaches.
    pub(super) fn double_spend(
        &mut self,
        txid: Txid,
        depth: u32,
    ) -> Result<DoubleSpend, RegtestError> {
        let mut too_deep_error = None;
        for Candidate { original, replacement } in self.candidates(self.removable(txid, depth)?)? {
            let LocatedTx { txid: replaced, confirmations, .. } = original;
            if confirmations <= depth {
                let double_spend = DoubleSpend { txid, replaced, replacement: replacement.txid() };
                self.replacements.insert(replaced, replacement);
                return Ok(double_spend);
            }
            // The error names the nearest such ancestor.
            too_deep_error.get_or_insert(RegtestError::AncestorTooDeep {
                txid,
                ancestor: replaced,
                confirmations,
            });
        }
        Err(too_deep_error.unwrap_or(RegtestError::NoKey(txid)))
    }

    /// Returns `target` if the node can replace it. Otherwise returns the first such ancestor on each
    /// path of inputs, nearest first.
    fn candidates(&self, target: LocatedTx) -> Result<Vec<Candidate>, RegtestError> {
        let target_txid = target.txid;
        let mut candidates = Vec::new();
        let mut queue = VecDeque::from([target]);
        let mut seen = HashSet::new();
        while let Some(original) = queue.pop_front() {
            let is_ancestor = original.txid != target_txid;
            let replacement = match self.replacements.get(&original.txid) {
                Some(planned) => Some(Arc::clone(planned)),
                None => self.build_replacement(&original, is_ancestor)?.map(Arc::new),
            };
            if let Some(replacement) = replacement {
                candidates.push(Candidate { original, replacement });
                continue;
            }
            for parent in original.tx.inputs.iter().map(|input| input.previous_output.txid) {
                if seen.len() < MAX_ANCESTORS && seen.insert(parent) {
                    queue.extend(self.locate(parent)?);
                }
            }
        }
        Ok(candidates)
    }

    /// Builds a transaction that conflicts with `original`, if a key of its inputs is known. The
    /// replacement of an ancestor keeps its outputs if all keys are known. Any other replacement
    /// returns the money to the payer.
    fn build_replacement(
        &self,
        original: &LocatedTx,
        is_ancestor: bool,
    ) -> Result<Option<Transaction>, RegtestError> {
        let tx = &original.tx;
        let is_confirmed = original.confirmations > 0;
        let mut inputs = Vec::new();
        let mut total = Amount::ZERO;
        for outpoint in tx.inputs.iter().map(|input| input.previous_output) {
            if let Some((owner, value)) = self.coin(outpoint, is_confirmed)?
                && let Some(key) = self.secret_key(&owner)
            {
                inputs.push((outpoint, key));
                total = total.checked_add(value).unwrap_or(Amount::MAX);
            }
        }
        let Some((_, payer)) = inputs.first() else {
            return Ok(None);
        };

        let outputs = if is_ancestor && inputs.len() == tx.inputs.len() {
            tx.outputs.clone()
        } else {
            vec![p2pkh_output(&payer.public_key().pubkey_hash(), total)]
        };
        // A different lock time gives the replacement its own txid, even with the same outputs.
        Ok(Some(signed_transaction(&inputs, outputs, tx.lock_time.wrapping_add(1))))
    }

    fn secret_key(&self, owner: &PubkeyHash) -> Option<SecretKey> {
        if *owner == FAUCET.payout { Some(FAUCET.key.clone()) } else { (self.keys)(owner) }
    }

    /// Returns the owner and value of a confirmed output. For an unconfirmed spender, the output
    /// must also be unspent.
    fn coin(
        &self,
        outpoint: OutPoint,
        is_spender_confirmed: bool,
    ) -> Result<Option<(PubkeyHash, Amount)>, RegtestError> {
        let reader = &self.view;
        if !is_spender_confirmed {
            let coin = reader.coins(&[outpoint]).map_err(database_error)?.pop().flatten();
            return Ok(coin.map(|coin| (coin.pubkey_hash, coin.value)));
        }
        let parent = reader.transaction(&outpoint.txid).map_err(database_error)?;
        Ok(parent.and_then(|parent| {
            let output = parent.tx.outputs.get(usize::try_from(outpoint.vout).ok()?)?;
            let owner = output.script_pubkey.as_p2pkh()?;
            let value = output.value.check().ok()?;
            Some((owner, value))
        }))
    }
}
