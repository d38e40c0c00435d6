//! Applies every step to Quarry, Bitcoin Core and the reference model, and checks that their
//! observable results are equal.

use std::collections::{HashMap, HashSet};

use quarry_core::consensus::ChainSpec;
use quarry_core::primitives::{
    Amount, Coin as StoredCoin, CoinStats, Encode, OutPoint, Script, Txid, sha256d, unix_now,
};

use crate::coverage::Coverage;
use crate::engine::{self, Engine};
use crate::kernel::{self, Kernel};
use crate::model::bytes::{self, Hash};
use crate::model::{self, Coin, Model, Params};
use crate::record::Step;

/// A disagreement between two implementations.
#[derive(Debug, Clone, thiserror::Error)]
#[error("{0}")]
pub struct Divergence(pub String);

/// The agreed result of a submission.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Outcome {
    /// The bytes do not decode.
    Undecodable,
    /// Accepted, or already known.
    Accepted,
    /// Rejected.
    Rejected {
        /// Quarry's name for the violated rule.
        rule: &'static str,
        /// The reject reason that Quarry's RPC reports.
        reason: &'static str,
        /// Bitcoin Core's reject reason, if it took part and logged one.
        kernel: Option<String>,
    },
}

impl Outcome {
    /// Returns the violated rule, if the submission was rejected.
    pub const fn rule(&self) -> Option<&'static str> {
        match self {
            Self::Rejected { rule, .. } => Some(rule),
            _ => None,
        }
    }
}

/// The three implementations and the steps applied to them.
pub struct Harness {
    /// Quarry.
    pub engine: Engine,
    /// Bitcoin Core; absent on chains other than regtest.
    pub kernel: Option<Kernel>,
    /// The reference model.
    pub model: Model,
    /// The steps so far, for replay.
    pub steps: Vec<Step>,
    /// Coverage statistics.
    pub coverage: Coverage,
    parents: HashMap<Hash, Hash>,
    /// Blocks that only Bitcoin Core accepted.
    core_only: HashSet<Hash>,
    /// The active blocks compared so far, each with its change to the money supply.
    compared: Vec<(Hash, i128)>,
}

/// The expected agreement between Quarry and Bitcoin Core on a block.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Agreement {
    All,
    KernelOnly,
    /// Either they agree, or only Bitcoin Core accepts the block.
    KernelAtLeast,
}

impl Harness {
    /// Starts all three implementations on regtest. `on_disk` stores Bitcoin Core's databases on
    /// disk, so that they can be reopened.
    pub fn regtest(on_disk: bool) -> Self {
        Self::new(ChainSpec::regtest(), Params::REGTEST, Some(Kernel::new(on_disk)))
    }

    /// Starts only Quarry and the reference model, on a custom chain.
    pub fn without_kernel(spec: ChainSpec) -> Self {
        let params = Params {
            subsidy: spec.subsidy.units(),
            halving: spec.halving_interval,
            maturity: spec.coinbase_maturity,
        };
        Self::new(spec, params, None)
    }

    fn new(spec: ChainSpec, params: Params, kernel: Option<Kernel>) -> Self {
        let genesis = spec.genesis_block().to_bytes();
        Self {
            model: Model::new(&genesis, params),
            engine: Engine::new(spec),
            kernel,
            steps: Vec::new(),
            coverage: Coverage { chains: 1, ..Coverage::default() },
            parents: HashMap::new(),
            core_only: HashSet::new(),
            compared: Vec::new(),
        }
    }

    /// Applies a recorded step.
    ///
    /// # Errors
    /// If the implementations diverge.
    pub fn step(&mut self, step: Step, signed: &HashSet<Txid>) -> Result<Outcome, Divergence> {
        match step {
            Step::Block(raw) => self.block(raw, signed),
            Step::Restricted(raw) => self.restricted(raw, signed),
            Step::Header(raw) => self.header(raw),
            Step::Reopen => self.reopen().map(|()| Outcome::Accepted),
        }
    }

    /// Submits a block on which all implementations must agree.
    ///
    /// # Errors
    /// If the implementations diverge.
    pub fn block(&mut self, raw: Vec<u8>, signed: &HashSet<Txid>) -> Result<Outcome, Divergence> {
        self.steps.push(Step::Block(raw.clone()));
        self.submit_and_compare(&raw, signed, Agreement::All)
    }

