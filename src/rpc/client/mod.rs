//! Blocking JSON-RPC client for the CLI. Connects to the node running on a data directory, or to a
//! remote node.

pub(crate) mod cli_params;
mod liveness;
pub(crate) mod node_file;

use std::collections::HashMap;
use std::io::{self, Read};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpStream, ToSocketAddrs};
use std::path::{Path, PathBuf};
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use quarry_core::util::input::truncate;
use serde::de::DeserializeOwned;
use serde_json::value::RawValue;
use serde_json::{Value, json};
use ureq::http::StatusCode;
use zeroize::Zeroizing;

use crate::error::{RpcError, code};
use crate::methods::control::GETRPCINFO;
use crate::requests::{self, Request};
use crate::server::cookie::{COOKIE_FILE, Cookie};

use liveness::Heartbeat;
use node_file::{NODE_FILE, NodeFile};

/// TCP connect timeout. The node is expected on this host or the local network.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// Timeout of the probe request that [`Client::find`] sends.
const PROBE_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum response size. A maximum-size block with all transactions decoded is well below it.
const MAX_RESPONSE_BYTES: u64 = 256 << 20;
/// Size of each of a connection's two buffers. It is small because the lab, which runs test
/// networks, keeps connections to hundreds of nodes.
const BUFFER_BYTES: usize = 16 << 10;
/// Maximum characters of a malformed response quoted in an error message.
const MAX_QUOTED_CHARS: usize = 200;
/// The timeout of a call that may take any time.
const NO_TIMEOUT: Option<Duration> = None;

/// The members of a JSON-RPC response object. A result is read from its text, because reading it
/// from a [`Value`] would turn the amount `0.00000001` into `1e-8`.
type Reply = HashMap<String, Box<RawValue>>;

/// An HTTP response that has arrived completely.
struct Response {
    status: StatusCode,
    body: Vec<u8>,
}

/// Why an RPC call failed.
#[derive(Debug, thiserror::Error)]
pub enum ClientError {
    /// No node is running on this data directory.
    #[error("no node is running on {}; start one with `quarry up`", .0.display())]
    NotRunning(PathBuf),
    /// `node.json` exists, but nothing listens at the address it names.
    #[error("cannot connect to {address} (from {}); the node has exited, is starting or stopping, \
        or runs in another container", .file.display())]
    Stale {
        /// Path of `node.json`.
        file: PathBuf,
        /// The unreachable RPC address.
        address: SocketAddr,
    },
    /// `node.json` or the cookie file cannot be read.
    #[error("cannot read {}: {source}", .path.display())]
    File {
        /// Path of the file.
        path: PathBuf,
        /// The underlying error.
        source: io::Error,
    },
    /// The node rejected the cookie.
    #[error(
        "the node at {0} rejected the RPC cookie; check whether another node is listening on that \
         port"
    )]
    Unauthorized(SocketAddr),
    /// The node address is not a resolvable `HOST:PORT`.
    #[error("invalid node address '{host}' ({reason}); use HOST:PORT, such as 192.0.2.7:7668")]
    NoAddress {
        /// The address as given.
        host: String,
        /// Why it could not be resolved.
        reason: String,
    },
    /// The connection to a remote node was refused.
    #[error("cannot connect to a node at {0}; check the tunnel, or its `--rpc-listen` address")]
    Unreachable(SocketAddr),
    /// The remote node rejected the user name and password.
    #[error(
        "the node at {0} rejected the user name or password; create credentials with `quarry \
         rpc-auth USER` and pass them to its --rpc-auth"
    )]
    UnknownUser(SocketAddr),
    /// The node returned a JSON-RPC error.
    #[error("{0}")]
    Rpc(#[source] RpcError),
    /// The request timed out.
    #[error("request to the node at {0} timed out")]
    Timeout(SocketAddr),
    /// The response is malformed, or the connection broke.
    #[error("invalid response from {address}: {reason}")]
    InvalidResponse {
        /// The RPC address.
        address: SocketAddr,
        /// What was wrong with the response.
        reason: String,
        /// Whether the connection broke, or a server or proxy reported a failure of its own (5xx).
        /// Otherwise the server works, but is not what the client expects.
        is_transient: bool,
    },
}

impl ClientError {
    /// Whether the error means that no node is running, so the database can be opened directly.
    #[must_use]
    pub fn is_offline(&self) -> bool {
        match self {
            Self::NotRunning(_) | Self::Stale { .. } => true,
            // A corrupt `node.json` identifies no node. If a node is running anyway, it holds the
            // database lock.
            Self::File { source, .. } => source.kind() == io::ErrorKind::InvalidData,
            _ => false,
        }
    }

