//! Generates the regtest block files for the import benchmarks. Files are deterministic, and are
//! cached in a directory under names that encode their parameters.

use std::collections::HashSet;
use std::fs::{self, File};
use std::io::{BufWriter, Write};
use std::path::{Path, PathBuf};

use quarry_core::consensus::ChainSpec;
use quarry_core::keys::{SecretKey, sign_input};
use quarry_core::primitives::{
    Amount, Block, BlockHash, Encode, OutPoint, PubkeyHash, SEQUENCE_FINAL, Script, Transaction,
    TxIn, TxOut, Txid, sha256,
};
use quarry_node::write_record;
use test_support::block;

/// Part of each file name. Increment it when the generated content changes, to invalidate cached
/// files.
const VERSION: u32 = 1;
/// Number of keys that own coins, chosen so that each is reused about as often as an active
/// address.
const KEYS: usize = 100_000;
/// Outputs per fan-out transaction: the block sigop limit, less one for the coinbase.
const FAN_OUT: usize = 19_999;
/// Coinbase maturity on regtest.
const MATURITY: u32 = 100;
/// Fee per transaction, in satoshis.
const FEE: u64 = 200;

/// A SplitMix64 PRNG, implemented here so that the files do not depend on a library version.
#[derive(Clone)]
struct Random(u64);

impl Random {
    fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = self.0;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ (z >> 31)
    }

    fn below(&mut self, limit: usize) -> usize {
        (self.next() % limit as u64) as usize
    }
}

/// A spendable coin and the index of its key.
#[derive(Clone, Copy)]
struct Owned {
    outpoint: OutPoint,
    units: u64,
    key: usize,
}

struct Keys(Vec<(SecretKey, PubkeyHash)>);

impl Keys {
    fn new() -> Self {
        let keys = (0..KEYS as u64).map(|number| {
            let key = SecretKey::from_bytes(&sha256(&number.to_le_bytes()))
                .expect("a hash is a valid key except with probability 2^-128");
            let hash = key.public_key().pubkey_hash();
            (key, hash)
        });
        Self(keys.collect())
    }

    fn script(&self, key: usize) -> Script {
        Script::p2pkh(&self.0[key].1)
    }
}

/// A chain under construction.
#[derive(Clone)]
struct Chain {
    spec: ChainSpec,
    tip: BlockHash,
    height: u32,
    /// Coinbase outputs, indexed by height − 1.
    coinbases: Vec<Owned>,
    salt: u32,
}

impl Chain {
    fn new() -> Self {
        let spec = ChainSpec::regtest();
        Self { tip: spec.genesis_block().hash(), spec, height: 0, coinbases: Vec::new(), salt: 0 }
    }

    fn block(&mut self, keys: &Keys, txs: Vec<Transaction>) -> Block {
        self.height += 1;
        let height = self.height;
        let key = height as usize % KEYS;
        let subsidy = self.spec.subsidy_at(height).units();
        let extra = [&[4_u8][..], &self.salt.to_le_bytes()].concat();
        let reward = output(subsidy, keys.script(key));
        let coinbase = block::coinbase(height, &extra, reward);
        self.coinbases.push(Owned {
            outpoint: OutPoint { txid: coinbase.txid(), vout: 0 },
            units: subsidy,
            key,
        });
        let transactions = [vec![coinbase], txs].concat();
        let time = self.spec.genesis.time + 600 * height;
        let block = block::mine(&self.spec, self.tip, time, transactions);
        self.tip = block.hash();
        block
    }

    /// Builds a transaction that splits the coinbase output with index `number` into `count` coins.
    fn fan_out(&self, keys: &Keys, number: usize, count: usize) -> (Transaction, Txid, u64) {
        let coin = self.coinbases[number];
        let units = (coin.units - FEE) / count as u64;
        let outputs = (0..count).map(|at| output(units, keys.script(key_of(number, at))));
        let mut tx = Transaction {
            version: 2,
            inputs: vec![input(coin.outpoint)],
            outputs: outputs.collect(),
            lock_time: 0,
        };
        sign_input(&mut tx, 0, &keys.0[coin.key].0);
        let txid = tx.txid();
        (tx, txid, units)
    }
}

/// Returns the key index for an output of fan-out transaction `number`.
fn key_of(number: usize, output: usize) -> usize {
    Random((number as u64) << 32 | output as u64).below(KEYS)
}

fn input(outpoint: OutPoint) -> TxIn {
    TxIn { previous_output: outpoint, script_sig: Script::default(), sequence: SEQUENCE_FINAL }
}

fn output(units: u64, script_pubkey: Script) -> TxOut {
    let value = Amount::from_units(units).expect("the amount is in range").into();
    TxOut { value, script_pubkey }
}

