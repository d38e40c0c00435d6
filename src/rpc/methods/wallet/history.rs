//! Wallet transaction history.
//!
//! As in Bitcoin Core, the history has one *entry* for each output that the wallet sent or
//! received, so a transaction can have several.

use std::cell::RefCell;
use std::collections::{HashMap, HashSet};
use std::iter;

use itertools::Itertools;
use quarry_core::primitives::{Amount, BlockHash, ChainId, Encode, PubkeyHash, Transaction};
use quarry_core::util::input::trim;
use quarry_mempool::MempoolStopped;
use quarry_wallet::service::{OpenWallet, abandon, wallet_transaction};
use quarry_wallet::spend::tx_builder::SEQUENCE_REPLACEABLE;
use quarry_wallet::{Payee, Source, TxStatus, WalletTx};

use super::addresses::ANY_LABEL;
use super::options::INCLUDE_WATCHONLY;
use crate::error::{RpcError, code, db_read};
use crate::json::core_types;
use crate::json::lazy_list::LazyList;
use crate::results::{
    BlockId, DecodedTransaction, DecodedWalletOutput, GetTransaction, HistoryEntry, ListSinceBlock,
    Replaceability, SignedAmount, TransferCategory, TransferEntry, WalletTransaction,
};
use crate::schema::method::{
    Call, DefaultValue, JsonText, Kind, Method, RpcResult, optional, required,
};

pub(crate) const LISTTRANSACTIONS: Method<Vec<HistoryEntry>> = Method {
    name: "listtransactions",
    params: &[
        optional(
            "label",
            Kind::Text,
            "Only list incoming transactions with this label, or \"*\" for all",
        )
        .with_default(DefaultValue::Text(ANY_LABEL))
        .with_alias("dummy"),
        optional("count", Kind::Integer, "The number of entries to return")
            .with_default(DefaultValue::Integer(10)),
        optional("skip", Kind::Integer, "The number of most recent entries to skip")
            .with_default(DefaultValue::Integer(0)),
        INCLUDE_WATCHONLY,
    ],
    description: "Returns the most recent wallet history, oldest first, with one entry per output \
        sent or received.",
    run: listtransactions,
};

pub(crate) const LISTSINCEBLOCK: Method<JsonText<ListSinceBlock>> = Method {
    name: "listsinceblock",
    params: &[
        optional(
            "blockhash",
            Kind::Text,
            "List transactions after this block, which may be stale (default: list all)",
        ),
        optional(
            "target_confirmations",
            Kind::Integer,
            "Return as `lastblock` the block with this many confirmations",
        )
        .with_default(DefaultValue::Integer(1)),
        INCLUDE_WATCHONLY,
        optional(
            "include_removed",
            Kind::Boolean,
            "Include transactions from blocks disconnected by a reorg in `removed`",
        )
        .with_default(DefaultValue::Boolean(true)),
        optional("include_change", Kind::Boolean, "Include change outputs")
            .with_default(DefaultValue::Boolean(false)),
        optional("label", Kind::Text, "Only list incoming transactions with this label"),
    ],
    description: "Returns the wallet's transactions since a block.",
    run: listsinceblock,
};

pub(crate) const GETTRANSACTION: Method<GetTransaction> = Method {
    name: "gettransaction",
    params: &[
        required("txid", Kind::Text, "The transaction id"),
        INCLUDE_WATCHONLY,
        optional("verbose", Kind::Boolean, "Include the decoded transaction in `decoded`")
            .with_default(DefaultValue::Boolean(false)),
    ],
    description: "Returns details of a wallet transaction.",
    run: gettransaction,
};

pub(crate) const ABANDONTRANSACTION: Method<()> = Method {
    name: "abandontransaction",
    params: &[required("txid", Kind::Text, "The transaction id")],
    description: "Marks a wallet transaction that is neither confirmed nor in the mempool as \
        abandoned, along with its descendants and the transactions it replaced, so that their \
        inputs can be respent. Repeating the call has no effect. Anyone who has the transaction \
        can still broadcast it.",
    run: abandontransaction,
};

