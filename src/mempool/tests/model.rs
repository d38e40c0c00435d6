//! A `Pool` on a simulated chain that is only a UTXO map, with checks of the mempool's invariants.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::sync::Arc;

use quarry_chain::events::MempoolEvent;
use quarry_core::consensus::CheckedBlock;
use quarry_core::consensus::{ChainSpec, SpendContext, check_transaction_inputs};
use quarry_core::primitives::{
    Amount, Block, BlockHash, Coin, Encode, MerkleRoot, OutPoint, PubkeyHash, SEQUENCE_FINAL,
    Script, Transaction, TxIn, TxOut, Txid,
};

use super::super::pool::Pool;
use super::super::{ChainView, Package, Policy, RejectError};

/// Value of each initial coin, in satoshis.
pub(crate) const COIN_VALUE: u64 = 1_000_000;
/// The initial clock value, in Unix seconds.
pub(crate) const NOW: u64 = 2_000_000_000;

/// Returns the key hash that [`make_tx`] uses for an output of `units` satoshis.
pub(crate) fn key_of(units: u64) -> PubkeyHash {
    PubkeyHash::from_bytes([(units % 3) as u8; 20])
}

/// Builds a transaction with empty input scripts, which the model does not verify.
pub(crate) fn make_tx(inputs: &[OutPoint], outputs: &[u64]) -> Transaction {
    Transaction {
        version: 2,
        inputs: inputs
            .iter()
            .map(|outpoint| TxIn {
                previous_output: *outpoint,
                script_sig: Script::default(),
                sequence: SEQUENCE_FINAL,
            })
            .collect(),
        outputs: outputs
            .iter()
            .map(|units| TxOut {
                value: Amount::from_units(*units).unwrap().into(),
                script_pubkey: Script::p2pkh(&key_of(*units)),
            })
            .collect(),
        lock_time: 0,
    }
}

pub(crate) fn output(tx: &Transaction, vout: u32) -> OutPoint {
    OutPoint { txid: tx.txid(), vout }
}

/// Returns the outpoint of the initial coin with this number.
pub(crate) fn initial_coin(number: u8) -> OutPoint {
    OutPoint { txid: Txid::from_bytes([number; 32]), vout: 7 }
}

struct Connected {
    block: Arc<Block>,
    spent: Vec<(OutPoint, Coin)>,
}

