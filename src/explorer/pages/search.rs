//! `/search?q=`: finds a height, an address, or a block or transaction by all or part of its hash.

use std::collections::BTreeSet;
use std::sync::Arc;

use axum::extract::{Query, State};
use axum::response::{IntoResponse, Redirect, Response};
use maud::html;
use quarry_chain::storage::HashPart;
use quarry_core::keys::Address;
use quarry_core::primitives::{BlockHash, Txid};
use quarry_core::util::input;
use serde::Deserialize;

use super::index_of;
use super::layout::{self, block_link, card, shown};
use crate::error::RequestError;
use crate::index::Branch;
use crate::site::Site;

/// Minimum number of consecutive digits of a shortened hash: as many as the block tree shows.
const MIN_DIGITS: usize = 4;
/// Maximum number of hashes read from each index.
const MAX_CANDIDATES: usize = 1_000;
/// Maximum number of blocks, and of transactions, listed.
const MAX_LISTED: usize = 25;

/// The `?q=TEXT` query parameter.
#[derive(Debug, Deserialize)]
pub(super) struct Search {
    #[serde(default)]
    q: String,
}

/// The first and the last digits of a hash. Either may be empty.
#[derive(Debug, Clone)]
struct Pattern {
    head: String,
    tail: String,
}

impl Pattern {
    /// Parses `HEAD…TAIL`. Digits without an ellipsis may be either end, so they give two patterns.
    fn parse(text: &str) -> Vec<Self> {
        let parts = match text.split_once(['…', '.']) {
            Some((head, tail)) => vec![(head, tail.trim_start_matches('.'))],
            None => vec![("", text), (text, "")],
        };
        let is_valid = |(head, tail): &(&str, &str)| {
            (MIN_DIGITS..64).contains(&head.len().max(tail.len()))
                && head.chars().chain(tail.chars()).all(|c| c.is_ascii_hexdigit())
        };
        let patterns = parts
            .into_iter()
            .filter(is_valid)
            .map(|(head, tail)| Self { head: head.to_owned(), tail: tail.to_owned() });
        patterns.collect()
    }

    fn matches(&self, hash: &impl ToString) -> bool {
        let text = hash.to_string();
        text.starts_with(&self.head) && text.ends_with(&self.tail)
    }

    /// Returns the whole bytes of one end. The tail is preferred, because block hashes start with
    /// zeros.
    fn part(&self) -> HashPart {
        let bytes = |digits: &str| hex::decode(digits).unwrap_or_default();
        if self.tail.len() >= MIN_DIGITS {
            HashPart::Tail(bytes(&self.tail[self.tail.len() % 2..]))
        } else {
            HashPart::Head(bytes(&self.head[..self.head.len() / 2 * 2]))
        }
    }
}

