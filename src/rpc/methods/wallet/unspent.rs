//! `listunspent`. Coins are collected under the wallet lock and formatted after releasing it.

use std::collections::{HashMap, HashSet};
use std::fmt::Write;
use std::ops::RangeInclusive;

use quarry_core::primitives::{Amount, OutPoint, PubkeyHash};
use quarry_mempool::Package;
use quarry_wallet::service::{AddressDisplay, OpenWallet, WalletContext, origin};
use quarry_wallet::{Descriptor, ListedCoin, Source};
use serde::Serialize;

use super::addresses::{hashes, unique};
use super::balances::MIN_CONFIRMATIONS;
use super::options::within;
use crate::error::RpcError;
use crate::schema::method::{Call, Kind, Method, RpcResult, optional};

pub(crate) const LISTUNSPENT: Method = Method {
    name: "listunspent",
    params: &[
        MIN_CONFIRMATIONS,
        optional(
            "maxconf",
            Kind::Integer,
            "Only include coins with at most this many confirmations (default: 9999999)",
        ),
        optional("addresses", Kind::List, "Only include coins of these addresses"),
        optional(
            "include_unsafe",
            Kind::Boolean,
            "Include unconfirmed outputs of transactions from others, of fee bumps and of the transactions that they replaced (default: true)",
        ),
        optional("query_options", Kind::Object, "Further filters").with_options(&[&[
            optional("minimumAmount", Kind::Amount, "The minimum value of each coin")
                .with_default("0"),
            optional("maximumAmount", Kind::Amount, "The maximum value of each coin"),
            optional("maximumCount", Kind::Integer, "The maximum number of coins, or 0 for all")
                .with_default("0"),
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
            .with_default("false"),
        ]]),
    ],
    description: "Lists the wallet's unspent outputs, excluding those locked with lockunspent. An output in the mempool has the count, size and fees (in satoshis) of its transaction and that transaction's unconfirmed ancestors. Quarry: `origin` is the height of the highest block whose loss could erase the output; it is absent on regtest.",
    result: "[{\"txid\": \"hex\", \"vout\": n, \"address\": \"str\", \"label\"?: \"str\", \"scriptPubKey\": \"hex\", \"amount\": n, \"confirmations\": n, \"ancestorcount\"?: n, \"ancestorsize\"?: n, \"ancestorfees\"?: n, \"spendable\": true, \"solvable\": true|false, \"desc\"?: \"str\", \"parent_descs\"?: [\"str\", ...], \"safe\": true|false, \"origin\"?: n}, ...] (array)",
    run: listunspent,
};

/// The filters of a `listunspent` call.
struct Query {
    confirmations: RangeInclusive<u32>,
    addresses: Option<HashSet<PubkeyHash>>,
    include_unsafe: bool,
    least: Amount,
    most: Amount,
    max_count: usize,
    enough: Amount,
    include_immature: bool,
}

impl Query {
    fn of(call: &Call<'_>) -> Result<Self, RpcError> {
        let least: i64 = call.args.integer("minconf")?.unwrap_or(1);
        let most: i64 = call.args.integer("maxconf")?.unwrap_or(9_999_999);
        let addresses = call.args.list("addresses").filter(|list| !list.is_empty());
        let addresses = addresses.map(|list| unique(call, hashes(call, list)?));
        let addresses = addresses.transpose()?;
        let options = call.args.options("query_options")?;
        let count: usize = options.integer("maximumCount")?.unwrap_or(0);
        Ok(Self {
            confirmations: within(least, most),
            addresses,
            include_unsafe: call.args.boolean("include_unsafe").unwrap_or(true),
            least: options.amount("minimumAmount")?.unwrap_or(Amount::ZERO),
            most: options.amount("maximumAmount")?.unwrap_or(Amount::MAX),
            max_count: if count == 0 { usize::MAX } else { count },
            enough: options.amount("minimumSumAmount")?.unwrap_or(Amount::MAX),
            include_immature: options.boolean("include_immature_coinbase").unwrap_or(false),
        })
    }

    fn accepts(&self, coin: &ListedCoin, is_safe: bool) -> bool {
        (is_safe || self.include_unsafe)
            && (!coin.is_immature || self.include_immature)
            && (self.least..=self.most).contains(&coin.coin.value)
    }
}

/// The matching coins and the wallet's data for their addresses.
#[derive(Default)]
struct Found {
    /// Each coin with the index of its address in `hashes`, whether it is safe to spend, and its origin.
    coins: Vec<(ListedCoin, usize, bool, Option<u32>)>,
    hashes: Vec<PubkeyHash>,
    labels: Vec<Option<String>>,
    sources: Vec<Option<(Source, u32)>>,
    descriptors: HashMap<Source, Descriptor>,
    key_changes: u64,
}

