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
use super::{Regtest, RegtestError, database, output, signed};

/// Maximum number of ancestors searched for one that can be replaced.
const MAX_ANCESTORS: usize = 1000;

/// Looks up the secret key of an address.
pub(crate) type KeySource<'a> = &'a dyn Fn(&PubkeyHash) -> Option<SecretKey>;

/// How a transaction was made invalid.
#[derive(Debug, serde::Serialize)]
pub(super) struct DoubleSpend {
    pub(super) txid: Txid,
    /// The transaction whose inputs were spent again: `txid` or an ancestor.
    replaced: Txid,
    pub(super) replacement: Txid,
}

/// A transaction and its height; `None` if it is in the mempool or was dropped.
type Found = (Arc<Transaction>, Option<u32>);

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
    ) -> Self {
        let dropped = tools.mempool.dropped_blocking().into_iter();
        Self {
            tools,
            keys,
            fork_height,
            tip_height,
            dropped: dropped.map(|tx| (tx.txid(), tx)).collect(),
            replacements: HashMap::new(),
        }
    }

    pub(super) fn into_replacements(self) -> HashMap<Txid, Arc<Transaction>> {
        self.replacements
    }

    fn find(&self, txid: &Txid) -> Result<Option<Found>, RegtestError> {
        if let Some(found) = self.tools.chain.reader().transaction(txid).map_err(database)? {
            return Ok(Some((Arc::new(found.tx), Some(found.height))));
        }
        let unconfirmed = self.tools.mempool.get_blocking(*txid);
        let unconfirmed = unconfirmed.or_else(|| self.dropped.get(txid).cloned());
        Ok(unconfirmed.map(|tx| (tx, None)))
    }

    /// Returns the confirmations of a transaction at `height` if the reorg does not reach it.
    fn too_deep(&self, height: Option<u32>) -> Option<u32> {
        let height = height.filter(|height| *height <= self.fork_height)?;
        Some(self.tip_height - height + 1)
    }

    /// Finds a transaction that the user named and that the reorg can remove.
    fn removable(&self, txid: Txid) -> Result<Found, RegtestError> {
        let (tx, height) = self.find(&txid)?.ok_or(RegtestError::UnknownTransaction(txid))?;
        if tx.is_coinbase() {
            return Err(RegtestError::Coinbase(txid));
        }
        match self.too_deep(height) {
            Some(confirmations) => Err(RegtestError::TooDeep { txid, confirmations }),
            None => Ok((tx, height)),
        }
    }

    /// Returns the transaction `txid` if it is in a block that the reorg disconnects.
    pub(super) fn droppable(&self, txid: &Txid) -> Result<Arc<Transaction>, RegtestError> {
        match self.removable(*txid)? {
            (tx, Some(_)) => Ok(tx),
            (_, None) => Err(RegtestError::Unconfirmed(*txid)),
        }
    }

    /// Plans a replacement that makes the transaction `txid` invalid.
    pub(super) fn double_spend(&mut self, txid: Txid) -> Result<DoubleSpend, RegtestError> {
        let mut queue = VecDeque::from([(txid, self.removable(txid)?)]);
        let mut seen = HashSet::new();
        let mut failure = RegtestError::NoKey(txid);
        while let Some((replaced, (tx, height))) = queue.pop_front() {
            let known = self.replacements.get(&replaced).cloned();
            let replacement = match known {
                Some(known) => Some(known),
                None => self.replacement(&tx, height.is_some(), replaced != txid)?.map(Arc::new),
            };
            match (replacement, self.too_deep(height)) {
                (Some(tx), None) => {
                    let replacement = tx.txid();
                    self.replacements.insert(replaced, tx);
                    return Ok(DoubleSpend { txid, replaced, replacement });
                }
                (Some(_), Some(confirmations)) => {
                    if matches!(failure, RegtestError::NoKey(_)) {
                        failure = RegtestError::AncestorTooDeep {
                            txid,
                            ancestor: replaced,
                            confirmations,
                        };
                    }
                }
                (None, _) => {
                    for parent in tx.inputs.iter().map(|input| input.previous_output.txid) {
                        if seen.len() < MAX_ANCESTORS && seen.insert(parent) {
                            queue.extend(self.find(&parent)?.map(|found| (parent, found)));
                        }
                    }
                }
            }
        }
        Err(failure)
    }

    /// Builds a transaction that conflicts with `tx`, if a key of its inputs is known.
    fn replacement(
        &self,
        tx: &Transaction,
        is_confirmed: bool,
        keeps_outputs: bool,
    ) -> Result<Option<Transaction>, RegtestError> {
        let mut inputs = Vec::new();
        let mut total = Amount::ZERO;
        for outpoint in tx.inputs.iter().map(|input| input.previous_output) {
            let Some((owner, value)) = self.coin(outpoint, is_confirmed)? else {
                continue;
            };
            let (faucet_key, faucet) = &*FAUCET;
            let key = if owner == *faucet { Some(faucet_key.clone()) } else { (self.keys)(&owner) };
            if let Some(key) = key {
                inputs.push((outpoint, key));
                total = total.checked_add(value).unwrap_or(Amount::MAX);
            }
        }
        let Some((_, payer)) = inputs.first() else {
            return Ok(None);
        };
        let outputs = if keeps_outputs && inputs.len() == tx.inputs.len() {
            tx.outputs.clone()
        } else {
            vec![output(&payer.public_key().pubkey_hash(), total)]
        };
        Ok(Some(signed(&inputs, outputs, tx.lock_time.wrapping_add(1))))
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
            let coin = reader.coins(&[outpoint]).map_err(database)?.pop().flatten();
            return Ok(coin.map(|coin| (coin.pubkey_hash, coin.value)));
        }
        let parent = reader.transaction(&outpoint.txid).map_err(database)?;
        Ok(parent.and_then(|parent| {
            let output = parent.tx.outputs.get(usize::try_from(outpoint.vout).ok()?)?;
            output.script_pubkey.as_p2pkh().zip(output.value.check().ok())
        }))
    }
}
