//! Deprecated paths of public items that were renamed or moved.

use super::{Client, ClientError};

#[doc(hidden)]
#[deprecated(note = "renamed to `sync_wallets`")]
pub use super::sync_wallets as follow_wallets;
#[doc(hidden)]
#[deprecated(note = "moved to `quarry::wallet_service::WalletService`")]
pub use crate::wallet_service::WalletService;
#[doc(hidden)]
#[deprecated(note = "moved to `quarry::wallet_service::check_startup_wallets`")]
pub use crate::wallet_service::check_startup_wallets;

impl Client {
    #[doc(hidden)]
    #[deprecated(note = "renamed to `remote`")]
    pub fn elsewhere(host: &str, user: &str, password: &str) -> Result<Self, ClientError> {
        Self::remote(host, user, password)
    }

    #[doc(hidden)]
    #[deprecated(note = "renamed to `is_loopback`")]
    #[must_use]
    pub fn is_on_this_machine(&self) -> bool {
        self.is_loopback()
    }
}

impl crate::wallet_service::WalletService {
    #[doc(hidden)]
    #[deprecated(note = "renamed to `load_startup_wallets`")]
    pub fn load_at_the_start(&self) {
        self.load_startup_wallets();
    }
}
