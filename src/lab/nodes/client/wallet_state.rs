//! What the lab remembers about a node's default wallet.

use std::sync::{Mutex, MutexGuard};

use quarry_core::primitives::Amount;
use quarry_core::util::sync::lock;

/// The balance of a wallet, as `getbalances` reports it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct Balances {
    /// The `trusted` balance.
    pub(crate) confirmed: Amount,
    /// The `untrusted_pending` balance: unconfirmed payments from others.
    pub(crate) pending: Amount,
}

impl Balances {
    pub(crate) const ZERO: Self = Self { confirmed: Amount::ZERO, pending: Amount::ZERO };
}

/// The cached address and balances of one node's wallet, and the lock that orders its payments.
///
/// Each field has its own lock, because `logged_balances` and `payments` stay locked during RPC
/// calls to the node.
#[derive(Default)]
pub(crate) struct WalletState {
    address: Mutex<Option<String>>,
    logged_balances: Mutex<Option<Balances>>,
    payments: Mutex<()>,
}

impl WalletState {
    /// Returns the wallet's address as it was last read. With it, a payment to a frozen node needs no
    /// call to that node.
    pub(crate) fn cached_address(&self) -> Option<String> {
        lock(&self.address).clone()
    }

    pub(crate) fn cache_address(&self, address: String) {
        *lock(&self.address) = Some(address);
    }

    /// Locks the balances that were logged last.
    pub(crate) fn lock_logged_balances(&self) -> MutexGuard<'_, Option<Balances>> {
        lock(&self.logged_balances)
    }

    /// Excludes other payments from this wallet, so that two do not select the same coin.
    pub(crate) fn lock_payments(&self) -> MutexGuard<'_, ()> {
        lock(&self.payments)
    }
}
