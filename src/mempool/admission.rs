//! Consensus and policy checks for mempool admission (Bitcoin Core's `MemPoolAccept`).
//!
//! Checks run cheapest first. Those that need no UTXO lookup come first, so that an attacker cannot
//! cause database reads for free. Signatures are verified last, by the caller.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use quarry_core::consensus::{
    ChainSpec, RuleError, SpendContext, check_transaction_context_free, check_transaction_inputs,
    is_final,
};
use quarry_core::primitives::{
    Amount, BlockHash, Coin, Encode, OutPoint, Transaction, Txid, UtxoView,
};

use super::entry::{AdmissionKind, Arrival, Candidate, Package, Replaced};
use super::error::RejectError;
use super::eviction::RollingMinFee;
use super::graph::TxGraph;
use super::policy::Policy;
use super::priority::FeeDeltas;
use super::rate::fee_at;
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
    fn spend(&self, tx: &Transaction) -> Result<(Amount, Vec<Coin>), RuleError> {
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
        match self.graph.get(&outpoint.txid) {
            Some(parent) => {
                let output = parent.tx.outputs.get(usize::try_from(outpoint.vout).ok()?)?;
                Some(Coin {
                    value: output.value.check().ok()?,
                    pubkey_hash: output.script_pubkey.as_p2pkh()?,
                    // The parent confirms in the next block at the earliest, so BIP68 relative
                    // locks count from that height.
                    height: self.view.tip_height + 1,
                    is_coinbase: false,
                })
            }
            None => {
                let package_coins =
                    self.package_coins.and_then(|package_coins| package_coins.coin(outpoint));
                package_coins.or_else(|| self.view.coins.coin(outpoint))
            }
        }
    }
}

/// Returns the outpoints to look up in the UTXO set before validating `tx`: its inputs, and its
/// own outputs, which reveal whether it is already confirmed.
pub(super) fn required_outpoints(tx: &Transaction, txid: Txid) -> impl Iterator<Item = OutPoint> {
    let created = (0..).zip(&tx.outputs).map(move |(vout, _)| OutPoint { txid, vout });
    tx.inputs.iter().map(|input| input.previous_output).chain(created)
}

/// A read-only view of the mempool state that admission checks need.
pub(super) struct Validator<'a> {
    pub(super) graph: &'a TxGraph,
    pub(super) policy: &'a Policy,
    pub(super) fee_deltas: &'a FeeDeltas,
    pub(super) min_fee: &'a RollingMinFee,
    pub(super) dropped: &'a HashMap<Txid, Arc<Transaction>>,
}

