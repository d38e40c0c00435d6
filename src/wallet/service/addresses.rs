//! A wallet's addresses: new ones, labels and common-ownership groups.

use std::collections::{BTreeMap, HashMap};

use quarry_core::primitives::{Amount, PubkeyHash};

use super::context::WalletContext;
use super::error::Error;
use super::open::OpenWallet;
use crate::{Branch, Wallet};

/// Reveals the wallet's next address that nobody has paid on this network, and gives it `label`
/// unless that is empty.
pub fn draw(
    context: &WalletContext,
    open: &mut OpenWallet<'_>,
    branch: Branch,
    label: &str,
) -> Result<PubkeyHash, Error> {
    // The wallet may return an address that it has already revealed on another network, which
    // leaves its ranges unchanged. Another copy of the wallet may have used that address here, in
    // which case it is skipped. There are finitely many such addresses, so the loop ends. A newly
    // derived address needs no check, because the wallet is synced.
    loop {
        let old_ranges = open.wallet.address_ranges(open.coin_type);
        let hash = match label {
            "" => open.wallet.new_address(open.chain, open.coin_type, branch)?,
            _ => open.wallet.new_labelled_address(open.chain, open.coin_type)?,
        };
        let is_shared = open.wallet.address_ranges(open.coin_type) == old_ranges;
        if is_shared && context.is_used(&hash)? {
            context.check_shutdown()?;
            continue;
        }
        if !label.is_empty() {
            open.wallet.set_label(&[hash], label)?;
        }
        return Ok(hash);
    }
}

/// What the address book records about an address.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AddressBookEntry {
    /// The label, which is empty by default.
    pub label: String,
    /// Whether the address belongs to the wallet.
    pub is_mine: bool,
}

/// Returns the address book: each labelled address, and each revealed receiving address.
pub fn labelled(wallet: &Wallet, coin_type: u32) -> BTreeMap<PubkeyHash, AddressBookEntry> {
    let owned = wallet.addresses(coin_type);
    let listed = owned.iter().filter(|owned| !owned.is_change());
    let mut address_book: BTreeMap<PubkeyHash, AddressBookEntry> = listed
        .map(|owned| (owned.hash, AddressBookEntry { label: String::new(), is_mine: true }))
        .collect();
    for (hash, label) in wallet.labels() {
        let is_mine = wallet.watches(coin_type, hash);
        address_book.insert(*hash, AddressBookEntry { label: label.to_owned(), is_mine });
    }
    address_book
}

/// Union-find over addresses: each maps to another in its group, and a root maps to itself.
#[derive(Default)]
struct Groups {
    parents: HashMap<PubkeyHash, PubkeyHash>,
}

impl Groups {
    fn root(&mut self, hash: PubkeyHash) -> PubkeyHash {
        let mut root = hash;
        while let Some(&parent) = self.parents.get(&root)
            && parent != root
        {
            root = parent;
        }
        // Path compression.
        self.parents.insert(hash, root);
        root
    }

    fn join(&mut self, left: PubkeyHash, right: PubkeyHash) {
        let left_root = self.root(left);
        let right_root = self.root(right);
        self.parents.insert(left_root, right_root);
    }
}

/// The wallet's addresses with their trusted balances, grouped by the common-input and change
/// heuristics.
pub fn groupings(open: &OpenWallet<'_>) -> Vec<Vec<(PubkeyHash, Amount)>> {
    let mut groups = Groups::default();
    let is_change = |hash: &PubkeyHash| {
        let owned = open.address(hash);
        owned.is_some_and(|owned| owned.is_change())
    };
    let unconfirmed = open.tx_store.unconfirmed_views().cloned();
    for tx in open.tx_store.payments_since(0).chain(unconfirmed) {
        let spent = tx.debits.iter().map(|(_, coin)| coin.pubkey_hash);
        let first = spent.clone().next();
        let returned = tx.credits.iter().map(|credit| credit.hash);
        for hash in spent.chain(returned.filter(is_change)) {
            groups.join(hash, first.unwrap_or(hash));
        }
    }

    let mut by_root: BTreeMap<PubkeyHash, Vec<(PubkeyHash, Amount)>> = BTreeMap::new();
    for (hash, units) in open.tx_store.trusted_by_address() {
        let balance = Amount::from_units(units).unwrap_or(Amount::MAX);
        by_root.entry(groups.root(hash)).or_default().push((hash, balance));
    }
    by_root.into_values().collect()
}