    /// The JSON-RPC error code, if the node returned one.
    #[must_use]
    pub fn code(&self) -> Option<i32> {
        match self {
            Self::Rpc(error) => Some(error.code),
            _ => None,
        }
    }
}

/// A JSON-RPC client for one node.
#[derive(Clone)]
pub struct Client {
    agent: ureq::Agent,
    /// The `node.json` that located the node; `None` for a remote node.
    file: Option<PathBuf>,
    /// The node's addresses. For a remote node, only `rpc` is meaningful.
    node: NodeFile,
    /// The value of the `Authorization` header.
    authorization: Zeroizing<String>,
    /// URL path of requests: `/` or `/wallet/NAME`.
    path: String,
}

impl Client {
    /// Locates the node running on a network's data directory and checks that it responds.
    ///
    /// # Errors
    /// [`ClientError`]; [`is_offline`](ClientError::is_offline) is true if no node is running.
    pub fn find(dir: &Path) -> Result<Self, ClientError> {
        let file = dir.join(NODE_FILE);
        let node = match NodeFile::read(dir) {
            Ok(Some(node)) => node,
            Ok(None) => return Err(ClientError::NotRunning(dir.to_owned())),
            Err(source) => return Err(ClientError::File { path: file, source }),
        };
        let mut client = Self {
            agent: agent(),
            authorization: Zeroizing::new(String::new()),
            path: "/".to_owned(),
            file: Some(file),
            node,
        };
        let cookie = match Cookie::read(dir) {
            Ok(cookie) => cookie,
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                return Err(client.connection_error());
            }
            Err(source) => {
                let path = dir.join(COOKIE_FILE);
                return Err(ClientError::File { path, source });
            }
        };
        client.authorization = basic_authorization(&cookie);
        match client.get_within(&requests::uptime(), PROBE_TIMEOUT) {
            Ok(_) => Ok(client),
            // The node was killed and another process, possibly another node, now has its port.
            Err(ClientError::Unauthorized(_) | ClientError::InvalidResponse { .. })
                if !quarry_core::os::process::exists(client.node.pid) =>
            {
                Err(client.connection_error())
            }
            Err(error) => Err(error),
        }
    }

    /// Creates a client for a remote node, with `--rpc-auth` credentials. Sends no request.
    ///
    /// # Errors
    /// [`ClientError::NoAddress`].
    ///
    /// # Security
    /// The password and responses are not encrypted; see [`Client::is_loopback`].
    pub fn remote(host: &str, user: &str, password: &str) -> Result<Self, ClientError> {
        let invalid = |reason: String| ClientError::NoAddress { host: host.to_owned(), reason };
        let addresses: Vec<SocketAddr> =
            host.to_socket_addrs().map_err(|error| invalid(error.to_string()))?.collect();
        let rpc = choose_address(&addresses)
            .ok_or_else(|| invalid("the host name did not resolve to any address".to_owned()))?;
        Ok(Self {
            agent: agent(),
            authorization: basic_authorization(&Zeroizing::new(format!("{user}:{password}"))),
            path: "/".to_owned(),
            file: None,
            node: NodeFile { pid: 0, rpc, explorer: None, p2p: Vec::new(), mining_address: None },
        })
    }

    /// Whether the node is reached over the loopback interface.
    #[must_use]
    pub fn is_loopback(&self) -> bool {
        self.address().ip().is_loopback()
    }

    /// The contents of the node's `node.json`. For a remote node only `rpc` is set.
    #[must_use]
    pub fn node(&self) -> &NodeFile {
        &self.node
    }

    /// Directs calls to the named wallet. The default wallet's name is empty.
    #[must_use]
    pub fn for_wallet(self, name: &str) -> Self {
        // The space is the only character allowed in wallet names that needs URL encoding.
        let path = format!("/wallet/{}", name.replace(' ', "%20"));
        Self { path, ..self }
    }

    /// Sends a request, and reads its result. The call may take any time. For a remote node, it
    /// fails with [`ClientError::Timeout`] once the node shows no sign of working on it.
    ///
    /// # Errors
    /// [`ClientError`]; [`ClientError::InvalidResponse`] if the result does not match `T`.
    pub fn get<T: DeserializeOwned>(&self, request: &Request<T>) -> Result<T, ClientError> {
        self.send(request.method, &request.params, NO_TIMEOUT)
    }

    /// Like [`get`](Self::get), but fails with [`ClientError::Timeout`] after `timeout`.
    pub fn get_within<T: DeserializeOwned>(
        &self,
        request: &Request<T>,
        timeout: Duration,
    ) -> Result<T, ClientError> {
        self.send(request.method, &request.params, Some(timeout))
    }

    /// Sends several requests in one batch, and reads their results. There is no response timeout.
    pub fn get_each<T: DeserializeOwned>(
        &self,
        requests: &[Request<T>],
    ) -> Result<Vec<T>, ClientError> {
        let batch = requests.iter().map(|request| envelope(request.method, &request.params));
        let response = self.post(&batch.collect(), NO_TIMEOUT, &Heartbeat::new())?;
        let replies: Vec<Reply> = self.decode(&response)?;
        if replies.len() != requests.len() {
            let reason = format!("{} replies to {} requests", replies.len(), requests.len());
            return Err(self.bad_response(reason));
        }
        let pairs = requests.iter().zip(replies);
        pairs.map(|(request, reply)| self.read(request.method, self.result_of(&reply)?)).collect()
    }

    /// Reads the result of `request` from the JSON that [`Request::as_json`] has fetched.
    pub fn parse<T: DeserializeOwned>(
        &self,
        request: &Request<T>,
        result: &Value,
    ) -> Result<T, ClientError> {
        T::deserialize(result).map_err(|error| self.unexpected_result(request.method, &error))
    }

    /// Calls a method that the user has named, with an array or object of parameters. It waits as
    /// [`get`](Self::get) does.
    ///
    /// # Errors
    /// [`ClientError`].
    pub fn call_by_name(&self, method: &str, params: Value) -> Result<Value, ClientError> {
        self.send(method, &params, NO_TIMEOUT)
    }

    /// Makes one call, and reads its result.
    fn send<T: DeserializeOwned>(
        &self,
        method: &str,
        params: &Value,
        timeout: Option<Duration>,
    ) -> Result<T, ClientError> {
        let request = envelope(method, params);
        let is_remote = self.file.is_none();
        let response = if is_remote && timeout.is_none() {
            self.post_and_watch(method, request)?
        } else {
            self.post(&request, timeout, &Heartbeat::new())?
        };
        let reply = self.decode(&response)?;
        self.read(method, self.result_of(&reply)?)
    }

    /// Posts a call of `method`, and waits for as long as the node works on it.
    fn post_and_watch(&self, method: &str, request: Value) -> Result<Response, ClientError> {
        let client = self.clone();
        let call = move |heartbeat: &Heartbeat| client.post(&request, NO_TIMEOUT, heartbeat);
        liveness::watch(call, |age, timeout| self.is_in_progress(method, age, timeout))
            .unwrap_or_else(|| Err(ClientError::Timeout(self.address())))
    }

    /// Asks the node whether it works on the call of `method` that was sent `age` ago.
    fn is_in_progress(&self, method: &str, age: Duration, timeout: Duration) -> bool {
        let probe = envelope(GETRPCINFO.name, &json!([]));
        match self.post(&probe, Some(timeout), &Heartbeat::new()) {
            // Long calls, perhaps including this one, have taken all of the server's permits.
            Ok(response) if response.status == StatusCode::SERVICE_UNAVAILABLE => true,
            Ok(response) => self
                .decode::<Value>(&response)
                .is_ok_and(|reply| liveness::lists_call(&reply["result"], method, age)),
            Err(_) => false,
        }
    }

    /// Deserializes the JSON text of a result of `method`.
    fn read<T: DeserializeOwned>(&self, method: &str, result: &str) -> Result<T, ClientError> {
        serde_json::from_str(result).map_err(|error| self.unexpected_result(method, &error))
    }

    /// Posts a request or a batch, once. Any HTTP status but 401 is accepted, because the body
    /// carries the JSON-RPC error.
    fn post(
        &self,
        request: &Value,
        timeout: Option<Duration>,
        heartbeat: &Heartbeat,
    ) -> Result<Response, ClientError> {
        let mut response = self
            .agent
            .post(format!("http://{}{}", self.address(), self.path))
            .config()
            .timeout_global(timeout)
            .build()
            .header("Authorization", self.authorization.as_str())
            .header("Content-Type", "application/json")
            .send(request.to_string())
            .map_err(|error| self.transport_error(error))?;
        let status = response.status();
        if status == StatusCode::UNAUTHORIZED {
            return Err(match self.file {
                Some(_) => ClientError::Unauthorized(self.address()),
                None => ClientError::UnknownUser(self.address()),
            });
        }

        let reader = response.body_mut().with_config().limit(MAX_RESPONSE_BYTES).reader();
        let mut body = Vec::new();
        heartbeat
            .on_reads(reader)
            .read_to_end(&mut body)
            .map_err(|error| self.transport_error(error.into()))?;
        Ok(Response { status, body })
    }

    /// Deserializes the body of a response.
    fn decode<T: DeserializeOwned>(&self, response: &Response) -> Result<T, ClientError> {
        let Response { status, body } = response;
        serde_json::from_slice(body).map_err(|_| {
            let body = String::from_utf8_lossy(body);
            let text = truncate(body.trim(), MAX_QUOTED_CHARS);
            ClientError::InvalidResponse {
                address: self.address(),
                reason: format!("HTTP {status}: {text}"),
                is_transient: status.is_server_error(),
            }
        })
    }

    /// Returns the JSON text of a reply's result, or the reply's error.
    fn result_of<'a>(&self, reply: &'a Reply) -> Result<&'a str, ClientError> {
        let member = |name: &str| reply.get(name).map(|value| value.get());
        match member("error") {
            None | Some("null") => member("result")
                .ok_or_else(|| self.bad_response("response has neither result nor error".into())),
            Some(error) => Err(ClientError::Rpc(rpc_error(error))),
        }
    }

    /// The address to connect to: loopback if the node listens on the wildcard address.
    fn address(&self) -> SocketAddr {
        let mut address = self.node.rpc;
        match address.ip() {
            IpAddr::V4(ip) if ip.is_unspecified() => address.set_ip(Ipv4Addr::LOCALHOST.into()),
            IpAddr::V6(ip) if ip.is_unspecified() => address.set_ip(Ipv6Addr::LOCALHOST.into()),
            IpAddr::V4(_) | IpAddr::V6(_) => {}
        }
        address
    }

    /// The error for a node at whose address nothing listens.
    fn connection_error(&self) -> ClientError {
        let address = self.address();
        match self.file.clone() {
            Some(file) => ClientError::Stale { file, address },
            None => ClientError::Unreachable(address),
        }
    }

    fn unexpected_result(&self, method: &str, error: &serde_json::Error) -> ClientError {
        self.bad_response(format!(
            "{method}: {error}; if the node runs another release of Quarry, restart it with this one"
        ))
    }

    fn bad_response(&self, reason: String) -> ClientError {
        ClientError::InvalidResponse { address: self.address(), reason, is_transient: false }
    }

    fn transport_error(&self, error: ureq::Error) -> ClientError {
        match error {
            ureq::Error::ConnectionFailed => self.connection_error(),
            ureq::Error::Io(error) if error.kind() == io::ErrorKind::ConnectionRefused => {
                self.connection_error()
            }
            ureq::Error::Timeout(_) => ClientError::Timeout(self.address()),
            ureq::Error::Io(error) => ClientError::InvalidResponse {
                address: self.address(),
                reason: format!("the connection failed: {error}"),
                is_transient: true,
            },
            other => self.bad_response(other.to_string()),
        }
    }
}