/// Builds a signed transaction that spends `coins` to two random keys. Returns it with its new
/// coins.
fn signed_tx(keys: &Keys, random: &mut Random, coins: &[Owned]) -> (Transaction, [Owned; 2]) {
    let units: u64 = coins.iter().map(|coin| coin.units).sum::<u64>() - FEE;
    let first = units / 4 + random.next() % (units / 2);
    let parts = [(first, random.below(KEYS)), (units - first, random.below(KEYS))];
    let mut tx = Transaction {
        version: 2,
        inputs: coins.iter().map(|coin| input(coin.outpoint)).collect(),
        outputs: parts.iter().map(|(units, key)| output(*units, keys.script(*key))).collect(),
        lock_time: 0,
    };
    for (index, coin) in coins.iter().enumerate() {
        sign_input(&mut tx, index, &keys.0[coin.key].0);
    }
    let txid = tx.txid();
    let made = |vout: u32| Owned {
        outpoint: OutPoint { txid, vout },
        units: parts[vout as usize].0,
        key: parts[vout as usize].1,
    };
    let made = [made(0), made(1)];
    (tx, made)
}

/// Returns the input count of transaction `number`. Every fourth has two, so 100 transactions have
/// 125 signatures.
fn inputs_of(number: usize) -> usize {
    if number % 4 == 3 { 2 } else { 1 }
}

/// Writes a block file under a temporary name and renames it when complete.
struct Writer {
    out: BufWriter<File>,
    partial: PathBuf,
    path: PathBuf,
    magic: [u8; 4],
}

impl Writer {
    fn new(path: &Path) -> Self {
        let partial = path.with_extension("partial");
        Self {
            out: BufWriter::new(File::create(&partial).expect("the directory is writable")),
            partial,
            path: path.to_owned(),
            magic: ChainSpec::regtest().magic(),
        }
    }

    fn put(&mut self, block: &Block) {
        write_record(&mut self.out, self.magic, &block.to_bytes()).expect("the write succeeds");
    }

    fn finish(mut self) {
        self.out.flush().expect("the write succeeds");
        fs::rename(self.partial, self.path).expect("the directory is writable");
    }
}

/// The block file cache, with signing keys that are generated on first use.
pub struct Files {
    dir: PathBuf,
    keys: std::cell::OnceCell<Keys>,
}

impl Files {
    pub fn new(dir: &Path) -> Self {
        fs::create_dir_all(dir).expect("the directory can be created");
        Self { dir: dir.to_owned(), keys: std::cell::OnceCell::new() }
    }

    fn keys(&self) -> &Keys {
        self.keys.get_or_init(Keys::new)
    }

    /// Returns a cached file's path, and whether the file must still be generated.
    fn cached_path(&self, name: &str) -> (PathBuf, bool) {
        let path = self.dir.join(format!("v{VERSION}-{name}.dat"));
        let missing = !path.exists();
        if missing {
            eprintln!("generating {}", path.display());
        }
        (path, missing)
    }

    /// Returns a file with funding blocks followed by `tx_count` transactions of one or two inputs,
    /// `txs_per_block` per block.
    pub fn transactions(&self, tx_count: usize, txs_per_block: usize) -> PathBuf {
        let (path, missing) = self.cached_path(&format!("payments-{tx_count}-{txs_per_block}"));
        if missing {
            let mut file = Writer::new(&path);
            let mut chain = Chain::new();
            let mut random = Random(1);
            let mut coins =
                self.make_coins(&mut chain, tx_count * 3 / 2, &mut |block| file.put(block));
            for first in (0..tx_count).step_by(txs_per_block) {
                let mut txs = Vec::new();
                for number in first..(first + txs_per_block).min(tx_count) {
                    let spent: Vec<Owned> = (0..inputs_of(number))
                        .map(|_| {
                            let at = random.below(coins.len());
                            coins.swap_remove(at)
                        })
                        .collect();
                    let (tx, made) = signed_tx(self.keys(), &mut random, &spent);
                    txs.push(tx);
                    coins.extend(made.iter().filter(|coin| coin.units > 10 * FEE));
                }
                file.put(&chain.block(self.keys(), txs));
            }
            file.finish();
        }
        path
    }

    /// Returns a file of coinbase-only blocks.
    pub fn empty(&self, blocks: u32) -> PathBuf {
        let (path, missing) = self.cached_path(&format!("empty-{blocks}"));
        if missing {
            let mut file = Writer::new(&path);
            let mut chain = Chain::new();
            for _ in 0..blocks {
                file.put(&chain.block(self.keys(), Vec::new()));
            }
            file.finish();
        }
        path
    }

