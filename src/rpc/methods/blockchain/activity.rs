//! `getdescriptoractivity`: spends and receipts of descriptors in given blocks and the mempool.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;

use quarry_chain::{ChainReader, HeaderInfo};
use quarry_core::primitives::{
    Amount, Coin, OutPoint, PubkeyHash, Script, Transaction, TxIn, TxOut, Txid,
};
use quarry_mempool::Pool;

use crate::error::{RpcError, code, db_read};
use crate::json::core_types;
use crate::json::scan_objects::{self, ScanObject};
use crate::results::{
    ActivityEvent, DecimalAmount, GetDescriptorActivity, ReceiveEvent, ScriptPubKey, SpendEvent,
};
use crate::schema::arguments::Arguments;
use crate::schema::method::{
    AnyMethod, Call, DefaultValue, JsonText, Kind, Method, RpcResult, optional, required,
};

pub(crate) static METHODS: &[&AnyMethod] = &[&GETDESCRIPTORACTIVITY];

pub(crate) const GETDESCRIPTORACTIVITY: Method<JsonText<GetDescriptorActivity>> = Method {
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
            .with_default(DefaultValue::Boolean(true)),
    ],
    description: "Returns the spend and receive events of the given descriptors.",
    run: getdescriptoractivity,
};

/// The `block` argument for an event of a mempool transaction, which is in no block.
const UNCONFIRMED: Option<&HeaderInfo> = None;

/// The value and the address of a P2PKH output.
#[derive(Clone, Copy)]
struct P2pkhOutput {
    value: Amount,
    owner: PubkeyHash,
}

impl P2pkhOutput {
    fn from_coin(coin: &Coin) -> Self {
        Self { value: coin.value, owner: coin.pubkey_hash }
    }

    /// Returns `None` unless `output` is a valid P2PKH output.
    fn from_output(output: &TxOut) -> Option<Self> {
        Some(Self { value: output.value.check().ok()?, owner: output.script_pubkey.as_p2pkh()? })
    }
}

/// Collects the events that match the descriptors.
struct Activity {
    /// The addresses that the descriptors derive.
    addresses: Arc<HashSet<PubkeyHash>>,
    address_version: u8,
    /// The JSON text of the result, up to the comma after the latest event. Keeping the events
    /// themselves until the end would take more than twice the memory.
    json: Vec<u8>,
}

