//! Counts the blocks and payments of each address in a node's chain and mempool.
//!
//! A *gift* is the payment with which the teacher gives a student the first coins.

use std::collections::{HashMap, HashSet};

use quarry_core::primitives::{Amount, BlockHash, COIN, PubkeyHash, Transaction, Txid, hash160};
use quarry_sim::error::LabError;

use crate::nodes::ChainReader;

/// The coins that each student gets on the class network.
pub(super) fn first_coins() -> Amount {
    Amount::from_units(10 * COIN).expect("ten coins are below the supply")
}

/// The size of the public key at the end of an input's script. A lab's wallets use compressed keys.
const KEY_BYTES: usize = 33;

/// The parts of a transaction that the counts need. The lab pays the recipient with the first output.
#[derive(Clone, Copy)]
struct Transfer {
    txid: Txid,
    /// `None` for a block reward.
    from: Option<PubkeyHash>,
    to: PubkeyHash,
    has_gift_amount: bool,
}

impl Transfer {
    /// Returns `None` unless the transaction has an input, and its first output is P2PKH.
    fn of(tx: &Transaction) -> Option<Self> {
        let script = tx.inputs.first()?.script_sig.as_bytes();
        let output = tx.outputs.first()?;
        let key = &script[script.len().saturating_sub(KEY_BYTES)..];
        Some(Self {
            txid: tx.txid(),
            from: (!tx.is_coinbase()).then(|| hash160(key)),
            to: output.script_pubkey.as_p2pkh()?,
            has_gift_amount: output.value.0 == first_coins().units(),
        })
    }
}

/// The numbers of blocks that one address has mined, and of payments that it has sent and received.
#[derive(Clone, Default)]
pub(super) struct Account {
    pub(super) blocks: u64,
    pub(super) sent: u64,
    pub(super) received: u64,
    /// The received payments that have the amount of a gift, with their senders.
    pub(super) possible_gifts: Vec<(Txid, PubkeyHash)>,
}

/// Whether a transfer is added to the counts or, after a reorg, taken back.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Direction {
    Apply,
    Undo,
}

/// The account of each address that has mined, paid or been paid.
#[derive(Clone, Default)]
pub(super) struct Accounts {
    by_address: HashMap<PubkeyHash, Account>,
}

impl Accounts {
    /// Removes and returns the account of an address. An unused address has an empty one.
    pub(super) fn take(&mut self, address: PubkeyHash) -> Account {
        self.by_address.remove(&address).unwrap_or_default()
    }

    fn update(&mut self, transfer: Transfer, direction: Direction) {
        let adjust = |count: &mut u64| match direction {
            Direction::Apply => *count = count.saturating_add(1),
            Direction::Undo => *count = count.saturating_sub(1),
        };
        let recipient = self.by_address.entry(transfer.to).or_default();
        let Some(from) = transfer.from else {
            adjust(&mut recipient.blocks);
            return;
        };
        if from != transfer.to {
            adjust(&mut recipient.received);
        }
        if transfer.has_gift_amount {
            recipient.possible_gifts.retain(|(txid, _)| *txid != transfer.txid);
            if direction == Direction::Apply {
                recipient.possible_gifts.push((transfer.txid, from));
            }
        }
        adjust(&mut self.by_address.entry(from).or_default().sent);
    }
}

struct CountedBlock {
    hash: BlockHash,
    transfers: Vec<Transfer>,
}

/// A copy of a node's chain and mempool, reduced to their transfers.
#[derive(Default)]
pub(super) struct ChainCounts {
    /// The blocks by their height.
    chain: Vec<CountedBlock>,
    confirmed: Accounts,
    /// The mempool's transactions. One that is no transfer is kept as `None`, so that it is not
    /// fetched again.
    mempool: HashMap<Txid, Option<Transfer>>,
}

impl ChainCounts {
    /// Returns the last block that has been counted.
    pub(super) fn tip(&self) -> Option<BlockHash> {
        self.chain.last().map(|block| block.hash)
    }

    /// Follows a node's chain and mempool. Returns the accounts, unless the node's tip has changed
    /// meanwhile.
    pub(super) fn follow(&mut self, node: &ChainReader) -> Result<Option<Accounts>, LabError> {
        let (tip, height) = node.tip()?;
        self.follow_chain(node, tip, height)?;

        let mut txids = node.mempool()?;
        let (current_tip, _) = node.tip()?;
        if current_tip != tip {
            return Ok(None);
        }
        // A node removes a new block's transactions from its mempool a moment later. Do not count
        // them twice.
        for transfer in &self.chain[height as usize].transfers {
            txids.remove(&transfer.txid);
        }
        self.follow_mempool(node, txids)?;

        let mut accounts = self.confirmed.clone();
        for transfer in self.mempool.values().flatten() {
            accounts.update(*transfer, Direction::Apply);
        }
        Ok(Some(accounts))
    }

    /// Fetches the blocks from `tip` back to the fork point, and replaces the counted blocks above it.
    fn follow_chain(
        &mut self,
        node: &ChainReader,
        tip: BlockHash,
        height: u32,
    ) -> Result<(), LabError> {
        let mut hash = tip;
        let mut common_len = height as usize + 1;
        let mut connected = Vec::new();
        while common_len > 0
            && self.chain.get(common_len - 1).is_none_or(|block| block.hash != hash)
        {
            let block = node.block(hash)?;
            let transfers = block.transactions.iter().filter_map(Transfer::of).collect();
            connected.push(CountedBlock { hash, transfers });
            hash = block.header.prev_block;
            common_len -= 1;
        }

        for transfer in self.chain.drain(common_len..).flat_map(|block| block.transfers) {
            self.confirmed.update(transfer, Direction::Undo);
        }
        for block in connected.into_iter().rev() {
            for transfer in &block.transfers {
                self.confirmed.update(*transfer, Direction::Apply);
            }
            self.chain.push(block);
        }
        Ok(())
    }

    /// Makes the mempool hold exactly `txids`, and fetches only the new transactions.
    fn follow_mempool(
        &mut self,
        node: &ChainReader,
        mut txids: HashSet<Txid>,
    ) -> Result<(), LabError> {
        self.mempool.retain(|txid, _| txids.remove(txid));
        for txid in txids {
            let tx = node.transaction(txid)?.decode()?;
            self.mempool.insert(txid, Transfer::of(&tx));
        }
        Ok(())
    }
}
