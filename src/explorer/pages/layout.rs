//! The HTML page frame, and the components shared by all pages.

use std::fmt::Display;

use axum::response::Html;
use maud::{DOCTYPE, Markup, Render, html};
use quarry_chain::HeaderInfo;
use quarry_core::keys::Address;
use quarry_core::primitives::{BlockHash, PubkeyHash, Txid, UncheckedAmount};
use quarry_core::util::format::tail;
use quarry_core::util::input::{escape_controls, excerpt};
use quarry_core::util::units::format_duration;
use serde::Deserialize;

use crate::error::RequestError;
use crate::format::utc;
use crate::regtest;
use crate::site::Site;

/// Wraps `body` in a complete HTML document. maud escapes all interpolated values.
pub(super) fn page(site: &Site, title: &str, body: &Markup) -> Html<String> {
    let node = site.node_name();
    let document = html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                title { (title) " · " (node) " · Quarry" }
                link rel="icon" href="/icon.svg";
                link rel="stylesheet" href="/shared/theme.css";
                link rel="stylesheet" href="/shared/block-tree.css";
                link rel="stylesheet" href="/style.css";
                script type="module" src="/live.js" {}
                script type="module" src="/copy.js" {}
            }
            body {
                header {
                    a.brand href="/" { img src="/icon.svg" alt="" width="22" height="22"; "Quarry" }
                    span.node title=[site.peer_id()] { (node) }
                    span.badge title="Network" { (site.reader().spec().name) }
                    span #auto-mining { (auto_mining(site)) }
                    nav {
                        a href="/" { "Overview" }
                        a href="/blocks" { "Blocks" }
                        a href="/forks" { "Forks" }
                        a href="/peers" { "Peers" }
                        @if site.context.faucet.is_some() { a href="/faucet" { "Faucet" } }
                        a href="/connect" { "Connect" }
                    }
                    form action="/search" role="search" {
                        input type="search" name="q" aria-label="Search" autocomplete="off"
                            spellcheck="false"
                            placeholder="Height, address, hash or part of a hash";
                    }
                }
                main { (body) }
            }
        }
    };
    Html(document.into_string())
}

/// Renders a badge for each way in which the node mines without being asked, and for a mock time.
fn auto_mining(site: &Site) -> Markup {
    let auto = regtest::auto_mining(site);
    html! {
        @if auto.automine {
            span.badge.good title="The node mines a block for each transaction" { "automine" }
        }
        @if let Some(time) = auto.block_time {
            span.badge.good { "block every " (format_duration(time)) }
        }
        // A mock time of 0 means that the system clock is in use.
        @if let Ok(time @ 1..) = u32::try_from(site.config.time.mock_time()) {
            span.badge.warn title=(utc(time)) { "mock time" }
        }
    }
}

/// Renders a titled section. Live updates match sections by `id`.
pub(super) fn card(id: &str, title: &str, body: Markup) -> Markup {
    html! { section.card id=(id) { h2 { (title) } (body) } }
}

/// Renders `value` with a button that copies its text.
pub(super) fn copyable(value: impl Render) -> Markup {
    html! { span.copyable { span { (value) } (copy_button()) } }
}

/// Renders a command or a program, with a button that copies it.
pub(super) fn code_block(text: &str) -> Markup {
    html! { div.copyable.code { pre { (text) } (copy_button()) } }
}

fn copy_button() -> Markup {
    html! {
        button.copy type="button" title="Copy" aria-label="Copy" {
            svg viewBox="0 0 16 16" aria-hidden="true" {
                rect x="5.5" y="5.5" width="9" height="9" rx="2" {}
                path d="M3 10.5a1.5 1.5 0 0 1-1.5-1.5v-6a1.5 1.5 0 0 1 1.5-1.5h6a1.5 1.5 0 0 1 1.5 1.5" {}
            }
        }
    }
}