impl Activity {
    fn new(addresses: Arc<HashSet<PubkeyHash>>, address_version: u8) -> Self {
        Self { addresses, address_version, json: br#"{"activity":["#.to_vec() }
    }

    /// Records the events of an active-chain block.
    fn scan_block(&mut self, reader: &ChainReader, info: &HeaderInfo) -> Result<(), RpcError> {
        let block = db_read(reader.block(&info.hash))?
            .ok_or_else(|| RpcError::new(code::MISC_ERROR, "Block not available"))?;
        // Only active-chain blocks have undo data. The genesis block spends nothing and may have
        // none.
        let undo = db_read(reader.undo(&info.hash))?;
        let mut spent = undo.iter().flat_map(|undo| &undo.spent);
        for tx in &block.transactions {
            let txid = tx.txid();
            if !tx.is_coinbase() {
                for (vin, input) in tx.inputs.iter().enumerate() {
                    let coin = spent.next().ok_or_else(not_in_chain)?;
                    self.record_spend(Some(info), txid, vin, input, P2pkhOutput::from_coin(coin))?;
                }
            }
            self.record_receives(Some(info), txid, tx)?;
        }
        Ok(())
    }

    /// Records the events of mempool transactions.
    fn scan_mempool(
        &mut self,
        call: &Call<'_>,
        view: &ChainReader,
        transactions: &[(Txid, Arc<Transaction>)],
    ) -> Result<(), RpcError> {
        let by_txid: HashMap<Txid, &Transaction> =
            transactions.iter().map(|(txid, tx)| (*txid, &**tx)).collect();
        let unconfirmed_output = |outpoint: &OutPoint| {
            let parent = by_txid.get(&outpoint.txid)?;
            P2pkhOutput::from_output(parent.outputs.get(outpoint.vout as usize)?)
        };

        for (txid, tx) in transactions {
            call.check_cancelled()?;
            let outpoints: Vec<OutPoint> =
                tx.inputs.iter().map(|input| input.previous_output).collect();
            let coins = db_read(view.coins(&outpoints))?;
            for (vin, (input, coin)) in tx.inputs.iter().zip(coins).enumerate() {
                let prevout = match coin {
                    Some(coin) => Some(P2pkhOutput::from_coin(&coin)),
                    None => unconfirmed_output(&input.previous_output),
                };
                // The coin can be missing during block download: a new block has spent it, but the
                // mempool has not yet processed that block. Such an input yields no event.
                if let Some(prevout) = prevout {
                    self.record_spend(UNCONFIRMED, *txid, vin, input, prevout)?;
                }
            }
            self.record_receives(UNCONFIRMED, *txid, tx)?;
        }
        Ok(())
    }

    /// Records a spend event if the spent output matches.
    fn record_spend(
        &mut self,
        block: Option<&HeaderInfo>,
        txid: Txid,
        vin: usize,
        input: &TxIn,
        prevout: P2pkhOutput,
    ) -> Result<(), RpcError> {
        if !self.addresses.contains(&prevout.owner) {
            return Ok(());
        }
        let event = SpendEvent {
            kind: "spend",
            amount: DecimalAmount(prevout.value),
            blockhash: block.map(|block| block.hash),
            height: block.map(|block| block.height),
            spend_txid: txid,
            spend_vin: vin,
            prevout_txid: input.previous_output.txid,
            prevout_vout: input.previous_output.vout,
            prevout_spk: self.script_pubkey(&prevout.owner),
        };
        self.record(&ActivityEvent::Spend(event))
    }

    /// Records a receive event for each matching output.
    fn record_receives(
        &mut self,
        block: Option<&HeaderInfo>,
        txid: Txid,
        tx: &Transaction,
    ) -> Result<(), RpcError> {
        for (vout, output) in tx.outputs.iter().enumerate() {
            let Some(P2pkhOutput { value, owner }) = P2pkhOutput::from_output(output) else {
                continue;
            };
            if !self.addresses.contains(&owner) {
                continue;
            }
            let event = ReceiveEvent {
                kind: "receive",
                amount: DecimalAmount(value),
                blockhash: block.map(|block| block.hash),
                height: block.map(|block| block.height),
                txid,
                vout,
                output_spk: self.script_pubkey(&owner),
            };
            self.record(&ActivityEvent::Receive(event))?;
        }
        Ok(())
    }

    fn record(&mut self, event: &ActivityEvent) -> Result<(), RpcError> {
        serde_json::to_writer(&mut self.json, event).map_err(RpcError::internal)?;
        self.json.push(b',');
        Ok(())
    }

    fn script_pubkey(&self, owner: &PubkeyHash) -> ScriptPubKey {
        core_types::script_pubkey(&Script::p2pkh(owner), self.address_version)
    }

    /// Completes the JSON text.
    fn finish(mut self) -> RpcResult<JsonText<GetDescriptorActivity>> {
        if self.json.ends_with(b",") {
            self.json.pop();
        }
        self.json.extend_from_slice(b"]}");
        String::from_utf8(self.json).map(JsonText::from_text).map_err(RpcError::internal)
    }
}

fn getdescriptoractivity(call: &Call<'_>) -> RpcResult<JsonText<GetDescriptorActivity>> {
    let include_mempool = call.args.boolean_or_default("include_mempool")?;
    let addresses = requested_addresses(call).map(Arc::new);
    let (unconfirmed, view) = match &addresses {
        Ok(addresses) if include_mempool => {
            let addresses = Arc::clone(addresses);
            call.context.mempool_and_view(move |pool| transactions_involving(pool, &addresses))?
        }
        Ok(_) | Err(_) => (Vec::new(), call.context.view()),
    };
    // A descriptor error is held back until here, so that an invalid block is reported first.
    let blocks = requested_blocks(call, &view)?;
    let addresses = addresses?;

    let address_version = call.context.spec().address_version;
    let mut activity = Activity::new(addresses, address_version);
    for info in blocks.values() {
        call.check_cancelled()?;
        activity.scan_block(&view, info)?;
    }
    activity.scan_mempool(call, &view, &unconfirmed)?;
    activity.finish()
}

/// The addresses of the requested descriptors.
fn requested_addresses(call: &Call<'_>) -> Result<HashSet<PubkeyHash>, RpcError> {
    let objects = call.args.list("scanobjects").unwrap_or_default();
    scan_objects::check_count(objects)?;
    let mut addresses = HashSet::new();
    for object in objects {
        call.check_cancelled()?;
        let ScanObject { descriptors, range } = ScanObject::parse(object, call.context.spec())?;
        for descriptor in descriptors {
            addresses.extend(descriptor.hashes(range.start, range.end));
        }
    }
    Ok(addresses)
}

/// The mempool transactions that pay or spend from any of the addresses, parents first.
fn transactions_involving(
    pool: &Pool,
    addresses: &HashSet<PubkeyHash>,
) -> Vec<(Txid, Arc<Transaction>)> {
    let txids: HashSet<Txid> = addresses
        .iter()
        .flat_map(|address| pool.address_transactions(address))
        .map(|(txid, _)| txid)
        .collect();
    if txids.is_empty() {
        return Vec::new();
    }
    pool.transactions()
        .into_iter()
        .filter(|entry| txids.contains(&entry.txid))
        .map(|entry| (entry.txid, entry.tx))
        .collect()
}

/// The requested blocks, deduplicated and keyed by height.
fn requested_blocks(
    call: &Call<'_>,
    reader: &ChainReader,
) -> Result<BTreeMap<u32, HeaderInfo>, RpcError> {
    let mut blocks = BTreeMap::new();
    for value in call.args.list("blockhashes").unwrap_or_default() {
        let hash = Arguments::block_hash_in("blockhash", value)?;
        let info =
            reader.header_info(&hash).ok_or_else(|| RpcError::not_found("Block not found"))?;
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