type Step = fn(&mut Pool, &ChainView<'_>, u64);

/// A pool and the simulated chain under it.
pub(crate) struct Model {
    pub spec: ChainSpec,
    pub pool: Pool,
    pub coins: HashMap<OutPoint, Coin>,
    pub height: u32,
    pub now: u64,
    blocks: Vec<Connected>,
    /// The mempool's txids, reconstructed from its events.
    from_events: HashSet<Txid>,
    made: u32,
}

impl Model {
    /// Creates a model with `count` initial coins.
    pub(crate) fn new(policy: Policy, count: u8) -> Self {
        let coin = Coin {
            value: Amount::from_units(COIN_VALUE).unwrap(),
            pubkey_hash: PubkeyHash::ZERO,
            height: 1,
            is_coinbase: false,
        };
        Self {
            spec: ChainSpec::regtest(),
            pool: Pool::new(policy, BlockHash::ZERO),
            coins: (0..count).map(|number| (initial_coin(number), coin)).collect(),
            height: 100,
            now: NOW,
            blocks: Vec::new(),
            from_events: HashSet::new(),
            made: 0,
        }
    }

    pub(crate) fn view(&self) -> ChainView<'_> {
        view(&self.spec, &self.blocks, self.height, &self.coins)
    }

    pub(crate) fn submit(&mut self, tx: &Transaction) -> Result<(), RejectError> {
        let candidate =
            self.pool.check(Arc::new(tx.clone()), tx.txid(), &self.view(), self.now, true)?;
        self.pool.insert(candidate, self.now)
    }

    pub(crate) fn ids(&self) -> BTreeSet<Txid> {
        self.pool.ids().collect()
    }

    /// Connects a block of `transactions`, whose inputs must exist.
    pub(crate) fn connect(&mut self, transactions: Vec<Transaction>) {
        self.made += 1;
        self.height += 1;
        let mut coinbase = make_tx(&[OutPoint::NULL], &[COIN_VALUE]);
        coinbase.inputs[0].script_sig = Script::from(self.made.to_le_bytes().to_vec());
        let mut header = self.spec.genesis_block().header;
        header.prev_block = self.view().tip;
        header.merkle_root = MerkleRoot::from_bytes(coinbase.txid().to_bytes());
        let mut spent = Vec::new();
        for tx in std::iter::once(&coinbase).chain(&transactions) {
            let is_coinbase = tx.is_coinbase();
            for input in tx.inputs.iter().filter(|_| !is_coinbase) {
                let coin = self.coins.remove(&input.previous_output).unwrap();
                spent.push((input.previous_output, coin));
            }
            for (vout, made) in (0..).zip(&tx.outputs) {
                let coin = Coin {
                    value: made.value.check().unwrap(),
                    pubkey_hash: made.script_pubkey.as_p2pkh().unwrap(),
                    height: self.height,
                    is_coinbase,
                };
                self.coins.insert(OutPoint { txid: tx.txid(), vout }, coin);
            }
        }
        let block = Arc::new(Block {
            header,
            transactions: std::iter::once(coinbase).chain(transactions).collect(),
        });
        let checked = CheckedBlock::trusted(Arc::clone(&block), block.hash());
        self.pool.remove_for_block(self.height, &checked);
        self.blocks.push(Connected { block, spent });
    }

    /// Disconnects the tip, or returns false if no block is left. Call [`Model::revalidate`]
    /// afterwards.
    pub(crate) fn disconnect(&mut self) -> bool {
        let Some(Connected { block, spent }) = self.blocks.pop() else {
            return false;
        };
        self.height -= 1;
        // A coin created and spent within the block is restored here and removed again below.
        self.coins.extend(spent);
        for tx in &block.transactions {
            for (vout, _) in (0..).zip(&tx.outputs) {
                self.coins.remove(&OutPoint { txid: tx.txid(), vout });
            }
        }
        self.pool.block_disconnected(block.header.prev_block, Arc::clone(&block));
        true
    }

    pub(crate) fn revalidate(&mut self) {
        let view = view(&self.spec, &self.blocks, self.height, &self.coins);
        let (height, median) = (view.tip_height, view.median_time_past);
        self.pool.prepare_revalidation(&self.spec, height, median, self.now);
        self.run_revalidation(Pool::revalidate);
    }

    pub(crate) fn readmit(&mut self) {
        self.run_revalidation(Pool::readmit);
    }

    fn run_revalidation(&mut self, step: Step) {
        let view = view(&self.spec, &self.blocks, self.height, &self.coins);
        step(&mut self.pool, &view, self.now);
    }

    /// Asserts all of the mempool's invariants.
    pub(crate) fn check(&mut self) {
        self.check_events();
        self.check_graph();
        self.check_address_index();
        self.check_sums();
        self.check_against_chain();
        assert!(
            self.pool.graph().usage() <= self.pool.policy().max_usage,
            "memory use is within the limit"
        );
        assert_eq!(self.pool.tip(), self.view().tip);
    }

    fn check_events(&mut self) {
        for event in self.pool.take_events() {
            match event {
                MempoolEvent::Added { txid, tx, .. } => {
                    assert_eq!(txid, tx.txid());
                    assert!(self.from_events.insert(txid), "duplicate Added event");
                }
                MempoolEvent::Removed { txid, .. } => {
                    assert!(self.from_events.remove(&txid), "Removed event without Added event")
                }
            }
        }
        assert_eq!(self.from_events, self.pool.ids().collect::<HashSet<_>>());
    }

    /// Like [`Model::check`], but skips the template checks, because fee deltas can exclude
    /// transactions.
    pub(crate) fn check_graph_with_priorities(&mut self) {
        self.check_events();
        self.check_graph();
        self.check_address_index();
        self.check_sums();
    }

    fn check_graph(&self) {
        let entries = self.pool.graph().entries();
        let inputs: usize = entries.values().map(|entry| entry.tx.inputs.len()).sum();
        assert_eq!(self.pool.graph().spends().len(), inputs, "no coin is spent twice");
        for (txid, entry) in entries {
            assert_eq!(*txid, entry.tx.txid());
            for (input, spent) in entry.tx.inputs.iter().zip(&entry.spent) {
                let outpoint = input.previous_output;
                assert_eq!(self.pool.graph().spends().get(&outpoint), Some(txid));
                match entries.get(&outpoint.txid) {
                    Some(parent) => {
                        assert!(
                            entry.parents().contains(&outpoint.txid)
                                && parent.children().contains(txid)
                        );
                        assert!(!self.coins.contains_key(&outpoint));
                    }
                    None => {
                        assert_eq!(self.coins[&outpoint].value, spent.value, "every coin exists")
                    }
                }
            }
            assert!(entry.parents().iter().all(|parent| entries[parent].children().contains(txid)));
            assert!(entry.children().iter().all(|child| entries[child].parents().contains(txid)));
            for (vout, _) in (0..).zip(&entry.tx.outputs) {
                assert!(
                    !self.coins.contains_key(&OutPoint { txid: *txid, vout }),
                    "no mempool transaction is confirmed"
                );
            }
        }
    }

    /// Asserts that the address index agrees with a scan of all entries.
    fn check_address_index(&self) {
        for key in (0..3).map(key_of) {
            let (mut received, mut spent, mut txids) = (0, 0, BTreeSet::new());
            for (txid, entry) in self.pool.graph().entries() {
                let script = Script::p2pkh(&key);
                let paid = entry.tx.outputs.iter();
                let paid = paid.filter(|output| output.script_pubkey == script);
                let paid: Vec<u64> = paid.map(|output| output.value.0).collect();
                let lost = entry.spent.iter().filter(|coin| coin.pubkey_hash == key);
                let lost: Vec<u64> = lost.map(|coin| coin.value.units()).collect();
                if !paid.is_empty() || !lost.is_empty() {
                    txids.insert(*txid);
                }
                received += u128::from(paid.iter().sum::<u64>());
                spent += u128::from(lost.iter().sum::<u64>());
            }
            let delta = self.pool.address_delta(&key);
            assert_eq!((delta.received, delta.spent), (received, spent));
            assert_eq!(delta.txids.into_iter().collect::<BTreeSet<_>>(), txids);
        }
    }

    fn check_sums(&self) {
        let entries = self.pool.graph().entries();
        let sum = |ids: &HashSet<Txid>| {
            ids.iter().fold(Package::default(), |mut sum, txid| {
                sum.add(&entries[txid].totals());
                sum
            })
        };
        for (txid, entry) in entries {
            let up = closure(*txid, |txid| entries[txid].parents().iter().copied().collect());
            let down = closure(*txid, |txid| entries[txid].children().iter().copied().collect());
            assert_eq!(entry.ancestors(), sum(&up));
            assert_eq!(entry.descendants(), sum(&down));
            assert_eq!(entry.size(), entry.tx.encoded_len() as u64);
        }
        let mut total = sum(&entries.keys().copied().collect());
        total.fee -= entries.values().map(|entry| i128::from(entry.fee_delta)).sum::<i128>();
        assert_eq!(self.pool.graph().total(), total);
        assert_eq!(
            self.pool.graph().usage(),
            entries.values().map(|entry| entry.usage()).sum::<u64>()
        );
        let mining: BTreeSet<_> = entries.values().map(|entry| entry.mining_rank()).collect();
        let eviction: BTreeSet<_> = entries.values().map(|entry| entry.eviction_rank()).collect();
        assert_eq!(
            (self.pool.graph().by_ancestor_score(), self.pool.graph().by_descendant_score()),
            (&mining, &eviction)
        );
    }

    fn check_against_chain(&self) {
        let all = self.pool.transactions();
        self.check_block(all.iter().map(|entry| &*entry.tx));
        let exactly = (self.pool.graph().total().size, self.pool.graph().total().sigops);
        for (bytes, sigops) in [exactly, (1000, 5), (300, u64::MAX), (0, 0)] {
            let template = self.pool.template(bytes, sigops).transactions;
            self.check_block(template.iter().map(|tx| &*tx.tx));
            assert!(template.iter().map(|tx| tx.size).sum::<u64>() <= bytes);
            assert!(template.iter().map(|tx| tx.sigops).sum::<u64>() <= sigops);
            if (bytes, sigops) == exactly {
                assert_eq!(
                    template.len(),
                    all.len(),
                    "a large enough template includes every transaction"
                );
            }
        }
    }

    /// Asserts that the transactions are valid, in this order, in the next block.
    fn check_block<'a>(&self, transactions: impl Iterator<Item = &'a Transaction>) {
        let mut coins = self.coins.clone();
        let view = self.view();
        let context = SpendContext {
            height: self.height + 1,
            median_time_past: view.median_time_past,
            median_time_at: view.median_time_at,
        };
        for tx in transactions {
            check_transaction_inputs(&self.spec, tx, &context, &coins).unwrap();
            for input in &tx.inputs {
                coins.remove(&input.previous_output);
            }
            for (vout, made) in (0..).zip(&tx.outputs) {
                let coin = Coin {
                    value: made.value.check().unwrap(),
                    pubkey_hash: made.script_pubkey.as_p2pkh().unwrap(),
                    height: self.height + 1,
                    is_coinbase: false,
                };
                coins.insert(OutPoint { txid: tx.txid(), vout }, coin);
            }
        }
    }
}

fn view<'a>(
    spec: &'a ChainSpec,
    blocks: &[Connected],
    height: u32,
    coins: &'a HashMap<OutPoint, Coin>,
) -> ChainView<'a> {
    let top = blocks.last();
    ChainView {
        spec,
        tip: top.map_or(BlockHash::ZERO, |top| top.block.hash()),
        tip_height: height,
        median_time_past: 1_900_000_000 + height,
        median_time_at: &|height| 1_900_000_000 + height,
        coins,
    }
}

fn closure(start: Txid, next: impl Fn(&Txid) -> Vec<Txid>) -> HashSet<Txid> {
    let mut found = HashSet::from([start]);
    let mut open = vec![start];
    while let Some(txid) = open.pop() {
        open.extend(next(&txid).into_iter().filter(|txid| found.insert(*txid)));
    }
    found
}
