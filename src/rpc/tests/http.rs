//! HTTP authentication, browser protections and resource limits.

use std::io::{BufRead, BufReader, ErrorKind, Read, Write};
use std::net::TcpStream;
use std::time::{Duration, Instant};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use quarry_http::testing::{allow_many_connections, exchange};

use super::Node;
use crate::methods::by_category;
use crate::server::MAX_CONNECTIONS;
use crate::{Cookie, MAX_BODY, RpcUser};

const BODY: &str = r#"{"method":"getblockcount","id":1}"#;

fn request(first: &str, headers: &str) -> Vec<u8> {
    format!(
        "{first} HTTP/1.1\r\n{headers}Content-Length: {}\r\nConnection: close\r\n\r\n{BODY}",
        BODY.len()
    )
    .into_bytes()
}

/// Covers scenario R1.
#[test]
fn bad_credentials_get_a_delayed_401() {
    let node = Node::new();
    let base = "Host: localhost\r\nContent-Type: application/json\r\n";
    let right = node.authorization();
    assert_eq!(exchange(node.address, &request("POST /", &format!("{base}{right}"))).status, 200);
    for wrong in [
        "",
        "Authorization: Basic eDp5\r\n",
        "Authorization: nonsense\r\n",
        "Authorization: Basic\r\n",
        &right.repeat(2),
    ] {
        let start = Instant::now();
        let response = exchange(node.address, &request("POST /", &format!("{base}{wrong}")));
        assert_eq!(response.status, 401, "{wrong}");
        assert!(response.head.contains("www-authenticate: basic realm=\"jsonrpc\""));
        assert!(start.elapsed() >= Duration::from_millis(250));
    }
}

/// Only sixteen failed logins are delayed at a time and the rest are rejected immediately, so an
/// authenticated client still gets through.
///
/// Covers scenario R1.
#[test]
fn failed_logins_do_not_block_authenticated_clients() {
    let node = Node::new();
    let wrong = request("POST /", "Host: localhost\r\n");
    let right =
        format!("Host: localhost\r\nContent-Type: application/json\r\n{}", node.authorization());
    std::thread::scope(|scope| {
        let attempt = || scope.spawn(|| exchange(node.address, &wrong).status);
        let attempts: Vec<_> = (0..60).map(|_| attempt()).collect();
        let response = exchange(node.address, &request("POST /", &right));
        assert_eq!(response.status, 200);
        for attempted in attempts {
            let status = attempted.join().expect("request completes");
            assert!([401, 503].contains(&status), "{status}");
        }
    });
}

/// A password grants the same access as the cookie, and the node holds only its salted hash.
///
/// Covers scenario R1.
#[test]
fn rpcauth_user_authenticates_by_password() {
    let (user, password) = RpcUser::generate("alice").expect("randomness");
    let node = Node::with_users(vec![user]);
    let status = |credentials: String| {
        let header = format!(
            "Host: localhost\r\nContent-Type: application/json\r\nAuthorization: Basic {}\r\n",
            STANDARD.encode(credentials)
        );
        exchange(node.address, &request("POST /", &header)).status
    };
    assert_eq!(status(format!("alice:{}", *password)), 200);
    for wrong in ["alice:", "alice", "alice:x", "bob:x", ":"] {
        assert_eq!(status(wrong.to_owned()), 401, "{wrong}");
    }
    assert_eq!(status(format!("Alice:{}", *password)), 401);
    assert_eq!(node.call("getblockcount", serde_json::json!([])), 0, "the cookie still works");
}

/// Covers scenario R2.
#[test]
fn cross_origin_browser_requests_are_rejected() {
    let node = Node::new();
    let good = format!("{}Content-Type: application/json\r\n", node.authorization());
    for (headers, status) in [
        ("Host: evil.example\r\nOrigin: http://evil.example\r\n", 403),
        ("Host: evil.example\r\nSec-Fetch-Site: same-origin\r\n", 403),
        ("Host: localhost\r\nOrigin: http://evil.example\r\n", 403),
        ("Host: localhost\r\nOrigin: null\r\n", 403),
        ("Origin: http://localhost\r\n", 403),
        ("Host: node:7668\r\nOrigin: http://node:7668\r\n", 200),
        // Non-browser clients: one in another container, and one that sends no `Host`.
        ("Host: bitcoind:18443\r\n", 200),
        ("", 200),
        ("Host: 127.0.0.1:1\r\nOrigin: http://127.0.0.1:1\r\n", 200),
    ] {
        let response = exchange(node.address, &request("POST /", &format!("{headers}{good}")));
        assert_eq!(response.status, status, "{headers}");
    }
}