/// Builds history entries, adding the wallet's labels and comments.
struct HistoryView<'a, 'w> {
    call: &'a Call<'a>,
    open: &'a OpenWallet<'w>,
    chain: ChainId,
    /// Whether change outputs have entries.
    include_change: bool,
    /// Whether to list receive entries even for a transaction that conflicts with a confirmed one.
    include_conflicted: bool,
    /// If set, only receive entries with this label are listed.
    label: Option<&'a str>,
    /// Caches the text of each wallet descriptor that an entry has needed.
    descriptors: RefCell<HashMap<Source, Option<String>>>,
}

impl<'a, 'w> HistoryView<'a, 'w> {
    fn new(call: &'a Call<'a>, open: &'a OpenWallet<'w>) -> Self {
        Self {
            call,
            open,
            chain: call.context.spec().chain_id(),
            include_change: false,
            include_conflicted: false,
            label: None,
            descriptors: RefCell::default(),
        }
    }

    /// Restricts the view to `label`, unless that is omitted or the wildcard.
    fn with_label(self, label: Option<&'a str>) -> Self {
        Self { label: label.map(trim).filter(|label| *label != ANY_LABEL), ..self }
    }

    /// Whether an output is change: part of an outgoing transaction, to an address that is not in
    /// the address book.
    fn is_change(&self, tx: &WalletTx, payee: &Payee) -> bool {
        tx.is_outgoing() && self.open.label(&payee.hash).is_none()
    }

    /// The outputs that a transaction sends and receives, sends first as in Bitcoin Core.
    fn transfers(&self, tx: &WalletTx) -> Vec<TransferEntry> {
        let credits: Vec<&Payee> = tx
            .credits
            .iter()
            .filter(|credit| self.include_change || !self.is_change(tx, credit))
            .collect();

        let mut entries = Vec::new();
        if tx.is_outgoing() && self.label.is_none() {
            let mut sent: Vec<&Payee> = tx.payees.iter().chain(credits.iter().copied()).collect();
            sent.sort_by_key(|payee| payee.vout);
            entries.extend(sent.into_iter().map(|payee| self.send_entry(tx, payee)));
        }
        // A conflicted transaction has no receive entries (Bitcoin Core, `ListTransactions`).
        if self.include_conflicted || self.open.tx_store.confirmations(tx.status) >= 0 {
            let received = credits.into_iter().filter(|payee| self.matches_label(payee));
            entries.extend(received.map(|payee| self.receive_entry(tx, payee)));
        }
        entries
    }

    fn matches_label(&self, payee: &Payee) -> bool {
        self.label.is_none_or(|wanted| self.open.label(&payee.hash).map(trim) == Some(wanted))
    }

    fn send_entry(&self, tx: &WalletTx, payee: &Payee) -> TransferEntry {
        let entry = self.transfer(tx, payee, TransferCategory::Send, negated(payee.value));
        TransferEntry { fee: tx.fee.map(negated), ..entry }
    }

    fn receive_entry(&self, tx: &WalletTx, payee: &Payee) -> TransferEntry {
        let amount = SignedAmount::from_satoshis(i128::from(payee.value.units()));
        let entry = self.transfer(tx, payee, self.receive_category(tx), amount);
        let parents = self.parent_descriptor(&payee.hash).into_iter().collect();
        TransferEntry { parent_descs: Some(parents), ..entry }
    }

    fn receive_category(&self, tx: &WalletTx) -> TransferCategory {
        if !tx.is_coinbase {
            return TransferCategory::Receive;
        }
        match tx.status {
            TxStatus::Block { height, .. } if self.open.tx_store.is_immature(height) => {
                TransferCategory::Immature
            }
            TxStatus::Block { .. } => TransferCategory::Generate,
            _ => TransferCategory::Orphan,
        }
    }

    /// An entry with only the fields that sends and receives have in common.
    fn transfer(
        &self,
        tx: &WalletTx,
        payee: &Payee,
        category: TransferCategory,
        amount: SignedAmount,
    ) -> TransferEntry {
        TransferEntry {
            address: self.call.context.address(payee.hash),
            category,
            amount,
            label: self.open.label(&payee.hash).map(str::to_owned),
            vout: payee.vout,
            fee: None,
            parent_descs: None,
            abandoned: tx.status == TxStatus::Abandoned,
        }
    }

