//! Consensus and policy checks for mempool admission (Bitcoin Core's `MemPoolAccept`).
//!
//! Checks run cheapest first. The checks that need no UTXO lookup precede the others, so that an
//! attacker cannot cause database reads for free. Signatures are verified last, by the caller.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use quarry_core::consensus::{
    ChainSpec, RuleError, SpendContext, check_transaction_context_free, check_transaction_inputs,
    is_final,
};
use quarry_core::primitives::{
    Amount, BlockHash, Coin, Encode, OutPoint, Transaction, Txid, UtxoView,
};

use super::entry::{AdmissionKind, Arrival, Candidate, Entry, Package, Replaced};
use super::error::RejectError;
use super::eviction::RollingMinFee;
use super::graph::TxGraph;
use super::policy::Policy;
use super::priority::FeeDeltas;
use super::rate::{fee_at, saturating_amount};
use super::rbf;

/// The chain state that transactions are validated against: the tip and prefetched UTXOs.
#[derive(Clone, Copy)]
pub struct ChainView<'a> {
    /// The consensus parameters.
    pub spec: &'a ChainSpec,
    /// Hash of the tip.
    pub tip: BlockHash,
    /// Height of the tip.
    pub(crate) tip_height: u32,
    /// Median time past of the tip, in Unix seconds.
    pub median_time_past: u32,
    /// Returns the median time past of the active chain's block at a height.
    pub median_time_at: &'a dyn Fn(u32) -> u32,
    /// The UTXOs fetched for [`required_outpoints`]. An outpoint that is absent here counts as
    /// spent or nonexistent.
    pub coins: &'a HashMap<OutPoint, Coin>,
}

/// Mempool outputs layered over the chain's UTXOs (Bitcoin Core's `CCoinsViewMemPool`).
struct MempoolCoins<'a> {
    graph: &'a TxGraph,
    view: &'a ChainView<'a>,
    /// Outputs of other transactions in the same batch or package.
    package_coins: Option<&'a HashMap<OutPoint, Coin>>,
}

impl MempoolCoins<'_> {
    /// Checks the inputs of `tx` for inclusion in the next block. Returns its fee and the coins it
    /// spends.
    fn check_inputs(&self, tx: &Transaction) -> Result<(Amount, Vec<Coin>), RuleError> {
        let view = self.view;
        let context = SpendContext {
            height: view.tip_height.saturating_add(1),
            median_time_past: view.median_time_past,
            median_time_at: view.median_time_at,
        };
        check_transaction_inputs(view.spec, tx, &context, self)
    }
}

impl UtxoView for MempoolCoins<'_> {
    fn coin(&self, outpoint: &OutPoint) -> Option<Coin> {
        let Some(parent) = self.graph.get(&outpoint.txid) else {
            let package_coin = self.package_coins.and_then(|coins| coins.coin(outpoint));
            return package_coin.or_else(|| self.view.coins.coin(outpoint));
        };
        let output = parent.tx.outputs.get(usize::try_from(outpoint.vout).ok()?)?;
        Some(Coin {
            value: output.value.check().ok()?,
            pubkey_hash: output.script_pubkey.as_p2pkh()?,
            // The parent confirms in the next block at the earliest, so BIP68 relative locks count
            // from that height.
            height: self.view.tip_height + 1,
            is_coinbase: false,
        })
    }
}

/// Returns the outpoints to look up in the UTXO set before validating `tx`: its inputs, and its
/// own outputs, which reveal whether it is already confirmed.
pub(super) fn required_outpoints(tx: &Transaction, txid: Txid) -> impl Iterator<Item = OutPoint> {
    tx.inputs.iter().map(|input| input.previous_output).chain(created_outpoints(tx, txid))
}

fn created_outpoints(tx: &Transaction, txid: Txid) -> impl Iterator<Item = OutPoint> {
    (0..).zip(&tx.outputs).map(move |(vout, _)| OutPoint { txid, vout })
}

