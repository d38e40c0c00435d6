//! `/events`: the node's event stream as server-sent events.
//!
//! Event IDs have the form `<run>-<number>`; numbering restarts with each run of the node. A
//! reconnecting client resumes after the ID in its `Last-Event-ID` header or in `?lastEventId=`.
//! Other clients can resume at `?from=<run>-<number>`, or at `?from=<number>` within the current
//! run. If the requested events are no longer buffered or the node has restarted, the stream sends
//! a `gap` event, and the client must reload its state.
//!
//! A stream that does not resume starts with the ID of the latest event (number -1 if there is
//! none), so that a client can resume even if it loses the connection before its first event.

mod record;

use std::convert::Infallible;
use std::num::ParseIntError;
use std::str::FromStr;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use axum::extract::{Query, Request, State};
use axum::http::StatusCode;
use axum::response::sse::{Event as Message, KeepAlive, Sse};
use axum::response::{IntoResponse, Response};
use futures::{StreamExt, stream};
use quarry_chain::events::{
    BlockSummary, ChainEvent, Event, EventReader, Lagged, MempoolEvent, PeerEvent, Published,
    RemovalReason,
};
use quarry_http::{LAST_EVENT_ID, check_parameters, last_event_id};
pub use record::{StreamEvent, StreamRecord};
use serde::Deserialize;
use tokio::sync::OwnedSemaphorePermit;

use super::site::Site;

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
    /// Signed, because -1 precedes the first event.
    number: i128,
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

impl EventId {
    /// Returns the event's number if it belongs to the run `run`, and is not after `next_number`.
    fn number_in(&self, run: u64, next_number: u64) -> Option<u64> {
        let number = u64::try_from(self.number).ok()?;
        let is_same_run = self.run.is_none_or(|client_run| client_run == run);
        (is_same_run && number <= next_number).then_some(number)
    }
}

/// One client's subscription to the event stream.
struct Subscriber {
    site: Arc<Site>,
    events: EventReader,
    /// Whether the client is on this machine. Remote clients do not get the addresses of peers.
    is_local: bool,
    _permit: OwnedSemaphorePermit,
}

/// `GET /events`: streams the node's events until the client disconnects or the node stops.
pub(super) async fn events(
    State(site): State<Arc<Site>>,
    Query(query): Query<ResumeQuery>,
    request: Request,
) -> Response {
    // A client that sends a filter would take every event for one that matches it.
    if let Err(message) = check_parameters(request.uri(), &["from", LAST_EVENT_ID]) {
        return (StatusCode::BAD_REQUEST, message + "\n").into_response();
    }
    let Ok(permit) = Arc::clone(&site.subscribers).try_acquire_owned() else {
        let message = "too many event stream subscribers; try again later\n";
        return (StatusCode::SERVICE_UNAVAILABLE, message).into_response();
    };
    let last = last_event_id(request.uri(), request.headers());
    let Ok(resume_at) = resume_at(&query, last.as_deref()) else {
        let message = "Last-Event-ID, lastEventId and from must be <run>-<number>\n";
        return (StatusCode::BAD_REQUEST, message).into_response();
    };

    let (events, first_message) = subscribe(&site, resume_at);
    let subscriber =
        Subscriber { site, events, is_local: quarry_http::is_local(&request), _permit: permit };
    let messages =
        stream::iter(first_message.map(Ok)).chain(stream::unfold(subscriber, next_message));
    Sse::new(messages).keep_alive(KeepAlive::new().interval(KEEP_ALIVE)).into_response()
}

/// Subscribes to the node's events. Unless the stream resumes at `resume_at`, also returns its first
/// message, which has the ID of the latest event.
fn subscribe(site: &Site, resume_at: Option<EventId>) -> (EventReader, Option<Message>) {
    let log = site.context.chain.events();
    if let Some(id) = &resume_at
        && let Some(number) = id.number_in(site.run, log.next_number())
    {
        return (log.subscribe_from(number), None);
    }
    let events = log.subscribe();
    let message = if resume_at.is_some() {
        event_message(StreamEvent::Gap { missed: None })
    } else {
        Message::default()
    };
    // The reader's position is the number of the next event, so this is -1 before the first event.
    let latest = i128::from(events.position()) - 1;
    (events, Some(message.id(event_id(site, latest))))
}

/// Returns the ID at which to resume: the one after `last`, or else `?from=`. `None` means new
/// events only.
fn resume_at(query: &ResumeQuery, last: Option<&str>) -> Result<Option<EventId>, ParseIntError> {
    if let Some(last) = last {
        let last: EventId = last.parse()?;
        return Ok(Some(EventId { run: last.run, number: last.number.saturating_add(1) }));
    }
    query.from.as_deref().filter(|id| !id.is_empty()).map(str::parse).transpose()
}

/// Waits for the next event, as one step of `stream::unfold`. Ends the stream when the node stops.
async fn next_message(
    mut subscriber: Subscriber,
) -> Option<(Result<Message, Infallible>, Subscriber)> {
    let entry = tokio::select! {
        () = subscriber.site.cancel.cancelled() => return None,
        entry = subscriber.events.next() => entry,
    };
    let message = match entry {
        Ok(entry) => {
            let id = event_id(&subscriber.site, entry.number.into());
            let mut record = describe_entry(&entry);
            if let StreamEvent::PeerConnected { address, .. } = &mut record.event
                && !subscriber.is_local
            {
                address.clear();
            }
            with_record(Message::default().id(id), &record)
        }
        Err(Lagged { missed }) => event_message(StreamEvent::Gap { missed: Some(missed) }),
    };
    Some((Ok(message), subscriber))
}

