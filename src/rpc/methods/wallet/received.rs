//! Total amounts received by address and by label.

use std::collections::BTreeMap;

use quarry_core::keys::Address;
use quarry_core::primitives::PubkeyHash;
use quarry_core::util::input::trim;
use quarry_wallet::service::OpenWallet;
use quarry_wallet::service::addresses::{AddressBookEntry, labelled};
use quarry_wallet::{Detail, Received};

use super::addresses::address_of;
use super::balances::MIN_CONFIRMATIONS;
use super::options::INCLUDE_WATCHONLY;
use crate::error::{RpcError, code};
use crate::json::amount::capped_amount;
use crate::results::{DecimalAmount, ReceivedByAddressEntry, ReceivedByLabelEntry, TotalReceived};
use crate::schema::method::{
    Call, DefaultValue, Kind, Method, Param, RpcResult, optional, required,
};

const IMMATURE: Param =
    optional("include_immature_coinbase", Kind::Boolean, "Include immature coinbase outputs")
        .with_default(DefaultValue::Boolean(false));

pub(crate) const GETRECEIVEDBYADDRESS: Method<TotalReceived> = Method {
    name: "getreceivedbyaddress",
    params: &[required("address", Kind::Text, "A wallet address"), MIN_CONFIRMATIONS, IMMATURE],
    description: "Returns the total amount received by an address, including spent outputs.",
    run: getreceivedbyaddress,
};

pub(crate) const GETRECEIVEDBYLABEL: Method<TotalReceived> = Method {
    name: "getreceivedbylabel",
    params: &[required("label", Kind::Text, "The label"), MIN_CONFIRMATIONS, IMMATURE],
    description: "Returns the total amount received by the addresses with a label, including spent \
        outputs.",
    run: getreceivedbylabel,
};

pub(crate) const LISTRECEIVEDBYADDRESS: Method<Vec<ReceivedByAddressEntry>> = Method {
    name: "listreceivedbyaddress",
    params: &[
        MIN_CONFIRMATIONS,
        optional("include_empty", Kind::Boolean, "Include addresses that have received nothing")
            .with_default(DefaultValue::Boolean(false)),
        INCLUDE_WATCHONLY,
        optional("address_filter", Kind::Text, "Only list this address"),
        IMMATURE,
    ],
    description: "Lists the total amount received by each address, including spent outputs.",
    run: listreceivedbyaddress,
};

pub(crate) const LISTRECEIVEDBYLABEL: Method<Vec<ReceivedByLabelEntry>> = Method {
    name: "listreceivedbylabel",
    params: &[
        MIN_CONFIRMATIONS,
        optional("include_empty", Kind::Boolean, "Include labels that have received nothing")
            .with_default(DefaultValue::Boolean(false)),
        INCLUDE_WATCHONLY,
        IMMATURE,
    ],
    description: "Lists the total amount received by each label, including spent outputs.",
    run: listreceivedbylabel,
};

/// What each address has received, counting only the transactions that satisfy the call's `minconf`
/// and `include_immature_coinbase`. `detail` selects what is collected besides the sum.
fn received(
    call: &Call<'_>,
    open: &OpenWallet<'_>,
    addresses: impl IntoIterator<Item = PubkeyHash>,
    detail: Detail,
) -> Result<BTreeMap<PubkeyHash, Received>, RpcError> {
    let min_confirmations: i64 = call.args.integer_or_default("minconf")?;
    let include_immature = call.args.boolean_or_default("include_immature_coinbase")?;
    let addresses = addresses.into_iter().collect();
    Ok(open.tx_store.received(&addresses, min_confirmations, include_immature, detail))
}

/// Caps a received total at `MAX_MONEY`. It includes spent outputs, so it can exceed the money
/// supply.
fn total_amount(units: u128) -> DecimalAmount {
    DecimalAmount(capped_amount(units.try_into().unwrap_or(u64::MAX)))
}

fn getreceivedbyaddress(call: &Call<'_>) -> RpcResult<TotalReceived> {
    let hash = address_of(call, call.args.required_text("address")?)?;
    call.wallet()?.with_synced(|open| {
        if !open.wallet.owns(&hash) {
            return Err(RpcError::new(code::WALLET_ERROR, "Address not found in wallet"));
        }
        let totals = received(call, open, [hash], Detail::Units)?;
        let units = totals.get(&hash).map_or(0, |total| total.units);
        Ok(TotalReceived(total_amount(units)))
    })
}

