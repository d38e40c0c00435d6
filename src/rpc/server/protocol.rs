//! JSON-RPC 1.0 and 2.0 framing: requests, batches, notifications and HTTP status codes.
//!
//! As in Bitcoin Core, a request without `"jsonrpc": "2.0"` is version 1: its errors map to HTTP
//! error statuses, and its response always has both `result` and `error`. An empty batch returns an
//! empty array.

use std::fmt;
use std::sync::Arc;

use axum::body::Bytes;
use axum::http::StatusCode;
use quarry_core::util::input::excerpt;
use quarry_http::Permit;
use serde::de::{Deserialize, Deserializer, IgnoredAny, SeqAccess, Visitor};
use serde_json::{Map, Value, json};
use tokio::runtime::Handle;
use tokio_util::sync::CancellationToken;

use super::duplicate_keys::reject_duplicate_keys;
use super::response_budget;
use super::response_budget::{Reservation, ResponseBudget};
use super::users::Secrecy;
use crate::context::RpcContext;
use crate::error::{RpcError, code};
use crate::methods;
use crate::schema::arguments::Arguments;
use crate::schema::core_methods;
use crate::schema::method::{AnyMethod, Call, RpcResult};

/// Maximum requests per batch, the number that mempool.space's electrs sends
/// (`handle_request_batch`). A batch runs sequentially on one thread.
pub(crate) const MAX_BATCH: usize = 50_000;
/// Maximum consecutive batch requests passed to a batch handler at once. Other mempool users wait
/// while it runs.
const MAX_GROUP_SIZE: usize = 1000;
/// Maximum body size in bytes of an [instant](is_instant) request, which is parsed on the async
/// executor.
const MAX_INSTANT_BODY: usize = 256;
/// The methods that read or write a wallet file at any path. They are denied to a client that uses
/// `--rpc-password`, a password for throwaway nodes that other users of the host can learn. Such a
/// client could otherwise copy the keys of a real wallet, or plant a wallet whose keys it knows.
const WALLET_FILE_METHODS: [&str; 2] = ["backupwallet", "restorewallet"];

/// The HTTP response. Notifications have no body.
#[derive(Debug)]
pub(crate) struct Reply {
    pub(crate) status: StatusCode,
    pub(crate) body: Option<String>,
    /// The response budget reserved by a batch.
    pub(crate) reservation: Option<Reservation>,
}

impl Reply {
    /// The response body, which holds the reservation until it has been sent.
    pub(crate) fn into_bytes(self) -> Option<Bytes> {
        let reservation = self.reservation;
        self.body.map(|text| response_budget::body(text, reservation))
    }
}

/// The JSON-RPC version of a request, which determines the form of its response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Version {
    One,
    Two,
}

/// A parsed JSON-RPC request.
struct Request {
    version: Version,
    /// `None` for a notification, which gets no response.
    id: Option<Value>,
    /// The method name and parameters, or the reason the request is invalid.
    call: Result<(String, Value), RpcError>,
}

/// A request that has been executed or rejected.
struct Completed {
    version: Version,
    /// `None` for a notification, which gets no response.
    id: Option<Value>,
    /// The result as JSON text, or the error.
    result: Result<String, RpcError>,
}

/// A method and the arguments that a request passes to it.
struct BoundCall {
    method: &'static AnyMethod,
    args: Arguments<'static>,
}

/// State shared by all JSON-RPC requests in one HTTP request.
pub(crate) struct RequestScope<'a> {
    pub(crate) context: &'a Arc<RpcContext>,
    /// Whether the client's credentials are secret. If not, `WALLET_FILE_METHODS` are denied.
    pub(crate) secrecy: Secrecy,
    /// The wallet name from the URL path.
    pub(crate) wallet: Option<&'a str>,
    /// Cancelled when the client disconnects or the node shuts down.
    pub(crate) cancelled: &'a CancellationToken,
    pub(crate) runtime: &'a Handle,
    /// The HTTP request's concurrency permit.
    pub(crate) permit: &'a Permit,
    pub(crate) budget: &'a Arc<ResponseBudget>,
}

impl RequestScope<'_> {
    fn call<'a>(&'a self, args: &'a Arguments<'a>) -> Call<'a> {
        Call {
            context: self.context,
            args,
            cancelled: self.cancelled,
            runtime: self.runtime,
            wallet: self.wallet,
            permit: self.permit,
        }
    }
}

