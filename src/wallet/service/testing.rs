//! Test fixture: a chain, a mempool and a data directory with a default wallet.

use std::sync::Arc;

use quarry_chain::testing::TestChain;
use quarry_core::primitives::{Amount, Block, PubkeyHash, Script, Txid};
use quarry_mempool::Policy;
use quarry_mempool::testing::Running;
use tempfile::TempDir;
use tokio_util::sync::CancellationToken;

use super::catch_up::Lag;
use super::pay::{Checks, Order, pay};
use super::spend::SpendRequest;
use super::{OpenWallet, Peers, Progress, WalletContext, WalletService, addresses};
use crate::{Branch, Wallet};

/// The wallet is loaded only during a call, so that a test can open it too.
pub(super) struct Node {
    pub(super) context: WalletContext,
    /// Declared before `chain` so that it is dropped first.
    _mempool: Running,
    pub(super) chain: TestChain,
    pub(super) dir: TempDir,
}

impl Node {
    pub(super) fn new() -> Self {
        Self::over(TestChain::new(), Policy::default())
    }

    pub(super) fn over(chain: TestChain, policy: Policy) -> Self {
        let dir = tempfile::tempdir().unwrap();
        Wallet::create(dir.path().join("wallet.json"), None).unwrap();
        let mempool = Running::with_policy(&chain, policy);
        let context = WalletContext {
            chain: chain.handle().clone(),
            mempool: mempool.handle().clone(),
            peers: Arc::new(NoPeers),
            data_dir: dir.path().to_owned(),
            clock: chain.as_clock(),
            stop: CancellationToken::new(),
        };
        Self { context, _mempool: mempool, chain, dir }
    }

    /// Loads the wallet, syncs it, runs `work` and unloads it.
    pub(super) fn with_wallet<T>(&self, work: impl FnOnce(&mut OpenWallet<'_>) -> T) -> T {
        let service = WalletService::new(self.dir.path());
        let wallet = service.select(None).unwrap();
        let result = wallet.with_synced(&self.context, work).unwrap();
        service.unload("").unwrap();
        result
    }

    pub(super) fn new_address(&self) -> PubkeyHash {
        self.with_wallet(|open| addresses::draw(&self.context, open, Branch::External, "").unwrap())
    }

    pub(super) fn pay(&self, to: PubkeyHash, amount: Amount) -> Txid {
        let request =
            SpendRequest::new(vec![(to, amount)], self.context.minimum_fee_rate().unwrap());
        let order = Order::new(request, Checks::BitcoinCore);
        let lag = Lag::of(&self.context).unwrap();
        self.with_wallet(|open| pay(&self.context, open, &order, lag).unwrap().txid)
    }

    /// Mines `count` empty blocks whose rewards go to `address`.
    pub(super) fn mine_to(&self, address: PubkeyHash, count: u32) -> Vec<Block> {
        let mut blocks = Vec::new();
        for _ in 0..count {
            let tip = self.chain.reader().tip().hash;
            let block = self.chain.block_with(tip, Vec::new(), 0, |block| {
                block.transactions[0].outputs[0].script_pubkey = Script::p2pkh(&address);
            });
            self.chain.submit(&block).unwrap();
            blocks.push(block);
        }
        blocks
    }

    /// Stops the mempool, and waits until it no longer responds.
    pub(super) fn stop_mempool(&self) {
        let mempool = &self.context.mempool;
        mempool.stop_blocking();
        while mempool.info_blocking().is_ok() {
            std::thread::yield_now();
        }
    }

    pub(super) fn invalidate(&self, block: &Block) {
        let chain = self.chain.handle();
        chain.invalidate_block_blocking(block.hash()).unwrap();
    }
}

/// The network of a node that has never had a peer.
struct NoPeers;

impl Peers for NoPeers {
    fn progress(&self) -> Progress {
        Progress { is_behind: false, is_connecting: false, height: 0, target: 0 }
    }

    fn is_chain_partial(&self) -> bool {
        false
    }

    fn is_cut_off(&self) -> bool {
        false
    }
}