/// Covers scenario R2.
#[test]
fn wrong_http_methods_paths_and_content_types_are_rejected() {
    let node = Node::new();
    let host = format!("Host: localhost\r\n{}", node.authorization());
    let json = "Content-Type: application/json; charset=utf-8\r\n";
    for (first, kind, status) in [
        ("POST /", json, 200),
        ("GET /", json, 405),
        ("OPTIONS /", json, 405),
        ("POST /wallet/", json, 200),
        ("POST /wallets", json, 404),
        ("POST /?_=1&apikey=a", json, 200),
        ("POST /?rpcwallet=shop", json, 400),
        ("GET /openrpc.json", "", 200),
        ("POST /openrpc.json", json, 404),
        ("POST /", "Content-Type: text/plain\r\n", 200),
        ("POST /", "", 200),
        ("POST /", "Origin: http://localhost\r\nContent-Type: text/plain\r\n", 415),
        (
            "POST /",
            "Referer: http://evil.example/\r\nContent-Type: application/x-www-form-urlencoded\r\n",
            415,
        ),
        ("POST /", "Sec-Fetch-Site: cross-site\r\n", 415),
    ] {
        let response = exchange(node.address, &request(first, &format!("{host}{kind}")));
        assert_eq!(response.status, status, "{first} {kind}");
    }
}

