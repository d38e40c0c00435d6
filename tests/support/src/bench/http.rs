//! A minimal keep-alive JSON-RPC client with negligible overhead of its own.

use std::fs;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::path::Path;

use super::node;

pub struct Client {
    stream: BufReader<TcpStream>,
    head: String,
}

impl Client {
    /// Connects to the node that runs in `datadir`.
    pub fn connect(datadir: &Path, chain: &str) -> Self {
        let file = node::file(datadir, chain).expect("the node runs");
        let address = file["rpc"].as_str().expect("an address").to_owned();
        let cookie = fs::read_to_string(datadir.join(chain).join(".cookie")).expect("a cookie");
        let user = node::base64(cookie.trim().as_bytes());
        let stream = TcpStream::connect(&address).expect("the node listens");
        stream.set_nodelay(true).expect("a socket");
        Self {
            stream: BufReader::with_capacity(1 << 16, stream),
            head: format!(
                "POST / HTTP/1.1\r\nHost: {address}\r\nAuthorization: Basic {user}\r\nContent-Type: application/json\r\n"
            ),
        }
    }

    /// Sends a request and returns the response body. Panics unless the status is 200.
    pub fn post(&mut self, body: &str) -> Vec<u8> {
        let length = body.len();
        let request = format!("{}Content-Length: {length}\r\n\r\n{body}", self.head);
        let out = self.stream.get_mut();
        out.write_all(request.as_bytes()).expect("the node reads");
        let (mut line, mut length) = (String::new(), 0);
        self.stream.read_line(&mut line).expect("the node responds");
        assert!(line.contains(" 200 "), "{line}");
        loop {
            line.clear();
            self.stream.read_line(&mut line).expect("the node responds");
            let Some((name, value)) = line.trim().split_once(':') else {
                break;
            };
            if name.eq_ignore_ascii_case("content-length") {
                length = value.trim().parse().expect("a number");
            }
        }
        let mut response = vec![0; length];
        self.stream.read_exact(&mut response).expect("the node responds");
        response
    }

    /// Calls `method` with JSON-encoded `params` and returns the response body.
    pub fn call(&mut self, method: &str, params: &str) -> Vec<u8> {
        self.post(&request(method, params))
    }
}

/// Builds a JSON-RPC request body.
pub fn request(method: &str, params: &str) -> String {
    format!(r#"{{"jsonrpc":"2.0","id":1,"method":"{method}","params":{params}}}"#)
}