/// Whether an HTTP body is one request for an [instant](methods::is_instant) method.
pub(crate) fn is_instant(body: &[u8]) -> bool {
    #[derive(serde::Deserialize)]
    struct Head<'a> {
        method: &'a str,
    }
    body.len() <= MAX_INSTANT_BODY
        && serde_json::from_slice::<Head<'_>>(body)
            .is_ok_and(|head| methods::is_instant(head.method))
}

/// Executes the requests in an HTTP body. Blocking, unless the body [is instant](is_instant). If
/// any JSON object in the body has a duplicate key, none of the requests is executed.
pub(crate) fn handle_body(scope: &RequestScope<'_>, body: &[u8]) -> Reply {
    let duplicate_key_error = reject_duplicate_keys(body).err();
    let run = |mut requests: Vec<Request>| {
        if let Some(error) = &duplicate_key_error {
            for request in &mut requests {
                request.call = Err(error.clone());
            }
        }
        execute(scope, requests)
    };

    let is_batch = body.trim_ascii_start().starts_with(b"[");
    let reply = if is_batch {
        serde_json::from_slice(body)
            .map(|requests| batch(requests, Reservation::new(scope.budget), run))
    } else {
        serde_json::from_slice(body).map(|request| single(request, run))
    };
    reply.unwrap_or_else(|error| parse_error(&error))
}

/// A received batch. Elements beyond [`MAX_BATCH`] are counted but not stored, because a body of
/// tiny elements would expand to many times its size in memory.
struct Batch {
    requests: Vec<Value>,
    /// The number of elements received, including those that were not stored.
    count: usize,
}

impl<'de> Deserialize<'de> for Batch {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_seq(BatchVisitor)
    }
}

struct BatchVisitor;

impl<'de> Visitor<'de> for BatchVisitor {
    type Value = Batch;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an array of requests")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<Batch, A::Error> {
        let mut requests = Vec::new();
        while requests.len() < MAX_BATCH
            && let Some(request) = list.next_element()?
        {
            requests.push(request);
        }
        let mut count = requests.len();
        while list.next_element::<IgnoredAny>()?.is_some() {
            count += 1;
        }
        Ok(Batch { requests, count })
    }
}

fn parse_error(error: &serde_json::Error) -> Reply {
    let error = RpcError::new(code::PARSE_ERROR, format!("Parse error: {error}"));
    reply(StatusCode::INTERNAL_SERVER_ERROR, version_one_response(&Value::Null, Err(error)))
}

/// Executes a request that is not part of a batch.
fn single(request: Value, run: impl Fn(Vec<Request>) -> Vec<Completed>) -> Reply {
    let Some(completed) = run(vec![parse_request(request)]).pop() else {
        return no_content();
    };
    let status = match (completed.version, &completed.result) {
        (Version::One, Err(error)) => version_one_status(error),
        (Version::One, Ok(_)) | (Version::Two, _) => StatusCode::OK,
    };
    match respond(completed) {
        Some(response) => reply(status, response),
        None => no_content(),
    }
}

/// Executes a batch in order. Once the response budget is exceeded, the remaining requests fail
/// without being executed.
fn batch(
    batch: Batch,
    mut reservation: Reservation,
    run: impl Fn(Vec<Request>) -> Vec<Completed>,
) -> Reply {
    let Batch { requests, count } = batch;
    if count == 0 {
        return reply(StatusCode::OK, "[]".to_owned());
    }
    if count > MAX_BATCH {
        let message = format!("Batch too large: {count} requests, maximum is {MAX_BATCH}");
        let error = RpcError::new(code::INVALID_REQUEST, message);
        return reply(StatusCode::BAD_REQUEST, version_one_response(&Value::Null, Err(error)));
    }

    let mut requests = requests.into_iter().map(parse_request).peekable();
    let mut responses = String::new();
    while let Some(mut request) = requests.next() {
        if let Some(limit_error) = reservation.limit_error() {
            request.call = Err(RpcError::new(code::MISC_ERROR, limit_error));
        }
        // Consecutive requests for a method with a batch handler are executed together.
        let mut group = vec![request];
        while group.len() < MAX_GROUP_SIZE
            && let Some(next) = requests.next_if(|next| can_group(&group[0], next))
        {
            group.push(next);
        }
        for completed in run(group) {
            if let Some(response) = respond(completed) {
                responses.push(if responses.is_empty() { '[' } else { ',' });
                responses.push_str(&response);
            }
        }
        reservation.grow_to(responses.len());
    }

    if responses.is_empty() {
        return no_content();
    }
    responses.push(']');
    Reply { reservation: Some(reservation), ..reply(StatusCode::OK, responses) }
}