    /// Submits a block that Bitcoin Core must accept and a deliberate restriction of Quarry must
    /// reject.
    ///
    /// # Errors
    /// If either behaves differently.
    pub fn restricted(
        &mut self,
        raw: Vec<u8>,
        signed: &HashSet<Txid>,
    ) -> Result<Outcome, Divergence> {
        self.steps.push(Step::Restricted(raw.clone()));
        self.coverage.restricted += 1;
        self.submit_and_compare(&raw, signed, Agreement::KernelOnly)
    }

    /// Submits a block that Quarry may reject even if Bitcoin Core accepts it, but not the reverse.
    /// Also returns whether Core accepted it. If only Core did, the caller must add two blocks to
    /// reorg Core back to the common chain.
    ///
    /// # Errors
    /// If the implementations diverge in any other way.
    pub fn probe(
        &mut self,
        raw: &[u8],
        signed: &HashSet<Txid>,
    ) -> Result<(Outcome, bool), Divergence> {
        let before = self.core_only.len();
        let outcome = self.submit_and_compare(raw, signed, Agreement::KernelAtLeast)?;
        let taken = outcome == Outcome::Accepted || self.core_only.len() > before;
        let raw = raw.to_vec();
        let is_core_only = self.core_only.len() > before;
        self.steps.push(if is_core_only { Step::Restricted(raw) } else { Step::Block(raw) });
        Ok((outcome, taken))
    }

    fn submit_and_compare(
        &mut self,
        raw: &[u8],
        signed: &HashSet<Txid>,
        agreement: Agreement,
    ) -> Result<Outcome, Divergence> {
        self.coverage.steps += 1;
        let ours = self.engine.block(raw);
        let model = self.model.block(raw, signed, unix_now());
        let kernel = self.kernel.as_ref().map(|kernel| kernel.block(raw));
        let hash = sha256d(raw.get(..80).unwrap_or_default());
        if raw.len() >= 80 {
            self.parents.insert(hash, bytes::header(raw).parent);
        }
        if let Some(kernel) = &kernel {
            self.compare_with_kernel(&ours, kernel, hash, agreement)?;
        }
        self.compare_with_model(&ours, &model)?;
        self.compare_tips()?;
        if self.model.disconnected > 0 {
            *self.coverage.reorgs.entry(self.model.disconnected).or_default() += 1;
        }
        Ok(match ours {
            engine::SubmitResult::Undecodable(_) => Outcome::Undecodable,
            engine::SubmitResult::Accepted => Outcome::Accepted,
            engine::SubmitResult::Rejected { rule, reason, .. } => {
                *self.coverage.rejected.entry(rule.to_owned()).or_default() += 1;
                let kernel = kernel.and_then(|answer| answer.reason);
                Outcome::Rejected { rule, reason, kernel }
            }
        })
    }

    fn compare_with_model(
        &self,
        ours: &engine::SubmitResult,
        model: &model::Outcome,
    ) -> Result<(), Divergence> {
        match (ours, model) {
            (engine::SubmitResult::Undecodable(_), model::Outcome::Undecodable)
            | (engine::SubmitResult::Accepted, model::Outcome::Accepted)
            | (engine::SubmitResult::Rejected { .. }, model::Outcome::Rejected(_)) => Ok(()),
            _ => Err(Divergence(format!("Quarry returned {ours:?}, the model returned {model:?}"))),
        }
    }

