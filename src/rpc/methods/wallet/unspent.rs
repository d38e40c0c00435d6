//! `listunspent`. Coins are collected under the wallet lock and formatted after releasing it.
//!
//! A wallet may have 100,000 coins, so the JSON text is written directly. The fields that depend
//! only on a coin's address are serialized once for each address.

use std::collections::hash_map::Entry;
use std::collections::{HashMap, HashSet};
use std::fmt::Write;
use std::ops::RangeInclusive;

use quarry_core::primitives::{Amount, OutPoint, PubkeyHash};
use quarry_mempool::{MempoolHandle, MempoolStopped, Package};
use quarry_wallet::service::{AddressDisplay, OpenWallet, WalletContext, origin};
use quarry_wallet::{Descriptor, ListedCoin, Source};
use serde::Serialize;

use super::addresses::{parse_addresses, unique_addresses};
use super::balances::MIN_CONFIRMATIONS;
use super::options::within;
use crate::error::RpcError;
use crate::results::UnspentEntry;
use crate::schema::method::{Call, DefaultValue, JsonText, Kind, Method, RpcResult, optional};

/// Upper bound on a coin's JSON size, excluding the address fields.
const COIN_BYTES: usize = 200;
/// The default of `maxconf`, as in Bitcoin Core.
const DEFAULT_MAX_CONFIRMATIONS: i64 = 9_999_999;

pub(crate) const LISTUNSPENT: Method<JsonText<Vec<UnspentEntry>>> = Method {
    name: "listunspent",
    params: &[
        MIN_CONFIRMATIONS,
        optional(
            "maxconf",
            Kind::Integer,
            "Only include coins with at most this many confirmations",
        )
        .with_default(DefaultValue::Integer(DEFAULT_MAX_CONFIRMATIONS)),
        optional("addresses", Kind::List, "Only include coins of these addresses"),
        optional(
            "include_unsafe",
            Kind::Boolean,
            "Include unconfirmed outputs of transactions from others, of fee bumps and of the \
             transactions that they replaced",
        )
        .with_default(DefaultValue::Boolean(true)),
        optional("query_options", Kind::Object, "Further filters").with_options(&[&[
            optional("minimumAmount", Kind::Amount, "The minimum value of each coin")
                .with_default(DefaultValue::Amount(Amount::ZERO)),
            optional("maximumAmount", Kind::Amount, "The maximum value of each coin"),
            optional("maximumCount", Kind::Integer, "The maximum number of coins, or 0 for all")
                .with_default(DefaultValue::Integer(0)),
            optional(
                "minimumSumAmount",
                Kind::Amount,
                "Stop once the listed coins are worth this much in total",
            ),
            optional(
                "include_immature_coinbase",
                Kind::Boolean,
                "Include immature coinbase outputs",
            )
            .with_default(DefaultValue::Boolean(false)),
        ]]),
    ],
    description: "Lists the wallet's unspent outputs, excluding those locked with lockunspent.",
    run: listunspent,
};

/// The filters of a `listunspent` call.
struct Query {
    confirmations: RangeInclusive<u32>,
    addresses: Option<HashSet<PubkeyHash>>,
    include_unsafe: bool,
    min_amount: Amount,
    max_amount: Amount,
    max_count: usize,
    /// The listing ends once its coins are worth this much.
    target_sum: Amount,
    include_immature: bool,
}

impl Query {
    fn of(call: &Call<'_>) -> Result<Self, RpcError> {
        let min_confirmations: i64 = call.args.integer_or_default("minconf")?;
        let max_confirmations: i64 = call.args.integer_or_default("maxconf")?;
        let addresses = match call.args.list("addresses") {
            None | Some([]) => None,
            Some(list) => Some(unique_addresses(call, parse_addresses(call, list)?)?),
        };
        let options = call.args.options("query_options")?;
        let count: usize = options.integer_or_default("maximumCount")?;
        Ok(Self {
            confirmations: within(min_confirmations, max_confirmations),
            addresses,
            include_unsafe: call.args.boolean_or_default("include_unsafe")?,
            min_amount: options.amount_or_default("minimumAmount")?,
            max_amount: options.amount("maximumAmount")?.unwrap_or(Amount::MAX),
            max_count: if count == 0 { usize::MAX } else { count },
            target_sum: options.amount("minimumSumAmount")?.unwrap_or(Amount::MAX),
            include_immature: options.boolean_or_default("include_immature_coinbase")?,
        })
    }

