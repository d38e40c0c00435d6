//! `/api/events`: the event log as server-sent JSON arrays of records.
//!
//! | query | the stream starts with |
//! |---|---|
//! | none | the first record |
//! | `recent=true` | the current state and the latest records, around a `truncated` record |
//! | `from=ID` | the record after the message with that ID, if possible, and otherwise as above |
//!
//! The header `Last-Event-ID` and the parameter `lastEventId` of a reconnecting client replace `from`.
//!
//! Only a stream with `from`, which may be empty, has message IDs. A stream that does not resume
//! starts with the `lab` record. Once it has caught up, each message ends with a `clock` record.

use std::sync::Arc;
use std::time::Duration;

use axum::Extension;
use axum::extract::{Query, State};
use axum::http::{HeaderMap, StatusCode, Uri};
use axum::response::sse::{Event as Message, Sse};
use axum::response::{IntoResponse, Response};
use futures::{StreamExt, stream};
use quarry_http::{LAST_EVENT_ID, check_parameters, last_event_id};
use quarry_sim::model::event::{Event, Record};
use quarry_sim::model::log::{Log, Reader};
use serde::{Deserialize, Deserializer, de};
use tokio::sync::OwnedSemaphorePermit;
use tokio::task::spawn_blocking;
use tokio::time::sleep;

use super::audience::Audience;
use super::response::error;
use super::site::Site;

/// Maximum time between two messages, by which a page notices that the lab is gone.
const HEARTBEAT: Duration = Duration::from_secs(1);
/// Minimum time between two live messages, so that the events of one block travel together.
const BATCH_DELAY: Duration = Duration::from_millis(20);
/// Maximum records in a message. A page sees only whole messages, so it would take a long one on a
/// slow link for silence.
const MESSAGE_RECORDS: usize = 128;
/// Number of records that count as recent. More delay a page on a slow link, and fewer leave its
/// charts with a small sample. A block has one record, and two more for each node.
const RECENT_RECORDS: usize = 5_000;

/// Where a stream starts.
#[derive(Deserialize)]
pub(super) struct Start {
    from: Option<String>,
    #[serde(default, deserialize_with = "flag")]
    recent: bool,
}

/// Reads a flag as clients write it: `?recent`, `?recent=1`, or Python's `?recent=True`.
fn flag<'de, D: Deserializer<'de>>(deserializer: D) -> Result<bool, D::Error> {
    match String::deserialize(deserializer)?.to_ascii_lowercase().as_str() {
        "" | "1" | "true" => Ok(true),
        "0" | "false" => Ok(false),
        _ => Err(de::Error::custom("expected true or false")),
    }
}

impl Start {
    /// Returns a reader at the position that the query asks for. See the table above.
    fn reader(&self, log: &Log) -> Reader {
        // A client that has fallen further behind is live sooner if it starts again.
        let max_behind = if self.recent { 2 * RECENT_RECORDS } else { usize::MAX };
        let resumed = self.from.as_ref().and_then(|id| {
            let position = id.strip_prefix(&id_prefix(log))?.parse().ok()?;
            log.resume(position, max_behind)
        });
        match resumed {
            Some(reader) => reader,
            None if self.recent => log.subscribe_recent(RECENT_RECORDS),
            None => log.subscribe(),
        }
    }
}

/// Returns the part of a message ID that distinguishes this log from that of an earlier lab.
fn id_prefix(log: &Log) -> String {
    format!("{:x}-", log.started_at().to_bits())
}

/// One client's stream.
struct Viewer {
    log: Log,
    reader: Reader,
    audience: Audience,
    has_ids: bool,
    /// Whether the stream has caught up with the log at least once.
    is_live: bool,
    _permit: OwnedSemaphorePermit,
}

impl Viewer {
    /// Waits for the next records, and returns them as one message. A live stream gets a message
    /// after `HEARTBEAT` at the latest.
    async fn next(&mut self) -> Result<Message, serde_json::Error> {
        if self.is_live && self.reader.is_caught_up() {
            sleep(BATCH_DELAY).await;
        }
        // The first message is not delayed, even if the client has missed nothing.
        let timeout = if self.is_live { HEARTBEAT } else { Duration::ZERO };
        let mut batch = self.reader.batch_of(MESSAGE_RECORDS, timeout).await;
        self.is_live |= self.reader.is_caught_up();
        if self.is_live {
            batch.push(Arc::new(Record { t: self.log.now(), event: Event::Clock }));
        }

        let has_explorers = !self.log.is_simulated();
        let shown: Vec<_> =
            batch.iter().map(|record| self.audience.record(record, has_explorers)).collect();
        let mut message = Message::default().data(serde_json::to_string(&shown)?);
        if self.has_ids
            && let Some(position) = self.reader.position()
        {
            message = message.id(format!("{}{position}", id_prefix(&self.log)));
        }
        Ok(message)
    }
}

/// `GET /api/events`: streams the log until the lab stops.
pub(super) async fn events(
    State(site): State<Arc<Site>>,
    Extension(audience): Extension<Audience>,
    Query(mut start): Query<Start>,
    uri: Uri,
    headers: HeaderMap,
) -> Response {
    // A client that sends a filter would take every record for one that matches it.
    if let Err(message) = check_parameters(&uri, &["from", "recent", LAST_EVENT_ID]) {
        return error(StatusCode::BAD_REQUEST, message);
    }
    start.from = last_event_id(&uri, &headers).or(start.from);
    let Ok(permit) = Arc::clone(&site.capacity(&headers).streams).try_acquire_owned() else {
        return error(StatusCode::SERVICE_UNAVAILABLE, "too many viewers");
    };
    let log = site.network.log().clone();
    let viewer = spawn_blocking(move || Viewer {
        reader: start.reader(&log),
        log,
        audience,
        has_ids: start.from.is_some(),
        is_live: false,
        _permit: permit,
    });
    let viewer = match viewer.await {
        Ok(viewer) => viewer,
        Err(panic) => return error(StatusCode::INTERNAL_SERVER_ERROR, panic),
    };
    let messages = stream::unfold(viewer, async |mut viewer| Some((viewer.next().await, viewer)));
    let stopped = site.network.stop_token().clone().cancelled_owned();
    Sse::new(messages.take_until(stopped)).into_response()
}
