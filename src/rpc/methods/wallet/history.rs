//! Wallet transaction history.
//!
//! As in Bitcoin Core, the history has one *entry* for each output that the wallet sent or
//! received, so a transaction can have several. Long lists are serialized entry by entry.

use std::cell::RefCell;
use std::collections::HashMap;

use itertools::Itertools;
use quarry_core::primitives::{Amount, BlockHash, ChainId, Encode, PubkeyHash, Transaction};
use quarry_core::util::input::trim;
use quarry_mempool::MempoolStopped;
use quarry_wallet::service::{OpenWallet, abandon, wallet_transaction};
use quarry_wallet::spend::tx_builder::SEQUENCE_REPLACEABLE;
use quarry_wallet::{Payee, Source, TxStatus, WalletTx};
use serde_json::{Map, Value, json};

use super::addresses::ANY_LABEL;
use super::options::INCLUDE_WATCHONLY;
use crate::error::{RpcError, code, db_read};
use crate::json::amount::{amount, signed_amount};
use crate::json::core_types;
use crate::schema::method::{
    Call, Kind, Method, RpcResult, join_with_commas, optional, required, wrap_in_place,
};

pub(crate) const LISTTRANSACTIONS: Method = Method {
    name: "listtransactions",
    params: &[
        optional(
            "label",
            Kind::Text,
            "Only list incoming transactions with this label, or \"*\" for all (default)",
        )
        .with_alias("dummy"),
        optional("count", Kind::Integer, "The number of entries to return (default: 10)"),
        optional("skip", Kind::Integer, "The number of most recent entries to skip (default: 0)"),
        INCLUDE_WATCHONLY,
    ],
    description: "Returns the most recent wallet history, oldest first, with one entry per output \
        sent or received.",
    result: "[{\"address\": \"str\", \"category\": \"str\", \"amount\": n, \"label\"?: \"str\", \
        \"vout\": n, \"fee\"?: n, \"confirmations\": n, \"txid\": \"hex\", ...}, ...] (array)",
    run: listtransactions,
};

pub(crate) const LISTSINCEBLOCK: Method = Method {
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
            "Return as `lastblock` the block with this many confirmations (default: 1)",
        ),
        INCLUDE_WATCHONLY,
        optional(
            "include_removed",
            Kind::Boolean,
            "Include transactions from blocks disconnected by a reorg in `removed` (default: true)",
        ),
        optional("include_change", Kind::Boolean, "Include change outputs (default: false)"),
        optional("label", Kind::Text, "Only list incoming transactions with this label"),
    ],
    description: "Returns the wallet's transactions since a block. Pass `lastblock` to the next \
        call to poll without gaps.",
    result: "{\"transactions\": [...], \"removed\"?: [...], \"lastblock\": \"hex\"} (object)",
    run: listsinceblock,
};

pub(crate) const GETTRANSACTION: Method = Method {
    name: "gettransaction",
    params: &[
        required("txid", Kind::Text, "The transaction id"),
        INCLUDE_WATCHONLY,
        optional(
            "verbose",
            Kind::Boolean,
            "Include the decoded transaction in `decoded`, where change outputs have `ischange` \
             (default: false)",
        ),
    ],
    description: "Returns details of a wallet transaction.",
    result: "{\"amount\": n, \"fee\"?: n, \"confirmations\": n, \"txid\": \"hex\", \
        \"details\": [...], \"hex\"?: \"hex\", ...} (object)",
    run: gettransaction,
};

pub(crate) const ABANDONTRANSACTION: Method = Method {
    name: "abandontransaction",
    params: &[required("txid", Kind::Text, "The transaction id")],
    description: "Marks a wallet transaction that is neither confirmed nor in the mempool as \
        abandoned, along with its descendants and the transactions it replaced, so that their \
        inputs can be respent. Repeating the call has no effect. Anyone who has the transaction \
        can still broadcast it.",
    result: "null",
    run: abandontransaction,
};

