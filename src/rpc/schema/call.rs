//! The state of one call, which its handler receives.

use std::future::{Future, pending};
use std::sync::Arc;
use std::time::Duration;

use quarry_http::Permit;
use quarry_wallet::Wallet;
use quarry_wallet::service::{LoadedWallet, OpenWallet, WalletContext};
use tokio::runtime::Handle;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use super::arguments::Arguments;
use crate::context::RpcContext;
use crate::error::{RpcError, code};

/// One call as seen by its handler. Handlers run on blocking threads, except for
/// [instant](crate::methods::is_instant) methods.
pub(crate) struct Call<'a> {
    pub(crate) context: &'a Arc<RpcContext>,
    /// The arguments, already checked against the declared parameters.
    pub(crate) args: &'a Arguments<'a>,
    /// Cancelled when the client disconnects or the node shuts down.
    pub(crate) cancelled: &'a CancellationToken,
    /// Runtime for calling async services from the blocking thread.
    pub(crate) runtime: &'a Handle,
    /// The wallet name from the request path (`/wallet/NAME`).
    pub(crate) wallet: Option<&'a str>,
    /// The request's concurrency permit, released temporarily by [`Call::long_poll`].
    pub(crate) permit: &'a Permit,
}

impl Call<'_> {
    /// Checks for cancellation. Long-running handlers call this periodically.
    ///
    /// # Errors
    /// -1 if the client disconnected or the node is shutting down.
    pub(crate) fn check_cancelled(&self) -> Result<(), RpcError> {
        if self.cancelled.is_cancelled() {
            Err(RpcError::new(code::MISC_ERROR, "Shutting down"))
        } else {
            Ok(())
        }
    }

    /// The wallet that the request selects.
    ///
    /// # Errors
    /// The wallet is not loaded, or several are loaded and the request names none.
    pub(crate) fn wallet(&self) -> Result<SelectedWallet, RpcError> {
        Ok(SelectedWallet {
            loaded: self.context.wallet.select(self.wallet)?,
            context: self.wallet_context(),
        })
    }

    /// Runs `read` on the wallet that the request selects, even if that wallet is not loaded.
    pub(crate) fn read_wallet<T>(
        &self,
        read: impl FnOnce(&OpenWallet<'_>) -> Result<T, RpcError>,
    ) -> Result<T, RpcError> {
        let context = self.wallet_context();
        self.context
            .wallet
            .with_any(self.wallet, |wallet| wallet.with_synced(&context, |open| read(open)))??
    }

    /// The node services that wallet operations need.
    pub(crate) fn wallet_context(&self) -> WalletContext {
        self.context.wallet_context()
    }

    /// Releases the request's permit while `poll` [waits](Self::wait), so that other requests can
    /// run.
    ///
    /// # Errors
    /// Too many calls are waiting.
    pub(crate) fn long_poll<T>(&self, poll: impl FnOnce() -> T) -> Result<T, RpcError> {
        let _slot = self.context.long_polls.acquire()?;
        Ok(self.permit.lend(poll))
    }

    /// Waits for `event`, within a [long poll](Self::long_poll). Returns `None` on timeout, client
    /// disconnect, shutdown or the restore of a snapshot.
    pub(crate) fn wait<T>(
        &self,
        timeout: Option<Duration>,
        event: impl Future<Output = T>,
    ) -> Option<T> {
        let timed_out = async {
            match timeout {
                Some(timeout) => sleep(timeout).await,
                None => pending().await,
            }
        };
        self.runtime.block_on(async {
            tokio::select! {
                () = self.cancelled.cancelled() => None,
                () = self.context.restart.requested() => None,
                () = timed_out => None,
                outcome = event => Some(outcome),
            }
        })
    }
}

/// The wallet that a call selected, with accessors that flatten errors into [`RpcError`].
pub(crate) struct SelectedWallet {
    pub(crate) loaded: LoadedWallet,
    context: WalletContext,
}

impl SelectedWallet {
    /// Runs `work` with exclusive access to the wallet's keys and labels, without syncing the
    /// wallet with the chain.
    pub(crate) fn with_keys<T>(
        &self,
        work: impl FnOnce(&mut Wallet) -> Result<T, RpcError>,
    ) -> Result<T, RpcError> {
        self.loaded.with_keys(work)?
    }

    /// Syncs the wallet with the chain and the mempool, and then runs `work` with exclusive access.
    pub(crate) fn with_synced<T>(
        &self,
        work: impl FnOnce(&mut OpenWallet<'_>) -> Result<T, RpcError>,
    ) -> Result<T, RpcError> {
        self.loaded.with_synced(&self.context, work)?
    }
}
