//! The HTML page frame, and link and formatting helpers shared by all pages.

use axum::response::Html;
use maud::{DOCTYPE, Markup, html};

use crate::explorer::server::Site;
use crate::keys::Address;
use crate::primitives::{Amount, BlockHash, PubkeyHash, Txid, UncheckedAmount};

/// Page metadata.
pub(super) struct Page<'a> {
    /// The document title.
    pub(super) title: &'a str,
    /// Whether the page refreshes itself on node events.
    pub(super) is_live: bool,
}

/// Wraps `body` in a complete HTML document. maud escapes all interpolated values.
pub(super) fn page(site: &Site, page: &Page<'_>, body: &Markup) -> Html<String> {
    let document = html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                title { (page.title) " · Quarry" }
                link rel="stylesheet" href="/style.css";
                @if page.is_live {
                    script src="/live.js" defer {}
                }
            }
            body {
                header {
                    a.name href="/" { "Quarry" }
                    span.soft { (site.node_name()) }
                    form action="/search" {
                        input type="search" name="q" placeholder="Height, block, transaction or address" aria-label="Search";
                    }
                }
                main { (body) }
            }
        }
    };
    Html(document.into_string())
}

/// Renders previous and next links of the form `path?page=N`, counted from 1.
pub(super) fn pager(path: &str, page: usize, pages: usize) -> Markup {
    html! {
        @if pages > 1 {
            nav.pages {
                @if page > 1 {
                    a href={ (path) "?page=" (page - 1) } { "← previous" }
                }
                span.soft { "page " (page) " of " (pages) }
                @if page < pages {
                    a href={ (path) "?page=" (page + 1) } { "next →" }
                }
            }
        }
    }
}

pub(super) fn block_link(hash: &BlockHash) -> Markup {
    html! { a href={ "/block/" (hash) } { (hash) } }
}

/// Links to a block by the end of its hash, because the start is mostly zeros. The tooltip shows
/// the full hash.
pub(super) fn short_block_link(hash: &BlockHash) -> Markup {
    const SHOWN: usize = 12;
    let text = hash.to_string();
    let end = &text[text.len().saturating_sub(SHOWN)..];
    html! { a href={ "/block/" (text) } title=(text) { "…" (end) } }
}

pub(super) fn tx_link(txid: &Txid) -> Markup {
    html! { a href={ "/tx/" (txid) } { (txid) } }
}

pub(super) fn address_link(hash: PubkeyHash, version: u8) -> Markup {
    let address = Address::new(hash, version).to_string();
    html! { a href={ "/address/" (address) } { (address) } }
}

/// Formats an output value. Blocks that were never connected may contain out-of-range values, which
/// are shown in satoshis.
pub(super) fn value(value: UncheckedAmount) -> String {
    value.check().map_or_else(
        |_| format!("{} satoshis", value.0),
        |amount: Amount| amount.to_string(),
    )
}

/// Truncates user input for display in an error message.
pub(super) fn shown(text: &str) -> String {
    text.chars().take(80).collect()
}