    /// Returns a file that triggers a reorg of `depth` blocks:
    ///
    /// ```text
    /// coins ── a1 ── … ── a(depth)
    ///      └── b1 ── … ── b(depth) ── b(depth + 1)
    /// ```
    ///
    /// Each block has `txs_per_block` transactions. Both branches contain the same ones, as after a
    /// real split in which both sides saw the same transactions.
    pub fn reorg(&self, depth: u32, txs_per_block: usize) -> PathBuf {
        let (path, missing) = self.cached_path(&format!("reorg-{depth}-{txs_per_block}"));
        if missing {
            let mut file = Writer::new(&path);
            let mut chain = Chain::new();
            let mut random = Random(2);
            let wanted = depth as usize * txs_per_block * 2;
            let mut coins = self.make_coins(&mut chain, wanted, &mut |block| file.put(block));
            let mut other = chain.clone();
            other.salt = 1;
            let mut branch = Vec::new();
            for _ in 0..depth {
                let txs: Vec<Transaction> = (0..txs_per_block)
                    .map(|number| {
                        let spent: Vec<Owned> = (0..inputs_of(number))
                            .map(|_| coins.pop().expect("enough coins were created"))
                            .collect();
                        signed_tx(self.keys(), &mut random, &spent).0
                    })
                    .collect();
                file.put(&chain.block(self.keys(), txs.clone()));
                branch.push(other.block(self.keys(), txs));
            }
            branch.push(other.block(self.keys(), Vec::new()));
            for block in &branch {
                file.put(block);
            }
            file.finish();
        }
        path
    }

    /// Returns two files. The first creates `coins` coins; the second has `blocks` blocks of
    /// `txs_per_block` transactions that spend random coins from that set.
    pub fn large_set(
        &self,
        coins: usize,
        blocks: usize,
        txs_per_block: usize,
    ) -> (PathBuf, PathBuf) {
        let (base, base_missing) = self.cached_path(&format!("coins-{coins}"));
        let (tail, tail_missing) =
            self.cached_path(&format!("coins-{coins}-then-{blocks}x{txs_per_block}"));
        if !base_missing && !tail_missing {
            return (base, tail);
        }
        let keys = self.keys();
        let mut file = Writer::new(&base);
        let mut chain = Chain::new();
        let made = make_large_set(&mut chain, keys, coins, &mut |block| file.put(block));
        file.finish();
        let mut file = Writer::new(&tail);
        let mut random = Random(3);
        let mut spent = HashSet::new();
        for _ in 0..blocks {
            let mut txs = Vec::new();
            for number in 0..txs_per_block {
                let mut inputs = Vec::new();
                while inputs.len() < inputs_of(number) {
                    let at = random.below(coins);
                    if spent.insert(at) {
                        inputs.push(made.coin(at));
                    }
                }
                txs.push(signed_tx(keys, &mut random, &inputs).0);
            }
            file.put(&chain.block(keys, txs));
        }
        file.finish();
        (base, tail)
    }

    /// Emits funding blocks through `put` and returns `wanted` spendable coins.
    fn make_coins(
        &self,
        chain: &mut Chain,
        wanted: usize,
        put: &mut dyn FnMut(&Block),
    ) -> Vec<Owned> {
        let keys = self.keys();
        let made = make_large_set(chain, keys, wanted, put);
        (0..wanted).map(|at| made.coin(at)).collect()
    }
}

/// Derives any coin of a large UTXO set from its index, without storing all the coins.
struct LargeSet {
    fans: Vec<(Txid, u64)>,
}

impl LargeSet {
    fn coin(&self, at: usize) -> Owned {
        let (number, vout) = (at / FAN_OUT, at % FAN_OUT);
        let (txid, units) = self.fans[number];
        Owned {
            outpoint: OutPoint {
                txid,
                vout: u32::try_from(vout).expect("the output index fits in a u32"),
            },
            units,
            key: key_of(number, vout),
        }
    }
}

fn make_large_set(
    chain: &mut Chain,
    keys: &Keys,
    coins: usize,
    put: &mut dyn FnMut(&Block),
) -> LargeSet {
    for _ in 0..MATURITY {
        put(&chain.block(keys, Vec::new()));
    }
    let fans = (0..coins.div_ceil(FAN_OUT))
        .map(|number| {
            let count = FAN_OUT.min(coins - number * FAN_OUT);
            let (tx, txid, units) = chain.fan_out(keys, number, count);
            put(&chain.block(keys, vec![tx]));
            (txid, units)
        })
        .collect();
    LargeSet { fans }
}
