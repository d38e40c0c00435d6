//! The state that the dashboard's request handlers share, with the limits on concurrent requests.
//!
//! The *owner* is a client with the lab's token, and a *viewer* is any other client.

use std::sync::Arc;
use std::time::Duration;

use axum::Json;
use axum::http::header::AUTHORIZATION;
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use quarry_http::{HostPolicy, PermitPool};
use quarry_pages::Languages;
use quarry_sim::error::LabError;
use quarry_sim::model::backend::LiveNetwork;
use serde::Serialize;
use subtle::ConstantTimeEq;
use tokio::sync::Semaphore;
use tokio::time::sleep;

use super::addresses::AddressLimits;
use super::audience::Audience;
use super::response::{busy, error, run_blocking};
use super::ticket::Ticket;
use crate::class::Class;
use crate::directory::{Endpoint, Lab};

/// Maximum event streams, of the lab and of the explorers.
const MAX_STREAMS: usize = 256;
/// Maximum queries and explorer requests that wait for a node. Together with the streams they leave
/// connections free for the owner.
const MAX_WAITING: usize = 192;
/// Maximum concurrent actions, and maximum concurrent queries that call the nodes.
const MAX_RUNNING: u16 = 8;
/// Maximum concurrent actions of students, and maximum concurrent requests of their miners.
const MAX_RUNNING_FOR_STUDENTS: u16 = 4 * MAX_RUNNING;
/// How long a request waits for its turn.
const QUEUE_TIMEOUT: Duration = Duration::from_secs(30);

/// Maximum students whose nodes start at the same time. With more, each takes longer.
const MAX_STARTING: u16 = 8;
/// How long a student waits for a turn to start a node. A class of 200 on a slow machine needs most
/// of this time.
const JOIN_TIMEOUT: Duration = Duration::from_secs(120);
/// Maximum joins in flight, including those that wait.
const MAX_JOINING: usize = 224;
/// How long the response to a client that floods is delayed. Most clients wait for it.
const PENALTY: Duration = Duration::from_millis(250);
/// Maximum responses that are delayed. Each holds a connection.
const MAX_PENALTIES: usize = 96;

/// The streams and the queries that one kind of client may have at once.
pub(super) struct Capacity {
    /// Limits the open event streams.
    pub(super) streams: Arc<Semaphore>,
    /// Limits the queries in flight, including those that wait for a permit of `queries`.
    pub(super) waiting: Semaphore,
    /// Limits the queries that run at the same time.
    pub(super) queries: PermitPool,
}

impl Capacity {
    fn new() -> Self {
        Self {
            streams: Arc::new(Semaphore::new(MAX_STREAMS)),
            waiting: Semaphore::new(MAX_WAITING),
            queries: PermitPool::new(MAX_RUNNING, QUEUE_TIMEOUT),
        }
    }
}

/// Who may use a dashboard.
#[derive(Clone, Default)]
pub struct Access {
    /// The token that enables the controls. The default is a random one.
    pub token: Option<String>,
    /// The host names that are accepted besides `localhost` and IP addresses.
    pub hosts: Vec<String>,
    /// The ticket with which a browser can fetch the token.
    pub ticket: Ticket,
}

/// The state of the dashboard's server. Each kind of work has its own pool of permits, so that one
/// kind cannot starve another.
pub(super) struct Site {
    /// The accepted values of the `Host` and `Origin` headers.
    pub(super) hosts: HostPolicy,
    pub(super) network: Arc<dyn LiveNetwork>,
    pub(super) endpoint: Endpoint,
    pub(super) ticket: Ticket,
    pub(super) lab: Lab,
    pub(super) languages: Arc<Languages>,
    /// Viewers without the token have their own capacity, so that they cannot lock out or delay owners.
    pub(super) viewers: Capacity,
    owners: Capacity,
    pub(super) actions: PermitPool,
    /// A saved run takes up to a second and 100 MB, so guests get one at a time.
    pub(super) replays: PermitPool,
    /// The metrics have their own pool, so that they do not wait behind queries to a frozen node.
    pub(super) scrapes: PermitPool,
    pub(super) class: Option<Arc<Class>>,
    /// Set if there is a class whose students have addresses of their own.
    pub(super) addresses: Option<AddressLimits>,
    /// Limits the joins in flight, including those that wait for a permit of `joins`.
    pub(super) joining: Semaphore,
    /// Limits the students whose nodes start at the same time.
    pub(super) joins: PermitPool,
    pub(super) student_actions: PermitPool,
    /// Limits the requests for work, and the submitted blocks, of the students' browsers.
    pub(super) mining: PermitPool,
    /// Limits the responses that `slow_down` delays at the same time.
    penalties: Semaphore,
}

