//! An HTTP client that never reconnects, like python-bitcoinlib's, and a thread that polls with it.

use std::fs;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};

const TIMEOUT: Duration = Duration::from_secs(120);
/// Pause between two rounds of polling, which leaves the processor to the nodes.
const POLL_PAUSE: Duration = Duration::from_millis(2);

/// One connection each to a node's RPC and to its Esplora API.
pub struct KeptAlive {
    rpc: BufReader<TcpStream>,
    esplora: BufReader<TcpStream>,
    authorization: String,
}

impl KeptAlive {
    /// Connects to the node of a network directory.
    pub fn connect(network: &Path) -> Self {
        let read = |name| fs::read_to_string(network.join(name)).expect("the node is running");
        let file: Value = serde_json::from_str(&read("node.json")).expect("node.json is JSON");
        let connect = |key: &str| {
            let address = file[key].as_str().expect("an address");
            let stream = TcpStream::connect(address).expect("the node listens");
            stream.set_read_timeout(Some(TIMEOUT)).expect("a timeout");
            BufReader::new(stream)
        };
        Self {
            rpc: connect("rpc"),
            esplora: connect("explorer"),
            authorization: STANDARD.encode(read(".cookie").trim()),
        }
    }

    /// Posts a JSON-RPC request or batch, and returns the response.
    pub fn post(&mut self, request: &Value) -> Value {
        let body = request.to_string();
        let head = format!(
            "POST / HTTP/1.1\r\nAuthorization: Basic {}\r\nContent-Length: {}",
            self.authorization,
            body.len()
        );
        exchange(&mut self.rpc, &head, &body).unwrap_or_else(|error| panic!("{body}: {error}"))
    }

    /// Calls a method that must succeed.
    pub fn call(&mut self, method: &str, params: Value) -> Value {
        self.post(&json!({ "id": 1, "method": method, "params": params }))["result"].take()
    }

    /// Gets a JSON resource below `/api`.
    pub fn get(&mut self, path: &str) -> Value {
        exchange(&mut self.esplora, &format!("GET /api{path} HTTP/1.1"), "")
            .unwrap_or_else(|error| panic!("{path}: {error}"))
    }

    /// Runs `work` while another thread polls the wallet, the chain and `address`. Panics if any
    /// request fails, and returns their number.
    pub fn poll_during(mut self, address: &str, work: impl FnOnce()) -> u64 {
        let done = AtomicBool::new(false);
        let poll = || {
            for rounds in 1.. {
                let is_last = done.load(Ordering::Acquire);
                assert!(self.call("getbalance", json!([])).is_number());
                assert!(self.call("getblockcount", json!([])).is_number());
                assert_eq!(self.get(&format!("/address/{address}"))["address"], address);
                assert!(self.get("/blocks/tip/height").is_number());
                if is_last {
                    return 4 * rounds;
                }
                thread::sleep(POLL_PAUSE);
            }
            unreachable!("the work ends first")
        };
        thread::scope(|scope| {
            let polling = scope.spawn(poll);
            let worked = catch_unwind(AssertUnwindSafe(work));
            done.store(true, Ordering::Release);
            let polled = worked.and(polling.join());
            polled.unwrap_or_else(|panic| resume_unwind(panic))
        })
    }
}

/// Sends a request, and parses the body of a response with status 200.
fn exchange(stream: &mut BufReader<TcpStream>, head: &str, body: &str) -> io::Result<Value> {
    let request = format!("{head}\r\nHost: localhost\r\n\r\n{body}");
    stream.get_mut().write_all(request.as_bytes())?;
    let lines = stream.by_ref().lines();
    let head = lines.take_while(|line| !line.as_ref().is_ok_and(String::is_empty));
    let head = head.collect::<io::Result<Vec<_>>>()?;
    let length = head.iter().find_map(|line| {
        let value = line.strip_prefix("Content-Length: ")?;
        value.parse().ok()
    });
    let closed = || io::Error::other(format!("the connection was closed: {head:?}"));
    let mut body = vec![0; length.ok_or_else(closed)?];
    stream.read_exact(&mut body)?;
    if !head[0].starts_with("HTTP/1.1 200") {
        let body = String::from_utf8_lossy(&body);
        return Err(io::Error::other(format!("{}: {body}", head[0])));
    }
    Ok(serde_json::from_slice(&body)?)
}
