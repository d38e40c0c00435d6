//! `getdescriptoractivity`: spends and receipts of descriptors in given blocks and the mempool.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;

use quarry_chain::{ChainReader, HeaderInfo};
use quarry_core::primitives::{
    Amount, OutPoint, PubkeyHash, Script, Transaction, TxIn, TxOut, Txid,
};
use quarry_mempool::Pool;
use serde_json::{Map, Value, json};

use crate::error::{RpcError, code, db_read};
use crate::json::amount::amount;
use crate::json::{core_types, scan_objects};
use crate::schema::arguments::Arguments;
use crate::schema::method::{Call, Kind, Method, RpcResult, optional, required, wrap_in_place};

pub(crate) static METHODS: &[Method] = &[Method {
    name: "getdescriptoractivity",
    params: &[
        required(
            "blockhashes",
            Kind::List,
            "The hashes of the active-chain blocks to search, in any order",
        ),
        required(
            "scanobjects",
            Kind::List,
            "Up to 100 descriptors (pkh(KEY), addr(ADDRESS), raw(HEX)) or objects {\"desc\": \
             \"str\", \"range\": n or [n, n]}, each with up to 20000 indexes",
        )
        .with_example(r#"["addr(mipcBbFg9gMiCh81Kj8tqqdgoZub1ZJRfn)"]"#),
        optional("include_mempool", Kind::Boolean, "Include unconfirmed activity")
            .with_default("true"),
    ],
    description: "Returns the spend and receive events of the given descriptors, in order of \
        block height and then from the mempool.",
    result: "{\"activity\": [{\"type\": \"spend\", \"amount\": n, \"blockhash\"?: \"hex\", \
        \"height\"?: n, \"spend_txid\": \"hex\", \"spend_vin\": n, \"prevout_txid\": \"hex\", \
        \"prevout_vout\": n, \"prevout_spk\": {...}}, {\"type\": \"receive\", \"amount\": n, \
        \"blockhash\"?: \"hex\", \"height\"?: n, \"txid\": \"hex\", \"vout\": n, \
        \"output_spk\": {...}}, ...]} (object)",
    run: getdescriptoractivity,
}];

fn getdescriptoractivity(call: &Call<'_>) -> RpcResult {
    let wanted = wanted(call).map(Arc::new);
    let (unconfirmed, view) = match &wanted {
        Ok(wanted) if call.args.boolean("include_mempool").unwrap_or(true) => {
            let wanted = Arc::clone(wanted);
            call.context.mempool_and_view(move |pool| involving(pool, &wanted))?
        }
        Ok(_) | Err(_) => (Vec::new(), call.context.view()),
    };
    // An invalid block is reported before an invalid descriptor.
    let blocks = blocks(call, &view)?;
    let mut found = Activity {
        wanted: wanted?,
        address_version: call.context.spec().address_version,
        events: String::new(),
    };
    for info in blocks.values() {
        call.check_cancelled()?;
        in_block(&view, info, &mut found)?;
    }
    in_mempool(call, &view, &unconfirmed, &mut found)?;
    found.events.pop();
    call.raw_result(wrap_in_place(r#"{"activity":["#, found.events, "]}"))
}

/// The addresses of the requested descriptors.
fn wanted(call: &Call<'_>) -> Result<HashSet<PubkeyHash>, RpcError> {
    let objects = call.args.list("scanobjects").unwrap_or_default();
    scan_objects::check_count(objects)?;
    let mut wanted = HashSet::new();
    for object in objects {
        call.check_cancelled()?;
        let (descriptors, first, end) = scan_objects::read(call, object)?;
        wanted.extend(descriptors.iter().flat_map(|one| one.hashes(first, end)));
    }
    Ok(wanted)
}

/// The transactions that pay or spend from any of the addresses, in the order of the whole mempool.
fn involving(pool: &Pool, wanted: &HashSet<PubkeyHash>) -> Vec<(Txid, Arc<Transaction>, u64)> {
    let found = wanted.iter().flat_map(|it| pool.address_transactions(it));
    let txids: HashSet<Txid> = found.map(|(txid, _)| txid).collect();
    if txids.is_empty() {
        return Vec::new();
    }
    let mut all = pool.transactions();
    all.retain(|(txid, ..)| txids.contains(txid));
    all
}

/// The requested blocks, deduplicated and keyed by height.
fn blocks(call: &Call<'_>, reader: &ChainReader) -> Result<BTreeMap<u32, HeaderInfo>, RpcError> {
    let mut blocks = BTreeMap::new();
    for value in call.args.list("blockhashes").unwrap_or_default() {
        let hash = Arguments::block_hash_in("blockhash", value)?;
        let info = reader.header_info(&hash);
        let info = info.ok_or_else(|| RpcError::not_found("Block not found"))?;
        if !info.in_active_chain {
            return Err(not_in_chain());
        }
        blocks.insert(info.height, info);
    }
    Ok(blocks)
}

fn not_in_chain() -> RpcError {
    RpcError::invalid_parameter("Block is not in main chain")
}

fn in_block(reader: &ChainReader, info: &HeaderInfo, found: &mut Activity) -> Result<(), RpcError> {
    let not_available = || RpcError::new(code::MISC_ERROR, "Block not available");
    let block = db_read(reader.block(&info.hash))?.ok_or_else(not_available)?;
    // Only active-chain blocks have undo data. The genesis block spends nothing and may have none.
    let undo = db_read(reader.undo(&info.hash))?;
    let mut spent = undo.iter().flat_map(|undo| &undo.spent);
    for tx in &block.transactions {
        let txid = tx.txid();
        if !tx.is_coinbase() {
            for (at, input) in tx.inputs.iter().enumerate() {
                let coin = spent.next().ok_or_else(not_in_chain)?;
                let coin = (coin.value, coin.pubkey_hash);
                found.spend(Some(info), txid, (at, input), coin);
            }
        }
        found.receive(Some(info), txid, tx);
    }
    Ok(())
}

fn in_mempool(
    call: &Call<'_>,
    view: &ChainReader,
    unconfirmed: &[(Txid, Arc<Transaction>, u64)],
    found: &mut Activity,
) -> Result<(), RpcError> {
    let by_id: HashMap<Txid, &Transaction> =
        unconfirmed.iter().map(|(txid, tx, _)| (*txid, &**tx)).collect();
    for (txid, tx, _) in unconfirmed {
        call.check_cancelled()?;
        let points: Vec<OutPoint> = tx.inputs.iter().map(|input| input.previous_output).collect();
        let coins = db_read(view.coins(&points))?;
        for ((at, input), coin) in tx.inputs.iter().enumerate().zip(coins) {
            let in_chain = coin.map(|coin| (coin.value, coin.pubkey_hash));
            let coin = in_chain.or_else(|| {
                let OutPoint { txid, vout } = input.previous_output;
                owned(by_id.get(&txid)?.outputs.get(usize::try_from(vout).ok()?)?)
            });
            // During a download, the mempool can be behind the block that has spent the coin.
            if let Some(coin) = coin {
                found.spend(None, *txid, (at, input), coin);
            }
        }
        found.receive(None, *txid, tx);
    }
    Ok(())
}

/// The value and public key hash of an output; `None` unless it is a valid P2PKH output.
fn owned(output: &TxOut) -> Option<(Amount, PubkeyHash)> {
    Some((output.value.check().ok()?, output.script_pubkey.as_p2pkh()?))
}

/// Collects the events that match the descriptors.
struct Activity {
    wanted: Arc<HashSet<PubkeyHash>>,
    address_version: u8,
    /// JSON objects, each followed by a comma. As `Value`s, they would take ten times the memory.
    events: String,
}

impl Activity {
    /// Records a spend event if the spent coin matches.
    fn spend(
        &mut self,
        block: Option<&HeaderInfo>,
        txid: Txid,
        (at, input): (usize, &TxIn),
        (value, owner): (Amount, PubkeyHash),
    ) {
        if !self.wanted.contains(&owner) {
            return;
        }
        let mut event = begin("spend", value, block);
        let mut put = |name: &str, value: Value| event.insert(name.to_owned(), value);
        put("spend_txid", json!(txid));
        put("spend_vin", json!(at));
        put("prevout_txid", json!(input.previous_output.txid));
        put("prevout_vout", json!(input.previous_output.vout));
        put("prevout_spk", self.script(&owner));
        self.events += &format!("{},", Value::Object(event));
    }

    /// Records a receive event for each matching output.
    fn receive(&mut self, block: Option<&HeaderInfo>, txid: Txid, tx: &Transaction) {
        for (at, output) in tx.outputs.iter().enumerate() {
            let Some((value, owner)) = owned(output) else {
                continue;
            };
            if !self.wanted.contains(&owner) {
                continue;
            }
            let mut event = begin("receive", value, block);
            let mut put = |name: &str, value: Value| event.insert(name.to_owned(), value);
            put("txid", json!(txid));
            put("vout", json!(at));
            put("output_spk", self.script(&owner));
            self.events += &format!("{},", Value::Object(event));
        }
    }

    fn script(&self, owner: &PubkeyHash) -> Value {
        json!(core_types::script_pubkey(&Script::p2pkh(owner), self.address_version))
    }
}

/// The fields common to spend and receive events.
fn begin(kind: &str, value: Amount, block: Option<&HeaderInfo>) -> Map<String, Value> {
    let mut event = Map::new();
    event.insert("type".to_owned(), json!(kind));
    event.insert("amount".to_owned(), amount(value));
    if let Some(block) = block {
        event.insert("blockhash".to_owned(), json!(block.hash));
        event.insert("height".to_owned(), json!(block.height));
    }
    event
}
