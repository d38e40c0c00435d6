//! `/address/…` and `/scripthash/…`: totals, histories and UTXOs.

use std::collections::HashSet;
use std::sync::Arc;

use axum::Extension;
use axum::extract::{Path, Query, State};
use itertools::Itertools;
use quarry_chain::storage::AddressTotals;
use quarry_core::keys::Address;
use quarry_core::primitives::{CoinHasher, PubkeyHash, Txid, coins_of};
use quarry_mempool::{Amounts, Pool};
use serde::{Deserialize, Serialize};

use super::ApiResult;
use super::json::{Status, TxJson, json};
use super::view::{Unconfirmed, View, read, read_with, select, unindexed};
use crate::error::RequestError;
use crate::site::Site;

/// Confirmed transactions per page. Clients take a shorter page for the last one.
const CONFIRMED_PER_PAGE: usize = 25;
/// Maximum number of unconfirmed transactions listed.
const MAX_UNCONFIRMED: usize = 50;
/// Maximum number of addresses found by prefix.
const MAX_MATCHES: usize = 10;

/// How a route identifies a script.
#[derive(Debug, Clone, Copy)]
pub(super) enum Kind {
    Address,
    ScriptHash,
}

#[derive(Debug, Clone, Deserialize)]
pub(super) struct Params {
    id: String,
    last_seen: Option<Txid>,
}

/// The script that a request is about.
#[derive(Debug, Clone, Copy)]
enum Subject {
    Address(Address),
    /// The SHA-256 of the script. Unlike Electrum's, it is not reversed.
    ScriptHash([u8; 32]),
}

impl Subject {
    fn parse(site: &Site, kind: Kind, text: &str) -> Result<Self, RequestError> {
        match kind {
            Kind::Address => site.parse_address(text).map(Self::Address),
            Kind::ScriptHash => hex::FromHex::from_hex(text).map(Self::ScriptHash).map_err(|_| {
                RequestError::bad_request("Invalid script hash: expected 64 hexadecimal digits.")
            }),
        }
    }

    /// Runs `work` with the key hash and the mempool transactions `wanted`. Returns the default for a
    /// script hash that no transaction has paid.
    async fn read<U: Send + 'static, T: Default + Send + 'static>(
        self,
        site: &Arc<Site>,
        wanted: impl Fn(&Pool, &PubkeyHash) -> Unconfirmed<U> + Clone + Send + 'static,
        work: impl Fn(&View<'_, U>, PubkeyHash) -> Result<T, RequestError> + Clone + Send + 'static,
    ) -> Result<T, RequestError> {
        let owner = match self {
            Self::Address(address) => Some(address.pubkey_hash()),
            Self::ScriptHash(hash) => script_owner(site, hash).await?,
        };
        let Some(owner) = owner else {
            return Ok(T::default());
        };
        let wanted = move |pool: &Pool| wanted(pool, &owner);
        read_with(site, wanted, move |view| work(view, owner)).await
    }
}

async fn script_owner(
    site: &Arc<Site>,
    hash: [u8; 32],
) -> Result<Option<PubkeyHash>, RequestError> {
    let find = move |view: &View<'_>| {
        let mined = view.branch.store.script_owner(&hash)?;
        let owner = mined.or_else(|| view.site.mempool_log.current().script_owner(&hash));
        Ok((owner, view.branch.tip))
    };
    match read(site, None, find).await? {
        // The new block may have taken the first payment out of the mempool.
        (None, tip) if tip != site.reader().tip() => Ok(read(site, None, find).await?.0),
        (owner, _) => Ok(owner),
    }
}

#[derive(Serialize)]
#[serde(rename_all = "lowercase")]
enum Name {
    Address(String),
    ScriptHash(String),
}

#[derive(Serialize)]
struct Summary {
    #[serde(flatten)]
    name: Name,
    chain_stats: AddressTotals,
    mempool_stats: AddressTotals,
}