    /// All history entries of a transaction.
    fn entries(&self, tx: &WalletTx) -> Result<Vec<HistoryEntry>, MempoolStopped> {
        self.entries_of(tx, self.transfers(tx))
    }

    /// The history entries for some of a transaction's transfers.
    fn entries_of(
        &self,
        tx: &WalletTx,
        transfers: Vec<TransferEntry>,
    ) -> Result<Vec<HistoryEntry>, MempoolStopped> {
        // Describing a transaction may query the mempool, which is wasted if nothing is listed.
        if transfers.is_empty() {
            return Ok(Vec::new());
        }
        let copies = iter::repeat_n(self.describe(tx)?, transfers.len());
        let entries = iter::zip(transfers, copies)
            .map(|(transfer, transaction)| HistoryEntry { transfer, transaction });
        Ok(entries.collect())
    }

    /// The text of the wallet descriptor that derives an address.
    fn parent_descriptor(&self, hash: &PubkeyHash) -> Option<String> {
        let wallet = &self.open.wallet;
        let (source, _) = wallet.source_of(hash)?;
        let text = || Some(wallet.descriptor(source)?.to_text(self.call.context.spec()));
        let mut cache = self.descriptors.borrow_mut();
        cache.entry(source).or_insert_with(text).clone()
    }

    /// The fields that describe the transaction as a whole, and are therefore the same in all of
    /// its entries.
    fn describe(&self, tx: &WalletTx) -> Result<WalletTransaction, MempoolStopped> {
        let tx_store = &self.open.tx_store;
        let sent = self.open.wallet.outgoing_payment(&self.chain, &tx.txid);
        let mut described = WalletTransaction {
            confirmations: tx_store.confirmations(tx.status),
            generated: tx.is_coinbase.then_some(true),
            blockhash: None,
            blockheight: None,
            blockindex: None,
            blocktime: None,
            trusted: None,
            txid: tx.txid,
            wtxid: tx.txid,
            alternate_wtxids: Vec::new(),
            mempoolconflicts: tx_store.mempool_conflicts(&tx.txid),
            walletconflicts: tx_store.wallet_conflicts(tx),
            replaced_by_txid: sent.and_then(|sent| sent.replaced_by),
            replaces_txid: sent.and_then(|sent| sent.replaces),
            comment: sent.map(|sent| sent.comment.clone()).filter(|text| !text.is_empty()),
            to: sent.map(|sent| sent.to.clone()).filter(|text| !text.is_empty()),
            time: tx.seen,
            timereceived: tx.seen,
            bip125_replaceable: self.replaceability(tx)?,
        };
        match tx.status {
            TxStatus::Block { hash, height, index, time } => {
                described.blockhash = Some(hash);
                described.blockheight = Some(height);
                described.blockindex = Some(index);
                described.blocktime = Some(time);
            }
            TxStatus::Mempool
            | TxStatus::Sent
            | TxStatus::Abandoned
            | TxStatus::Conflicted { .. } => described.trusted = Some(tx_store.trusts(tx)),
        }
        Ok(described)
    }

    /// Whether an unconfirmed transaction signals BIP125, itself or through a mempool ancestor.
    fn replaceability(&self, tx: &WalletTx) -> Result<Replaceability, MempoolStopped> {
        let Some(unconfirmed) = self.open.tx_store.unconfirmed_tx(&tx.txid) else {
            return Ok(Replaceability::No);
        };
        if signals_replacement(&unconfirmed) {
            return Ok(Replaceability::Yes);
        }
        if tx.status != TxStatus::Mempool {
            return Ok(Replaceability::Unknown);
        }
        let mempool = &self.call.context.mempool;
        let is_inherited = mempool
            .ancestors_blocking(tx.txid)?
            .unwrap_or_default()
            .iter()
            .filter_map(|entry| mempool.get_cached(&entry.txid))
            .any(|ancestor| signals_replacement(&ancestor));
        Ok(if is_inherited { Replaceability::Yes } else { Replaceability::No })
    }
}

fn negated(amount: Amount) -> SignedAmount {
    SignedAmount::from_satoshis(-i128::from(amount.units()))
}

