//! `/search?q=`: finds a height, an address, or a block or transaction by all or part of its hash.

use std::collections::BTreeSet;
use std::fmt::Display;
use std::ops::RangeInclusive;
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
use super::layout::{self, block_link, card, input_excerpt};
use crate::error::RequestError;
use crate::index::Branch;
use crate::site::Site;

/// Minimum number of consecutive digits of a shortened hash: as many as the block tree shows.
const MIN_DIGITS: usize = 4;
/// Number of hexadecimal digits of a whole hash.
const HASH_DIGITS: usize = 64;
/// An invalid search of such a length is probably a mistyped address, and is reported as one.
const ADDRESS_LENGTHS: RangeInclusive<usize> = 25..=62;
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
        parts.into_iter().filter_map(|(head, tail)| Self::new(head, tail)).collect()
    }

    /// Returns `None` unless both ends are hexadecimal, and the longer one has a usable length.
    fn new(head: &str, tail: &str) -> Option<Self> {
        let has_usable_length = (MIN_DIGITS..HASH_DIGITS).contains(&head.len().max(tail.len()));
        let is_hex = head.chars().chain(tail.chars()).all(|digit| digit.is_ascii_hexdigit());
        (has_usable_length && is_hex).then(|| Self { head: head.to_owned(), tail: tail.to_owned() })
    }

    fn matches(&self, hash: &impl ToString) -> bool {
        let text = hash.to_string();
        text.starts_with(&self.head) && text.ends_with(&self.tail)
    }

    /// Returns the key with which an index is searched: one end of the hash, without an odd digit.
    /// The tail is preferred, because block hashes start with zeros.
    fn part(&self) -> HashPart {
        // Decoding cannot fail: `new` has checked the digits, and an even number of them is passed.
        let decode = |digits: &str| hex::decode(digits).unwrap_or_default();
        if self.tail.len() >= MIN_DIGITS {
            let start = self.tail.len() % 2;
            HashPart::Tail(decode(&self.tail[start..]))
        } else {
            let end = self.head.len() - self.head.len() % 2;
            HashPart::Head(decode(&self.head[..end]))
        }
    }
}

/// `GET /search?q=TEXT`: tries the text as an address, a height, a whole hash and part of a hash,
/// in that order. Redirects to a single match, and lists several.
///
/// Redirect targets are built from parsed values, never from the raw query text.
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
    // Digits with leading zeros, such as 0042, are more likely part of a hash than a height.
    let is_padded = text.len() >= MIN_DIGITS && text.starts_with('0');
    if let Some(height) = height
        && !is_padded
        && height <= site.reader().tip().height
    {
        return Ok(redirect_to_height(height));
    }

    let lowercase = text.to_ascii_lowercase();
    let digits = hash_digits(&lowercase);
    if let Ok(hash) = digits.parse::<BlockHash>() {
        let is_block = site.reader().header_info(&hash).is_some();
        let kind = if is_block { "block" } else { "tx" };
        return Ok(redirect(&format!("/{kind}/{hash}")));
    }

    let patterns = Pattern::parse(digits);
    if patterns.is_empty() {
        return height.map(redirect_to_height).ok_or_else(|| invalid_search(&text, &address_error));
    }
    let index = index_of(&site).await;
    site.blocking(move |site| {
        let (blocks, txids) = find(site, index.as_ref().ok(), &patterns)?;
        match (&blocks[..], &txids[..]) {
            ([hash], []) => Ok(redirect(&format!("/block/{hash}"))),
            ([], [txid]) => Ok(redirect(&format!("/tx/{txid}"))),
            ([], []) => {
                // Without the index the search was incomplete, so report why it is missing.
                index?;
                height.map(redirect_to_height).ok_or_else(|| no_match(&text))
            }
            _ => Ok(choices(site, &blocks, &txids)),
        }
    })
    .await
}

/// Strips a `0x` prefix, and the index of an outpoint `TXID:INDEX`.
fn hash_digits(text: &str) -> &str {
    let digits = text.strip_prefix("0x").unwrap_or(text);
    digits.split_once(':').map_or(digits, |(txid, _)| txid)
}

fn redirect(path: &str) -> Response {
    Redirect::to(path).into_response()
}

fn redirect_to_height(height: u32) -> Response {
    redirect(&format!("/block/{height}"))
}

fn invalid_search(text: &str, address_error: &impl Display) -> RequestError {
    let message = if ADDRESS_LENGTHS.contains(&text.len()) {
        format!("{}.", input::escape_controls(&address_error.to_string()))
    } else {
        format!(
            "Invalid search '{}': expected a height, an address of this network, or a hash or at \
             least {MIN_DIGITS} of its first or last digits.",
            input_excerpt(text)
        )
    };
    RequestError::bad_request(message)
}

fn no_match(text: &str) -> RequestError {
    let text = input_excerpt(text);
    RequestError::not_found(format!("No block or transaction matches '{text}'."))
}

/// Returns the blocks and the transactions that match any of the patterns.
fn find(
    site: &Site,
    index: Option<&Branch>,
    patterns: &[Pattern],
) -> Result<(Vec<BlockHash>, Vec<Txid>), RequestError> {
    let reader = site.reader();
    let is_known = |hash: &BlockHash| reader.header_info(hash).is_some();
    let mut blocks = BTreeSet::new();
    let mut txids = BTreeSet::new();
    for pattern in patterns {
        let part = pattern.part();
        let candidates = match (&part, index) {
            (HashPart::Tail(tail), _) => reader.hashes_ending_in(tail, MAX_CANDIDATES)?,
            (HashPart::Head(head), Some(index)) => {
                index.store.hashes_starting_with(head, MAX_CANDIDATES)?
            }
            (HashPart::Head(_), None) => Vec::new(),
        };
        for hash in candidates {
            if pattern.matches(&hash) && is_known(&hash) {
                blocks.insert(hash);
            }
        }

        let log = site.mempool_log.current()?;
        txids.extend(log.txids().filter(|txid| part.is_in(txid) && pattern.matches(txid)));
        drop(log);

        let Some(index) = index else {
            continue;
        };
        for txid in index.txids_with(&part, MAX_CANDIDATES)? {
            if pattern.matches(&txid) && index.blocks_with(&txid)?.iter().any(is_known) {
                txids.insert(txid);
            }
        }
    }
    Ok((blocks.into_iter().collect(), txids.into_iter().collect()))
}

/// Renders the page that lists several matches.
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
