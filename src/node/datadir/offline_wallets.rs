//! The wallets of a data directory without a node: the node's own wallet service and RPC methods, on
//! the stored chain and the saved mempool.

use std::io;
use std::sync::atomic::AtomicBool;
use std::thread::sleep;
use std::time::Duration;

use quarry_core::primitives::{Amount, BlockHash, MAX_MONEY, PubkeyHash, Txid};
use quarry_mempool::{MempoolHandle, MempoolTask};
use quarry_miner::GenerateError;
use quarry_miner::GenerateOptions;
use quarry_rpc::{InProcess, RpcContext, RpcError};
use quarry_wallet::service::WalletService;
use serde_json::Value;

use super::DataDir;
use super::offline::OfflineChain;

/// Interval between checks whether the saved mempool has been loaded.
const LOAD_POLL_INTERVAL: Duration = Duration::from_millis(1);

/// Wallets that this process has opened. Like [`OfflineChain`], they keep a node from starting.
pub struct OfflineWallets {
    // The fields are dropped in this order, so that nothing outlives the chain.
    rpc: InProcess,
    mempool: MempoolThread,
    chain: OfflineChain,
}

/// Stops the mempool when dropped.
struct MempoolThread(MempoolHandle, Option<MempoolTask>);

impl Drop for MempoolThread {
    fn drop(&mut self) {
        self.0.stop_blocking();
        // A database error has already failed the call that met it.
        let _ = self.1.take().map(MempoolTask::join);
    }
}

impl OfflineWallets {
    /// Starts the services that wallets need. No transaction may pay more than `max_tx_fee`.
    pub fn open(chain: OfflineChain, datadir: &DataDir, max_tx_fee: Amount) -> io::Result<Self> {
        let (handle, clock) = (chain.chain().clone(), chain.time.clock());
        let network = datadir.network(handle.reader().spec());
        let (mempool, task) =
            quarry_mempool::spawn_read_only(handle.clone(), clock.clone(), network.mempool_file())?;
        let thread = MempoolThread(mempool.clone(), Some(task));
        while mempool.info_blocking().is_some_and(|info| !info.is_loaded) {
            sleep(LOAD_POLL_INTERVAL);
        }
        let wallets = WalletService::new(datadir.path()).with_max_tx_fee(max_tx_fee);
        let context = RpcContext::offline(handle, mempool, wallets, clock, network.database());
        Ok(Self { rpc: InProcess::new(context)?, mempool: thread, chain })
    }

    /// Calls an RPC method on the wallet `wallet`.
    pub fn call(&self, wallet: &str, method: &str, params: Value) -> Result<Value, RpcError> {
        self.rpc.call(wallet, method, params)
    }

    /// Submits the wallets' unconfirmed payments to the mempool, as a node does at its start.
    pub fn submit_unconfirmed(&self) {
        let context = &self.rpc.context;
        context.wallet.submit_unconfirmed(&context.wallet_context());
    }

    /// Whether the mempool has a transaction.
    fn has_pending(&self) -> bool {
        self.mempool.0.info_blocking().is_some_and(|info| info.count > 0)
    }

    /// Like [`OfflineChain::mine`], but the blocks include the mempool's transactions.
    pub fn mine(
        &self,
        payout: PubkeyHash,
        count: u32,
        more: u32,
    ) -> Result<Vec<BlockHash>, GenerateError> {
        let mempool = Some(&self.mempool.0).filter(|_| self.has_pending());
        self.chain.mine_with(mempool, payout, count, more)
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
            // The saved mempool may fill a block. Without the priority, only more blocks are needed.
            let _ = mempool.prioritise_blocking(*txid, (MAX_MONEY / 1000).cast_signed());
        }
        let mut last = None;
        // A chain of unconfirmed ancestors that needs more blocks is left to a node.
        for _ in txids {
            if txids.iter().all(|it| mempool.get_blocking(*it).is_none()) {
                break;
            }
            last = quarry_miner::generate_blocking(
                chain,
                Some(mempool),
                &GenerateOptions::new(payout, 1),
                clock,
                cancel,
            )?
            .pop();
        }
        Ok(last)
    }
}
