//! Wallet access for commands that run while no node does. It runs the node's own wallet service
//! and RPC methods in this process, on the stored chain and the saved mempool.

use std::io;
use std::sync::atomic::AtomicBool;
use std::thread::sleep;
use std::time::Duration;

use quarry_core::primitives::{Amount, BlockHash, MAX_MONEY, PubkeyHash, Txid};
use quarry_mempool::{MempoolHandle, MempoolStopped, MempoolTask};
use quarry_miner::{GenerateError, GenerateOptions, generate_blocking};
use quarry_rpc::requests::Request;
use quarry_rpc::{InProcess, RpcContext, RpcError};
use quarry_wallet::service::WalletService;
use serde::de::DeserializeOwned;

use super::DataDir;
use super::offline::OfflineChain;

/// Interval between checks whether the saved mempool has been loaded.
const LOAD_POLL_INTERVAL: Duration = Duration::from_millis(1);
/// The fee delta, in satoshis, that moves a transaction to the front of the next block.
const PRIORITY_FEE_DELTA: i64 = (MAX_MONEY / 1000).cast_signed();

/// The wallets of a data directory, opened by this process. It holds the database lock, so no node
/// can start until it is dropped.
pub struct OfflineWallets {
    // The fields are dropped in this order, so that nothing outlives the chain.
    rpc: InProcess,
    mempool: MempoolThread,
    chain: OfflineChain,
}

/// Stops the mempool when dropped.
struct MempoolThread {
    handle: MempoolHandle,
    /// `None` once the thread has been joined.
    task: Option<MempoolTask>,
}

impl MempoolThread {
    /// Waits until the saved mempool has been loaded.
    fn wait_until_loaded(&mut self) -> io::Result<()> {
        while let Ok(info) = self.handle.info_blocking() {
            if info.is_loaded {
                return Ok(());
            }
            sleep(LOAD_POLL_INTERVAL);
        }
        // The thread has exited, and its result has the cause.
        if let Some(task) = self.task.take() {
            task.join().map_err(io::Error::other)?;
        }
        Err(io::Error::other(MempoolStopped))
    }
}

impl Drop for MempoolThread {
    fn drop(&mut self) {
        self.handle.stop_blocking();
        if let Some(task) = self.task.take() {
            // A database error has already been returned by the call in which it occurred.
            let _ = task.join();
        }
    }
}

impl OfflineWallets {
    /// Starts the services that wallets need. No transaction may pay more than `max_tx_fee`.
    pub fn open(chain: OfflineChain, datadir: &DataDir, max_tx_fee: Amount) -> io::Result<Self> {
        let handle = chain.chain().clone();
        let clock = chain.time.clock();
        let network = datadir.network(handle.reader().spec());
        let (mempool, task) =
            quarry_mempool::spawn_read_only(handle.clone(), clock.clone(), network.mempool_file())?;
        let mut thread = MempoolThread { handle: mempool.clone(), task: Some(task) };
        thread.wait_until_loaded()?;
        let wallets = WalletService::new(datadir.path()).with_max_tx_fee(max_tx_fee);
        let context = RpcContext::offline(handle, mempool, wallets, clock, network.database());
        Ok(Self { rpc: InProcess::new(context)?, mempool: thread, chain })
    }

    /// Calls an RPC method on the wallet `wallet`.
    pub fn get<T: DeserializeOwned>(
        &self,
        wallet: &str,
        request: &Request<T>,
    ) -> Result<T, RpcError> {
        self.rpc.get(wallet, request)
    }

    /// Submits the wallets' unconfirmed payments to the mempool, as a node does at its start.
    pub fn submit_unconfirmed(&self) {
        let context = &self.rpc.context;
        context.wallet.submit_unconfirmed(&context.wallet_context());
    }

    /// Whether the mempool has a transaction.
    fn has_pending(&self) -> Result<bool, MempoolStopped> {
        Ok(self.mempool.handle.info_blocking()?.count > 0)
    }

    /// Whether the mempool has one of the transactions `txids`.
    fn is_any_pending(&self, txids: &[Txid]) -> Result<bool, MempoolStopped> {
        for txid in txids {
            if self.mempool.handle.contains_blocking(*txid)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Like [`OfflineChain::mine`], but the blocks include the mempool's transactions.
    pub fn mine(
        &self,
        payout: PubkeyHash,
        count: u32,
        following_blocks: u32,
    ) -> Result<Vec<BlockHash>, GenerateError> {
        let mempool = self.has_pending()?.then_some(&self.mempool.handle);
        self.chain.mine_with_mempool(mempool, payout, count, following_blocks)
    }

    /// Closes the wallets and the mempool.
    pub fn into_chain(self) -> OfflineChain {
        self.chain
    }

    /// Mines blocks that pay `payout`, until the transactions `txids` have left the mempool. Returns
    /// the last block, or `None` if none was needed.
    pub fn confirm(
        &self,
        txids: &[Txid],
        payout: PubkeyHash,
        cancel: &AtomicBool,
    ) -> Result<Option<BlockHash>, GenerateError> {
        let RpcContext { chain, mempool, clock, .. } = &*self.rpc.context;
        for txid in txids {
            // The saved mempool may fill a block. If this fails, the only cost is more blocks.
            let _ = mempool.prioritise_blocking(*txid, PRIORITY_FEE_DELTA);
        }

        let one_block = GenerateOptions::new(payout, 1);
        let mut last = None;
        // Mine at most one block per transaction. A chain of unconfirmed ancestors that needs more
        // blocks is left to a node.
        for _ in 0..txids.len() {
            if !self.is_any_pending(txids)? {
                break;
            }
            last = generate_blocking(chain, Some(mempool), &one_block, clock, cancel)?.pop();
        }
        Ok(last)
    }
}
