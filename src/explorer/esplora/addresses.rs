//! The Esplora endpoints under `/address` and `/scripthash`: totals, histories and UTXOs.
//!
//! Both prefixes share their handlers, so each route below also exists as `/scripthash/{id}/…`.
//! Only P2PKH scripts are indexed. The index is keyed by a script's public key hash, which this
//! file calls its `owner`.

use std::collections::HashSet;
use std::fmt::Display;
use std::str::FromStr;
use std::sync::Arc;

use axum::Extension;
use axum::extract::{Path, State};
use axum::http::Uri;
use itertools::Itertools;
use quarry_chain::BlockTime;
use quarry_chain::storage::AddressTotals;
use quarry_core::keys::Address;
use quarry_core::primitives::{Coin, CoinHasher, OutPoint, PubkeyHash, Txid, coins_of};
use quarry_http::{check_parameters, query_parameters};
use quarry_mempool::{Amounts, Pool};
use serde::{Deserialize, Serialize};

use super::ApiResult;
use super::json::{Status, TxJson, json};
use super::view::{Unconfirmed, View, read_chain, read_with, select, unindexed};
use crate::error::RequestError;
use crate::site::Site;

/// Confirmed transactions per page. Clients treat a shorter page as the last one.
const CONFIRMED_PER_PAGE: usize = 25;
/// Unconfirmed transactions per page.
const MAX_UNCONFIRMED: usize = 50;
/// The largest page that `max_txs` selects. A page is built in memory.
const MAX_PAGE: usize = 100;
/// Maximum number of addresses found by prefix.
const MAX_MATCHES: usize = 10;

/// How a route identifies a script.
#[derive(Debug, Clone, Copy)]
pub(super) enum IdKind {
    Address,
    ScriptHash,
}

/// The path parameters of a route.
#[derive(Debug, Clone, Deserialize)]
pub(super) struct ScriptPath {
    /// An address or a script hash, depending on the route's `IdKind`.
    id: String,
    /// The last transaction of the previous page. Only `/txs/chain/{last_seen}` has it.
    last_seen: Option<Txid>,
}

/// The script that a request is about.
#[derive(Debug, Clone, Copy)]
enum ScriptId {
    Address(Address),
    /// The SHA-256 of the script. Unlike Electrum's, it is not reversed.
    ScriptHash([u8; 32]),
}

impl ScriptId {
    fn parse(site: &Site, kind: IdKind, text: &str) -> Result<Self, RequestError> {
        match kind {
            IdKind::Address => site.parse_address(text).map(Self::Address),
            IdKind::ScriptHash => {
                hex::FromHex::from_hex(text).map(Self::ScriptHash).map_err(|_| {
                    RequestError::bad_request(
                        "Invalid script hash: expected 64 hexadecimal digits.",
                    )
                })
            }
        }
    }

    /// Runs `work` with the script's key hash and the mempool transactions that `selector` picks.
    /// Returns `None` for a script hash that no transaction has paid, because its key hash is
    /// unknown.
    async fn read<U: Send + 'static, T: Send + 'static>(
        self,
        site: &Arc<Site>,
        selector: impl Fn(&Pool, &PubkeyHash) -> Unconfirmed<U> + Clone + Send + 'static,
        work: impl Fn(&View<'_, U>, PubkeyHash) -> Result<T, RequestError> + Clone + Send + 'static,
    ) -> Result<Option<T>, RequestError> {
        let owner = match self {
            Self::Address(address) => Some(address.pubkey_hash()),
            Self::ScriptHash(hash) => script_owner(site, hash).await?,
        };
        let Some(owner) = owner else {
            return Ok(None);
        };
        read_with(site, move |pool| selector(pool, &owner), move |view| work(view, owner))
            .await
            .map(Some)
    }
}

/// Returns the key hash of a P2PKH script that the chain or the mempool pays, by its SHA-256.
async fn script_owner(
    site: &Arc<Site>,
    hash: [u8; 32],
) -> Result<Option<PubkeyHash>, RequestError> {
    let find = move |view: &View<'_>| {
        let owner = match view.branch.store.script_owner(&hash)? {
            Some(owner) => Some(owner),
            None => view.site.mempool_log.current()?.script_owner(&hash),
        };
        Ok((owner, view.branch.tip))
    };
    let (owner, tip) = read_chain(site, find).await?;
    if owner.is_some() || tip == site.reader().tip() {
        return Ok(owner);
    }
    // A block arrived meanwhile, and may have taken the script's first payment out of the mempool.
    let (owner, _) = read_chain(site, find).await?;
    Ok(owner)
}

