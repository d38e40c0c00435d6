//! Total amounts received by address and by label.

use std::collections::BTreeMap;

use quarry_core::keys::Address;
use quarry_core::primitives::{Amount, PubkeyHash};
use quarry_core::util::input::trim;
use quarry_wallet::service::OpenWallet;
use quarry_wallet::service::addresses::labelled;
use quarry_wallet::{Detail, Received};
use serde_json::{Value, json};

use super::addresses::address_of;
use super::balances::MIN_CONFIRMATIONS;
use super::options::INCLUDE_WATCHONLY;
use crate::error::{RpcError, code};
use crate::json::amount::amount;
use crate::schema::method::{Call, Kind, Method, Param, RpcResult, optional, required};

const IMMATURE: Param = optional(
    "include_immature_coinbase",
    Kind::Boolean,
    "Include immature coinbase outputs (default: false)",
);

pub(crate) const GETRECEIVEDBYADDRESS: Method = Method {
    name: "getreceivedbyaddress",
    params: &[required("address", Kind::Text, "A wallet address"), MIN_CONFIRMATIONS, IMMATURE],
    description: "Returns the total amount received by an address, including spent outputs.",
    result: "n (numeric) the amount in coins",
    run: getreceivedbyaddress,
};

pub(crate) const GETRECEIVEDBYLABEL: Method = Method {
    name: "getreceivedbylabel",
    params: &[required("label", Kind::Text, "The label"), MIN_CONFIRMATIONS, IMMATURE],
    description: "Returns the total amount received by the addresses with a label, including spent outputs.",
    result: "n (numeric) the amount in coins",
    run: getreceivedbylabel,
};

pub(crate) const LISTRECEIVEDBYADDRESS: Method = Method {
    name: "listreceivedbyaddress",
    params: &[
        MIN_CONFIRMATIONS,
        optional(
            "include_empty",
            Kind::Boolean,
            "Include addresses that have received nothing (default: false)",
        ),
        INCLUDE_WATCHONLY,
        optional("address_filter", Kind::Text, "Only list this address"),
        IMMATURE,
    ],
    description: "Lists the total amount received by each address, including spent outputs.",
    result: "[{\"address\": \"str\", \"amount\": n, \"confirmations\": n, \"label\": \"str\", \"txids\": [\"hex\", ...]}, ...] (array)",
    run: listreceivedbyaddress,
};

pub(crate) const LISTRECEIVEDBYLABEL: Method = Method {
    name: "listreceivedbylabel",
    params: &[
        MIN_CONFIRMATIONS,
        optional(
            "include_empty",
            Kind::Boolean,
            "Include labels that have received nothing (default: false)",
        ),
        INCLUDE_WATCHONLY,
        IMMATURE,
    ],
    description: "Lists the total amount received by each label, including spent outputs.",
    result: "[{\"amount\": n, \"confirmations\": n, \"label\": \"str\"}, ...] (array)",
    run: listreceivedbylabel,
};

/// Totals per address, over the transactions that satisfy the call's filters.
fn received(
    call: &Call<'_>,
    open: &OpenWallet<'_>,
    addresses: impl IntoIterator<Item = PubkeyHash>,
    detail: Detail,
) -> Result<BTreeMap<PubkeyHash, Received>, RpcError> {
    let least: i64 = call.args.integer("minconf")?.unwrap_or(1);
    let immature = call.args.boolean("include_immature_coinbase");
    let addresses = addresses.into_iter().collect();
    Ok(open.tx_store.received(&addresses, least, immature.unwrap_or(false), detail))
}

/// Formats a received total, capped at `MAX_MONEY`. It includes spent outputs, so it can exceed the
/// money supply.
fn units(units: u128) -> Value {
    let units = units.try_into().unwrap_or(u64::MAX);
    amount(Amount::from_units(units).unwrap_or(Amount::MAX))
}

fn getreceivedbyaddress(call: &Call<'_>) -> RpcResult {
    let hash = address_of(call, call.args.required_text("address")?)?;
    call.wallet()?.with_synced(|open| {
        if !open.wallet.owns(&hash) {
            return Err(RpcError::new(code::WALLET_ERROR, "Address not found in wallet"));
        }
        let all = received(call, open, [hash], Detail::Units)?;
        Ok(units(all.get(&hash).map_or(0, |sum| sum.units)))
    })
}

fn getreceivedbylabel(call: &Call<'_>) -> RpcResult {
    let wanted = call.args.required_text("label")?;
    let coin_type = call.context.spec().coin_type;
    call.wallet()?.with_synced(|open| {
        let labelled = labelled(open.wallet, coin_type);
        let mut with_label = labelled.iter().filter(|(_, (label, _))| trim(label) == trim(wanted));
        let all = received(call, open, with_label.clone().map(|it| *it.0), Detail::Units)?;
        let sum = all.values().map(|sum| sum.units).sum();
        match with_label.next() {
            Some(_) => Ok(units(sum)),
            None => Err(RpcError::new(code::WALLET_ERROR, "Label not found in wallet")),
        }
    })
}

fn listreceivedbyaddress(call: &Call<'_>) -> RpcResult {
    let with_empty = call.args.boolean("include_empty").unwrap_or(false);
    let spec = call.context.spec();
    let filter = call.args.text("address_filter");
    let filter = match filter.filter(|text| !text.is_empty()) {
        Some(text) => {
            let address = Address::parse(trim(text), spec.address_version).map_err(|error| {
                let message = format!("address_filter parameter was invalid: {error}");
                RpcError::new(code::WALLET_ERROR, message)
            })?;
            Some(address.pubkey_hash())
        }
        None => None,
    };
    call.wallet()?.with_synced(|open| {
        let mut listed = labelled(open.wallet, spec.coin_type);
        listed.retain(|hash, (_, is_own)| *is_own && filter.is_none_or(|wanted| wanted == *hash));
        let all = received(call, open, listed.keys().copied(), Detail::Txids)?;
        let nothing = Received::default();
        let rendered = listed
            .iter()
            .map(|(hash, (label, _))| (hash, label, all.get(hash)))
            .filter(|(_, _, sum)| sum.is_some() || with_empty)
            .map(|(hash, label, sum)| {
                let sum = sum.unwrap_or(&nothing);
                json!({
                    "address": call.context.address(*hash),
                    "amount": units(sum.units),
                    "confirmations": sum.confirmations,
                    "label": label,
                    "txids": sum.txids,
                })
            });
        Ok(rendered.collect())
    })
}

fn listreceivedbylabel(call: &Call<'_>) -> RpcResult {
    let with_empty = call.args.boolean("include_empty").unwrap_or(false);
    let coin_type = call.context.spec().coin_type;
    call.wallet()?.with_synced(|open| {
        let labelled = labelled(open.wallet, coin_type);
        let all = received(call, open, labelled.keys().copied(), Detail::Confirmations)?;
        let mut by_label: BTreeMap<String, Option<(u128, i64)>> = BTreeMap::new();
        for (hash, (label, is_own)) in labelled {
            if !is_own {
                continue;
            }
            let sum = by_label.entry(label).or_default();
            if let Some(more) = all.get(&hash) {
                let (units, confirmations) = sum.unwrap_or((0, i64::MAX));
                *sum = Some((units + more.units, confirmations.min(more.confirmations)));
            }
        }
        let rendered = by_label.into_iter().filter(|(_, sum)| sum.is_some() || with_empty).map(
            |(label, sum)| {
                let (sum, confirmations) = sum.unwrap_or((0, 0));
                json!({ "amount": units(sum), "confirmations": confirmations, "label": label })
            },
        );
        Ok(rendered.collect())
    })
}
