//! Persistently locked coins (`lockunspent`), which automatic coin selection skips.

use std::collections::HashSet;

use quarry_core::primitives::{ChainId, OutPoint};

use crate::error::WalletError;
use crate::persist::format::LockedCoinRecord;
use crate::wallet::Wallet;

impl Wallet {
    /// Returns a chain's locked coins.
    pub(crate) fn locked_coins(&self, chain: &ChainId) -> impl Iterator<Item = OutPoint> {
        self.file.locked_coins_of(*chain).map(LockedCoinRecord::outpoint)
    }

    /// Locks coins persistently, until [`Wallet::unlock_coins`].
    ///
    /// # Errors
    /// Fails if the wallet file cannot be written.
    pub(crate) fn lock_coins(
        &mut self,
        chain: ChainId,
        points: &[OutPoint],
    ) -> Result<(), WalletError> {
        self.modify(|file, _| {
            let mut locked: HashSet<OutPoint> =
                file.locked_coins_of(chain).map(LockedCoinRecord::outpoint).collect();
            for point in points {
                if locked.insert(*point) {
                    let record = LockedCoinRecord { chain, txid: point.txid, vout: point.vout };
                    file.locked_coins.push(record);
                }
            }
            Ok(())
        })
    }

    /// Unlocks the given coins, or all coins of the chain if `points` is `None`. Writes nothing if
    /// none of them is locked.
    ///
    /// # Errors
    /// Fails if the wallet file cannot be written.
    pub(crate) fn unlock_coins(
        &mut self,
        chain: &ChainId,
        points: Option<&[OutPoint]>,
    ) -> Result<(), WalletError> {
        let points: Option<HashSet<&OutPoint>> = points.map(|points| points.iter().collect());
        let is_selected = |record: &LockedCoinRecord| {
            record.chain == *chain
                && points.as_ref().is_none_or(|points| points.contains(&record.outpoint()))
        };
        if !self.file.locked_coins.iter().any(is_selected) {
            return Ok(());
        }
        self.modify(|file, _| {
            file.locked_coins.retain(|record| !is_selected(record));
            Ok(())
        })
    }

    /// Replaces a chain's locked coins with those of the backup `saved`, or unlocks all of them if
    /// there is no backup.
    pub(super) fn roll_back_locked_coins(
        &mut self,
        chain: ChainId,
        saved: Option<&Self>,
    ) -> Result<(), WalletError> {
        // Avoid a needless write: the file cannot be replaced if a container mounts it by itself.
        let has_locked_coins = |wallet: &Self| wallet.locked_coins(&chain).next().is_some();
        if !has_locked_coins(self) && !saved.is_some_and(has_locked_coins) {
            return Ok(());
        }
        self.modify(|file, _| {
            file.locked_coins.retain(|record| record.chain != chain);
            if let Some(saved) = saved {
                file.locked_coins.extend(saved.file.locked_coins_of(chain));
            }
            Ok(())
        })
    }
}