    fn accepts(&self, coin: &ListedCoin, is_safe: bool) -> bool {
        (is_safe || self.include_unsafe)
            && (!coin.is_immature || self.include_immature)
            && (self.min_amount..=self.max_amount).contains(&coin.coin.value)
    }
}

/// A coin that matches the query.
struct Unspent {
    listed: ListedCoin,
    /// The position of the coin's address in [`Listing::hashes`].
    address_position: usize,
    /// The `safe` of the result: false for an unconfirmed coin that the wallet cannot rely on.
    is_safe: bool,
    /// The height of the highest block whose loss could erase the coin.
    origin: Option<u32>,
}

/// The matching coins and the wallet's data for their addresses.
#[derive(Default)]
struct Listing {
    coins: Vec<Unspent>,
    /// The distinct addresses of the coins. `labels` and `sources` are in the same order.
    hashes: Vec<PubkeyHash>,
    labels: Vec<Option<String>>,
    /// The descriptor and the derivation index of each address.
    sources: Vec<Option<(Source, u32)>>,
    descriptors: HashMap<Source, Descriptor>,
    /// How often the wallet's descriptors have changed. The wallet caches the texts of each
    /// address, and uses this count to tell whether that cache is still valid.
    key_changes: u64,
}

impl Listing {
    fn collect(query: &Query, context: &WalletContext, open: &OpenWallet<'_>) -> Self {
        let mut listing = Self { key_changes: open.wallet.key_changes(), ..Self::default() };
        let mut positions: HashMap<PubkeyHash, usize> = HashMap::new();
        let mut total = 0;
        let candidates =
            open.tx_store.unspent_with(query.confirmations.clone(), query.addresses.as_ref());
        for coin in candidates {
            let is_safe = open.is_safe(&coin);
            if !query.accepts(&coin, is_safe) || open.locked_coins.contains(&coin.outpoint) {
                continue;
            }
            if listing.coins.len() >= query.max_count || total >= query.target_sum.units() {
                break;
            }
            total += coin.coin.value.units();
            let hash = coin.coin.pubkey_hash;
            let address_position =
                *positions.entry(hash).or_insert_with(|| listing.add_address(open, hash));
            let origin = origin(context, open.tx_store, coin.outpoint, coin.coin);
            listing.coins.push(Unspent { listed: coin, address_position, is_safe, origin });
        }
        listing
    }

    /// Records the wallet's data for an address, and returns the address's position.
    fn add_address(&mut self, open: &OpenWallet<'_>, hash: PubkeyHash) -> usize {
        let source = open.wallet.source_of(&hash);
        if let Some((source, _)) = source
            && let Entry::Vacant(entry) = self.descriptors.entry(source)
            && let Some(descriptor) = open.wallet.descriptor(source)
        {
            entry.insert(descriptor);
        }
        self.hashes.push(hash);
        self.labels.push(open.label(&hash).map(str::to_owned));
        self.sources.push(source);
        self.hashes.len() - 1
    }

    /// The descriptor and the derivation index of the address at `position` in `hashes`.
    fn source(&self, position: usize) -> Option<(&Descriptor, u32)> {
        let (source, index) = (*self.sources.get(position)?)?;
        Some((self.descriptors.get(&source)?, index))
    }
}

/// The result fields common to all coins of one address.
#[derive(Serialize)]
struct AddressFields<'a> {
    address: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    label: Option<&'a str>,
    #[serde(rename = "scriptPubKey")]
    script: &'a str,
    spendable: bool,
    solvable: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    desc: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    parent_descs: Option<[&'a str; 1]>,
}

