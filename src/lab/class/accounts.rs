//! Counts the blocks and payments of each address in a node's chain and mempool.

use std::collections::HashMap;

use quarry_core::primitives::{Amount, BlockHash, COIN, PubkeyHash, Transaction, Txid, hash160};
use quarry_sim::error::LabError;

use crate::nodes::ChainReader;

/// The coins that each student gets on the class network.
pub(super) fn first_coins() -> Amount {
    Amount::from_units(10 * COIN).expect("ten coins are below the supply")
}

/// The wallets of a lab use compressed keys.
const KEY_BYTES: usize = 33;

/// What counts about a transaction. The lab pays the recipient with the first output.
#[derive(Clone, Copy)]
pub(super) struct Transfer {
    txid: Txid,
    /// `None` for a block reward.
    from: Option<PubkeyHash>,
    to: PubkeyHash,
    has_gift_amount: bool,
}

impl Transfer {
    fn of(tx: &Transaction) -> Option<Self> {
        let (script, output) = (tx.inputs.first()?.script_sig.as_bytes(), tx.outputs.first()?);
        let key = &script[script.len().saturating_sub(KEY_BYTES)..];
        Some(Self {
            txid: tx.txid(),
            from: (!tx.is_coinbase()).then(|| hash160(key)),
            to: output.script_pubkey.as_p2pkh()?,
            has_gift_amount: output.value.0 == first_coins().units(),
        })
    }
}

#[derive(Clone, Default)]
pub(super) struct Account {
    pub(super) blocks: u64,
    pub(super) sent: u64,
    pub(super) received: u64,
    /// The payments to it that have the amount of a gift, with their senders.
    pub(super) possible_gifts: Vec<(Txid, PubkeyHash)>,
}

#[derive(Clone, Default)]
pub(super) struct Accounts(pub(super) HashMap<PubkeyHash, Account>);

impl Accounts {
    /// Adds a transfer or, with a `change` of −1, takes it back.
    fn apply(&mut self, transfer: Transfer, change: i64) {
        let add = |count: &mut u64| *count = count.saturating_add_signed(change);
        let recipient = self.0.entry(transfer.to).or_default();
        let Some(from) = transfer.from else {
            return add(&mut recipient.blocks);
        };
        if from != transfer.to {
            add(&mut recipient.received);
        }
        if transfer.has_gift_amount {
            recipient.possible_gifts.retain(|(txid, _)| *txid != transfer.txid);
            recipient.possible_gifts.extend((change > 0).then_some((transfer.txid, from)));
        }
        add(&mut self.0.entry(from).or_default().sent);
    }
}

#[derive(Default)]
pub(super) struct ChainCounts {
    /// The blocks by their height.
    pub(super) chain: Vec<(BlockHash, Vec<Transfer>)>,
    confirmed: Accounts,
    mempool: HashMap<Txid, Option<Transfer>>,
}

impl ChainCounts {
    /// Follows a node's chain and mempool, and returns the accounts unless its tip has changed meanwhile.
    pub(super) fn follow(&mut self, node: &ChainReader) -> Result<Option<Accounts>, LabError> {
        let (tip, height) = node.tip()?;
        let (mut next, mut kept, mut connected) = (tip, height as usize + 1, Vec::new());
        while kept > 0 && self.chain.get(kept - 1).is_none_or(|(hash, _)| *hash != next) {
            let block = node.block(next)?;
            let transfers: Vec<_> = block.transactions.iter().filter_map(Transfer::of).collect();
            connected.push((next, transfers));
            (next, kept) = (block.header.prev_block, kept - 1);
        }
        for transfer in self.chain.drain(kept..).flat_map(|(_, transfers)| transfers) {
            self.confirmed.apply(transfer, -1);
        }
        self.chain.extend(connected.into_iter().rev());
        for transfer in self.chain[kept..].iter().flat_map(|(_, transfers)| transfers) {
            self.confirmed.apply(*transfer, 1);
        }
        let mut txids = node.mempool()?;
        if node.tip()?.0 != tip {
            return Ok(None);
        }
        // The mempool follows a new block a moment later.
        for transfer in &self.chain[height as usize].1 {
            txids.remove(&transfer.txid);
        }
        self.mempool.retain(|txid, _| txids.remove(txid));
        for txid in txids {
            self.mempool.insert(txid, Transfer::of(&node.transaction(txid)?.decode()?));
        }
        let mut accounts = self.confirmed.clone();
        self.mempool.values().flatten().for_each(|transfer| accounts.apply(*transfer, 1));
        Ok(Some(accounts))
    }
}
