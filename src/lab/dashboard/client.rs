//! Controls a running lab from another process, through the dashboard's HTTP API.

use std::time::Duration;
use std::{fs, io};

use quarry_sim::error::LabError;
use quarry_sim::model::action::{Action, Outcome};
use quarry_sim::model::status::Status;
use serde::de::DeserializeOwned;
use ureq::http::{Response, StatusCode};

use super::response::ErrorBody;
use crate::directory::{Endpoint, Lab};

/// Timeout for connecting, and for requests that the lab answers from memory.
const TIMEOUT: Duration = Duration::from_secs(30);
/// Maximum size of a response in bytes. A saved run can have tens of megabytes.
const MAX_RESPONSE: u64 = 1 << 30;

type HttpResult = Result<Response<ureq::Body>, ureq::Error>;

/// A connection to a running lab.
pub struct Client {
    pub endpoint: Endpoint,
}

/// Returns an HTTP client that ignores proxy variables and does not treat a status as an error.
fn agent() -> ureq::Agent {
    ureq::Agent::config_builder()
        .proxy(None)
        .http_status_as_error(false)
        .max_redirects(0)
        .timeout_connect(Some(TIMEOUT))
        .build()
        .into()
}

/// Requests `/api/NAME` with the lab's token.
fn get(endpoint: &Endpoint, name: &str, timeout: Option<Duration>) -> HttpResult {
    agent()
        .get(format!("{}api/{name}", endpoint.url))
        .header("Authorization", endpoint.bearer())
        .config()
        .timeout_global(timeout)
        .build()
        .call()
}

/// Returns true if the lab at `endpoint` accepts its token, and false if no such lab is there. Fails
/// if something listens there, but does not respond.
fn accepts_token(endpoint: &Endpoint) -> Result<bool, LabError> {
    let cause = match get(endpoint, "access", Some(TIMEOUT)) {
        Ok(response) if response.status() == StatusCode::NO_CONTENT => return Ok(true),
        Ok(response) if response.status() == StatusCode::SERVICE_UNAVAILABLE => {
            "it has too many connections; try again".to_owned()
        }
        Err(ureq::Error::Timeout(_)) => "the request timed out".to_owned(),
        Err(ureq::Error::Io(error)) if error.kind() != io::ErrorKind::ConnectionRefused => {
            error.to_string()
        }
        Ok(_) | Err(_) => return Ok(false),
    };
    Err(LabError::Remote(format!(
        "the network at {} (process {}) is running, but does not respond: {cause}",
        endpoint.url, endpoint.pid
    )))
}

impl Client {
    /// Finds the running lab. With `chain`, the lab must run on the chain of that name.
    pub fn find(lab: &Lab, chain: Option<&str>) -> Result<Self, LabError> {
        let datadir = lab.datadir().to_owned();
        let not_running = || LabError::NotRunning(datadir.clone());
        let path = lab.endpoint_file();
        let bytes = match fs::read(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Err(not_running()),
            read => read.map_err(LabError::file("read", &path))?,
        };
        let endpoint: Endpoint = serde_json::from_slice(&bytes).map_err(|_| not_running())?;

        // A killed lab leaves its file, and a copied data directory has one. Neither is locked.
        if !lab.is_locked().unwrap_or(false) {
            return Err(not_running());
        }
        // The process that holds the lock may not have replaced the file yet.
        if !accepts_token(&endpoint)? {
            return Err(not_running());
        }
        match chain {
            Some(chain) if chain != endpoint.chain => {
                Err(LabError::OtherChain { datadir, chain: chain.to_owned() })
            }
            _ => Ok(Self { endpoint }),
        }
    }

    pub fn status(&self) -> Result<Status, LabError> {
        self.read(get(&self.endpoint, "status", Some(TIMEOUT)))
    }

    /// Applies an action. The lab bounds the time that it takes.
    pub fn apply(&self, action: &Action) -> Result<Outcome, LabError> {
        let body = serde_json::to_string(action).map_err(LabError::invalid)?;
        let response = agent()
            .post(format!("{}api/action", self.endpoint.url))
            .header("Authorization", self.endpoint.bearer())
            .content_type("application/json")
            .send(body);
        self.read(response)
    }

    /// Returns the run so far as a self-contained HTML page that replays it.
    pub fn replay(&self) -> Result<String, LabError> {
        let timeout = None;
        self.read_text(get(&self.endpoint, "replay", timeout))
    }

    fn transport_error(&self, error: ureq::Error) -> LabError {
        LabError::io(format!("reach the network at {}", self.endpoint.url))(error.into_io())
    }

    fn read<T: DeserializeOwned>(&self, response: HttpResult) -> Result<T, LabError> {
        serde_json::from_str(&self.read_text(response)?).map_err(|error| {
            LabError::Remote(format!(
                "invalid response from the network at {}: {error}; if it runs another release of \
                 Quarry, restart it with this one",
                self.endpoint.url
            ))
        })
    }

    /// Returns the body of a successful response, or the error that the lab has sent.
    fn read_text(&self, response: HttpResult) -> Result<String, LabError> {
        let mut response = response.map_err(|error| self.transport_error(error))?;
        let body = response.body_mut().with_config().limit(MAX_RESPONSE);
        let text = body.read_to_string().map_err(|error| self.transport_error(error))?;
        if response.status().is_success() {
            return Ok(text);
        }
        let message = match serde_json::from_str::<ErrorBody>(&text) {
            Ok(body) => body.error,
            Err(_) => text.trim().to_owned(),
        };
        Err(match response.status() {
            StatusCode::BAD_REQUEST => LabError::Invalid(message),
            _ => LabError::Remote(message),
        })
    }
}