/// Returns the token of a request, or an empty one.
pub(super) fn bearer_token(headers: &HeaderMap) -> &str {
    let value = headers.get(AUTHORIZATION).and_then(|value| value.to_str().ok());
    // The scheme is case-insensitive (RFC 9110, section 11.1).
    match value.and_then(|value| value.split_once(' ')) {
        Some((scheme, token)) if scheme.eq_ignore_ascii_case("bearer") => token.trim_start(),
        _ => "",
    }
}

impl Site {
    pub(super) fn new(
        lab: Lab,
        network: Arc<dyn LiveNetwork>,
        endpoint: Endpoint,
        access: Access,
        class: Option<Arc<Class>>,
        languages: Arc<Languages>,
    ) -> Self {
        let per_address = class.as_ref().and_then(|class| class.settings.seats_per_address());
        Self {
            hosts: HostPolicy::new(access.hosts),
            ticket: access.ticket,
            network,
            endpoint,
            lab,
            languages,
            viewers: Capacity::new(),
            owners: Capacity::new(),
            actions: PermitPool::new(MAX_RUNNING, QUEUE_TIMEOUT),
            replays: PermitPool::new(1, QUEUE_TIMEOUT),
            scrapes: PermitPool::new(1, QUEUE_TIMEOUT),
            class,
            addresses: per_address.map(AddressLimits::new),
            joining: Semaphore::new(MAX_JOINING),
            joins: PermitPool::new(MAX_STARTING, JOIN_TIMEOUT),
            student_actions: PermitPool::new(MAX_RUNNING_FOR_STUDENTS, QUEUE_TIMEOUT),
            mining: PermitPool::new(MAX_RUNNING_FOR_STUDENTS, QUEUE_TIMEOUT),
            penalties: Semaphore::new(MAX_PENALTIES),
        }
    }

    /// Returns true if the request has the lab's token. The comparison takes constant time.
    pub(super) fn has_token(&self, headers: &HeaderMap) -> bool {
        let given = bearer_token(headers).as_bytes();
        !given.is_empty() && bool::from(given.ct_eq(self.endpoint.token.as_bytes()))
    }

    pub(super) fn capacity(&self, headers: &HeaderMap) -> &Capacity {
        if self.has_token(headers) { &self.owners } else { &self.viewers }
    }

    /// Returns a 403 response if the request lacks the lab's token, and `None` if it has it.
    pub(super) fn reject_without_token(&self, headers: &HeaderMap) -> Option<Response> {
        let message = "controls need the token: open the URL that `quarry network status` prints";
        (!self.has_token(headers)).then(|| error(StatusCode::FORBIDDEN, message))
    }

    pub(super) fn has_student_token(&self, headers: &HeaderMap) -> bool {
        let token = bearer_token(headers);
        !token.is_empty() && self.class.as_ref().is_some_and(|class| class.knows(token))
    }

    /// Delays the response to a client that floods, which would otherwise keep a core busy.
    pub(super) async fn slow_down(&self) {
        if let Ok(_penalty) = self.penalties.try_acquire() {
            sleep(PENALTY).await;
        }
    }

    /// Returns the response for an error, without the details that `audience` may not see.
    pub(super) fn failure(audience: &Audience, failure: &LabError) -> Response {
        let status = match failure {
            LabError::Invalid(_) => StatusCode::BAD_REQUEST,
            _ => StatusCode::CONFLICT,
        };
        error(status, audience.text(&failure.to_string()))
    }

    /// Runs `work` on a blocking thread, and responds with its result.
    pub(super) async fn respond<T: Serialize + Send + 'static>(
        &self,
        permits: &PermitPool,
        audience: &Audience,
        work: impl FnOnce(&dyn LiveNetwork) -> Result<T, LabError> + Send + 'static,
    ) -> Response {
        let network = Arc::clone(&self.network);
        match run_blocking(permits, move || work(&*network)).await {
            Ok(Ok(result)) => Json(result).into_response(),
            Ok(Err(failure)) => Self::failure(audience, &failure),
            Err(response) => response,
        }
    }

    /// Like [`Self::respond`], within the limits on the queries of this kind of client.
    pub(super) async fn query<T: Serialize + Send + 'static>(
        &self,
        headers: &HeaderMap,
        audience: &Audience,
        work: impl FnOnce(&dyn LiveNetwork) -> Result<T, LabError> + Send + 'static,
    ) -> Response {
        let capacity = self.capacity(headers);
        let Ok(_waiting) = capacity.waiting.try_acquire() else {
            return busy();
        };
        self.respond(&capacity.queries, audience, work).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scheme_of_a_token_is_case_insensitive() {
        for (value, token) in
            [("Bearer aB", "aB"), ("bearer  aB", "aB"), ("Basic aB", ""), ("aB", "")]
        {
            let headers = [(AUTHORIZATION, value.parse().unwrap())].into_iter().collect();
            assert_eq!(bearer_token(&headers), token, "{value}");
        }
    }
}