/// Whether one of the transaction's own inputs signals BIP125 replaceability.
fn signals_replacement(tx: &Transaction) -> bool {
    tx.inputs.iter().any(|input| input.sequence <= SEQUENCE_REPLACEABLE)
}

fn listtransactions(call: &Call<'_>) -> RpcResult<Vec<HistoryEntry>> {
    let count: i64 = call.args.integer_or_default("count")?;
    let skip: i64 = call.args.integer_or_default("skip")?;
    let label = call.args.text_or_default("label")?;
    if label.is_empty() {
        return Err(RpcError::invalid_parameter(
            "Label argument must be a valid label name or \"*\".",
        ));
    }
    let count =
        usize::try_from(count).map_err(|_| RpcError::invalid_parameter("Negative count"))?;
    let mut skip =
        usize::try_from(skip).map_err(|_| RpcError::invalid_parameter("Negative from"))?;

    call.wallet()?.with_synced(|open| {
        let view = HistoryView::new(call, open).with_label(Some(label));
        let mut newest_entries = Vec::new();
        for tx in open.tx_store.newest_first() {
            if newest_entries.len() == count {
                break;
            }
            let transfers = view.transfers(&tx);
            let skipped = skip.min(transfers.len());
            skip -= skipped;
            let missing = count - newest_entries.len();
            let wanted = transfers.into_iter().rev().skip(skipped).take(missing).collect();
            newest_entries.extend(view.entries_of(&tx, wanted)?);
        }
        newest_entries.reverse();
        Ok(newest_entries)
    })
}

/// Whether the transaction conflicts with a block at or below `height`.
fn conflicts_at_or_below(tx: &WalletTx, height: u32) -> bool {
    tx.status.conflicting_block().is_some_and(|(_, conflict_height)| conflict_height <= height)
}

/// Lists the entries above the point at which `blockhash` meets the wallet's chain. If that block
/// is stale, `removed` lists the entries of the blocks that were disconnected.
fn listsinceblock(call: &Call<'_>) -> RpcResult<JsonText<ListSinceBlock>> {
    let target: i64 = call.args.integer_or_default("target_confirmations")?;
    let Ok(target @ 1..) = u32::try_from(target) else {
        return Err(RpcError::invalid_parameter("Invalid parameter"));
    };
    let include_removed = call.args.boolean_or_default("include_removed")?;
    let since = match call.args.text("blockhash") {
        None | Some("") => None,
        Some(_) => call.args.block_hash("blockhash")?,
    };

    call.wallet()?.with_synced(|open| {
        let mut view = HistoryView::new(call, open).with_label(call.args.text("label"));
        view.include_change = call.args.boolean_or_default("include_change")?;

        // A removed transaction is listed even if the active chain conflicts with it.
        view.include_conflicted = true;
        let mut removed = Vec::new();
        let mut fork_height = None;
        if let Some(since) = since {
            fork_height = Some(walk_back_to_fork(call, open, since, |stale_block| {
                if include_removed {
                    removed.extend(entries_in_block(&view, stale_block)?);
                }
                Ok(())
            })?);
        }
        view.include_conflicted = false;

        let first_height = fork_height.map_or(0, |height| height.saturating_add(1));
        // Conflicts at or below the fork point were reported by an earlier call.
        let entries = open
            .tx_store
            .history_since(first_height)
            .filter(|tx| fork_height.is_none_or(|height| !conflicts_at_or_below(tx, height)))
            .map(|tx| view.entries(&tx));

        // Use the store's tip rather than the chain's, so that newer blocks are reported next time.
        let (tip, tip_height) = open.tx_store.tip();
        // The tip has one confirmation, so this is the height that has `target` of them.
        let last_height = tip_height.saturating_add(1).saturating_sub(target);
        let lastblock = call.context.reader().ancestor(&tip, last_height).unwrap_or(tip);
        let removed = include_removed.then_some(removed);
        // A miner's whole history has a million entries, so only their text is kept.
        entries.process_results(|entries| {
            let transactions = LazyList::new(entries.flatten());
            JsonText::of_view(&ListSinceBlock { transactions, removed, lastblock }, 0)
        })?
    })
}