fn event_id(site: &Site, number: i128) -> String {
    format!("{:016x}-{number}", site.run)
}

/// Returns a message without an ID, for an event that happens now and is not in the node's log.
fn event_message(event: StreamEvent) -> Message {
    let record = StreamRecord { event, timestamp: timestamp(SystemTime::now()) };
    with_record(Message::default(), &record)
}

fn with_record(message: Message, record: &StreamRecord) -> Message {
    message.event(record.name()).data(record.data())
}

/// Unix time in seconds, with microseconds.
fn timestamp(time: SystemTime) -> f64 {
    let since_epoch = time.duration_since(UNIX_EPOCH).unwrap_or_default();
    since_epoch.as_micros() as f64 / 1e6
}

fn describe_entry(entry: &Published) -> StreamRecord {
    let time = match *entry.event {
        Event::BlockSeen(seen) => seen.time,
        _ => entry.time,
    };
    StreamRecord { event: describe(&entry.event), timestamp: timestamp(time) }
}

fn describe(event: &Event) -> StreamEvent {
    match event {
        Event::Chain(event) => describe_chain_event(event),
        // The event log has dropped the body of this connected block, and kept its summary.
        Event::Released(block) => block_connected(block),
        Event::BlockSeen(seen) => StreamEvent::BlockSeen {
            hash: seen.hash,
            parent: seen.parent,
            height: seen.height,
            mined: seen.mined,
        },
        Event::Mempool(MempoolEvent::Added { txid, fee, local, .. }) => {
            StreamEvent::TxAdded { txid: *txid, fee: fee.to_decimal_string8(), local: *local }
        }
        Event::Mempool(MempoolEvent::Removed { txid, reason }) => {
            StreamEvent::TxRemoved { txid: *txid, reason: reason_name(*reason).to_owned() }
        }
        Event::Peer(PeerEvent::Connected { peer, address, inbound }) => {
            StreamEvent::PeerConnected {
                peer: peer.clone(),
                address: address.clone(),
                inbound: *inbound,
            }
        }
        Event::Peer(PeerEvent::Disconnected { peer, reason }) => {
            StreamEvent::PeerDisconnected { peer: peer.clone(), reason: reason.clone() }
        }
    }
}

const fn block_connected(block: &BlockSummary) -> StreamEvent {
    StreamEvent::BlockConnected {
        hash: block.hash,
        height: block.height,
        transactions: block.transactions,
        time: block.time,
    }
}

fn describe_chain_event(event: &ChainEvent) -> StreamEvent {
    match *event {
        ChainEvent::Connected { height, ref block } => {
            block_connected(&BlockSummary::new(height, block))
        }
        ChainEvent::Disconnected { hash, height, .. } => {
            StreamEvent::BlockDisconnected { hash, height }
        }
        ChainEvent::Reorg { fork, fork_height, old_tip, new_tip, disconnected, connected } => {
            StreamEvent::Reorg { fork, fork_height, old_tip, new_tip, disconnected, connected }
        }
        ChainEvent::TipChanged { hash, height } => StreamEvent::Tip { hash, height },
        ChainEvent::HeadersAdvanced { height } => StreamEvent::Headers { height },
        ChainEvent::Rejected { hash, ref reason } => {
            StreamEvent::BlockRejected { hash, reason: reason.clone() }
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

#[cfg(test)]
mod tests {
    use quarry_chain::events::BlockSeen;
    use quarry_core::primitives::BlockHash;
    use serde_json::json;

    use super::*;

    #[test]
    fn events_carry_the_time_at_which_they_happened() {
        let time = UNIX_EPOCH + Duration::new(1_800_000_000, 123_456_789);
        let event = Event::Chain(ChainEvent::HeadersAdvanced { height: 3 });
        let published = |event, time| Published { number: 0, time, event: Arc::new(event) };
        let record = describe_entry(&published(event, time));
        assert_eq!(record.name(), "headers");
        assert_eq!(record.data(), r#"{"height":3,"timestamp":1800000000.123456}"#);
        let (hash, parent) = (BlockHash::from_bytes([1; 32]), BlockHash::ZERO);
        let seen = BlockSeen { hash, parent, height: 1, mined: true, time };
        let expected = json!({
            "hash": hash, "parent": parent, "height": 1, "mined": true,
            "timestamp": 1_800_000_000.123_456,
        });
        let record = describe_entry(&published(Event::BlockSeen(seen), UNIX_EPOCH));
        assert_eq!(record.name(), "block_seen");
        assert_eq!(record.data(), expected.to_string());
    }

    #[test]
    fn initial_id_of_an_empty_log_resumes_at_the_first_event() {
        let id = resume_at(&ResumeQuery { from: None }, Some("00000000000000ab--1"));
        let id = id.unwrap().unwrap();
        assert_eq!((id.run, id.number), (Some(0xab), 0));
    }

    #[test]
    fn empty_start_means_new_events() {
        let query = ResumeQuery { from: Some(String::new()) };
        assert!(resume_at(&query, None).unwrap().is_none());
    }
}
