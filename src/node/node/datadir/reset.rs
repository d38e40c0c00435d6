//! Replaces a network's chain with its genesis block.

use std::error::Error;

use quarry_core::consensus::ChainSpec;
use quarry_core::os::files::create_private_dir_all;
use quarry_core::util::log;

use super::DataDir;
use super::erase::remove;
use super::lock::DatabaseLock;
use super::offline::OfflineChain;
use super::open::in_use;
use crate::storage;
use crate::wallet::Wallet;
use crate::wallet_service::WalletService;

impl DataDir {
    /// Deletes the blocks and the mempool of a network, even if its database is corrupt. The indexes of
    /// the explorer and the wallets are rebuilt at their next use.
    #[doc(hidden)]
    pub fn reset_chain(&self, spec: &ChainSpec) -> Result<(), Box<dyn Error>> {
        let network = self.network(spec);
        let database = network.database();
        if network
            .stored_spec()
            .is_ok_and(|it| it.chain_id() != spec.chain_id())
        {
            return Err(format!(
                "{} belongs to another network of that name",
                database.display()
            )
            .into());
        }
        let no_restore = network.finish_restore(spec)?;
        create_private_dir_all(&database)?;
        let lock = DatabaseLock::acquire(&database)?.ok_or_else(|| in_use(&network))?;
        // The new chain can have the same rewards, with which the wallets would pay everything again.
        let wallets = WalletService::new(self.path());
        for name in wallets.names_on_disk()? {
            match Wallet::open(wallets.path_of(&name)?) {
                Ok(mut wallet) => wallet.abandon_all(spec.chain_id())?,
                Err(error) => log::warn!(%error, "cannot abandon the payments of a wallet"),
            }
        }
        for path in [
            network.mempool_file(),
            network.path().join("fees.dat"),
            network.rebuild(),
        ] {
            remove(&path)?;
        }
        // RocksDB removes only its own files.
        storage::destroy(&database)?;
        drop((lock, no_restore));
        Ok(OfflineChain::open(&network, spec)?.close()?)
    }
}