/// The `address` or `scripthash` key with which a `Summary` names its script.
#[derive(Serialize)]
#[serde(rename_all = "lowercase")]
enum ScriptName {
    Address(String),
    ScriptHash(String),
}

/// The response of `GET /address/{id}`.
#[derive(Serialize)]
struct Summary {
    #[serde(flatten)]
    name: ScriptName,
    chain_stats: AddressTotals,
    mempool_stats: AddressTotals,
}

/// `GET /address/{id}`: the totals of a script's confirmed and unconfirmed transactions.
pub(super) async fn summary(
    State(site): State<Arc<Site>>,
    Extension(kind): Extension<IdKind>,
    Path(params): Path<ScriptPath>,
) -> ApiResult {
    let script = ScriptId::parse(&site, kind, &params.id)?;
    let read_totals =
        |view: &View<'_, Amounts>, owner| Ok((view.branch.totals(&owner)?, mempool_totals(view)?));
    let totals = script.read(&site, Pool::address_amounts, read_totals).await?;
    // An unknown script has no transactions, so all its totals are zero.
    let (chain_stats, mempool_stats) = totals.unwrap_or_default();
    json(Summary {
        name: match script {
            ScriptId::Address(address) => ScriptName::Address(address.to_string()),
            ScriptId::ScriptHash(hash) => ScriptName::ScriptHash(hex::encode(hash)),
        },
        chain_stats,
        mempool_stats,
    })
}

/// Adds up what the selected mempool transactions pay to the script and spend from it.
fn mempool_totals(view: &View<'_, Amounts>) -> Result<AddressTotals, RequestError> {
    let mut totals = AddressTotals::default();
    for (_, amounts) in in_mempool(view)? {
        totals.funded_txo_count += u64::from(amounts.outputs);
        totals.funded_txo_sum += u128::from(amounts.received);
        totals.spent_txo_count += u64::from(amounts.inputs);
        totals.spent_txo_sum += u128::from(amounts.spent);
        totals.tx_count += 1;
    }
    Ok(totals)
}

/// Returns the selected mempool transactions, except for those that the chain has confirmed.
fn in_mempool<'a, T>(view: &'a View<'_, T>) -> Result<Unconfirmed<&'a T>, RequestError> {
    let mut unconfirmed = Vec::new();
    for (txid, tx) in &view.unconfirmed {
        if !view.is_mempool_behind || view.branch.position(txid)?.is_none() {
            unconfirmed.push((*txid, tx));
        }
    }
    Ok(unconfirmed)
}

/// The query with which clients of mempool.space page through a history.
#[derive(Debug)]
struct Paging {
    after_txid: Option<Txid>,
    max_txs: Option<usize>,
}

impl Paging {
    /// Rejects other parameters, such as `page`. If they were ignored, their client would get the
    /// first page again and again.
    fn parse(uri: &Uri) -> Result<Self, RequestError> {
        check_parameters(uri, &["after_txid", "max_txs"]).map_err(RequestError::bad_request)?;
        let max_txs: Option<usize> = parameter(uri, "max_txs")?;
        // One transaction more than `MAX_PAGE` shows `check_size` that the page does not fit.
        let max_txs = max_txs.map(|size| size.min(MAX_PAGE + 1));
        Ok(Self { after_txid: parameter(uri, "after_txid")?, max_txs })
    }
}

/// Parses a query parameter. An empty one, as in the first turn of a paging loop, counts as absent.
fn parameter<T>(uri: &Uri, name: &str) -> Result<Option<T>, RequestError>
where
    T: FromStr<Err: Display>,
{
    query_parameters(uri)
        .into_iter()
        .find(|(key, value)| key == name && !value.is_empty())
        .map(|(_, value)| value.parse::<T>())
        .transpose()
        .map_err(|error| RequestError::bad_request(format!("Invalid {name}: {error}.")))
}

/// Rejects a page above `MAX_PAGE`. If it were cut off, its client would take it for the last one.
fn check_size(page: Vec<TxJson>) -> Result<Vec<TxJson>, RequestError> {
    if page.len() > MAX_PAGE {
        return Err(RequestError::bad_request(format!(
            "Invalid max_txs: a page holds at most {MAX_PAGE} transactions, and this list has more."
        )));
    }
    Ok(page)
}

