//! A synced wallet as one call sees it, while that call holds the wallet's lock.

use std::cell::RefCell;
use std::collections::BTreeSet;

use quarry_core::primitives::{ChainId, OutPoint, PubkeyHash, Transaction, Txid};

use super::context::WalletContext;
use super::error::{Error, db_read};
use super::fate::ErasedRewards;
use super::index::Index;
use crate::{ListedCoin, OwnedAddress, TxStore, Wallet};

/// Exclusive access to a wallet and its synced transaction store.
pub struct OpenWallet<'a> {
    /// The keys and the files.
    pub wallet: &'a mut Wallet,
    /// The transactions and coins, at the chain's tip.
    pub tx_store: &'a mut TxStore,
    /// The database to which a large wallet moves its transaction store.
    pub(super) index: &'a mut Index,
    /// Whether this call has broadcast a transaction. From then on, the call must not return an
    /// error, because the client might retry it and pay twice.
    pub(super) has_sent: bool,
    /// Coins excluded from automatic selection (`lockunspent`).
    pub locked_coins: &'a mut BTreeSet<OutPoint>,
    /// Unix time at which the wallet relocks; 0 if it is locked.
    pub unlocked_until: u64,
    /// The BIP44 coin type of the node's network.
    pub(super) coin_type: u32,
    /// The ID of the node's network.
    pub(super) chain: ChainId,
    /// A cache of the coinbase transactions that reorgs have removed from the chain.
    pub(super) erased: &'a RefCell<ErasedRewards>,
}

impl OpenWallet<'_> {
    /// Locks or unlocks coins, all or none (`lockunspent`). Unlocking with `points` of `None`
    /// clears every lock. A `persistent` lock is saved to disk, and survives a restart.
    pub fn set_coin_locks(
        &mut self,
        points: Option<Vec<OutPoint>>,
        unlock: bool,
        persistent: bool,
    ) -> Result<(), Error> {
        let Some(points) = points else {
            if unlock {
                self.wallet.unlock_coins(&self.chain, None)?;
                self.locked_coins.clear();
            }
            return Ok(());
        };
        if unlock { self.unlock_coins(&points) } else { self.lock_coins(&points, persistent) }
    }

    fn lock_coins(&mut self, points: &[OutPoint], persistent: bool) -> Result<(), Error> {
        for point in points {
            self.check_unspent(point)?;
            // An existing lock may be made persistent.
            if !persistent && self.locked_coins.contains(point) {
                return Err(Error::InvalidCoinLock("output already locked"));
            }
        }
        if persistent {
            self.wallet.lock_coins(self.chain, points)?;
        }
        self.locked_coins.extend(points);
        Ok(())
    }

    fn unlock_coins(&mut self, points: &[OutPoint]) -> Result<(), Error> {
        for point in points {
            self.check_unspent(point)?;
            if !self.locked_coins.contains(point) {
                return Err(Error::InvalidCoinLock("expected locked output"));
            }
        }
        self.wallet.unlock_coins(&self.chain, Some(points))?;
        for point in points {
            self.locked_coins.remove(point);
        }
        Ok(())
    }

    /// Checks that a coin to lock or unlock is an unspent output of the wallet.
    fn check_unspent(&self, point: &OutPoint) -> Result<(), Error> {
        if self.tx_store.status(&point.txid).is_none() {
            return Err(Error::InvalidCoinLock("unknown transaction"));
        }
        if self.tx_store.output(point).is_none() {
            return Err(Error::InvalidCoinLock("vout index out of bounds"));
        }
        if self.tx_store.coin(point).is_none() {
            return Err(Error::InvalidCoinLock("expected unspent output"));
        }
        Ok(())
    }

    /// Looks up one of the wallet's addresses on this network.
    pub(crate) fn address(&self, hash: &PubkeyHash) -> Option<OwnedAddress> {
        self.wallet.address(self.coin_type, hash)
    }

    /// Whether an address is one of the wallet's unlabelled change addresses.
    pub fn is_change(&self, hash: &PubkeyHash) -> bool {
        let owned = self.address(hash);
        owned.is_some_and(|owned| owned.is_change()) && self.wallet.label(hash).is_none()
    }

    /// The label that an address is listed with: empty for a receiving address that has none.
    pub fn label(&self, hash: &PubkeyHash) -> Option<&str> {
        let is_listed = self.address(hash).is_some_and(|owned| !owned.is_change());
        self.wallet.label(hash).or(is_listed.then_some(""))
    }

    /// Whether `listunspent` calls a coin safe (Bitcoin Core, `AvailableCoins`). Either version of
    /// a bumped transaction may confirm, so the outputs of both are unsafe until one does.
    pub fn is_safe(&self, coin: &ListedCoin) -> bool {
        let is_bumped = || {
            let sent = self.wallet.outgoing_payment(&self.chain, &coin.outpoint.txid);
            sent.is_some_and(|sent| sent.replaces.or(sent.replaced_by).is_some())
        };
        coin.confirmations > 0 || (coin.is_trusted && !is_bumped())
    }
}

/// Fetches a full wallet transaction from the transaction store or the chain.
pub fn wallet_transaction(
    context: &WalletContext,
    open: &OpenWallet<'_>,
    txid: &Txid,
) -> Result<Option<Transaction>, Error> {
    if let Some(tx) = open.tx_store.unconfirmed_tx(txid) {
        return Ok(Some((*tx).clone()));
    }
    if let Some(location) = db_read(context.reader().transaction(txid))? {
        return Ok(Some(location.tx));
    }
    // The transaction is not the wallet's, or its block has just been disconnected.
    Ok(context.mempool.get_blocking(*txid)?.map(|tx| (*tx).clone()))
}
