//! `scantxoutset`, served from the address index.

use std::collections::HashMap;

use quarry_core::consensus::ChainSpec;
use quarry_core::primitives::{Amount, Coin, OutPoint, PubkeyHash, Script};
use quarry_core::util::input::excerpt;
use quarry_wallet::Descriptor;

use crate::error::{RpcError, code, db_read};
use crate::json::scan_objects::{self, ScanObject, derive_hashes};
use crate::results::{DecimalAmount, ScanTxOutSet, ScanTxOutSetResult, ScannedUtxo};
use crate::schema::method::{AnyMethod, Call, Kind, Method, RpcResult, optional, required};

pub(crate) static METHODS: &[&AnyMethod] = &[&SCANTXOUTSET];

pub(crate) const SCANTXOUTSET: Method<ScanTxOutSetResult> = Method {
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
    run: scantxoutset,
};

fn scantxoutset(call: &Call<'_>) -> RpcResult<ScanTxOutSetResult> {
    match call.args.required_text("action")? {
        "status" => Ok(ScanTxOutSetResult::Status(())),
        "abort" => Ok(ScanTxOutSetResult::Abort(false)),
        "start" => start(call).map(ScanTxOutSetResult::Start),
        other => {
            let other = excerpt(other);
            Err(RpcError::invalid_parameter(format!("Invalid action '{other}'")))
        }
    }
}

fn start(call: &Call<'_>) -> RpcResult<ScanTxOutSet> {
    let objects = call.args.list("scanobjects").ok_or_else(|| {
        RpcError::new(code::MISC_ERROR, "scanobjects argument is required for the start action")
    })?;
    scan_objects::check_count(objects)?;
    let spec = call.context.spec();
    let mut targets = ScanTargets::default();
    for object in objects {
        call.check_cancelled()?;
        targets.add(ScanObject::parse(object, spec)?);
    }

    let reader = call.context.view();
    let tip = reader.tip();
    let utxo_count = db_read(reader.coin_stats())?.coins;
    let mut coins: Vec<(OutPoint, Coin)> = Vec::new();
    for hash in targets.origins.keys() {
        call.check_cancelled()?;
        coins.extend(db_read(reader.address_coins(hash))?);
    }
    coins.sort_by_key(|(outpoint, _)| *outpoint);

    let mut descriptor_texts: HashMap<PubkeyHash, Option<String>> = HashMap::new();
    let mut unspents = Vec::with_capacity(coins.len());
    for (outpoint, coin) in &coins {
        let owner = coin.pubkey_hash;
        let descriptor =
            descriptor_texts.entry(owner).or_insert_with(|| targets.descriptor_text(&owner, spec));
        unspents.push(ScannedUtxo {
            txid: outpoint.txid,
            vout: outpoint.vout,
            script_pubkey: hex::encode(Script::p2pkh(&owner).as_bytes()),
            desc: descriptor.clone(),
            amount: DecimalAmount(coin.value),
            coinbase: coin.is_coinbase,
            height: coin.height,
            blockhash: reader.hash_at(coin.height),
            confirmations: (u64::from(tip.height) + 1).saturating_sub(coin.height.into()),
        });
    }

    let total = Amount::checked_sum(coins.iter().map(|(_, coin)| coin.value));
    Ok(ScanTxOutSet {
        success: true,
        txouts: utxo_count,
        height: tip.height,
        bestblock: tip.hash,
        unspents,
        total_amount: DecimalAmount(total.unwrap_or(Amount::MAX)),
    })
}

/// The addresses to scan for. Derivation takes about 50 µs, so each is derived once, and its
/// descriptor string is built only if it has coins.
#[derive(Default)]
struct ScanTargets {
    descriptors: Vec<Descriptor>,
    /// For each address, the first descriptor that derives it.
    origins: HashMap<PubkeyHash, Origin>,
}

/// Where an address is derived.
struct Origin {
    /// The position in [`ScanTargets::descriptors`].
    position: usize,
    derivation_index: u32,
}

impl ScanTargets {
    /// Adds the addresses of one scan object.
    fn add(&mut self, object: ScanObject) {
        for descriptor in object.descriptors {
            let position = self.descriptors.len();
            for (derivation_index, hash) in derive_hashes(&descriptor, &object.range) {
                self.origins.entry(hash).or_insert(Origin { position, derivation_index });
            }
            self.descriptors.push(descriptor);
        }
    }

    /// The descriptor of a single address.
    fn descriptor_text(&self, hash: &PubkeyHash, spec: &ChainSpec) -> Option<String> {
        let origin = self.origins.get(hash)?;
        Some(self.descriptors.get(origin.position)?.text_at(origin.derivation_index, spec))
    }
}