/// Splits a request object into its parts. An invalid request keeps its version and ID where
/// possible, so that the error response can use them.
fn parse_request(request: Value) -> Request {
    let invalid = |version, id, message: &str| Request {
        version,
        id,
        call: Err(RpcError::new(code::INVALID_REQUEST, message)),
    };
    let Value::Object(mut fields) = request else {
        return invalid(Version::One, Some(Value::Null), "Invalid Request object");
    };
    let version = match fields.get("jsonrpc") {
        None | Some(Value::Null) => Version::One,
        Some(Value::String(text)) if text == "2.0" => Version::Two,
        Some(Value::String(text)) if text == "1.0" || text == "1.1" => Version::One,
        Some(other) => {
            let message = if other.is_string() {
                "JSON-RPC version not supported"
            } else {
                "jsonrpc field must be a string"
            };
            return invalid(Version::One, Some(take_id(&mut fields)), message);
        }
    };
    let is_notification = version == Version::Two && !fields.contains_key("id");
    let id = if is_notification { None } else { Some(take_id(&mut fields)) };
    let method = match fields.remove("method") {
        None | Some(Value::Null) => return invalid(version, id, "Missing method"),
        Some(Value::String(method)) => method,
        Some(_) => return invalid(version, id, "Method must be a string"),
    };
    let params = fields.remove("params").unwrap_or_default();
    Request { version, id, call: Ok((method, params)) }
}

fn take_id(fields: &mut Map<String, Value>) -> Value {
    fields.remove("id").unwrap_or_default()
}

/// Whether two consecutive requests can go to the same batch handler.
fn can_group(first: &Request, next: &Request) -> bool {
    let (Ok((method, _)), Ok((next_method, _))) = (&first.call, &next.call) else {
        return false;
    };
    method == next_method && methods::batch_handler(method).is_some()
}

/// Executes one request, or a group of requests for the same method.
fn execute(scope: &RequestScope<'_>, requests: Vec<Request>) -> Vec<Completed> {
    let mut envelopes = Vec::with_capacity(requests.len());
    let mut bindings = Vec::with_capacity(requests.len());
    for Request { version, id, call } in requests {
        envelopes.push((version, id));
        bindings.push(call.and_then(|(method, params)| bind(scope, &method, params)));
    }

    let mut outputs = run_bound_calls(scope, &bindings).into_iter();
    let mut completed = Vec::with_capacity(bindings.len());
    for ((version, id), binding) in envelopes.into_iter().zip(bindings) {
        let result = match binding {
            Ok(_) => outputs.next().unwrap_or_else(|| Err(not_executed())),
            Err(error) => Err(error),
        };
        completed.push(Completed { version, id, result });
    }
    completed
}

/// Runs the calls that were bound successfully, and returns their results as JSON text. All of them
/// must be for the same method.
fn run_bound_calls(
    scope: &RequestScope<'_>,
    bindings: &[Result<BoundCall, RpcError>],
) -> Vec<Result<String, RpcError>> {
    let Some(first) = bindings.iter().flatten().next() else {
        return Vec::new();
    };
    let calls: Vec<Call<'_>> =
        bindings.iter().flatten().map(|bound| scope.call(&bound.args)).collect();
    run(scope, first.method, &calls)
}

/// Looks up the method, checks that the client may call it, and binds its arguments.
fn bind(scope: &RequestScope<'_>, method: &str, params: Value) -> Result<BoundCall, RpcError> {
    // Stop between batch requests after a disconnect, a shutdown or a restore.
    if scope.cancelled.is_cancelled() {
        return Err(not_executed());
    }
    let method = methods::find(method).ok_or_else(|| unknown_method(method))?;
    if scope.secrecy == Secrecy::Public && WALLET_FILE_METHODS.contains(&method.name) {
        let message = format!(
            "--rpc-password opens only the wallets of this --ephemeral node, but {} reaches files \
             outside it: use the cookie or an --rpc-auth user",
            method.name
        );
        return Err(RpcError::new(code::WALLET_ERROR, message));
    }
    let args = Arguments::bind(method.params, params, || method.help())?;
    Ok(BoundCall { method, args })
}

/// Runs calls of one method, through its batch handler if it has one.
fn run(scope: &RequestScope<'_>, method: &AnyMethod, calls: &[Call<'_>]) -> Vec<RpcResult<String>> {
    let _active = scope.context.active.enter(method.name);
    let handle = || match methods::batch_handler(method.name) {
        Some(batch_handler) => batch_handler(calls),
        None => calls.iter().map(|call| method.run.respond(call)).collect(),
    };
    // On regtest, `with_automine` waits for a block whenever the mempool has changed during the
    // call, even if another client changed it. An instant method must not block, so it skips that.
    if methods::is_instant(method.name) {
        return handle();
    }
    methods::regtest::with_automine(scope.context, method.name, handle)
}