/// Formats history entries, adding the wallet's labels and comments.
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

    /// The history entries of a transaction, sends before receives as in Bitcoin Core. They lack
    /// the fields that [`Self::put_common`] adds.
    fn entries(&self, tx: &WalletTx) -> Vec<Map<String, Value>> {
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

        let is_abandoned = tx.status == TxStatus::Abandoned;
        for entry in &mut entries {
            entry.insert("abandoned".into(), json!(is_abandoned));
        }
        entries
    }

    fn matches_label(&self, payee: &Payee) -> bool {
        self.label.is_none_or(|wanted| self.open.label(&payee.hash).map(trim) == Some(wanted))
    }

    fn send_entry(&self, tx: &WalletTx, payee: &Payee) -> Map<String, Value> {
        let negated = |value: Amount| signed_amount(-i128::from(value.units()));
        let mut entry = self.entry(payee, "send", negated(payee.value));
        if let Some(fee) = tx.fee {
            entry.insert("fee".into(), negated(fee));
        }
        entry
    }

    fn receive_entry(&self, tx: &WalletTx, payee: &Payee) -> Map<String, Value> {
        let mut entry = self.entry(payee, self.receive_category(tx), amount(payee.value));
        let parent = self.parent_descriptor(&payee.hash);
        entry.insert("parent_descs".into(), json!(parent.as_slice()));
        entry
    }

    fn receive_category(&self, tx: &WalletTx) -> &'static str {
        if !tx.is_coinbase {
            return "receive";
        }
        match tx.status {
            TxStatus::Block { height, .. } if self.open.tx_store.is_immature(height) => "immature",
            TxStatus::Block { .. } => "generate",
            _ => "orphan",
        }
    }

    /// The fields that send and receive entries have in common.
    fn entry(&self, payee: &Payee, category: &str, amount: Value) -> Map<String, Value> {
        let mut entry = Map::new();
        let mut put = |name: &str, value: Value| entry.insert(name.to_owned(), value);
        put("address", json!(self.call.context.address(payee.hash)));
        put("category", json!(category));
        put("amount", amount);
        if let Some(label) = self.open.label(&payee.hash) {
            put("label", json!(label));
        }
        put("vout", json!(payee.vout));
        entry
    }

    /// Completes an entry and serializes it. Text takes a fraction of the memory of a [`Value`].
    fn render(&self, entry: &Map<String, Value>, tx: &WalletTx) -> Result<String, MempoolStopped> {
        const INFALLIBLE: &str = "JSON values serialize to UTF-8";
        let mut text = serde_json::to_vec(entry).expect(INFALLIBLE);
        // Reopen the object by removing its closing brace.
        text.pop();
        // Inserting these fields into the map would cost more than serializing them.
        self.put_common(tx, |name, value| {
            for part in [",\"", name, "\":"] {
                text.extend_from_slice(part.as_bytes());
            }
            serde_json::to_writer(&mut text, &value).expect(INFALLIBLE);
        })?;
        text.push(b'}');
        Ok(String::from_utf8(text).expect(INFALLIBLE))
    }

    fn rendered_entries(&self, tx: &WalletTx) -> Result<Vec<String>, MempoolStopped> {
        self.entries(tx).into_iter().map(|entry| self.render(&entry, tx)).collect()
    }

    /// The text of the wallet descriptor that derives an address.
    fn parent_descriptor(&self, hash: &PubkeyHash) -> Option<String> {
        let wallet = &self.open.wallet;
        let (source, _) = wallet.source_of(hash)?;
        let text = || Some(wallet.descriptor(source)?.to_text(self.call.context.spec()));
        let mut cache = self.descriptors.borrow_mut();
        cache.entry(source).or_insert_with(text).clone()
    }

    /// Calls `put` with the name and value of each field that describes the transaction as a whole,
    /// and is therefore the same in all of its entries.
    fn put_common(
        &self,
        tx: &WalletTx,
        mut put: impl FnMut(&str, Value),
    ) -> Result<(), MempoolStopped> {
        put("confirmations", json!(self.open.tx_store.confirmations(tx.status)));
        if tx.is_coinbase {
            put("generated", json!(true));
        }
        match tx.status {
            TxStatus::Block { hash, height, index, time } => {
                put("blockhash", json!(hash));
                put("blockheight", json!(height));
                put("blockindex", json!(index));
                put("blocktime", json!(time));
            }
            TxStatus::Mempool
            | TxStatus::Sent
            | TxStatus::Abandoned
            | TxStatus::Conflicted { .. } => {
                put("trusted", json!(self.open.tx_store.trusts(tx)));
            }
        }
        put("txid", json!(tx.txid));
        put("wtxid", json!(tx.txid));
        let tx_store = &self.open.tx_store;
        put("mempoolconflicts", json!(tx_store.mempool_conflicts(&tx.txid)));
        put("walletconflicts", json!(tx_store.wallet_conflicts(tx)));
        if let Some(sent) = self.open.wallet.outgoing_payment(&self.chain, &tx.txid) {
            if let Some(txid) = sent.replaced_by {
                put("replaced_by_txid", json!(txid));
            }
            if let Some(txid) = sent.replaces {
                put("replaces_txid", json!(txid));
            }
            if !sent.comment.is_empty() {
                put("comment", json!(sent.comment));
            }
            if !sent.to.is_empty() {
                put("to", json!(sent.to));
            }
        }
        put("time", json!(tx.seen));
        put("timereceived", json!(tx.seen));
        put("bip125-replaceable", json!(self.replaceability(tx)?));
        Ok(())
    }

    /// Whether an unconfirmed transaction signals BIP125, itself or through a mempool ancestor.
    fn replaceability(&self, tx: &WalletTx) -> Result<&'static str, MempoolStopped> {
        let Some(unconfirmed) = self.open.tx_store.unconfirmed_tx(&tx.txid) else {
            return Ok("no");
        };
        if signals_replacement(&unconfirmed) {
            return Ok("yes");
        }
        if tx.status != TxStatus::Mempool {
            return Ok("unknown");
        }
        let mempool = &self.call.context.mempool;
        let is_inherited = mempool
            .ancestors_blocking(tx.txid)?
            .unwrap_or_default()
            .iter()
            .filter_map(|entry| mempool.get_cached(&entry.txid))
            .any(|ancestor| signals_replacement(&ancestor));
        Ok(if is_inherited { "yes" } else { "no" })
    }
}