    fn compare_with_kernel(
        &mut self,
        ours: &engine::SubmitResult,
        kernel: &kernel::SubmitResult,
        hash: Hash,
        agreement: Agreement,
    ) -> Result<(), Divergence> {
        let found_bad: HashSet<Hash> =
            kernel.checked.iter().filter(|(_, valid, _)| !valid).map(|(hash, ..)| *hash).collect();
        let taken = kernel.stored && !self.descends_from(hash, &found_bad);
        let differ = |what: &str| {
            Err(Divergence(format!(
                "{what}: Quarry returned {ours:?}, Bitcoin Core returned {kernel:?}"
            )))
        };
        if agreement == Agreement::KernelOnly {
            if !taken {
                return differ("Bitcoin Core rejected a block that violates only a restriction");
            }
            if *ours == engine::SubmitResult::Accepted {
                return differ("Quarry accepted a block that violates a restriction");
            }
            self.core_only.insert(hash);
            return Ok(());
        }
        if agreement == Agreement::KernelAtLeast && taken && *ours != engine::SubmitResult::Accepted
        {
            self.core_only.insert(hash);
            return Ok(());
        }
        if kernel.decoded == matches!(ours, engine::SubmitResult::Undecodable(_)) {
            return differ("decoding results differ");
        }
        if taken != (*ours == engine::SubmitResult::Accepted) {
            return differ("validation results differ");
        }
        // A reorg can make Bitcoin Core validate blocks that it had stored without connecting.
        for bad in found_bad.iter().filter(|bad| **bad != hash) {
            let info = self
                .engine
                .reader()
                .header_info(&quarry_core::primitives::BlockHash::from_bytes(*bad));
            if !info.is_some_and(|info| info.is_invalid) {
                return differ("only Bitcoin Core found an earlier block invalid");
            }
        }
        Ok(())
    }

    fn descends_from(&self, hash: Hash, bad: &HashSet<Hash>) -> bool {
        let mut at = Some(hash).filter(|_| !bad.is_empty());
        while let Some(hash) = at {
            if bad.contains(&hash) {
                return true;
            }
            at = self.parents.get(&hash).copied();
        }
        false
    }

    fn compare_tips(&self) -> Result<(), Divergence> {
        let ours = self.engine.reader().tip().hash;
        let differs = |who: &str, tip: Hash| {
            let tip = quarry_core::primitives::BlockHash::from_bytes(tip);
            Err(Divergence(format!("the engine's tip is {ours}, the {who}'s is {tip}")))
        };
        if self.model.tip() != ours.to_bytes() {
            return differs("model", self.model.tip());
        }
        match self.kernel.as_ref().map(Kernel::tip) {
            Some(tip) if tip != ours.to_bytes() && !self.core_only.contains(&tip) => {
                differs("kernel", tip)
            }
            _ => Ok(()),
        }
    }

    /// Submits a header ahead of its block.
    ///
    /// # Errors
    /// If the implementations diverge.
    pub fn header(&mut self, raw: Vec<u8>) -> Result<Outcome, Divergence> {
        self.steps.push(Step::Header(raw.clone()));
        self.coverage.steps += 1;
        self.coverage.headers += 1;
        let ours = self.engine.header(&raw);
        let model = self.model.header(&raw, unix_now());
        self.compare_with_model(&ours, &model)?;
        if let Some(kernel) = &self.kernel {
            let answer = kernel.header(&raw);
            if answer.stored != (ours == engine::SubmitResult::Accepted) {
                return Err(Divergence(format!(
                    "header: Quarry returned {ours:?}, Bitcoin Core returned {answer:?}"
                )));
            }
        }
        self.compare_tips()?;
        Ok(match ours {
            engine::SubmitResult::Rejected { rule, reason, .. } => {
                Outcome::Rejected { rule, reason, kernel: None }
            }
            _ => Outcome::Accepted,
        })
    }

    /// Restarts Quarry and Bitcoin Core, which must not change their tips.
    ///
    /// # Errors
    /// If the implementations diverge.
    pub fn reopen(&mut self) -> Result<(), Divergence> {
        self.steps.push(Step::Reopen);
        self.coverage.reopened += 1;
        self.engine.reopen();
        if let Some(kernel) = &mut self.kernel {
            kernel.reopen();
        }
        self.compare_tips()
    }

    /// Compares the full state: the active chain, each block's undo data, and the UTXO set's size,
    /// total value and digest.
    ///
    /// # Errors
    /// If the implementations diverge.
    pub fn compare_all(&mut self) -> Result<(), Divergence> {
        self.coverage.whole += 1;
        let active = self.model.active().to_vec();
        let same =
            self.compared.iter().zip(&active).take_while(|((old, _), new)| old == *new).count();
        self.compared.truncate(same);
        for (height, hash) in active.iter().enumerate().skip(same) {
            let change = self.compare_block(height, hash)?;
            self.compared.push((*hash, change));
        }
        self.compare_coins()
    }

