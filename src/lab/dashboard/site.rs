//! The state that the dashboard's request handlers share, with the limits on concurrent requests.

use std::sync::Arc;
use std::time::Duration;

use axum::Json;
use axum::http::header::AUTHORIZATION;
use axum::http::{HeaderMap, HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use serde::Serialize;
use subtle::ConstantTimeEq;
use tokio::sync::Semaphore;

use super::audience::Audience;
use super::response::{busy, error};
use crate::http::{HostPolicy, PermitPool};
use crate::lab::directory::{Endpoint, Lab};
use crate::lab::error::LabError;
use crate::lab::model::backend::LiveNetwork;

/// Maximum event streams, of the lab and of the explorers.
const MAX_STREAMS: usize = 256;
/// Maximum queries and explorer requests that wait for a node. Together with the streams they leave
/// connections free for the owner.
const MAX_WAITING: usize = 192;
/// Maximum concurrent actions, and maximum concurrent queries that call the nodes.
const MAX_RUNNING: u16 = 8;
/// How long a request waits for its turn.
const QUEUE_TIMEOUT: Duration = Duration::from_secs(30);

/// State shared by all request handlers.
pub(super) struct Site {
    pub(super) hosts: HostPolicy,
    pub(super) network: Arc<dyn LiveNetwork>,
    pub(super) endpoint: Endpoint,
    pub(super) lab: Lab,
    pub(super) streams: Arc<Semaphore>,
    pub(super) waiting: Semaphore,
    /// Separate pools, so that viewers without the token cannot delay an action.
    pub(super) actions: PermitPool,
    pub(super) queries: PermitPool,
}

impl Site {
    pub(super) fn new(
        lab: Lab,
        network: Arc<dyn LiveNetwork>,
        endpoint: Endpoint,
        hosts: Vec<String>,
    ) -> Self {
        Self {
            hosts: HostPolicy::new(hosts),
            network,
            endpoint,
            lab,
            streams: Arc::new(Semaphore::new(MAX_STREAMS)),
            waiting: Semaphore::new(MAX_WAITING),
            actions: PermitPool::new(MAX_RUNNING, QUEUE_TIMEOUT),
            queries: PermitPool::new(MAX_RUNNING, QUEUE_TIMEOUT),
        }
    }

    pub(super) fn has_token(&self, headers: &HeaderMap) -> bool {
        let given = headers
            .get(AUTHORIZATION)
            .map_or(&[][..], HeaderValue::as_bytes);
        given.ct_eq(self.endpoint.bearer().as_bytes()).into()
    }

    /// Returns the response for a request without the right token.
    pub(super) fn reject(&self, headers: &HeaderMap) -> Option<Response> {
        let message = "controls need the token: open the URL that `quarry network status` prints";
        (!self.has_token(headers)).then(|| error(StatusCode::FORBIDDEN, message))
    }

    /// Runs `work` on a blocking thread, and responds with its result.
    pub(super) async fn respond<T: Serialize + Send + 'static>(
        &self,
        permits: &PermitPool,
        audience: &Audience,
        work: impl FnOnce(&dyn LiveNetwork) -> Result<T, LabError> + Send + 'static,
    ) -> Response {
        let Some(permit) = permits.acquire().await else {
            return busy();
        };
        let network = Arc::clone(&self.network);
        match permit.run(move || work(&*network)).await {
            Ok(Ok(result)) => Json(result).into_response(),
            Ok(Err(failure)) => {
                let status = match failure {
                    LabError::Invalid(_) => StatusCode::BAD_REQUEST,
                    _ => StatusCode::CONFLICT,
                };
                error(status, audience.text(&failure.to_string()))
            }
            Err(panic) => error(StatusCode::INTERNAL_SERVER_ERROR, panic),
        }
    }
}
