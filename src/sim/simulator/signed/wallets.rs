//! The key and the coins of each simulated node.

use std::collections::BTreeMap;

use quarry_core::keys::SecretKey;
use quarry_core::primitives::{OutPoint, PubkeyHash, Script, Transaction, coins_of, sha256};

use super::super::network::Network;
use super::super::payments::Holding;
use crate::model::payments::Utxo;
use crate::model::window::BlockId;

/// What has created a coin.
#[derive(Clone, Copy)]
pub(super) enum Origin {
    Reward(BlockId),
    Payment(usize),
}

/// A coin on any branch.
pub(super) struct OwnedCoin {
    utxo: Utxo,
    pub(super) origin: Origin,
    /// The numbers of the payments that spend it.
    pub(super) spenders: Vec<usize>,
}

/// The wallets of all nodes, by node index. Each has a single key, which is derived from the seed.
#[derive(Default)]
pub(super) struct Wallets {
    seed: u64,
    /// The node to which each address belongs.
    owners: BTreeMap<PubkeyHash, usize>,
    /// The coins of each node.
    coins: BTreeMap<usize, BTreeMap<OutPoint, OwnedCoin>>,
}

impl Wallets {
    pub(super) fn new(seed: u64) -> Self {
        Self { seed, ..Self::default() }
    }

    pub(super) fn key(&self, node: usize) -> SecretKey {
        let secret = sha256(format!("Quarry simulation {} {node}", self.seed).as_bytes());
        SecretKey::from_bytes(&secret).expect("one hash in 2^128 is above the group order")
    }

    /// Returns a node's address, and remembers its owner.
    pub(super) fn address(&mut self, node: usize) -> PubkeyHash {
        let hash = self.key(node).public_key().pubkey_hash();
        self.owners.insert(hash, node);
        hash
    }

    pub(super) fn owner(&self, address: PubkeyHash) -> Option<usize> {
        self.owners.get(&address).copied()
    }

    pub(super) fn coin(&self, node: usize, outpoint: OutPoint) -> &OwnedCoin {
        &self.coins[&node][&outpoint]
    }

    /// Adds the outputs of a transaction to their owners' coins.
    pub(super) fn receive(&mut self, tx: &Transaction, origin: Origin) {
        for (outpoint, coin) in coins_of(tx, tx.txid(), 0, tx.is_coinbase()) {
            let script = hex::encode(Script::p2pkh(&coin.pubkey_hash).as_bytes());
            let utxo = Utxo { outpoint, amount: coin.value, script };
            let coins = self.coins.entry(self.owners[&coin.pubkey_hash]).or_default();
            coins.insert(outpoint, OwnedCoin { utxo, origin, spenders: Vec::new() });
        }
    }

    /// Records that `tx`, the payment with the number `payment`, spends coins of `node`. The coins
    /// stay in the wallet, because they may be unspent on another branch.
    pub(super) fn spend(&mut self, node: usize, tx: &Transaction, payment: usize) {
        let coins = self.coins.entry(node).or_default();
        for input in &tx.inputs {
            coins.entry(input.previous_output).and_modify(|coin| coin.spenders.push(payment));
        }
    }

    /// The coins that a node can spend by its own chain and mempool, with its unconfirmed change.
    pub(super) fn spendable(
        &self,
        network: &Network,
        node: usize,
        maturity: u32,
    ) -> impl Iterator<Item = &Utxo> {
        let tree = &network.blocks.tree;
        let tip = network.nodes[node].tip;
        let payments = &network.payments.all;
        let is_available = move |coin: &&OwnedCoin| match coin.origin {
            Origin::Reward(block) => {
                tree.contains(tip.block, block) && tip.height - tree.height(block) + 1 >= maturity
            }
            Origin::Payment(number) => match payments[number].holding(node) {
                Holding::Mempool => payments[number].terms.from == node,
                Holding::Chain => true,
                Holding::Nowhere => false,
            },
        };
        let is_unspent = move |coin: &&OwnedCoin| {
            coin.spenders.iter().all(|number| payments[*number].holding(node) == Holding::Nowhere)
        };
        let coins = self.coins.get(&node).into_iter().flat_map(BTreeMap::values);
        coins.filter(is_unspent).filter(is_available).map(|coin| &coin.utxo)
    }
}
