//! Shared fixtures, built once: a block file of old blocks with transactions, and a funded wallet.

use std::fs::File;
use std::io::{BufWriter, Write};
use std::path::PathBuf;
use std::sync::OnceLock;
use std::sync::atomic::AtomicBool;

use quarry_chain::{ChainHandle, ChainOptions, SettableClock};
use quarry_core::consensus::ChainSpec;
use quarry_core::keys::Address;
use quarry_core::primitives::{Block, Encode, PubkeyHash, Transaction};
use quarry_mempool::{MempoolHandle, Policy, TxSource};
use quarry_miner::{GenerateOptions, generate_blocking};
use quarry_node::write_record;
use tempfile::TempDir;
use test_support::block::{OwnCoin, key, signed, to_us};

use crate::support::DataDir;

/// Length of the old chain, including the genesis block.
pub const OLD_BLOCKS: u32 = 900;
/// First height at which the old chain's blocks contain a transaction.
const MATURE: u32 = 101;
/// Start time of the old chain: in 2011, so that importing it counts as initial block download.
const OLD_TIME: u64 = 1_300_000_000;
/// Number of blocks mined to the fixture wallet.
pub const WALLET_BLOCKS: u32 = 130;

/// A block file of [`OLD_BLOCKS`] blocks, and a data directory that holds the same chain.
pub struct OldChain {
    pub file: PathBuf,
    pub datadir: DataDir,
    /// The blocks by height, starting with genesis.
    pub blocks: Vec<Block>,
    /// The block hashes by height.
    pub hashes: Vec<String>,
    _temporary: TempDir,
}

/// Returns the old chain, building it on first use.
pub fn old_chain() -> &'static OldChain {
    static MADE: OnceLock<OldChain> = OnceLock::new();
    MADE.get_or_init(|| {
        let temporary = TempDir::new().expect("a temporary directory can be created");
        let datadir = DataDir::new();
        let blocks = make_old_chain(&datadir);
        let path = temporary.path().join("blocks.dat");
        let mut file = BufWriter::new(File::create(&path).expect("the file is accessible"));
        for block in &blocks {
            let magic = ChainSpec::regtest().magic();
            write_record(&mut file, magic, &block.to_bytes()).expect("the write succeeds");
        }
        file.flush().expect("the write succeeds");
        OldChain {
            file: path,
            datadir,
            hashes: blocks.iter().map(|block| block.hash().to_string()).collect(),
            blocks,
            _temporary: temporary,
        }
    })
}

/// A data directory with a wallet, its first address, and [`WALLET_BLOCKS`] blocks that pay to it.
pub struct Template {
    pub datadir: DataDir,
    pub address: String,
}

/// Returns the funded wallet fixture, building it on first use.
pub fn wallet_template() -> &'static Template {
    static MADE: OnceLock<Template> = OnceLock::new();
    MADE.get_or_init(|| {
        let datadir = DataDir::new();
        let output_text = datadir.ok(&["create-wallet"]);
        let address = output_text.strip_prefix("New address: ").expect("an address");
        let version = ChainSpec::regtest().address_version;
        let hash =
            Address::parse(address, version).expect("an address of this network").pubkey_hash();
        with_chain(&datadir, |chain, time| {
            mine(chain, None, hash, WALLET_BLOCKS, time);
        });
        Template { address: address.to_owned(), datadir }
    })
}

fn make_old_chain(datadir: &DataDir) -> Vec<Block> {
    let owner = key().public_key().pubkey_hash();
    with_chain(datadir, |chain, time| {
        let (pool, task) = quarry_mempool::spawn(chain.clone(), Policy::default(), time.clock())
            .expect("the mempool starts");
        let mut blocks = vec![ChainSpec::regtest().genesis_block()];
        for height in 1..OLD_BLOCKS {
            time.set(OLD_TIME + 600 * u64::from(height));
            if height >= MATURE {
                let spent = &blocks[(height - MATURE + 1) as usize];
                pool.submit_blocking(spend_coinbase(spent), TxSource::Local)
                    .expect("a spend of a mature coinbase is accepted");
            }
            mine(chain, Some(&pool), owner, 1, time);
            let reader = chain.reader();
            let block = reader.block(&reader.tip().hash).expect("database I/O succeeds");
            blocks.push(block.expect("the tip is stored"));
        }
        pool.stop_blocking();
        task.join().expect("the mempool stops cleanly");
        blocks
    })
}

/// Builds a transaction that splits a block's coinbase output in two.
fn spend_coinbase(block: &Block) -> Transaction {
    let coin = OwnCoin::first_of(&block.transactions[0]);
    // The outputs are small because the subsidy halves several times in this chain. The rest is fee.
    signed(coin.outpoint, vec![to_us(10_000_000), to_us(20_000_000)])
}

fn mine(
    chain: &ChainHandle,
    pool: Option<&MempoolHandle>,
    payout: PubkeyHash,
    count: u32,
    time: &SettableClock,
) {
    let never = AtomicBool::new(false);
    generate_blocking(chain, pool, &GenerateOptions::new(payout, count), &time.clock(), &never)
        .expect("blocks are found");
}

/// Opens a data directory's chain in this process, with a mock clock set to [`OLD_TIME`].
fn with_chain<T>(datadir: &DataDir, work: impl FnOnce(&ChainHandle, &SettableClock) -> T) -> T {
    let time = SettableClock::default();
    time.set(OLD_TIME);
    let options = ChainOptions { sync_writes: false, clock: time.clock() };
    let (chain, writer) = quarry_chain::open(&datadir.database(), ChainSpec::regtest(), options)
        .expect("a new chain");
    let result = work(&chain, &time);
    chain.stop_blocking();
    drop(chain);
    writer.join().expect("the chain engine stops cleanly");
    result
}
