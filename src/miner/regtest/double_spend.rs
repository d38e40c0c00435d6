//! Finds the transactions that a reorg is asked to remove, and builds their replacements.
//!
//! A double spend needs the key of an input. With it, the replacement returns the money to its
//! payer. Without it, the nearest ancestor with known keys is replaced by a copy with another txid.
//! The recipients of that ancestor keep their money, and their wallets see the conflict.

use std::collections::{HashMap, HashSet, VecDeque};
use std::sync::Arc;

use quarry_core::keys::SecretKey;
use quarry_core::primitives::{Amount, OutPoint, PubkeyHash, Transaction, Txid};

use super::faucet::FAUCET;
use super::{Regtest, RegtestError, database_error, p2pkh_output, signed_transaction};

/// Maximum number of ancestors searched for one that can be replaced.
const MAX_ANCESTORS: usize = 1000;

/// Looks up the secret key of an address.
pub(crate) type KeySource<'a> = &'a dyn Fn(&PubkeyHash) -> Option<SecretKey>;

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
    /// The height of its block; `None` if it is in the mempool or was dropped.
    height: Option<u32>,
}

/// Plans the changes of one reorg.
pub(super) struct Planner<'a> {
    tools: &'a Regtest,
    keys: KeySource<'a>,
    fork_height: u32,
    tip_height: u32,
    /// Transactions that earlier reorgs dropped.
    dropped: HashMap<Txid, Arc<Transaction>>,
    /// The replacement of each replaced transaction.
    replacements: HashMap<Txid, Arc<Transaction>>,
}

impl<'a> Planner<'a> {
    pub(super) fn new(
        tools: &'a Regtest,
        keys: KeySource<'a>,
        fork_height: u32,
        tip_height: u32,
    ) -> Result<Self, RegtestError> {
        let dropped =
            tools.mempool.dropped_blocking()?.into_iter().map(|tx| (tx.txid(), tx)).collect();
        Ok(Self { tools, keys, fork_height, tip_height, dropped, replacements: HashMap::new() })
    }

    pub(super) fn into_replacements(self) -> HashMap<Txid, Arc<Transaction>> {
        self.replacements
    }

    fn locate(&self, txid: Txid) -> Result<Option<LocatedTx>, RegtestError> {
        if let Some(confirmed) =
            self.tools.chain.reader().transaction(&txid).map_err(database_error)?
        {
            let tx = Arc::new(confirmed.tx);
            return Ok(Some(LocatedTx { txid, tx, height: Some(confirmed.height) }));
        }
        let unconfirmed =
            self.tools.mempool.get_blocking(txid)?.or_else(|| self.dropped.get(&txid).cloned());
        Ok(unconfirmed.map(|tx| LocatedTx { txid, tx, height: None }))
    }

    /// Returns the confirmations of a transaction that is too deep for the reorg to reach.
    fn confirmations_if_too_deep(&self, located: &LocatedTx) -> Option<u32> {
        let height = located.height.filter(|height| *height <= self.fork_height)?;
        Some(self.tip_height - height + 1)
    }

    /// Finds a transaction that the user named and that the reorg can remove.
    fn removable(&self, txid: Txid) -> Result<LocatedTx, RegtestError> {
        let located = self.locate(txid)?.ok_or(RegtestError::UnknownTransaction(txid))?;
        if located.tx.is_coinbase() {
            return Err(RegtestError::Coinbase(txid));
        }
        if let Some(confirmations) = self.confirmations_if_too_deep(&located) {
            return Err(RegtestError::TooDeep { txid, confirmations });
        }
        Ok(located)
    }

    /// Returns the transaction `txid` if it is in a block that the reorg disconnects.
    pub(super) fn droppable(&self, txid: &Txid) -> Result<Arc<Transaction>, RegtestError> {
        let located = self.removable(*txid)?;
        if located.height.is_none() {
            return Err(RegtestError::Unconfirmed(*txid));
        }
        Ok(located.tx)
    }

    /// Plans a replacement that makes the transaction `txid` invalid. Searches the transaction and
    /// then its ancestors, nearest first, for one that can be replaced.
    pub(super) fn double_spend(&mut self, txid: Txid) -> Result<DoubleSpend, RegtestError> {
        let mut queue = VecDeque::from([self.removable(txid)?]);
        let mut seen = HashSet::new();
        let mut too_deep_error = None;
        while let Some(original) = queue.pop_front() {
            let is_ancestor = original.txid != txid;
            let replacement = match self.replacements.get(&original.txid) {
                Some(planned) => Some(Arc::clone(planned)),
                None => self.build_replacement(&original, is_ancestor)?.map(Arc::new),
            };
            let Some(replacement) = replacement else {
                for parent in original.tx.inputs.iter().map(|input| input.previous_output.txid) {
                    if seen.len() < MAX_ANCESTORS && seen.insert(parent) {
                        queue.extend(self.locate(parent)?);
                    }
                }
                continue;
            };

            if let Some(confirmations) = self.confirmations_if_too_deep(&original) {
                // The error names the nearest such ancestor.
                let ancestor = original.txid;
                too_deep_error.get_or_insert(RegtestError::AncestorTooDeep {
                    txid,
                    ancestor,
                    confirmations,
                });
                continue;
            }

            let double_spend =
                DoubleSpend { txid, replaced: original.txid, replacement: replacement.txid() };
            self.replacements.insert(original.txid, replacement);
            return Ok(double_spend);
        }
        Err(too_deep_error.unwrap_or(RegtestError::NoKey(txid)))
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
        let is_confirmed = original.height.is_some();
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
        let reader = self.tools.chain.reader();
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