/// A read-only view of the mempool state that admission checks need.
pub(super) struct Validator<'a> {
    pub(super) graph: &'a TxGraph,
    pub(super) policy: &'a Policy,
    pub(super) fee_deltas: &'a FeeDeltas,
    pub(super) min_fee: &'a RollingMinFee,
    /// Transactions that the regtest `reorg` command removed from the chain. They are rejected
    /// unless a user submits them manually.
    pub(super) dropped: &'a HashMap<Txid, Arc<Transaction>>,
}

impl Validator<'_> {
    /// Returns whether a transaction of `size` bytes that spends from `parents` would stay within
    /// the ancestor and descendant limits.
    pub(super) fn fits_chain_limits(&self, parents: &BTreeSet<Txid>, size: u64) -> bool {
        let parents: BTreeSet<Txid> =
            parents.iter().filter(|txid| self.graph.contains(txid)).copied().collect();
        self.check_ancestor_count(&parents, self.policy.max_ancestors).is_ok()
            && self.check_chain_limits(&parents, size, &Replaced::default()).is_ok()
    }

    /// Runs the checks that need no UTXO lookup. `tip_height` and `median_time_past` describe the
    /// tip.
    ///
    /// # Errors
    /// Returns the first check that fails.
    pub(super) fn check_without_coins(
        &self,
        spec: &ChainSpec,
        tx: &Transaction,
        txid: &Txid,
        tip_height: u32,
        median_time_past: u32,
    ) -> Result<(), RejectError> {
        check_transaction_context_free(spec, tx)?;
        if tx.is_coinbase() {
            return Err(RejectError::Coinbase);
        }
        self.check_standard(tx)?;
        // BIP113: the transaction must be final in the next block.
        if !is_final(tx, tip_height.saturating_add(1), median_time_past) {
            return Err(RejectError::NotFinal { lock_time: tx.lock_time });
        }
        if self.graph.contains(txid) {
            return Err(RejectError::AlreadyInMempool);
        }
        Ok(())
    }

    /// Checks the standardness rules: the size limit, the sigop limit and the dust limit.
    fn check_standard(&self, tx: &Transaction) -> Result<(), RejectError> {
        let policy = self.policy;
        let size = tx.encoded_len() as u64;
        if size > policy.max_tx_size {
            return Err(RejectError::TooLarge { found: size, limit: policy.max_tx_size });
        }
        let sigops = sigop_count(tx);
        if sigops > policy.max_tx_sigops {
            return Err(RejectError::TooManySigops { found: sigops, limit: policy.max_tx_sigops });
        }
        for (index, output) in tx.outputs.iter().enumerate() {
            let value =
                output.value.check().map_err(|reason| RuleError::OutputValue { index, reason })?;
            if value < policy.dust_limit {
                return Err(RejectError::Dust { index, value, limit: policy.dust_limit });
            }
        }
        Ok(())
    }

    /// Rejects any double spend of a mempool transaction, for cases in which RBF does not apply.
    fn check_conflicts(&self, tx: &Transaction) -> Result<(), RejectError> {
        for input in &tx.inputs {
            let outpoint = input.previous_output;
            if let Some(other) = self.graph.spender(&outpoint) {
                return Err(RejectError::Conflict { outpoint, other: *other });
            }
        }
        Ok(())
    }

    /// Runs every check except scripts and `maxfeerate` on a single transaction.
    pub(super) fn check_arrival(
        &self,
        tx: Arc<Transaction>,
        txid: Txid,
        view: &ChainView<'_>,
        arrival: Arrival,
        now: u64,
    ) -> Result<Candidate, RejectError> {
        let package_coins = None;
        let mut candidate = self.pre_checks(tx, txid, view, package_coins, arrival)?;
        candidate.replaced = self.check_policy(&candidate, arrival.kind, now)?;
        Ok(candidate)
    }

    /// Runs every check except fees, chain limits, conflicts and scripts. `package_coins` holds the
    /// outputs of other transactions in the same batch or package.
    pub(super) fn pre_checks(
        &self,
        tx: Arc<Transaction>,
        txid: Txid,
        view: &ChainView<'_>,
        package_coins: Option<&HashMap<OutPoint, Coin>>,
        arrival: Arrival,
    ) -> Result<Candidate, RejectError> {
        self.check_without_coins(view.spec, &tx, &txid, view.tip_height, view.median_time_past)?;
        // As in Core's `PreChecks`: if one of its outputs is in the UTXO set, the transaction is
        // already confirmed.
        if created_outpoints(&tx, txid).any(|outpoint| view.coins.contains_key(&outpoint)) {
            return Err(RejectError::AlreadyKnown);
        }
        if !arrival.is_manual && self.dropped.contains_key(&txid) {
            // Users never see this error. Peers and wallets must treat it as local policy.
            return Err(RejectError::Full);
        }

        let coins = MempoolCoins { graph: self.graph, view, package_coins };
        let (fee, spent) = coins.check_inputs(&tx)?;
        Ok(Candidate {
            txid,
            fee,
            fee_delta: self.fee_deltas.get(&txid),
            size: tx.encoded_len() as u64,
            sigops: sigop_count(&tx),
            spent,
            parents: self.graph.parents_of(&tx),
            replaced: Replaced::default(),
            time: arrival.time,
            height: view.tip_height,
            local: arrival.local,
            relay: arrival.relay,
            tx,
        })
    }

    /// Checks fees, conflicts and chain limits, as far as they apply to this kind of admission.
    /// Returns the transactions that the candidate would replace.
    fn check_policy(
        &self,
        candidate: &Candidate,
        kind: AdmissionKind,
        now: u64,
    ) -> Result<Replaced, RejectError> {
        let parents = &candidate.parents;
        match kind {
            AdmissionKind::Readded => {
                self.check_conflicts(&candidate.tx)?;
                self.check_ancestor_count(parents, self.policy.max_returning_ancestors)?;
                Ok(Replaced::default())
            }
            AdmissionKind::InPackage => {
                self.check_conflicts(&candidate.tx)?;
                self.check_ancestor_count(parents, self.policy.max_ancestors)?;
                self.check_chain_limits(parents, candidate.size, &Replaced::default())?;
                Ok(Replaced::default())
            }
            AdmissionKind::New => {
                self.check_own_fee(candidate, now)?;
                self.check_ancestor_count(parents, self.policy.max_ancestors)?;
                let replaced = rbf::check_replacement(self.graph, self.policy, candidate)?;
                self.check_chain_limits(parents, candidate.size, &replaced)?;
                Ok(replaced)
            }
        }
    }

    /// Checks that a transaction meets the minimum fee rates on its own.
    pub(super) fn check_own_fee(&self, candidate: &Candidate, now: u64) -> Result<(), RejectError> {
        self.check_fee(candidate.fee, &candidate.totals(), now)
    }

    /// Checks that a package meets the minimum fee rates as a whole.
    pub(super) fn check_package_fee(&self, totals: &Package, now: u64) -> Result<(), RejectError> {
        self.check_fee(totals.paid(), totals, now)
    }

    /// Compares the modified fee in `totals` with both minimum rates. `fee` is used only in the
    /// error.
    fn check_fee(&self, fee: Amount, totals: &Package, now: u64) -> Result<(), RejectError> {
        let min_relay_fee = fee_at(self.policy.min_relay_fee, totals.size);
        if totals.fee < min_relay_fee.into() {
            return Err(RejectError::FeeTooLow { fee, required: saturating_amount(min_relay_fee) });
        }

        let rolling_rate = self.min_fee.rate_at(self.graph, self.policy, now);
        let rolling_fee = fee_at(rolling_rate, totals.size);
        if totals.fee < rolling_fee.into() {
            return Err(RejectError::BelowMempoolMinFee {
                fee,
                required: saturating_amount(rolling_fee),
            });
        }
        Ok(())
    }

    /// Checks that a transaction with `parents` has at most `limit` ancestors, including itself.
    fn check_ancestor_count(
        &self,
        parents: &BTreeSet<Txid>,
        limit: u64,
    ) -> Result<(), RejectError> {
        let count = self.graph.ancestors_of(parents).len() as u64 + 1;
        if count > limit {
            return Err(RejectError::TooLongChain { found: count, limit });
        }
        Ok(())
    }

    /// Checks the total ancestor size, and each ancestor's descendant count and size. Transactions
    /// about to be replaced are not counted.
    fn check_chain_limits(
        &self,
        parents: &BTreeSet<Txid>,
        size: u64,
        replaced: &Replaced,
    ) -> Result<(), RejectError> {
        let policy = self.policy;
        let mut ancestor_size = size;
        for txid in self.graph.ancestors_of(parents) {
            let Some(ancestor) = self.graph.get(&txid) else {
                continue;
            };
            ancestor_size += ancestor.size();
            let descendants = self.surviving_descendants(ancestor, replaced);
            if descendants.count + 1 > policy.max_descendants {
                return Err(RejectError::TooManyDescendants {
                    ancestor: txid,
                    found: descendants.count + 1,
                    limit: policy.max_descendants,
                });
            }
            check_package_size(descendants.size + size, policy.max_package_size)?;
        }
        check_package_size(ancestor_size, policy.max_package_size)
    }

    /// Returns the totals for `entry` and its descendants, without the `replaced` descendants.
    fn surviving_descendants(&self, entry: &Entry, replaced: &Replaced) -> Package {
        let mut totals = entry.descendants();
        if replaced.all.is_empty() {
            return totals;
        }
        for txid in self.graph.descendants_of(&entry.txid) {
            if let Some(descendant) = self.graph.get(&txid)
                && replaced.all.contains(&txid)
            {
                totals.subtract(&descendant.totals());
            }
        }
        totals
    }

    /// Checks the ancestor and descendant limits for a parent and child with no other mempool
    /// relatives.
    pub(super) fn check_pair_limits(
        &self,
        parent: &Txid,
        totals: &Package,
    ) -> Result<(), RejectError> {
        let policy = self.policy;
        if totals.count > policy.max_ancestors {
            return Err(RejectError::TooLongChain {
                found: totals.count,
                limit: policy.max_ancestors,
            });
        }
        if totals.count > policy.max_descendants {
            return Err(RejectError::TooManyDescendants {
                ancestor: *parent,
                found: totals.count,
                limit: policy.max_descendants,
            });
        }
        check_package_size(totals.size, policy.max_package_size)
    }
}