/// Prefers an address that accepts connections. A host name may resolve to both IPv4 and IPv6 while
/// the node listens on only one.
fn choose_address(addresses: &[SocketAddr]) -> Option<SocketAddr> {
    if let [address] = addresses {
        return Some(*address);
    }
    let reachable = addresses
        .iter()
        .find(|address| TcpStream::connect_timeout(address, CONNECT_TIMEOUT).is_ok());
    reachable.or(addresses.first()).copied()
}

/// The HTTP Basic `Authorization` header value for `USER:PASSWORD`.
fn basic_authorization(credentials: &str) -> Zeroizing<String> {
    let encoded = Zeroizing::new(STANDARD.encode(credentials));
    Zeroizing::new(format!("Basic {}", *encoded))
}

/// Builds the HTTP client. It ignores proxy environment variables, so that credentials go only to
/// the node.
fn agent() -> ureq::Agent {
    ureq::Agent::config_builder()
        .proxy(None)
        .max_redirects(0)
        .http_status_as_error(false)
        .timeout_connect(Some(CONNECT_TIMEOUT))
        .input_buffer_size(BUFFER_BYTES)
        .output_buffer_size(BUFFER_BYTES)
        .build()
        .into()
}

/// Reads a JSON-RPC `error` object. A malformed object still yields an error: the code defaults to
/// -1, and the message to the object's JSON text.
fn rpc_error(text: &str) -> RpcError {
    let error: Value = serde_json::from_str(text).unwrap_or_default();
    let code = error["code"]
        .as_i64()
        .and_then(|code| i32::try_from(code).ok())
        .unwrap_or(code::MISC_ERROR);
    match error["message"].as_str() {
        Some(message) => RpcError::new(code, message),
        None => RpcError::new(code, text),
    }
}

/// The JSON-RPC request object of a call.
fn envelope(method: &str, params: &Value) -> Value {
    json!({ "jsonrpc": "2.0", "id": 1, "method": method, "params": params })
}