/// Walks back from the block `start` to the wallet's chain, and returns the height at which they
/// meet. Calls `visit_stale` with each block on the way that is not in the wallet's chain.
fn walk_back_to_fork(
    call: &Call<'_>,
    open: &OpenWallet<'_>,
    start: BlockHash,
    mut visit_stale: impl FnMut(&BlockHash) -> Result<(), RpcError>,
) -> Result<u32, RpcError> {
    let reader = call.context.reader();
    let (wallet_tip, _) = open.tx_store.tip();
    let mut hash = start;
    loop {
        let info =
            reader.header_info(&hash).ok_or_else(|| RpcError::not_found("Block not found"))?;
        if reader.ancestor(&wallet_tip, info.height) == Some(hash) {
            return Ok(info.height);
        }
        visit_stale(&hash)?;
        hash = info.header.prev_block;
    }
}

/// The history entries of the wallet's transactions in a block.
fn entries_in_block(
    view: &HistoryView<'_, '_>,
    hash: &BlockHash,
) -> Result<Vec<HistoryEntry>, RpcError> {
    let block = db_read(view.call.context.reader().block(hash))?
        .ok_or_else(|| RpcError::new(code::INTERNAL_ERROR, "Can't read block from disk"))?;
    let entries = block
        .transactions
        .iter()
        .filter_map(|tx| view.open.tx_store.transaction(&tx.txid()))
        .map(|tx| view.entries(&tx))
        .flatten_ok()
        .try_collect()?;
    Ok(entries)
}

fn gettransaction(call: &Call<'_>) -> RpcResult<GetTransaction> {
    let txid = call.args.required_txid("txid")?;
    let verbose = call.args.boolean_or_default("verbose")?;
    call.wallet()?.with_synced(|open| {
        let tx = open
            .tx_store
            .transaction(&txid)
            .ok_or_else(|| RpcError::not_found("Invalid or non-wallet transaction id"))?;
        let view = HistoryView::new(call, open);

        let fee = tx.fee.map_or(0, |fee| i128::from(fee.units()));
        let is_immature_coinbase = match tx.status {
            TxStatus::Block { height, .. } => tx.is_coinbase && open.tx_store.is_immature(height),
            _ => tx.is_coinbase,
        };
        // An immature or orphaned coinbase does not count towards `amount`, but is in `details`.
        // The fee is reported separately, so it is added back to the balance change.
        let net_amount = if is_immature_coinbase { 0 } else { tx.balance_change() + fee };
        let transaction = view.describe(&tx)?;

        let raw_tx = wallet_transaction(&call.wallet_context(), open, &txid)?;
        let to_decode = raw_tx.as_ref().filter(|_| verbose);
        let (hash, height) = open.tx_store.tip();
        Ok(GetTransaction {
            amount: SignedAmount::from_satoshis(net_amount),
            fee: tx.fee.map(negated),
            transaction,
            details: view.transfers(&tx),
            hex: raw_tx.as_ref().map(|raw_tx| hex::encode(raw_tx.to_bytes())),
            decoded: to_decode.map(|raw_tx| decode_with_change(call, open, &tx, raw_tx)),
            lastprocessedblock: BlockId { hash, height },
        })
    })
}

/// Decodes a wallet transaction, and marks its outputs to change addresses.
fn decode_with_change(
    call: &Call<'_>,
    open: &OpenWallet<'_>,
    tx: &WalletTx,
    raw_tx: &Transaction,
) -> DecodedTransaction<DecodedWalletOutput> {
    let change: HashSet<usize> = tx
        .credits
        .iter()
        .filter(|credit| open.is_change(&credit.hash))
        .map(|credit| credit.vout as usize)
        .collect();
    let decoded = core_types::decoded(raw_tx, call.context.spec().address_version);
    decoded.map_outputs(|output| {
        let ischange = change.contains(&output.n).then_some(true);
        DecodedWalletOutput { output, ischange }
    })
}

fn abandontransaction(call: &Call<'_>) -> RpcResult<()> {
    let txid = call.args.required_txid("txid")?;
    call.wallet()?.with_synced(|open| {
        abandon(&call.wallet_context(), open, &txid)?;
        Ok(())
    })
}