/// Handles a search. Redirect targets are built from parsed values, never from the raw query text.
pub(super) async fn search(
    State(site): State<Arc<Site>>,
    Query(Search { q }): Query<Search>,
) -> Result<Response, RequestError> {
    let text = input::address(&q);
    if text.is_empty() {
        return Ok(redirect("/"));
    }
    let address_error = match Address::parse(&text, site.reader().spec().address_version) {
        Ok(address) => return Ok(redirect(&format!("/address/{address}"))),
        Err(error) => error,
    };
    let height = text.trim_start_matches('#').replace(',', "").parse::<u32>().ok();
    let to_height = |height| redirect(&format!("/block/{height}"));
    // Leading zeros mark the digits as part of a hash.
    let is_padded = text.len() >= MIN_DIGITS && text.starts_with('0');
    if let Some(height) =
        height.filter(|height| !is_padded && *height <= site.reader().tip().height)
    {
        return Ok(to_height(height));
    }
    let lower = text.to_ascii_lowercase();
    let digits = lower.strip_prefix("0x").unwrap_or(&lower);
    // An outpoint, `TXID:INDEX`, leads to its transaction.
    let digits = digits.split_once(':').map_or(digits, |(txid, _)| txid);
    if let Ok(hash) = digits.parse::<BlockHash>() {
        let is_block = site.reader().header_info(&hash).is_some();
        let kind = if is_block { "block" } else { "tx" };
        return Ok(redirect(&format!("/{kind}/{hash}")));
    }
    let patterns = Pattern::parse(digits);
    if patterns.is_empty() {
        return height.map(to_height).ok_or_else(|| {
            let is_like_address = (25..=62).contains(&text.len());
            RequestError::bad_request(if is_like_address {
                format!("{}.", input::escape_controls(&address_error.to_string()))
            } else {
                format!(
                    "Invalid search '{}': expected a height, an address of this network, or a \
                     hash or at least {MIN_DIGITS} of its first or last digits.",
                    shown(&text)
                )
            })
        });
    }
    let index = index_of(&site).await;
    site.blocking(move |site| {
        let (blocks, txids) = find(site, index.as_ref().ok(), &patterns)?;
        match (&blocks[..], &txids[..]) {
            ([hash], []) => Ok(redirect(&format!("/block/{hash}"))),
            ([], [txid]) => Ok(redirect(&format!("/tx/{txid}"))),
            ([], []) => index.and_then(|_| {
                height.map(to_height).ok_or_else(|| {
                    let text = shown(&text);
                    RequestError::not_found(format!("No block or transaction matches '{text}'."))
                })
            }),
            _ => Ok(choices(site, &blocks, &txids)),
        }
    })
    .await
}

fn redirect(path: &str) -> Response {
    Redirect::to(path).into_response()
}

/// Returns the blocks and the transactions that match any of the patterns.
fn find(
    site: &Site,
    index: Option<&Branch>,
    patterns: &[Pattern],
) -> Result<(Vec<BlockHash>, Vec<Txid>), RequestError> {
    let reader = site.reader();
    let is_known = |hash: &BlockHash| reader.header_info(hash).is_some();
    let (mut blocks, mut txids) = (BTreeSet::new(), BTreeSet::new());
    for pattern in patterns {
        let part = pattern.part();
        let candidates = match (&part, index) {
            (HashPart::Tail(tail), _) => reader.hashes_ending_in(tail, MAX_CANDIDATES)?,
            (HashPart::Head(head), Some(index)) => {
                index.store.hashes_starting_with(head, MAX_CANDIDATES)?
            }
            (HashPart::Head(_), None) => Vec::new(),
        };
        blocks
            .extend(candidates.into_iter().filter(|hash| pattern.matches(hash) && is_known(hash)));
        let log = site.mempool_log.current();
        txids.extend(log.txids().filter(|txid| part.is_in(txid) && pattern.matches(txid)));
        drop(log);
        let Some(Branch { store, .. }) = index else {
            continue;
        };
        for txid in store.txids_with(&part, MAX_CANDIDATES)? {
            if pattern.matches(&txid)
                && store.positions(&txid)?.iter().any(|at| is_known(&at.block))
            {
                txids.insert(txid);
            }
        }
    }
    Ok((Vec::from_iter(blocks), Vec::from_iter(txids)))
}

fn choices(site: &Site, blocks: &[BlockHash], txids: &[Txid]) -> Response {
    let list = html! {
        dl.facts {
            @for hash in blocks.iter().take(MAX_LISTED) {
                dt { "Block" } dd { (block_link(hash)) }
            }
            @for txid in txids.iter().take(MAX_LISTED) {
                dt { "Transaction" } dd { a.mono href={ "/tx/" (txid) } { (txid) } }
            }
        }
        @if blocks.len().max(txids.len()) > MAX_LISTED {
            p.muted { "There are more; enter more digits." }
        }
    };
    let body = html! { h1 { "Search" } (card("matches", "Several hashes match", list)) };
    layout::page(site, "Search", &body).into_response()
}