fn getreceivedbylabel(call: &Call<'_>) -> RpcResult<TotalReceived> {
    let wanted = call.args.required_text("label")?;
    let coin_type = call.context.spec().coin_type;
    call.wallet()?.with_synced(|open| {
        let mut addresses = labelled(open.wallet, coin_type);
        addresses.retain(|_, entry| trim(&entry.label) == trim(wanted));
        let totals = received(call, open, addresses.keys().copied(), Detail::Units)?;
        if addresses.is_empty() {
            return Err(RpcError::new(code::WALLET_ERROR, "Label not found in wallet"));
        }
        let units = totals.values().map(|total| total.units).sum();
        Ok(TotalReceived(total_amount(units)))
    })
}

fn listreceivedbyaddress(call: &Call<'_>) -> RpcResult<Vec<ReceivedByAddressEntry>> {
    let include_empty = call.args.boolean_or_default("include_empty")?;
    let filter = address_filter(call)?;
    let coin_type = call.context.spec().coin_type;
    call.wallet()?.with_synced(|open| {
        let mut addresses = labelled(open.wallet, coin_type);
        addresses
            .retain(|hash, entry| entry.is_mine && filter.is_none_or(|wanted| wanted == *hash));
        let totals = received(call, open, addresses.keys().copied(), Detail::Txids)?;

        let nothing = Received::default();
        let mut entries = Vec::new();
        for (hash, AddressBookEntry { label, .. }) in addresses {
            let total = match totals.get(&hash) {
                Some(total) => total,
                None if include_empty => &nothing,
                None => continue,
            };
            entries.push(ReceivedByAddressEntry {
                address: call.context.address(hash),
                amount: total_amount(total.units),
                confirmations: total.confirmations,
                label,
                txids: total.txids.iter().copied().collect(),
            });
        }
        Ok(entries)
    })
}

/// Reads the `address_filter` argument. An empty string means no filter.
fn address_filter(call: &Call<'_>) -> Result<Option<PubkeyHash>, RpcError> {
    let Some(text) = call.args.text("address_filter").filter(|text| !text.is_empty()) else {
        return Ok(None);
    };
    let address =
        Address::parse(trim(text), call.context.spec().address_version).map_err(|error| {
            let message = format!("address_filter parameter was invalid: {error}");
            RpcError::new(code::WALLET_ERROR, message)
        })?;
    Ok(Some(address.pubkey_hash()))
}

/// What the addresses with one label have received.
#[derive(Default)]
struct LabelTotal {
    /// The sum in satoshis.
    units: u128,
    /// Confirmations of the most recent transaction, if there is any.
    confirmations: Option<i64>,
}

impl LabelTotal {
    fn add(&mut self, received: &Received) {
        self.units += received.units;
        let fewest = self.confirmations.unwrap_or(i64::MAX).min(received.confirmations);
        self.confirmations = Some(fewest);
    }
}

fn listreceivedbylabel(call: &Call<'_>) -> RpcResult<Vec<ReceivedByLabelEntry>> {
    let include_empty = call.args.boolean_or_default("include_empty")?;
    let coin_type = call.context.spec().coin_type;
    call.wallet()?.with_synced(|open| {
        let addresses = labelled(open.wallet, coin_type);
        let totals = received(call, open, addresses.keys().copied(), Detail::Confirmations)?;

        let mut by_label: BTreeMap<String, LabelTotal> = BTreeMap::new();
        for (hash, AddressBookEntry { label, is_mine }) in addresses {
            if !is_mine {
                continue;
            }
            if let Some(total) = totals.get(&hash) {
                by_label.entry(label).or_default().add(total);
            } else if include_empty {
                by_label.entry(label).or_default();
            }
        }

        let entries = by_label.into_iter().map(|(label, total)| ReceivedByLabelEntry {
            amount: total_amount(total.units),
            confirmations: total.confirmations.unwrap_or(0),
            label,
        });
        Ok(entries.collect())
    })
}
