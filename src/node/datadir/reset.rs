//! Replaces a network's chain with its genesis block.

use std::error::Error;
use std::io;

use quarry_chain::storage;
use quarry_core::consensus::ChainSpec;
use quarry_core::os::files::create_private_dir_all;
use quarry_core::util::log;
use quarry_wallet::Wallet;
use quarry_wallet::service::{INDEX_DIRECTORY, WalletService};

use super::DataDir;
use super::erase::remove;
use super::lock::DatabaseLock;
use super::offline::OfflineChain;
use super::open::in_use;

impl DataDir {
    /// Iterates over the wallets on disk. Each is opened only when the iterator reaches it.
    fn wallets(&self) -> io::Result<impl Iterator<Item = Result<Wallet, Box<dyn Error>>>> {
        let service = WalletService::new(self.path());
        let names = service.names_on_disk()?.into_iter();
        Ok(names.map(move |name| {
            let path = service.path_of(&name)?;
            Ok(Wallet::open(path)?)
        }))
    }

    /// Deletes the blocks and the mempool of a network, even if its database is corrupt. The
    /// indexes of the explorer and the wallets are rebuilt at their next use.
    ///
    /// The wallets abandon their payments. With `forgets_ids`, they also delete those payments and
    /// their IDs, the idempotency keys that stop a repeated request from paying twice.
    pub fn reset_chain(&self, spec: &ChainSpec, forgets_ids: bool) -> Result<(), Box<dyn Error>> {
        let network = self.network(spec);
        let database = network.database();
        if network.stored_spec().is_ok_and(|stored| stored.chain_id() != spec.chain_id()) {
            return Err(
                format!("{} belongs to another network of that name", database.display()).into()
            );
        }

        let restore_lock = network.finish_restore(spec)?;
        create_private_dir_all(&database)?;
        let database_lock = DatabaseLock::acquire(&database)?.ok_or_else(|| in_use(&network))?;

        // The new chain can contain the same coinbase transactions as the old one. The old payments
        // would then be valid again, and the wallets would rebroadcast them unless they are
        // abandoned.
        let chain = spec.chain_id();
        for wallet in self.wallets()? {
            match wallet {
                Ok(mut wallet) => wallet.abandon_all(chain)?,
                Err(error) => log::warn!(%error, "cannot abandon the payments of a wallet"),
            }
        }

        for path in [
            network.mempool_file(),
            network.path().join("fees.dat"),
            network.rebuild(),
            network.path().join(INDEX_DIRECTORY),
        ] {
            remove(&path)?;
        }
        // RocksDB removes only its own files.
        storage::destroy(&database)?;
        drop(database_lock);
        drop(restore_lock);

        let genesis = OfflineChain::open(&network, spec)?;
        // Delete the IDs last. If the reset were interrupted with the IDs gone and the old chain
        // still there, a repeated request could pay twice. A wallet that does not open was logged
        // above, and is skipped.
        if forgets_ids {
            let backup = None;
            for mut wallet in self.wallets()?.filter_map(Result::ok) {
                wallet.roll_back(&chain, backup, forgets_ids)?;
            }
        }
        Ok(genesis.close()?)
    }
}