/// The `?page=N` query parameter, counted from 1.
#[derive(Debug, Deserialize)]
pub(super) struct Paging {
    page: Option<usize>,
}

impl Paging {
    /// Returns the requested page of `items`, and the links to its neighbours under `path`.
    pub(super) fn select<'a, T>(
        &self,
        items: &'a [T],
        page_size: usize,
        path: &str,
    ) -> Result<(&'a [T], Markup), RequestError> {
        let pages = items.len().div_ceil(page_size).max(1);
        let page = self.page.unwrap_or(1);
        if !(1..=pages).contains(&page) {
            return Err(RequestError::not_found(format!(
                "Page {page} not found; the last page is {pages}."
            )));
        }
        let links = html! {
            @if pages > 1 {
                nav.pages {
                    @if page > 1 {
                        a href={ (path) "?page=" (page - 1) } { "← previous" }
                    }
                    span.muted { "page " (page) " of " (pages) }
                    @if page < pages {
                        a href={ (path) "?page=" (page + 1) } { "next →" }
                    }
                }
            }
        };
        // An empty list has one page, but no chunk.
        let listed = items.chunks(page_size).nth(page - 1).unwrap_or_default();
        Ok((listed, links))
    }
}

/// Links to `href` by the end of a hash, as the commands print it. The tooltip has the full hash.
pub(super) fn short_link(href: &str, hash: &impl Display) -> Markup {
    let text = hash.to_string();
    html! { a.mono.short href=(href) title=(text) { "…" (tail(&text)) } }
}

pub(super) fn block_link(hash: &BlockHash) -> Markup {
    html! { a.mono href={ "/block/" (hash) } { (hash) } }
}

pub(super) fn short_block_link(hash: &BlockHash) -> Markup {
    short_link(&format!("/block/{hash}"), hash)
}

pub(super) fn tx_link(txid: &Txid) -> Markup {
    short_link(&format!("/tx/{txid}"), txid)
}

/// Links to an address, and labels it if it is the faucet or a test account.
pub(super) fn address_link(site: &Site, hash: PubkeyHash) -> Markup {
    let address = Address::new(hash, site.reader().spec().address_version).to_string();
    let link = html! { a.mono href={ "/address/" (address) } { (address) } };
    match regtest::label(site, hash) {
        Some(label) => html! { span.labelled { (link) " " span.badge { (label) } } },
        None => link,
    }
}

/// How a block relates to the active chain. Blocks of one branch can have different states.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum BlockState {
    Active,
    /// Stored, but on a side branch.
    Stale,
    /// Only the header is known.
    Pending,
    Invalid,
}

impl BlockState {
    pub(super) const fn of(info: &HeaderInfo) -> Self {
        if info.in_active_chain {
            Self::Active
        } else if info.is_invalid {
            Self::Invalid
        } else if info.tx_count.is_some() {
            Self::Stale
        } else {
            Self::Pending
        }
    }

    pub(super) const fn label(self) -> &'static str {
        match self {
            Self::Active => "active chain",
            Self::Stale => "stale",
            Self::Pending => "header only",
            Self::Invalid => "invalid",
        }
    }

    pub(super) fn badge(self) -> Markup {
        let label = self.label();
        match self {
            Self::Active => html! { span.badge.good { (label) } },
            Self::Stale => html! { span.badge.warn { (label) } },
            Self::Pending => html! { span.badge { (label) } },
            Self::Invalid => html! { span.badge.bad { (label) } },
        }
    }
}

/// Formats an output value. Blocks that were never connected may contain out-of-range values, which
/// are shown in satoshis.
pub(super) fn format_value(value: UncheckedAmount) -> String {
    match value.check() {
        Ok(amount) => amount.to_string(),
        Err(_) => format!("{} satoshis", value.0),
    }
}

/// Truncates user input for display in an error message.
pub(super) fn input_excerpt(text: &str) -> String {
    escape_controls(&excerpt(text))
}
