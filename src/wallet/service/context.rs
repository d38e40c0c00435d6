//! The node services that wallets use.

use std::path::PathBuf;
use std::sync::Arc;

use quarry_chain::{ChainHandle, ChainReader, Clock};
use quarry_core::consensus::{ChainSpec, Retarget};
use quarry_core::keys::Address;
use quarry_core::primitives::PubkeyHash;
use quarry_mempool::MempoolHandle;
use tokio_util::sync::CancellationToken;

use super::error::{Error, db_read};
use crate::FeeRate;

/// How far the node has synced with its peers.
#[derive(Debug, Clone, Copy)]
pub struct Progress {
    /// Whether the best known chain is more than a few blocks ahead.
    pub is_behind: bool,
    /// Whether the node still looks for its first peers, or has yet to fetch their mempool.
    pub is_connecting: bool,
    /// The height up to which the node has the blocks of the best known chain.
    pub height: u32,
    /// The height of the best known chain.
    pub target: u32,
}

/// What wallets need to know about the network. The methods may read a file.
pub trait Peers: Send + Sync {
    /// How far the node has caught up with its peers.
    fn progress(&self) -> Progress;

    /// Whether the node is about to get blocks that may change what has become of a payment.
    fn is_chain_partial(&self) -> bool;

    /// Whether the node has no peer, although it has had some.
    fn is_cut_off(&self) -> bool;
}

/// Handles to the chain, mempool and clock that wallets sync with. Cheap to clone.
#[derive(Clone)]
pub struct WalletContext {
    /// The chain that the wallets follow.
    pub chain: ChainHandle,
    /// The mempool that the wallets follow, and that gets their payments.
    pub mempool: MempoolHandle,
    /// The state of the network.
    pub peers: Arc<dyn Peers>,
    /// Holds the wallets and their indexes.
    pub data_dir: PathBuf,
    /// Source of Unix time for wallet records.
    pub clock: Clock,
    /// Cancelled at shutdown, which interrupts rescans.
    pub stop: CancellationToken,
}

impl WalletContext {
    pub(super) fn reader(&self) -> &ChainReader {
        self.chain.reader()
    }

    pub(super) fn spec(&self) -> &ChainSpec {
        self.reader().spec()
    }

    pub(super) fn now(&self) -> u64 {
        (self.clock)()
    }

    pub(super) fn address(&self, hash: PubkeyHash) -> Address {
        Address::new(hash, self.spec().address_version)
    }

    /// The lowest fee rate that the mempool accepts, which rises when it is full.
    pub fn minimum_fee_rate(&self) -> Result<FeeRate, Error> {
        let info = self.mempool.info_blocking()?;
        Ok(FeeRate::per_kilobyte(info.min_fee_rate.max(info.min_relay_fee)))
    }

    pub(super) fn check_shutdown(&self) -> Result<(), Error> {
        if self.stop.is_cancelled() {
            return Err(Error::ShuttingDown);
        }
        Ok(())
    }

    /// Whether the difficulty adjusts, unlike on a test chain such as `regtest`. Such a network has
    /// independent miners, and a reorg can move it to a shorter chain with more work.
    pub(super) fn retargets(&self) -> bool {
        self.spec().retarget != Retarget::Fixed
    }

    /// Whether an address appears in the chain or the mempool. Blocking. The mempool is queried
    /// first, so that a transaction mined in between is not missed.
    pub(super) fn is_used(&self, hash: &PubkeyHash) -> Result<bool, Error> {
        Ok(self.is_in_mempool(hash)? || db_read(self.reader().has_history(hash))?)
    }

    pub(super) fn is_in_mempool(&self, hash: &PubkeyHash) -> Result<bool, Error> {
        Ok(!self.mempool.address_delta_blocking(*hash)?.txids.is_empty())
    }
}