pub(super) async fn summary(
    State(site): State<Arc<Site>>,
    Extension(kind): Extension<Kind>,
    Path(params): Path<Params>,
) -> ApiResult {
    let subject = Subject::parse(&site, kind, &params.id)?;
    let totals = |view: &View<'_, Amounts>, owner| {
        Ok((view.branch.totals(&owner, None)?, mempool_totals(view)?))
    };
    let (chain_stats, mempool_stats) = subject.read(&site, Pool::address_amounts, totals).await?;
    json(Summary {
        name: match subject {
            Subject::Address(address) => Name::Address(address.to_string()),
            Subject::ScriptHash(hash) => Name::ScriptHash(hex::encode(hash)),
        },
        chain_stats,
        mempool_stats,
    })
}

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

/// Returns the unconfirmed transactions of an address.
fn in_mempool<'a, T>(view: &'a View<'_, T>) -> Result<Unconfirmed<&'a T>, RequestError> {
    let mut unconfirmed = Vec::new();
    for (txid, tx) in &view.unconfirmed {
        if !view.is_mempool_behind || view.branch.position(txid)?.is_none() {
            unconfirmed.push((*txid, tx));
        }
    }
    Ok(unconfirmed)
}

/// `?after_txid=TXID`, with which clients of mempool.space page through a history. They would
/// request the first page for ever if it were ignored.
#[derive(Debug, Deserialize)]
pub(super) struct After {
    after_txid: Option<Txid>,
}

pub(super) async fn newest(
    State(site): State<Arc<Site>>,
    Extension(kind): Extension<Kind>,
    Path(params): Path<Params>,
    Query(After { after_txid }): Query<After>,
) -> ApiResult {
    list(&site, kind, &params.id, Pool::address_transactions, move |view, owner| {
        let mut page = unconfirmed_page(view, after_txid)?;
        page.extend(confirmed_page(view, owner, after_txid)?);
        Ok(page)
    })
    .await
}

pub(super) async fn confirmed(
    State(site): State<Arc<Site>>,
    Extension(kind): Extension<Kind>,
    Path(Params { id, last_seen }): Path<Params>,
) -> ApiResult {
    let wanted = move |pool: &Pool, _: &PubkeyHash| select(pool, last_seen);
    list(&site, kind, &id, wanted, move |view, owner| confirmed_page(view, owner, last_seen)).await
}

pub(super) async fn unconfirmed(
    State(site): State<Arc<Site>>,
    Extension(kind): Extension<Kind>,
    Path(params): Path<Params>,
) -> ApiResult {
    list(&site, kind, &params.id, Pool::address_transactions, |view, _| {
        unconfirmed_page(view, None)
    })
    .await
}

pub(super) async fn utxos(
    State(site): State<Arc<Site>>,
    Extension(kind): Extension<Kind>,
    Path(params): Path<Params>,
) -> ApiResult {
    list(&site, kind, &params.id, Pool::address_transactions, unspent).await
}

