//! `/events`: the node's event stream as server-sent events.
//!
//! Event IDs have the form `<run>-<number>`; numbering restarts with each run of the node. A
//! reconnecting browser resumes after the ID in its `Last-Event-ID` header. Other clients can
//! resume at `?from=<run>-<number>`, or at `?from=<number>` within the current run. If the
//! requested events are no longer buffered or the node has restarted, the stream sends a `gap`
//! event, and the client must reload its state.

use std::convert::Infallible;
use std::num::ParseIntError;
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::{Query, State};
use axum::http::{HeaderMap, StatusCode};
use axum::response::sse::{Event as Message, KeepAlive, Sse};
use axum::response::{IntoResponse, Response};
use futures::stream;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::sync::OwnedSemaphorePermit;

use crate::events::{
    ChainEvent, Event, EventReader, Lagged, MempoolEvent, PeerEvent, RemovalReason,
};

use super::server::Site;

/// Interval of SSE keep-alive comments, which stop proxies and clients from timing out.
const KEEP_ALIVE: Duration = Duration::from_secs(15);

#[derive(Debug, Deserialize)]
pub(super) struct ResumeQuery {
    /// ID of the first event to send.
    from: Option<String>,
}

/// An event ID as sent by a client.
struct EventId {
    /// The run ID, if the client gave one.
    run: Option<u64>,
    number: u64,
}

impl FromStr for EventId {
    type Err = ParseIntError;

    fn from_str(text: &str) -> Result<Self, ParseIntError> {
        let (run, number) = match text.split_once('-') {
            Some((run, number)) => (Some(u64::from_str_radix(run, 16)?), number),
            None => (None, text),
        };
        let number = number.parse()?;
        Ok(Self { run, number })
    }
}

/// One client's subscription to the event stream.
struct Subscriber {
    site: Arc<Site>,
    events: EventReader,
    /// Whether to send a `gap` event first, because the requested ID is not from this run.
    gap: bool,
    _permit: OwnedSemaphorePermit,
}

pub(super) async fn events(
    State(site): State<Arc<Site>>,
    Query(query): Query<ResumeQuery>,
    headers: HeaderMap,
) -> Response {
    let Ok(permit) = Arc::clone(&site.subscribers).try_acquire_owned() else {
        return (
            StatusCode::SERVICE_UNAVAILABLE,
            "too many event stream subscribers; try again later\n",
        )
            .into_response();
    };
    let resume_at = match resume_at(&query, &headers) {
        Ok(resume_at) => resume_at,
        Err(_) => {
            let message = "Last-Event-ID and from must be <run>-<number>\n";
            return (StatusCode::BAD_REQUEST, message).into_response();
        }
    };
    let log = site.context.chain.events();
    let is_here =
        |id: &EventId| id.run.is_none_or(|run| run == site.run) && id.number <= log.next_number();
    let gap = resume_at.as_ref().is_some_and(|id| !is_here(id));
    let events = match resume_at {
        Some(id) if !gap => log.subscribe_from(id.number),
        Some(_) | None => log.subscribe(),
    };
    let subscriber = Subscriber {
        site,
        events,
        gap,
        _permit: permit,
    };
    Sse::new(stream::unfold(subscriber, next))
        .keep_alive(KeepAlive::new().interval(KEEP_ALIVE))
        .into_response()
}

/// Returns the ID at which to resume: the one after `Last-Event-ID`, or else `?from=`. `None` means
/// new events only.
fn resume_at(query: &ResumeQuery, headers: &HeaderMap) -> Result<Option<EventId>, ParseIntError> {
    if let Some(last) = headers.get("last-event-id") {
        let last: EventId = last.to_str().unwrap_or_default().parse()?;
        return Ok(Some(EventId {
            run: last.run,
            number: last.number.saturating_add(1),
        }));
    }
    query.from.as_deref().map(str::parse).transpose()
}

async fn next(mut subscriber: Subscriber) -> Option<(Result<Message, Infallible>, Subscriber)> {
    let message = if std::mem::take(&mut subscriber.gap) {
        gap(None)
    } else {
        let event = tokio::select! {
            () = subscriber.site.cancel.cancelled() => return None,
            event = subscriber.events.next() => event,
        };
        match event {
            Ok((number, event)) => {
                let (name, data) = describe(&event);
                Message::default()
                    .id(format!("{:016x}-{number}", subscriber.site.run))
                    .event(name)
                    .data(data.to_string())
            }
            Err(Lagged { missed }) => gap(Some(missed)),
        }
    };
    Some((Ok(message), subscriber))
}

fn gap(missed: Option<u64>) -> Message {
    Message::default()
        .event("gap")
        .data(json!({ "missed": missed }).to_string())
}

/// Returns an event's SSE name and JSON data. JSON encoding escapes line breaks and peer-supplied
/// text, so neither can break the SSE framing.
fn describe(event: &Event) -> (&'static str, Value) {
    match event {
        Event::Chain(event) => chain(event),
        Event::Mempool(MempoolEvent::Added {
            txid, fee, local, ..
        }) => (
            "tx_added",
            json!({ "txid": txid, "fee": fee.to_decimal_string8(), "local": local }),
        ),
        Event::Mempool(MempoolEvent::Removed { txid, reason }) => (
            "tx_removed",
            json!({ "txid": txid, "reason": reason_name(*reason) }),
        ),
        Event::Peer(PeerEvent::Connected {
            peer,
            address,
            inbound,
        }) => (
            "peer_connected",
            json!({ "peer": peer, "address": address, "inbound": inbound }),
        ),
        Event::Peer(PeerEvent::Disconnected { peer, reason }) => (
            "peer_disconnected",
            json!({ "peer": peer, "reason": reason }),
        ),
    }
}

fn chain(event: &ChainEvent) -> (&'static str, Value) {
    match event {
        ChainEvent::Connected {
            hash,
            height,
            block,
        } => (
            "block_connected",
            json!({ "hash": hash, "height": height, "transactions": block.transactions.len(), "time": block.header.time }),
        ),
        ChainEvent::Disconnected { hash, height, .. } => (
            "block_disconnected",
            json!({ "hash": hash, "height": height }),
        ),
        ChainEvent::Reorg {
            fork,
            fork_height,
            old_tip,
            new_tip,
            disconnected,
            connected,
        } => (
            "reorg",
            json!({
                "fork": fork, "fork_height": fork_height, "old_tip": old_tip, "new_tip": new_tip,
                "disconnected": disconnected, "connected": connected,
            }),
        ),
        ChainEvent::TipChanged { hash, height } => {
            ("tip", json!({ "hash": hash, "height": height }))
        }
        ChainEvent::HeadersAdvanced { height } => ("headers", json!({ "height": height })),
        ChainEvent::Rejected { hash, reason } => {
            ("block_rejected", json!({ "hash": hash, "reason": reason }))
        }
    }
}

const fn reason_name(reason: RemovalReason) -> &'static str {
    match reason {
        RemovalReason::Confirmed => "confirmed",
        RemovalReason::Conflict => "conflict",
        RemovalReason::Replaced => "replaced",
        RemovalReason::Evicted => "evicted",
        RemovalReason::Expired => "expired",
        RemovalReason::Reorg => "reorg",
    }
}