/// Whether one of the transaction's own inputs signals BIP125 replaceability.
fn signals_replacement(tx: &Transaction) -> bool {
    tx.inputs.iter().any(|input| input.sequence <= SEQUENCE_REPLACEABLE)
}

fn listtransactions(call: &Call<'_>) -> RpcResult {
    let count: i64 = call.args.integer("count")?.unwrap_or(10);
    let skip: i64 = call.args.integer("skip")?.unwrap_or(0);
    let label = call.args.text("label");
    if label == Some("") {
        return Err(RpcError::invalid_parameter(
            "Label argument must be a valid label name or \"*\".",
        ));
    }
    let count =
        usize::try_from(count).map_err(|_| RpcError::invalid_parameter("Negative count"))?;
    let mut skip =
        usize::try_from(skip).map_err(|_| RpcError::invalid_parameter("Negative from"))?;

    call.wallet()?.with_synced(|open| {
        let view = HistoryView::new(call, open).with_label(label);
        let mut newest_entries = Vec::new();
        for tx in open.tx_store.newest_first() {
            if newest_entries.len() == count {
                break;
            }
            let entries = view.entries(&tx);
            let skipped = skip.min(entries.len());
            skip -= skipped;
            let wanted = entries.into_iter().rev().skip(skipped).take(count - newest_entries.len());
            for entry in wanted {
                newest_entries.push(view.render(&entry, &tx)?);
            }
        }
        let listed = join_with_commas(newest_entries.into_iter().rev());
        call.raw_result(wrap_in_place("[", listed, "]"))
    })
}

/// Whether the transaction conflicts with a block at or below `height`.
fn conflicts_at_or_below(tx: &WalletTx, height: u32) -> bool {
    tx.status.conflicting_block().is_some_and(|(_, conflict_height)| conflict_height <= height)
}