/// Responds with the `items` of a script, of which an unknown script has none.
async fn list<T: Serialize>(
    site: &Arc<Site>,
    kind: Kind,
    id: &str,
    wanted: impl Fn(&Pool, &PubkeyHash) -> Unconfirmed + Clone + Send + 'static,
    items: impl Fn(&View<'_>, PubkeyHash) -> Result<Vec<T>, RequestError> + Clone + Send + 'static,
) -> ApiResult {
    let subject = Subject::parse(site, kind, id)?;
    let response =
        subject.read(site, wanted, move |view, owner| json(items(view, owner)?).map(Some));
    response.await?.map_or_else(|| json([(); 0]), Ok)
}

fn unconfirmed_page(view: &View<'_>, last_seen: Option<Txid>) -> Result<Vec<TxJson>, RequestError> {
    let mut transactions = in_mempool(view)?;
    if transactions.len() > 1 {
        let log = view.site.mempool_log.current();
        log.sort_newest_first(&mut transactions);
    }
    let seen = last_seen.map_or(0, |last_seen| {
        let index = transactions.iter().position(|(txid, _)| *txid == last_seen);
        index.map_or(transactions.len(), |index| index + 1)
    });
    let page = transactions.iter().skip(seen).take(MAX_UNCONFIRMED);
    page.map(|(_, tx)| view.describe(unindexed(tx), Status::UNCONFIRMED)).collect()
}

fn confirmed_page(
    view: &View<'_>,
    owner: PubkeyHash,
    last_seen: Option<Txid>,
) -> Result<Vec<TxJson>, RequestError> {
    let mut before = None;
    if let Some(txid) = last_seen {
        before = view.branch.position(&txid)?.map(|at| (at.height, at.index));
        // Every confirmed transaction follows an unconfirmed one. After one that a reorg removed,
        // an empty page would pass for the end of the history.
        let is_listed = view.unconfirmed.iter().any(|it| it.0 == txid);
        if before.is_none() && !is_listed && !view.site.context.mempool.contains_blocking(txid) {
            return Err(RequestError::not_found(format!(
                "Transaction {txid} not found; request the first page again."
            )));
        }
    }
    let entries = view.branch.history(&owner, before).take(CONFIRMED_PER_PAGE);
    entries
        .map(|entry| {
            let (found, status) = view.find(&entry?.txid)?;
            view.describe(found, status)
        })
        .collect()
}

#[derive(Serialize)]
struct Utxo {
    txid: Txid,
    vout: u32,
    status: Status,
    value: u64,
}

/// Returns the coins of an address that no confirmed or unconfirmed transaction spends.
fn unspent(view: &View<'_>, owner: PubkeyHash) -> Result<Vec<Utxo>, RequestError> {
    let reader = &view.branch.reader;
    let unconfirmed = in_mempool(view)?;
    let inputs = unconfirmed.iter().flat_map(|(_, tx)| &tx.inputs);
    let spent: HashSet<_, CoinHasher> = inputs.map(|input| input.previous_output).collect();
    let mined = reader.address_coins(&owner)?;
    let heights = mined.iter().map(|(_, coin)| coin.height);
    let blocks = reader.block_times(&heights.sorted_unstable().collect_vec())?;
    let mined = mined.into_iter().filter_map(|(outpoint, coin)| {
        let index = blocks.binary_search_by_key(&coin.height, |(height, ..)| *height);
        let (height, hash, time) = blocks[index.ok()?];
        Some((outpoint, coin, Status::confirmed(height, hash, time)))
    });
    let pending = unconfirmed
        .iter()
        .flat_map(|(txid, tx)| coins_of(tx, *txid, 0, false))
        .map(|(outpoint, coin)| (outpoint, coin, Status::UNCONFIRMED));
    let coins = mined
        .chain(pending)
        .filter(|(outpoint, coin, _)| coin.pubkey_hash == owner && !spent.contains(outpoint));
    let utxos = coins.map(|(outpoint, coin, status)| Utxo {
        txid: outpoint.txid,
        vout: outpoint.vout,
        status,
        value: coin.value.units(),
    });
    Ok(utxos.collect())
}

pub(super) async fn with_prefix(
    State(site): State<Arc<Site>>,
    prefix: Option<Path<String>>,
) -> ApiResult {
    let prefix = prefix.map(|Path(prefix)| prefix).unwrap_or_default();
    read(&site, None, move |view| {
        let version = view.site.reader().spec().address_version;
        let mut found = Vec::new();
        for owner in view.branch.store.addresses(&prefix) {
            let owner = owner?;
            if view.branch.totals(&owner, None)?.tx_count > 0 {
                found.push(Address::new(owner, version).to_string());
            }
            if found.len() == MAX_MATCHES {
                break;
            }
        }
        json(found)
    })
    .await
}