/// `GET /address/{id}/txs`: a page of unconfirmed transactions followed by a page of confirmed
/// ones, newest first. `max_txs` limits both together.
pub(super) async fn transactions(
    State(site): State<Arc<Site>>,
    Extension(kind): Extension<IdKind>,
    Path(params): Path<ScriptPath>,
    uri: Uri,
) -> ApiResult {
    let Paging { after_txid, max_txs } = Paging::parse(&uri)?;
    respond_with_list(&site, kind, &params.id, Pool::address_transactions, move |view, owner| {
        let mut page = unconfirmed_page(view, after_txid, max_txs.unwrap_or(MAX_UNCONFIRMED))?;
        let remaining = max_txs.map_or(CONFIRMED_PER_PAGE, |size| size - page.len());
        page.extend(confirmed_page(view, owner, after_txid, remaining)?);
        check_size(page)
    })
    .await
}

/// `GET /address/{id}/txs/chain[/{last_seen}]`: a page of confirmed transactions, newest first.
pub(super) async fn confirmed_transactions(
    State(site): State<Arc<Site>>,
    Extension(kind): Extension<IdKind>,
    Path(ScriptPath { id, last_seen }): Path<ScriptPath>,
    uri: Uri,
) -> ApiResult {
    let Paging { after_txid, max_txs } = Paging::parse(&uri)?;
    let last_seen = last_seen.or(after_txid);
    // The mempool is needed only to recognise a `last_seen` that is unconfirmed.
    let selector = move |pool: &Pool, _: &PubkeyHash| select(pool, last_seen);
    respond_with_list(&site, kind, &id, selector, move |view, owner| {
        check_size(confirmed_page(view, owner, last_seen, max_txs.unwrap_or(CONFIRMED_PER_PAGE))?)
    })
    .await
}

/// `GET /address/{id}/txs/mempool`: a page of unconfirmed transactions, newest first.
pub(super) async fn unconfirmed_transactions(
    State(site): State<Arc<Site>>,
    Extension(kind): Extension<IdKind>,
    Path(params): Path<ScriptPath>,
    uri: Uri,
) -> ApiResult {
    let Paging { after_txid, max_txs } = Paging::parse(&uri)?;
    respond_with_list(&site, kind, &params.id, Pool::address_transactions, move |view, _| {
        check_size(unconfirmed_page(view, after_txid, max_txs.unwrap_or(MAX_UNCONFIRMED))?)
    })
    .await
}

/// `GET /address/{id}/utxo`: the script's unspent outputs, including unconfirmed ones.
pub(super) async fn utxos(
    State(site): State<Arc<Site>>,
    Extension(kind): Extension<IdKind>,
    Path(params): Path<ScriptPath>,
) -> ApiResult {
    respond_with_list(&site, kind, &params.id, Pool::address_transactions, unspent).await
}