    /// Compares one active block. Returns its change to the money supply.
    fn compare_block(&self, height: usize, hash: &Hash) -> Result<i128, Divergence> {
        let id = quarry_core::primitives::BlockHash::from_bytes(*hash);
        let differ =
            |what: &str| Err(Divergence(format!("{what} of block {id} at {height} differ")));
        let reader = self.engine.reader();
        let at = u32::try_from(height).expect("heights are 32-bit");
        if reader.hash_at(at) != Some(id) {
            return differ("the hashes");
        }
        let expected = self.model.spent(hash);
        let undo = reader.undo(&id).expect("database I/O succeeds").unwrap_or_default();
        let ours: Vec<Coin> = undo.spent.iter().map(plain_coin).collect();
        if ours != expected {
            return differ("the engine's and the model's spent coins");
        }
        let raw = reader.raw_block(&id).expect("database I/O succeeds").unwrap_or_default();
        let Some(kernel) = self.kernel.as_ref().filter(|_| height > 0) else {
            return Ok(if height == 0 { 0 } else { supply_change(&raw, expected) });
        };
        if kernel.hash_at(height) != Some(*hash) {
            return differ("the engine's and the kernel's hashes");
        }
        let (kernel_raw, kernel_spent) = kernel.block_and_spent(hash);
        if kernel_spent != expected {
            return differ("the kernel's and the model's spent coins");
        }
        if kernel_raw != raw {
            return differ("the engine's and the kernel's bytes");
        }
        Ok(supply_change(&kernel_raw, &kernel_spent))
    }

    fn compare_coins(&self) -> Result<(), Divergence> {
        let audit = self.engine.audit();
        if !audit.is_consistent() {
            return Err(Divergence(format!("Quarry's UTXO set audit failed: {audit:?}")));
        }
        let mut expected = CoinStats {
            tip: audit.recorded.tip,
            height: audit.recorded.height,
            ..CoinStats::EMPTY
        };
        for ((txid, vout), coin) in self.model.coins() {
            let outpoint = OutPoint { txid: Txid::from_bytes(*txid), vout: *vout };
            expected.add(&outpoint, &stored_coin(coin));
        }
        if expected != audit.recorded {
            return Err(Divergence(format!(
                "the model's coins are {expected:?}, the engine's {:?}",
                audit.recorded
            )));
        }
        // The supply is summed from Bitcoin Core's blocks and undo data, if Core takes part.
        let supply: i128 = self.compared.iter().map(|(_, change)| change).sum();
        // On a custom chain, the genesis output may be spendable.
        let genesis = if self.kernel.is_some() { 0 } else { self.genesis_coins() };
        if supply + genesis != i128::from(expected.total) {
            return Err(Divergence(format!(
                "the blocks add up to {supply}, the coins to {}",
                expected.total
            )));
        }
        Ok(())
    }

    fn genesis_coins(&self) -> i128 {
        let block = self.engine.reader().spec().genesis_block();
        let outputs = &block.transactions[0].outputs;
        let coins = outputs.iter().filter(|output| output.script_pubkey.as_p2pkh().is_some());
        coins.map(|output| i128::from(output.value.0)).sum()
    }
}

fn supply_change(raw: &[u8], spent: &[Coin]) -> i128 {
    let body = bytes::block(raw).expect("a stored block is a block");
    let made = body.txs.iter().flat_map(|tx| &tx.outputs).map(|output| i128::from(output.value));
    made.sum::<i128>() - spent.iter().map(|coin| i128::from(coin.value)).sum::<i128>()
}

fn plain_coin(coin: &StoredCoin) -> Coin {
    Coin {
        value: coin.value.units(),
        script: Script::p2pkh(&coin.pubkey_hash).as_bytes().to_vec(),
        height: coin.height,
        coinbase: coin.is_coinbase,
    }
}

fn stored_coin(coin: &Coin) -> StoredCoin {
    StoredCoin {
        value: Amount::from_units(coin.value).expect("the model checked it"),
        pubkey_hash: Script::from(coin.script.clone())
            .as_p2pkh()
            .expect("the model stores only P2PKH outputs"),
        height: coin.height,
        is_coinbase: coin.coinbase,
    }
}