impl Candidate {
    /// Enforces the submitter's `maxfeerate`, in sat/kvB, which guards against a mistyped fee. As
    /// in Bitcoin Core, this check runs last.
    pub(super) fn check_max_fee_rate(&self, max_rate: Option<u64>) -> Result<(), RejectError> {
        let Some(max_rate) = max_rate else {
            return Ok(());
        };
        let max_fee = u128::from(max_rate) * u128::from(self.size) / 1000;
        if u128::from(self.fee.units()) <= max_fee {
            return Ok(());
        }
        Err(RejectError::FeeAboveLimit {
            fee: self.fee,
            size: self.size,
            allowed: saturating_amount(max_fee),
        })
    }

    /// Rejects a replacement. As in Bitcoin Core, `testmempoolaccept` allows no RBF when it is
    /// given several transactions.
    pub(super) fn check_no_replacement(&self) -> Result<(), RejectError> {
        match self.replaced.direct.first() {
            Some(other) => Err(RejectError::ReplacementInPackage { other: *other }),
            None => Ok(()),
        }
    }
}

const fn check_package_size(size: u64, limit: u64) -> Result<(), RejectError> {
    if size > limit {
        return Err(RejectError::PackageTooLarge { found: size, limit });
    }
    Ok(())
}

/// Counts signature operations: one per P2PKH output. Input scripts contain only pushes.
fn sigop_count(tx: &Transaction) -> u64 {
    tx.outputs.len() as u64
}