/// Responds with the `items` of a script, or with an empty list if the script is unknown.
async fn respond_with_list<T: Serialize>(
    site: &Arc<Site>,
    kind: IdKind,
    id: &str,
    selector: impl Fn(&Pool, &PubkeyHash) -> Unconfirmed + Clone + Send + 'static,
    items: impl Fn(&View<'_>, PubkeyHash) -> Result<Vec<T>, RequestError> + Clone + Send + 'static,
) -> ApiResult {
    let script = ScriptId::parse(site, kind, id)?;
    let response =
        script.read(site, selector, move |view, owner| json(items(view, owner)?)).await?;
    match response {
        Some(response) => Ok(response),
        None => json(Vec::<T>::new()),
    }
}

/// Returns the page of unconfirmed transactions that follows `last_seen`, newest first.
fn unconfirmed_page(
    view: &View<'_>,
    last_seen: Option<Txid>,
    size: usize,
) -> Result<Vec<TxJson>, RequestError> {
    let mut transactions = in_mempool(view)?;
    if transactions.len() > 1 {
        let log = view.site.mempool_log.current()?;
        log.sort_newest_first(&mut transactions);
    }

    let mut start = 0;
    if let Some(last_seen) = last_seen {
        let Some(index) = transactions.iter().position(|(txid, _)| *txid == last_seen) else {
            // The client is past the unconfirmed transactions.
            return Ok(Vec::new());
        };
        start = index + 1;
    }
    transactions[start..]
        .iter()
        .take(size)
        .map(|(_, tx)| view.describe(unindexed(tx), Status::UNCONFIRMED))
        .collect()
}

/// Returns the page of confirmed transactions that follows `last_seen`, newest first.
fn confirmed_page(
    view: &View<'_>,
    owner: PubkeyHash,
    last_seen: Option<Txid>,
    size: usize,
) -> Result<Vec<TxJson>, RequestError> {
    let before = match last_seen {
        Some(txid) => history_cursor(view, txid)?,
        None => None,
    };
    view.branch
        .history(&owner, before, size)?
        .into_iter()
        .map(|(txid, position)| {
            view.describe(view.branch.confirmed(&txid, &position)?, view.status(Some(position)))
        })
        .collect()
}

/// Returns the height and the index in its block of the last transaction that a client has seen.
/// Returns `None` for an unconfirmed one, because the whole confirmed history is listed after it.
fn history_cursor(view: &View<'_>, txid: Txid) -> Result<Option<(u32, u32)>, RequestError> {
    if let Some(position) = view.branch.position(&txid)? {
        return Ok(Some((position.height, position.index)));
    }
    let is_selected = view.unconfirmed.iter().any(|(selected, _)| *selected == txid);
    if is_selected || view.site.context.mempool.contains_blocking(txid)? {
        return Ok(None);
    }
    // A reorg may have removed the transaction. An empty page would look like the end of the
    // history.
    Err(RequestError::not_found(format!(
        "Transaction {txid} not found; request the first page again."
    )))
}

/// An entry in the response of `GET /address/{id}/utxo`.
#[derive(Serialize)]
struct Utxo {
    txid: Txid,
    vout: u32,
    status: Status,
    /// In satoshis.
    value: u64,
}

/// Returns the coins of an address that no confirmed or unconfirmed transaction spends.
fn unspent(view: &View<'_>, owner: PubkeyHash) -> Result<Vec<Utxo>, RequestError> {
    let reader = &view.branch.reader;
    let unconfirmed = in_mempool(view)?;
    let spent: HashSet<_, CoinHasher> = unconfirmed
        .iter()
        .flat_map(|(_, tx)| &tx.inputs)
        .map(|input| input.previous_output)
        .collect();
    let mined = reader.address_coins(&owner)?;
    let heights = mined.iter().map(|(_, coin)| coin.height).sorted_unstable().collect_vec();
    let blocks = reader.block_times(&heights)?;

    let mut utxos = Vec::new();
    let mut add_if_unspent = |outpoint: OutPoint, coin: Coin, status| {
        if coin.pubkey_hash == owner && !spent.contains(&outpoint) {
            let OutPoint { txid, vout } = outpoint;
            utxos.push(Utxo { txid, vout, status, value: coin.value.units() });
        }
    };
    for (outpoint, coin) in mined {
        if let Ok(index) = blocks.binary_search_by_key(&coin.height, |block| block.height) {
            let BlockTime { height, hash, time } = blocks[index];
            add_if_unspent(outpoint, coin, Status::confirmed(height, hash, time));
        }
    }
    // The height of an unconfirmed coin is not reported.
    let height = 0;
    let is_coinbase = false;
    for (txid, tx) in &unconfirmed {
        for (outpoint, coin) in coins_of(tx, *txid, height, is_coinbase) {
            add_if_unspent(outpoint, coin, Status::UNCONFIRMED);
        }
    }
    Ok(utxos)
}

/// `GET /address-prefix/{prefix}`: the first addresses that start with `prefix` and have a
/// confirmed transaction.
pub(super) async fn search_by_prefix(
    State(site): State<Arc<Site>>,
    prefix: Option<Path<String>>,
) -> ApiResult {
    // The route `/address-prefix/` has no parameter, and matches every address.
    let prefix = prefix.map(|Path(prefix)| prefix).unwrap_or_default();
    read_chain(&site, move |view| {
        let version = view.site.reader().spec().address_version;
        let mut addresses = Vec::new();
        for owner in view.branch.store.addresses(&prefix) {
            let owner = owner?;
            // The index also keeps addresses whose only transactions are in disconnected blocks.
            if view.branch.reader.has_history(&owner)? {
                addresses.push(Address::new(owner, version).to_string());
            }
            if addresses.len() == MAX_MATCHES {
                break;
            }
        }
        json(addresses)
    })
    .await
}