/// Lists the entries above the point at which `blockhash` meets the wallet's chain. If that block
/// is stale, `removed` lists the entries of the blocks that were disconnected.
fn listsinceblock(call: &Call<'_>) -> RpcResult {
    let target: i64 = call.args.integer("target_confirmations")?.unwrap_or(1);
    let Ok(target @ 1..) = u32::try_from(target) else {
        return Err(RpcError::invalid_parameter("Invalid parameter"));
    };
    let include_removed = call.args.boolean("include_removed").unwrap_or(true);
    let since = match call.args.text("blockhash") {
        None | Some("") => None,
        Some(_) => call.args.block_hash("blockhash")?,
    };

    call.wallet()?.with_synced(|open| {
        let mut view = HistoryView::new(call, open).with_label(call.args.text("label"));
        view.include_change = call.args.boolean("include_change").unwrap_or(false);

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
            .map(|tx| view.rendered_entries(&tx));
        let mut lists = entries.process_results(|entries| join_with_commas(entries.flatten()))?;
        if include_removed {
            lists.push_str(r#"],"removed":["#);
            lists.push_str(&join_with_commas(removed));
        }

        // Use the store's tip rather than the chain's, so that newer blocks are reported next time.
        let (tip, tip_height) = open.tx_store.tip();
        // The tip has one confirmation, so this is the height that has `target` of them.
        let last_height = tip_height.saturating_add(1).saturating_sub(target);
        let last_block = call.context.reader().ancestor(&tip, last_height).unwrap_or(tip);
        let end = format!(r#"],"lastblock":"{last_block}"}}"#);
        call.raw_result(wrap_in_place(r#"{"transactions":["#, lists, &end))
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

/// The serialized history entries of the wallet's transactions in a block.
fn entries_in_block(view: &HistoryView<'_, '_>, hash: &BlockHash) -> Result<Vec<String>, RpcError> {
    let block = db_read(view.call.context.reader().block(hash))?
        .ok_or_else(|| RpcError::new(code::INTERNAL_ERROR, "Can't read block from disk"))?;
    let entries = block
        .transactions
        .iter()
        .filter_map(|tx| view.open.tx_store.transaction(&tx.txid()))
        .map(|tx| view.rendered_entries(&tx))
        .flatten_ok()
        .try_collect()?;
    Ok(entries)
}

fn gettransaction(call: &Call<'_>) -> RpcResult {
    let txid = call.args.required_txid("txid")?;
    let verbose = call.args.boolean("verbose").unwrap_or(false);
    call.wallet()?.with_synced(|open| {
        let tx = open
            .tx_store
            .transaction(&txid)
            .ok_or_else(|| RpcError::not_found("Invalid or non-wallet transaction id"))?;
        let view = HistoryView::new(call, open);

        let mut fields = Map::new();
        let fee = tx.fee.map_or(0, |fee| i128::from(fee.units()));
        let is_immature_coinbase = match tx.status {
            TxStatus::Block { height, .. } => tx.is_coinbase && open.tx_store.is_immature(height),
            _ => tx.is_coinbase,
        };
        // An immature or orphaned coinbase does not count towards `amount`, but is in `details`.
        // The fee is reported separately, so it is added back to the balance change.
        let net_amount = if is_immature_coinbase { 0 } else { tx.balance_change() + fee };
        fields.insert("amount".into(), signed_amount(net_amount));
        if tx.fee.is_some() {
            fields.insert("fee".into(), signed_amount(-fee));
        }
        view.put_common(&tx, |name, value| {
            fields.insert(name.to_owned(), value);
        })?;
        let details = view.entries(&tx).into_iter().map(Value::Object);
        fields.insert("details".into(), details.collect());

        if let Some(raw_tx) = wallet_transaction(&call.wallet_context(), open, &txid)? {
            fields.insert("hex".into(), json!(hex::encode(raw_tx.to_bytes())));
            if verbose {
                let version = call.context.spec().address_version;
                let mut decoded = json!(core_types::decoded(&raw_tx, version));
                for change in tx.credits.iter().filter(|credit| open.is_change(&credit.hash)) {
                    decoded["vout"][change.vout as usize]["ischange"] = json!(true);
                }
                fields.insert("decoded".into(), decoded);
            }
        }

        let (hash, height) = open.tx_store.tip();
        let last_processed = json!({ "hash": hash, "height": height });
        fields.insert("lastprocessedblock".into(), last_processed);
        Ok(Value::Object(fields))
    })
}

fn abandontransaction(call: &Call<'_>) -> RpcResult {
    let txid = call.args.required_txid("txid")?;
    call.wallet()?.with_synced(|open| {
        abandon(&call.wallet_context(), open, &txid)?;
        Ok(Value::Null)
    })
}