impl Validator<'_> {
    /// Returns whether a transaction of `size` bytes that spends from `parents` would stay within
    /// the ancestor and descendant limits.
    pub(super) fn fits_chain_limits(&self, parents: &BTreeSet<Txid>, size: u64) -> bool {
        let in_mempool = parents.iter().filter(|txid| self.graph.contains(txid));
        let parents: BTreeSet<Txid> = in_mempool.copied().collect();
        self.check_ancestors(&parents, self.policy.max_ancestors)
            .and_then(|()| self.check_chain_limits(&parents, size, &Replaced::default()))
            .is_ok()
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

    fn check_standard(&self, tx: &Transaction) -> Result<(), RejectError> {
        let policy = self.policy;
        let found = tx.encoded_len() as u64;
        if found > policy.max_tx_size {
            let limit = policy.max_tx_size;
            return Err(RejectError::TooLarge { found, limit });
        }
        let found = sigops(tx);
        if found > policy.max_tx_sigops {
            let limit = policy.max_tx_sigops;
            return Err(RejectError::TooManySigops { found, limit });
        }
        for (index, output) in tx.outputs.iter().enumerate() {
            let value =
                output.value.check().map_err(|reason| RuleError::OutputValue { index, reason })?;
            if value < policy.dust_limit {
                let limit = policy.dust_limit;
                return Err(RejectError::Dust { index, value, limit });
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

    pub(super) fn check_arrival(
        &self,
        tx: Arc<Transaction>,
        txid: Txid,
        view: &ChainView<'_>,
        arrival: Arrival,
        now: u64,
    ) -> Result<Candidate, RejectError> {
        let mut candidate = self.pre_checks(tx, txid, view, None, arrival)?;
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
        if (0..).zip(&tx.outputs).any(|(vout, _)| view.coins.contains_key(&OutPoint { txid, vout }))
        {
            return Err(RejectError::AlreadyKnown);
        }
        if !arrival.by_hand && self.dropped.contains_key(&txid) {
            // Users never see this error. Peers and wallets must treat it as local policy.
            return Err(RejectError::Full);
        }
        let coins = MempoolCoins { graph: self.graph, view, package_coins };
        let (fee, spent) = coins.spend(&tx)?;
        Ok(Candidate {
            txid,
            fee,
            priority: self.fee_deltas.get(&txid),
            size: tx.encoded_len() as u64,
            sigops: sigops(&tx),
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
        let (parents, size) = (&candidate.parents, candidate.size);
        let none = Replaced::default();
        match kind {
            AdmissionKind::Readded => {
                self.check_conflicts(&candidate.tx)?;
                self.check_ancestors(parents, self.policy.max_returning_ancestors)?;
                Ok(none)
            }
            AdmissionKind::InPackage => {
                self.check_conflicts(&candidate.tx)?;
                self.check_ancestors(parents, self.policy.max_ancestors)?;
                self.check_chain_limits(parents, size, &none)?;
                Ok(none)
            }
            AdmissionKind::New => {
                self.check_own_fee(candidate, now)?;
                self.check_ancestors(parents, self.policy.max_ancestors)?;
                let replaced = rbf::check_replacement(self.graph, self.policy, candidate)?;
                self.check_chain_limits(parents, size, &replaced)?;
                Ok(replaced)
            }
        }
    }

    /// Checks that a transaction meets the minimum fee rates on its own.
    pub(super) fn check_own_fee(&self, candidate: &Candidate, now: u64) -> Result<(), RejectError> {
        self.check_fee(candidate.fee, &candidate.sums(), now)
    }

    /// Checks that a package meets the minimum fee rates as a whole.
    pub(super) fn check_package_fee(&self, sums: &Package, now: u64) -> Result<(), RejectError> {
        self.check_fee(sums.paid(), sums, now)
    }

    /// Compares the modified fee in `sums` with both minimum rates. `fee` is used only in the
    /// error.
    fn check_fee(&self, fee: Amount, sums: &Package, now: u64) -> Result<(), RejectError> {
        let required = fee_at(self.policy.min_relay_fee, sums.size);
        if sums.fee < required.into() {
            let required = amount(required);
            return Err(RejectError::FeeTooLow { fee, required });
        }
        let required = fee_at(self.min_fee.rate_at(self.graph, self.policy, now), sums.size);
        if sums.fee < required.into() {
            let required = amount(required);
            return Err(RejectError::BelowFloor { fee, required });
        }
        Ok(())
    }

    fn check_ancestors(&self, parents: &BTreeSet<Txid>, limit: u64) -> Result<(), RejectError> {
        let found = self.graph.ancestors_of(parents).len() as u64 + 1;
        if found > limit {
            return Err(RejectError::TooLongChain { found, limit });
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
            let mut descendants = ancestor.descendants();
            if !replaced.all.is_empty() {
                for evicted in self.graph.descendants_of(&txid) {
                    if let Some(evicted) = self.graph.get(&evicted)
                        && replaced.all.contains(&evicted.txid)
                    {
                        descendants.subtract(&evicted.own());
                    }
                }
            }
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

    /// Checks the ancestor and descendant limits for a parent and child with no other mempool
    /// relatives.
    pub(super) fn check_pair_limits(
        &self,
        parent: &Txid,
        sums: &Package,
    ) -> Result<(), RejectError> {
        let (policy, found) = (self.policy, sums.count);
        if found > policy.max_ancestors {
            let limit = policy.max_ancestors;
            return Err(RejectError::TooLongChain { found, limit });
        }
        if found > policy.max_descendants {
            return Err(RejectError::TooManyDescendants {
                ancestor: *parent,
                found,
                limit: policy.max_descendants,
            });
        }
        check_package_size(sums.size, policy.max_package_size)
    }
}

impl Candidate {
    /// Enforces the submitter's `maxfeerate`, in sat/kvB, which guards against a mistyped fee. As
    /// in Bitcoin Core, this check runs last.
    pub(super) fn check_max_fee_rate(&self, max_rate: Option<u64>) -> Result<(), RejectError> {
        let Some(max_rate) = max_rate else {
            return Ok(());
        };
        let (fee, size) = (self.fee, self.size);
        let allowed = u128::from(max_rate) * u128::from(size) / 1000;
        if u128::from(fee.units()) <= allowed {
            return Ok(());
        }
        Err(RejectError::FeeAboveLimit {
            fee,
            size,
            allowed: amount(u64::try_from(allowed).unwrap_or(u64::MAX)),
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

fn amount(units: u64) -> Amount {
    Amount::from_units(units).unwrap_or(Amount::MAX)
}

const fn check_package_size(found: u64, limit: u64) -> Result<(), RejectError> {
    if found > limit {
        return Err(RejectError::PackageTooLarge { found, limit });
    }
    Ok(())
}

/// Counts signature operations: one per P2PKH output. Input scripts contain only pushes.
fn sigops(tx: &Transaction) -> u64 {
    tx.outputs.len() as u64
}