/// The Esplora and mempool.space indexers implement HTTP by hand. They send bare line feeds and no
/// `Host` or content type, reuse one connection, and expect a one-line body and a `Content-Length`
/// header in exactly this case.
#[test]
fn minimal_http_clients_are_served() {
    let node = Node::new();
    let stream = TcpStream::connect(node.address).expect("the server listens");
    let limit = Some(Duration::from_secs(30));
    stream.set_read_timeout(limit).expect("a timeout above 0");
    let request = format!(
        "POST / HTTP/1.1\n{}\nContent-Length: {}\n\n{BODY}",
        node.authorization().trim_end(),
        BODY.len()
    );
    let mut lines = BufReader::new(&stream).lines();
    let mut line = || {
        let line = lines.next().expect("connection stays open");
        line.expect("response")
    };
    for _ in 0..2 {
        (&stream).write_all(request.as_bytes()).expect("socket write");
        assert_eq!(line(), "HTTP/1.1 200 OK");
        let mut head = Vec::new();
        while head.last().is_none_or(|last: &String| !last.is_empty()) {
            head.push(line());
        }
        let body = line();
        assert_eq!(body, r#"{"result":0,"error":null,"id":1}"#);
        let length = format!("Content-Length: {}", body.len() + 1);
        assert!(head.contains(&length), "{head:?}");
    }
}

/// Covers scenario R3.
#[test]
fn oversized_bodies_and_headers_are_rejected_while_streaming() {
    let node = Node::new();
    let head = format!(
        "POST / HTTP/1.1\r\nHost: localhost\r\n{}Content-Type: application/json\r\n",
        node.authorization()
    );
    let announced = format!("{head}Content-Length: {}\r\n\r\n", MAX_BODY + 1);
    assert_eq!(exchange(node.address, announced.as_bytes()).status, 413);

    let chunk = format!("{:x}\r\n{}\r\n", 1 << 20, " ".repeat(1 << 20));
    let chunked = format!(
        "{head}Transfer-Encoding: chunked\r\n\r\n{}",
        chunk.repeat(MAX_BODY / (1 << 20) + 1)
    );
    assert_eq!(exchange(node.address, chunked.as_bytes()).status, 413);

    // Bytes beyond `Content-Length` are not part of the body.
    let lying = format!("{head}Content-Length: 2\r\n\r\n{BODY}");
    let response = exchange(node.address, lying.as_bytes());
    assert_eq!(response.status, 500, "the two-byte body is invalid JSON: {response:?}");

    let long = format!("{head}X-Long: {}\r\n\r\n", "a".repeat(20_000));
    assert_eq!(exchange(node.address, long.as_bytes()).status, 431);
    let many = format!("{head}{}\r\n", "X: y\r\n".repeat(200));
    assert_eq!(exchange(node.address, many.as_bytes()).status, 431);

    // The server is still healthy.
    assert_eq!(node.call("getblockcount", serde_json::json!([])), 0);
}

/// Clients disconnect after every possible prefix of a request.
///
/// Covers scenario R7.
#[test]
fn disconnects_mid_request_are_harmless() {
    let node = Node::new();
    let whole = format!(
        "POST / HTTP/1.1\r\nHost: localhost\r\n{}Content-Type: application/json\r\nContent-Length: {}\r\n\r\n{BODY}",
        node.authorization(),
        BODY.len()
    );
    let send = |bytes: &[u8]| {
        let mut stream = TcpStream::connect(node.address).expect("the server listens");
        stream.write_all(bytes).expect("socket write");
        stream
    };
    for end in 0..=whole.len() {
        let mut stream = send(&whole.as_bytes()[..end]);
        // Connections that the server has not closed yet would add up to its limit.
        stream.shutdown(std::net::Shutdown::Write).expect("the socket is connected");
        stream.read_to_end(&mut Vec::new()).expect("the server closes the connection");
    }
    // This client does not wait for its response.
    drop(send(whole.as_bytes()));
    assert_eq!(node.call("getblockcount", serde_json::json!([])), 0);
}

/// A client that never reads its large response must not block other clients.
///
/// Covers scenario R7.
#[test]
fn slow_readers_do_not_block_other_clients() {
    let node = Node::new();
    let call = r#"{"jsonrpc":"2.0","id":1,"method":"rpc.discover"}"#;
    let body = format!("[{}]", vec![call; 30].join(","));
    let head = format!(
        "POST / HTTP/1.1\r\nHost: localhost\r\n{}Content-Type: application/json\r\nContent-Length: {}\r\n\r\n",
        node.authorization(),
        body.len()
    );
    let slow: Vec<_> = (0..20)
        .map(|_| {
            let mut stream = TcpStream::connect(node.address).expect("the server listens");
            stream.write_all(head.as_bytes()).expect("socket write");
            stream.write_all(body.as_bytes()).expect("socket write");
            stream
        })
        .collect();
    assert_eq!(node.call("getblockcount", serde_json::json!([])), 0);
    drop(slow);
}

/// A call that waits for a block releases its permit, so more calls can wait than there are
/// permits.
///
/// Covers scenario R7.
#[test]
fn waiting_calls_release_their_permits() {
    let node = Node::new();
    std::thread::scope(|scope| {
        let wait = || node.call("waitforblockheight", serde_json::json!([1, 120_000]));
        let unconfirmed: Vec<_> = (0..40).map(|_| scope.spawn(wait)).collect();
        let all_wait = || {
            let info = node.call("getrpcinfo", serde_json::json!([]));
            let active = info["active_commands"].as_array().map_or(0, Vec::len);
            active > 40
        };
        let begun = Instant::now();
        while !all_wait() {
            assert!(begun.elapsed() < Duration::from_secs(60), "waiting calls block each other");
        }
        node.chain.extend(1);
        for response in unconfirmed {
            let response = response.join().expect("request completes");
            assert_eq!(response["height"], serde_json::json!(1));
        }
    });
}

/// With 1,000 idle connections, the server closes the excess and still serves requests. After they
/// are gone every connection slot is free again: the maximum number can be busy at once, and only
/// the next one gets a 503.
///
/// Covers scenario R7.
#[test]
fn idle_connections_are_evicted_without_leaking_slots() {
    allow_many_connections();
    let node = Node::new();
    let connect = || {
        let stream = TcpStream::connect(node.address).expect("the server listens");
        let limit = Some(Duration::from_secs(60));
        stream.set_read_timeout(limit).expect("a timeout above 0");
        stream
    };
    let idle: Vec<TcpStream> =
        (0..1_000).filter_map(|_| TcpStream::connect(node.address).ok()).collect();
    assert_eq!(node.call("getblockcount", serde_json::json!([])), 0);
    let is_open = |stream: &&TcpStream| {
        stream.set_nonblocking(true).expect("an open socket");
        let peeked = stream.peek(&mut [0]);
        peeked.is_err_and(|error| error.kind() == ErrorKind::WouldBlock)
    };
    until("excess connections are closed", || {
        idle.iter().filter(is_open).count() <= MAX_CONNECTIONS
    });
    drop(idle);

    node.context.long_polls.lift_limit();
    let body = r#"{"method":"waitforblockheight","params":[1,120000],"id":1}"#;
    let head = |length: usize| {
        format!(
            "POST / HTTP/1.1\r\nHost: localhost\r\n{}Content-Type: application/json\r\nConnection: close\r\nContent-Length: {length}\r\n",
            node.authorization()
        )
    };
    let send = |stream: &mut TcpStream, text: String| {
        stream.write_all(text.as_bytes()).expect("socket write");
    };
    // `100 Continue` confirms that a connection is busy. Until then it is idle, and a later
    // connection may evict it. Retry, because a closed connection's slot is released a little later.
    let occupy = |length: usize| {
        let mut stream = connect();
        let expecting = format!("{}Expect: 100-continue\r\n\r\n", head(length));
        until("a slot is occupied", || {
            let mut asked = [0; 25];
            let is_busy = stream.write_all(expecting.as_bytes()).is_ok()
                && stream.read_exact(&mut asked).is_ok()
                && asked == *b"HTTP/1.1 100 Continue\r\n\r\n";
            if !is_busy {
                stream = connect();
            }
            is_busy
        });
        stream
    };
    // Each body follows at once, because a request holds a handler permit while its body is read.
    let long_poll = |_| {
        let mut stream = occupy(body.len());
        send(&mut stream, body.to_owned());
        stream
    };
    let busy: Vec<TcpStream> = (1..MAX_CONNECTIONS).map(long_poll).collect();
    until("every connection is busy, including this one", || {
        let info = node.call("getrpcinfo", serde_json::json!([]));
        let active = info["active_commands"].as_array();
        active.is_some_and(|active| active.len() == MAX_CONNECTIONS)
    });
    let mut last = occupy(BODY.len());
    let response = |mut stream: TcpStream| {
        let mut text = String::new();
        stream.read_to_string(&mut text).expect("response");
        text
    };
    let rejected = response(connect());
    assert!(rejected.starts_with("HTTP/1.1 503 "), "{rejected}");

    send(&mut last, BODY.to_owned());
    node.chain.extend(1);
    for stream in busy.into_iter().chain([last]) {
        let reported = response(stream);
        assert!(reported.starts_with("HTTP/1.1 200 "), "{reported}");
    }
    assert_eq!(node.call("getblockcount", serde_json::json!([])), 1);
}

/// Polls until `condition` holds, failing after 60 seconds.
fn until(what: &str, mut condition: impl FnMut() -> bool) {
    let begun = Instant::now();
    while !condition() {
        assert!(begun.elapsed() < Duration::from_secs(60), "{what}");
        std::thread::sleep(Duration::from_millis(10));
    }
}

/// No method's response may contain the cookie secret, a password or a password hash.
///
/// Covers scenario R13.
#[test]
fn no_response_leaks_credentials() {
    let (user, password) = RpcUser::generate("alice").expect("randomness");
    let hash = user.to_string();
    let (_, hash) = hash.split_once('$').expect("USER:SALT$HASH");
    let debug = format!("{user:?}");
    let node = Node::with_users(vec![user]);
    let cookie = Cookie::read(node.dir.path()).expect("cookie written at startup");
    let secret = cookie.split(':').nth(1).expect("user and secret");
    let mut reported = vec![debug];
    for (_, methods) in by_category() {
        for method in methods {
            let waits = method.params.iter().any(|param| param.name == "timeout");
            if method.name == "stop" || waits {
                continue;
            }
            for params in [method.sample_params().join(","), String::new()] {
                let body = format!(
                    r#"{{"jsonrpc":"2.0","id":1,"method":"{}","params":[{params}]}}"#,
                    method.name
                );
                reported.push(node.post(&body).body);
            }
        }
    }
    assert!(reported.len() > 60);
    for text in reported {
        for secret in [secret, hash, &password] {
            assert!(!text.contains(secret), "{text}");
        }
    }
}