impl<'a> AddressFields<'a> {
    fn new(display: &'a AddressDisplay, label: Option<&'a str>) -> Self {
        let descriptor = display.descriptor.as_ref();
        Self {
            address: &display.address,
            label,
            script: &display.script,
            spendable: true,
            solvable: descriptor.is_some(),
            desc: descriptor.map(String::as_str),
            parent_descs: display.parent.as_deref().map(|parent| [parent]),
        }
    }

    /// Serializes the fields as JSON without the enclosing braces.
    fn text(&self) -> String {
        let text = serde_json::to_string(self).expect("strings and booleans always serialize");
        text.get(1..text.len() - 1).unwrap_or_default().to_owned()
    }
}

fn listunspent(call: &Call<'_>) -> RpcResult<JsonText<Vec<UnspentEntry>>> {
    let query = Query::of(call)?;
    let wallet = call.wallet()?;
    let listing =
        wallet.with_synced(|open| Ok(Listing::collect(&query, &call.wallet_context(), open)))?;
    let spec = call.context.spec();
    let displays =
        wallet.loaded.address_displays(listing.key_changes, &listing.hashes, |position| {
            AddressDisplay::new(&listing.hashes[position], listing.source(position), spec)
        });
    let address_fields: Vec<String> = displays
        .iter()
        .zip(&listing.labels)
        .map(|(display, label)| AddressFields::new(display, label.as_deref()).text())
        .collect();
    let text = render_coins(&call.context.mempool, &listing.coins, &address_fields)?;
    Ok(JsonText::from_text(text))
}

/// Serializes the coins as a JSON array. `address_fields` has the serialized fields of each
/// address.
fn render_coins(
    mempool: &MempoolHandle,
    coins: &[Unspent],
    address_fields: &[String],
) -> Result<String, MempoolStopped> {
    let coin_bytes: usize =
        coins.iter().map(|coin| address_fields[coin.address_position].len() + COIN_BYTES).sum();
    let mut text = String::with_capacity(coin_bytes + "[]".len());
    // Several coins may belong to one mempool transaction.
    let mut ancestors_by_txid = HashMap::new();

    text.push('[');
    for (index, coin) in coins.iter().enumerate() {
        if index > 0 {
            text.push(',');
        }
        let txid = coin.listed.outpoint.txid;
        let ancestors = if coin.listed.confirmations == 0 {
            match ancestors_by_txid.entry(txid) {
                Entry::Occupied(cached) => *cached.get(),
                Entry::Vacant(slot) => {
                    *slot.insert(mempool.entry_blocking(txid)?.map(|entry| entry.ancestors))
                }
            }
        } else {
            None
        };
        put_coin(&mut text, coin, &address_fields[coin.address_position], ancestors);
    }
    text.push(']');
    Ok(text)
}

/// Appends a coin's JSON object to `text`. `ancestors` holds the totals of the coin's transaction
/// and its unconfirmed ancestors, if that transaction is in the mempool.
fn put_coin(text: &mut String, coin: &Unspent, address_fields: &str, ancestors: Option<Package>) {
    let OutPoint { txid, vout } = coin.listed.outpoint;
    let amount = coin.listed.coin.value.to_decimal_string8();
    let confirmations = coin.listed.confirmations;
    let safe = coin.is_safe;
    // Writing to a string cannot fail.
    let _ = write!(
        text,
        "{{\"txid\":\"{txid}\",\"vout\":{vout},{address_fields},\"amount\":{amount},\
         \"confirmations\":{confirmations},\"safe\":{safe}"
    );
    if let Some(origin) = coin.origin {
        let _ = write!(text, r#","origin":{origin}"#);
    }
    if let Some(Package { count, size, fee, .. }) = ancestors {
        let _ =
            write!(text, r#","ancestorcount":{count},"ancestorsize":{size},"ancestorfees":{fee}"#);
    }
    text.push('}');
}
