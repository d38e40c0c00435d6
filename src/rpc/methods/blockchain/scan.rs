//! `scantxoutset`, served from the address index.

use std::collections::HashMap;

use quarry_core::consensus::ChainSpec;
use quarry_core::primitives::{Amount, BlockHash, Coin, OutPoint, PubkeyHash, Script};
use quarry_core::util::input::excerpt;
use quarry_wallet::Descriptor;
use serde_json::{Value, json};

use crate::error::{RpcError, code, db_read};
use crate::json::scan_objects;
use crate::results::{DecimalAmount, ScanTxOutSet, ScannedUtxo};
use crate::schema::method::{Call, Kind, Method, RpcResult, optional, required};

pub(crate) static METHODS: &[Method] = &[Method {
    name: "scantxoutset",
    params: &[
        required(
            "action",
            Kind::Text,
            "\"start\" to scan. \"abort\" and \"status\" never find a scan in progress, because \
             results come from the address index",
        )
        .with_example("\"start\""),
        optional(
            "scanobjects",
            Kind::List,
            "Required for \"start\": up to 100 descriptors (pkh(KEY), addr(ADDRESS), raw(HEX)) \
             or objects {\"desc\": \"str\", \"range\": n or [n, n]}, each with up to 20000 \
             indexes",
        )
        .with_example(r#"["addr(mipcBbFg9gMiCh81Kj8tqqdgoZub1ZJRfn)"]"#),
    ],
    description: "Returns the UTXOs that match the given descriptors. The mempool is ignored.",
    result: "{\"success\": true|false, \"txouts\": n (size of the UTXO set), \"height\": n, \
        \"bestblock\": \"hex\", \"unspents\": [{\"txid\": \"hex\", \"vout\": n, \
        \"scriptPubKey\": \"hex\", \"desc\": \"str\", \"amount\": n, \"coinbase\": true|false, \
        \"height\": n, \"blockhash\": \"hex\", \"confirmations\": n}, ...], \"total_amount\": \
        n} (object), or true|false for \"abort\", or null for \"status\"",
    run: scantxoutset,
}];

fn scantxoutset(call: &Call<'_>) -> RpcResult {
    match call.args.required_text("action")? {
        "status" => Ok(Value::Null),
        "abort" => Ok(json!(false)),
        "start" => start(call),
        other => {
            let other = excerpt(other);
            Err(RpcError::invalid_parameter(format!("Invalid action '{other}'")))
        }
    }
}

fn start(call: &Call<'_>) -> RpcResult {
    let objects = call.args.list("scanobjects").ok_or_else(|| {
        RpcError::new(code::MISC_ERROR, "scanobjects argument is required for the start action")
    })?;
    scan_objects::check_count(objects)?;
    let mut wanted = ScanTargets::default();
    for object in objects {
        call.check_cancelled()?;
        wanted.add(call, object)?;
    }
    let (reader, spec) = (call.context.view(), call.context.spec());
    let (tip, count) = (reader.tip(), db_read(reader.coin_stats())?.coins);
    let mut coins: Vec<(OutPoint, Coin, Option<BlockHash>)> = Vec::new();
    for hash in wanted.origins.keys() {
        call.check_cancelled()?;
        let found = db_read(reader.address_coins(hash))?.into_iter();
        coins.extend(found.map(|(point, coin)| (point, coin, reader.hash_at(coin.height))));
    }
    coins.sort_by_key(|(point, ..)| *point);
    let mut texts: HashMap<PubkeyHash, Option<String>> = HashMap::new();
    let mut unspents = Vec::with_capacity(coins.len());
    for (point, coin, block) in &coins {
        let owner = coin.pubkey_hash;
        let text = texts.entry(owner).or_insert_with(|| wanted.text(&owner, spec));
        let script = Script::p2pkh(&owner);
        unspents.push(ScannedUtxo {
            txid: point.txid,
            vout: point.vout,
            script_pubkey: hex::encode(script.as_bytes()),
            desc: text.clone(),
            amount: DecimalAmount(coin.value),
            coinbase: coin.is_coinbase,
            height: coin.height,
            blockhash: *block,
            confirmations: (u64::from(tip.height) + 1).saturating_sub(coin.height.into()),
        });
    }
    let total = Amount::checked_sum(coins.into_iter().map(|(_, coin, _)| coin.value));
    let result = ScanTxOutSet {
        success: true,
        txouts: count,
        height: tip.height,
        bestblock: tip.hash,
        unspents,
        total_amount: DecimalAmount(total.unwrap_or(Amount::MAX)),
    };
    call.typed_result(&result)
}

/// The addresses to scan for. Derivation takes about 50 µs, so each is derived once, and its
/// descriptor string is built only if it has coins.
#[derive(Default)]
struct ScanTargets {
    descriptors: Vec<Descriptor>,
    /// For each address, the index of the first descriptor that has it, and its derivation index.
    origins: HashMap<PubkeyHash, (usize, u32)>,
}

impl ScanTargets {
    /// Adds the addresses of one scan object.
    fn add(&mut self, call: &Call<'_>, object: &Value) -> Result<(), RpcError> {
        let (descriptors, first, end) = scan_objects::read(call, object)?;
        for descriptor in descriptors {
            let number = self.descriptors.len();
            for (index, hash) in (first..end).zip(descriptor.hashes(first, end)) {
                self.origins.entry(hash).or_insert((number, index));
            }
            self.descriptors.push(descriptor);
        }
        Ok(())
    }

    /// The descriptor of a single address.
    fn text(&self, hash: &PubkeyHash, spec: &ChainSpec) -> Option<String> {
        let (number, index) = self.origins.get(hash)?;
        Some(self.descriptors.get(*number)?.text_at(*index, spec))
    }
}