impl Found {
    fn collect(query: &Query, context: &WalletContext, open: &OpenWallet<'_>) -> Self {
        let mut found = Self { key_changes: open.wallet.key_changes(), ..Self::default() };
        let mut positions: HashMap<PubkeyHash, usize> = HashMap::new();
        let mut total = 0;
        let (confirmations, addresses) = (query.confirmations.clone(), query.addresses.as_ref());
        for coin in open.tx_store.unspent_with(confirmations, addresses) {
            let is_safe = open.is_safe(&coin);
            if !query.accepts(&coin, is_safe) || open.locked_coins.contains(&coin.outpoint) {
                continue;
            }
            if found.coins.len() >= query.max_count || total >= query.enough.units() {
                break;
            }
            total += coin.coin.value.units();
            let hash = coin.coin.pubkey_hash;
            let position = positions.entry(hash);
            let position = *position.or_insert_with(|| found.take_address(open, hash));
            let origin = origin(context, open.tx_store, coin.outpoint, coin.coin);
            found.coins.push((coin, position, is_safe, origin));
        }
        found
    }

    fn take_address(&mut self, open: &OpenWallet<'_>, hash: PubkeyHash) -> usize {
        let source = open.wallet.source_of(&hash);
        if let Some((source, _)) = source
            && !self.descriptors.contains_key(&source)
        {
            let descriptor = open.wallet.descriptor(source);
            self.descriptors.extend(descriptor.map(|descriptor| (source, descriptor)));
        }
        self.hashes.push(hash);
        self.labels.push(open.label(&hash).map(str::to_owned));
        self.sources.push(source);
        self.hashes.len() - 1
    }

    fn source(&self, position: usize) -> Option<(&Descriptor, u32)> {
        let (source, index) = (*self.sources.get(position)?)?;
        Some((self.descriptors.get(&source)?, index))
    }
}

/// The result fields common to all coins of one address.
#[derive(Serialize)]
struct Shared<'a> {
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

impl<'a> Shared<'a> {
    fn new(shown: &'a AddressDisplay, label: Option<&'a str>) -> Self {
        let descriptor = shown.descriptor.as_ref();
        Self {
            address: &shown.address,
            label,
            script: &shown.script,
            spendable: true,
            solvable: descriptor.is_some(),
            desc: descriptor.map(String::as_str),
            parent_descs: shown.parent.as_deref().map(|parent| [parent]),
        }
    }

    /// Serializes the fields as JSON without the enclosing braces.
    fn text(&self) -> String {
        let text = serde_json::to_string(self).expect("strings and booleans always serialize");
        text.get(1..text.len() - 1).unwrap_or_default().to_owned()
    }
}

/// Upper bound on a coin's JSON size, excluding the address fields.
const COIN_BYTES: usize = 200;

fn listunspent(call: &Call<'_>) -> RpcResult {
    let query = Query::of(call)?;
    let wallet = call.wallet()?;
    let found =
        wallet.with_synced(|open| Ok(Found::collect(&query, &call.wallet_context(), open)))?;
    let spec = call.context.spec();
    let shown = wallet.loaded.address_displays(found.key_changes, &found.hashes, |position| {
        AddressDisplay::new(&found.hashes[position], found.source(position), spec)
    });
    let shared = shown.iter().zip(&found.labels);
    let shared: Vec<String> =
        shared.map(|(shown, label)| Shared::new(shown, label.as_deref()).text()).collect();
    let bytes = found.coins.iter().map(|(_, at, ..)| shared[*at].len() + COIN_BYTES);
    let mut text = String::with_capacity(bytes.sum::<usize>() + 2);
    text.push('[');
    let (mempool, mut ancestors) = (&call.context.mempool, HashMap::new());
    for (coin, at, is_safe, origin) in &found.coins {
        if text.len() > 1 {
            text.push(',');
        }
        let txid = coin.outpoint.txid;
        let look_up = || mempool.entry_blocking(txid).map(|entry| entry.ancestors);
        let package =
            (coin.confirmations == 0).then(|| *ancestors.entry(txid).or_insert_with(look_up));
        put_coin(&mut text, coin, &shared[*at], *is_safe, *origin, package.flatten());
    }
    text.push(']');
    call.raw_result(text)
}

fn put_coin(
    text: &mut String,
    coin: &ListedCoin,
    shared: &str,
    safe: bool,
    origin: Option<u32>,
    ancestors: Option<Package>,
) {
    let OutPoint { txid, vout } = coin.outpoint;
    let (amount, confirmations) = (coin.coin.value.to_decimal_string8(), coin.confirmations);
    // Writing to a string cannot fail.
    let _ = write!(
        text,
        r#"{{"txid":"{txid}","vout":{vout},{shared},"amount":{amount},"confirmations":{confirmations},"safe":{safe}"#
    );
    if let Some(origin) = origin {
        let _ = write!(text, r#","origin":{origin}"#);
    }
    if let Some(Package { count, size, fee, .. }) = ancestors {
        let _ =
            write!(text, r#","ancestorcount":{count},"ancestorsize":{size},"ancestorfees":{fee}"#);
    }
    text.push('}');
}