fn not_executed() -> RpcError {
    RpcError::new(
        code::MISC_ERROR,
        "request not executed: the node is shutting down, or restoresnapshot was not the last \
         request of its batch",
    )
}

fn unknown_method(method: &str) -> RpcError {
    let name = excerpt(method);
    let message = match core_methods::reason(method) {
        Some(reason) => format!("Method not found: '{name}' is not supported: {reason}"),
        None => format!("Method not found: '{name}'; use `help` to list the available methods"),
    };
    RpcError::new(code::METHOD_NOT_FOUND, message)
}

/// Serializes the response to a request; `None` for a notification.
fn respond(Completed { version, id, result }: Completed) -> Option<String> {
    let id = id?;
    Some(match (version, result) {
        (Version::One, result) => version_one_response(&id, result),
        (Version::Two, Ok(output)) => {
            let end = format!(r#","id":{id}}}"#);
            wrap_in_place(r#"{"jsonrpc":"2.0","result":"#, output, &end)
        }
        (Version::Two, Err(error)) => {
            json!({ "jsonrpc": "2.0", "error": error.to_json(), "id": id }).to_string()
        }
    })
}

fn version_one_response(id: &Value, result: Result<String, RpcError>) -> String {
    let (result, error) = match result {
        Ok(result) => (result, Value::Null),
        Err(error) => ("null".to_owned(), error.to_json()),
    };
    let end = format!(r#","error":{error},"id":{id}}}"#);
    wrap_in_place(r#"{"result":"#, result, &end)
}

/// Surrounds `text` with `before` and `after` in place. Copying a large response would double its
/// memory use.
fn wrap_in_place(before: &str, mut text: String, after: &str) -> String {
    text.insert_str(0, before);
    text + after
}

/// The HTTP status of a version 1 error (Bitcoin Core, `JSONErrorReply`).
fn version_one_status(error: &RpcError) -> StatusCode {
    match error.code {
        code::INVALID_REQUEST => StatusCode::BAD_REQUEST,
        code::METHOD_NOT_FOUND => StatusCode::NOT_FOUND,
        _ => StatusCode::INTERNAL_SERVER_ERROR,
    }
}

fn no_content() -> Reply {
    Reply { status: StatusCode::NO_CONTENT, body: None, reservation: None }
}

fn reply(status: StatusCode, mut text: String) -> Reply {
    text.push('\n');
    Reply { status, body: Some(text), reservation: None }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Sends a batch of five requests with responses of about 70 bytes each, and returns which were
    /// executed.
    fn run_batch(budget: &Arc<ResponseBudget>) -> (Vec<bool>, Bytes) {
        let requests = vec![json!({ "method": "x", "id": 1 }); 5];
        let count = requests.len();
        let run = |requests: Vec<Request>| {
            let completed = requests.into_iter().map(|Request { version, id, call }| {
                let output = call.map(|_| json!("x".repeat(40)).to_string());
                Completed { version, id, result: output }
            });
            completed.collect()
        };
        let reply = batch(Batch { requests, count }, Reservation::new(budget), run);
        let body = reply.into_bytes().expect("response");
        let responses: Vec<Value> = serde_json::from_slice(&body).expect("array");
        let is_run = |response: &Value| response["error"].is_null();
        (responses.iter().map(is_run).collect(), body)
    }

    /// A client that requests every block in one batch must not exhaust memory.
    ///
    /// Covers scenario R5.
    #[test]
    fn batch_stops_at_its_response_size_limit() {
        let budget = Arc::new(ResponseBudget { per_batch: 100, ..ResponseBudget::default() });
        assert_eq!(run_batch(&budget).0, [true, true, false, false, false]);
    }

    /// Without a server-wide limit, fourteen slow readers could pin 4 GB.
    ///
    /// Covers scenario R5.
    #[test]
    fn unsent_responses_count_against_the_shared_budget() {
        let budget =
            Arc::new(ResponseBudget { total: 300, guaranteed: 100, ..ResponseBudget::default() });
        let (run, first) = run_batch(&budget);
        assert_eq!(run, [true; 5]);
        let (run, second) = run_batch(&budget);
        assert_eq!(run, [true, true, false, false, false], "limited to the guaranteed size");
        drop((first, second));
        assert_eq!(run_batch(&budget).0, [true; 5], "sent responses release their budget");
    }
}
