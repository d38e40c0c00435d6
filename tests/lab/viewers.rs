//! The dashboard as other devices, slow links and proxies see it.

use std::fs;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use flate2::read::GzDecoder;
use serde_json::{Value, json};
use test_support::cli::{DataDir, wait_until};

use super::support::Lab;

/// Marks a request as one that a reverse proxy relays from another machine.
const PROXIED: (&str, &str) = ("X-Forwarded-For", "192.0.2.1");
const GZIP: (&str, &str) = ("Accept-Encoding", "gzip");
/// Only a failing test waits this long.
const TIMEOUT: Duration = Duration::from_secs(120);

type Response = ureq::http::Response<ureq::Body>;

fn get(url: &str, headers: &[(&str, &str)]) -> Response {
    let config = ureq::Agent::config_builder().proxy(None).max_redirects(0);
    let config = config.http_status_as_error(false).timeout_global(Some(TIMEOUT));
    let mut request = ureq::Agent::from(config.build()).get(url);
    for (name, value) in headers {
        request = request.header(*name, *value);
    }
    request.call().unwrap()
}

fn header<'a>(response: &'a Response, name: &str) -> &'a str {
    let value = response.headers().get(name);
    value.map_or("", |value| value.to_str().unwrap())
}

fn body(response: Response) -> Box<dyn Read> {
    if header(&response, "Content-Encoding") == "gzip" {
        Box::new(GzDecoder::new(response.into_body().into_reader()))
    } else {
        Box::new(response.into_body().into_reader())
    }
}

fn text(response: Response) -> String {
    std::io::read_to_string(body(response)).unwrap()
}

/// Reads `/api/events` until it is live. Returns the messages, and the ID of the last one.
fn replay(lab: &Lab, query: &str, headers: &[(&str, &str)]) -> (Vec<String>, Option<String>) {
    let response = get(&format!("{}api/events{query}", lab.url), headers);
    let (mut messages, mut id) = (Vec::<String>::new(), None);
    for line in BufReader::new(body(response)).lines() {
        match line.unwrap().split_once(": ") {
            Some(("data", data)) => messages.push(data.to_owned()),
            Some(("id", value)) => id = Some(value.to_owned()),
            _ if messages.last().is_some_and(|data| data.contains("\"clock\"")) => {
                break;
            }
            _ => {}
        }
    }
    (messages, id)
}

fn records(messages: &[String], kind: &str) -> Vec<Value> {
    let parse = |data: &String| serde_json::from_str::<Vec<Value>>(data).unwrap();
    let records = messages.iter().flat_map(parse);
    records.filter(|record| record["type"] == kind).collect()
}

fn connect(lab: &Lab, request: &str) -> TcpStream {
    let address = lab.url.trim_start_matches("http://").trim_end_matches('/');
    let mut stream = TcpStream::connect(address).unwrap();
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    stream.write_all(request.as_bytes()).unwrap();
    stream
}

#[test]
fn explorers_are_relayed_read_only() {
    let lab = Lab::start("--nodes 2 --no-mine --block-time 1s");
    let peers = lab.ok("exec 1 -- peers");
    let id = peers.split(' ').find(|word| word.starts_with('…')).unwrap();
    let direct = lab.column("explorer")[0].as_str().unwrap().to_owned();
    for (root, is_local) in [(direct, true), (format!("{}explorer/1/", lab.url), false)] {
        let page = text(get(&format!("{root}peers"), &[]));
        assert!(page.contains(id), "{page}");
        assert_eq!(page.contains("127.0.0.1"), is_local, "{page}");
    }
    for words in ["cut", "mine 2 3"] {
        lab.ok(words);
    }
    let at = |path: &str| get(&format!("{}explorer/{path}", lab.url), &[]);
    assert_eq!(text(at("1/api/blocks/tip/height")), "0");
    assert_eq!(text(at("2/api/blocks/tip/height")), "3");
    assert_eq!(header(&at("2"), "Location"), "2/");
    assert_eq!(header(&at("2/search?q=3"), "Location"), "./block/3");
    let page = at("2/block/3");
    assert!(header(&page, "Content-Security-Policy").contains("form-action 'self'"));
    let page = text(page);
    assert!(page.contains(r#"src="../live.js""#) && !page.contains("=\"/"), "{page}");

    for path in ["0/", "3/", "slate/", "127.0.0.1:1/", "2/ready"] {
        assert_eq!(at(path).status(), 404, "{path}");
    }
    for path in ["explorer/2/api/tx", "explorer/2/api/txs/package"] {
        assert_eq!(lab.request(path, &[], Some("00")).0, 405, "{path}");
    }
    lab.ok("stop 2");
    let stopped = at("2/");
    assert_eq!(stopped.status(), 503);
    assert!(text(stopped).contains("Node 2 is not running"));
}

#[test]
fn other_machines_see_no_directories_process_ids_or_node_addresses() {
    // The lab warns about this setting, with the path of the file.
    let datadir = DataDir::new();
    fs::create_dir_all(datadir.file("network/node-1")).unwrap();
    fs::write(datadir.file("network/node-1/quarry.toml"), "hash-rate = 5\n").unwrap();
    let lab = Lab::start_in(datadir, "--nodes 1 --no-mine");
    let bearer = format!("Bearer {}", lab.token);
    let directory = lab.datadir.path().to_str().unwrap();
    let relay = json!(format!("{}explorer/1/", lab.url));
    for (headers, is_owner) in
        [(&[][..], true), (&[PROXIED, ("Authorization", &bearer)], true), (&[PROXIED], false)]
    {
        let (_, status) = lab.request("api/status", headers, None);
        let node = &status["nodes"][0];
        for key in ["datadir", "pid", "rpc"] {
            assert_eq!(node.get(key).map(Value::is_null), Some(!is_owner), "{node}");
        }
        assert_eq!(node["explorer"] == relay, !is_owner, "{node}");
        let (messages, _) = replay(&lab, "", headers);
        assert_eq!(messages.concat().contains(directory), is_owner);
        assert!(messages.concat().contains("has no effect"));
        let up = records(&messages, "node").pop().unwrap();
        assert_eq!(up["explorer"], node["explorer"]);
    }
}

#[test]
fn event_stream_has_small_messages_and_resumes_within_one_lab() {
    let lab = Lab::start("--nodes 1 --no-mine --block-time 1s");
    let mine = |count: u32, height: u32| {
        lab.ok(&format!("mine 1 {count}"));
        wait_until("the lab has the tip", || lab.column("height") == json!([height]));
    };
    mine(200, 200);
    let (messages, id) = replay(&lab, "", &[]);
    assert_eq!((records(&messages, "block").len(), id), (201, None));
    assert!(messages.iter().all(|data| data.len() < 32 << 10));

    let (messages, id) = replay(&lab, "?recent=true&from=", &[GZIP]);
    assert_eq!(records(&messages, "lab").len(), 1);
    let from = format!("?recent=true&from={}", id.unwrap());
    mine(2, 202);
    let (messages, _) = replay(&lab, &from, &[GZIP]);
    assert_eq!(records(&messages, "lab").len(), 0);
    assert_eq!(records(&messages, "block").len(), 2);

    let lab = Lab::start_in(lab.down(), "--nodes 1 --no-mine --block-time 1s");
    // The old position exists in the new log too.
    lab.ok("mine 1 250");
    assert_eq!(records(&replay(&lab, &from, &[]).0, "lab").len(), 1);
}

#[test]
fn dashboard_and_explorer_suit_browsers_and_proxies_alike() {
    let lab = Lab::start("--nodes 1 --no-mine");
    let explorer = lab.column("explorer")[0].as_str().unwrap().to_owned();
    let relay = format!("{}explorer/1/", lab.url);
    let cookies = format!("other-application={}", "x".repeat(30_000));
    for (base, asset, events) in [
        (&lab.url, "assets/main.js", "api/events"),
        (&explorer, "live.js", "events"),
        (&relay, "live.js", "events"),
    ] {
        let url = format!("{base}{asset}");
        let (plain, compressed) = (get(&url, &[]), get(&url, &[GZIP, ("Cookie", &cookies)]));
        assert_eq!(header(&plain, "Content-Encoding"), "", "{url}");
        assert_eq!(header(&compressed, "Content-Encoding"), "gzip", "{url}");
        let tag = header(&compressed, "ETag").to_owned();
        assert_eq!(text(plain), text(compressed));
        assert_eq!(get(&url, &[("If-None-Match", &tag)]).status(), 304, "{url}");
        assert_eq!(get(&url, &[("If-None-Match", "\"0\"")]).status(), 200);

        let stream = get(&format!("{base}{events}"), &[GZIP]);
        assert_eq!(header(&stream, "X-Accel-Buffering"), "no", "{base}");
        assert!(BufReader::new(body(stream)).lines().next().unwrap().is_ok());

        let refusal = text(get(base, &[("Host", "lab.example")]));
        assert!(refusal.contains("--allow-host lab.example"), "{refusal}");
    }
}

#[test]
fn action_whose_body_never_arrives_releases_its_connection() {
    let lab = Lab::start("--nodes 1 --no-mine");
    for (token, status) in [("wrong", "403"), (lab.token.as_str(), "408")] {
        let request = format!(
            "POST /api/action HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer {token}\r\nContent-Length: 10\r\n\r\n"
        );
        let response = std::io::read_to_string(connect(&lab, &request)).unwrap();
        assert!(response.starts_with(&format!("HTTP/1.1 {status}")), "{response}");
    }
}

#[test]
fn command_says_that_a_lab_without_a_free_connection_is_running() {
    let lab = Lab::start("--nodes 1 --no-mine");
    // A server that responds as a full dashboard does takes the place of the lab's.
    let full = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let file = lab.datadir.file("network/lab.json");
    let url = format!("http://{}/", full.local_addr().unwrap());
    fs::write(&file, fs::read_to_string(&file).unwrap().replace(&lab.url, &url)).unwrap();
    let server = std::thread::spawn(move || {
        let (mut stream, _) = full.accept().unwrap();
        let mut lines = BufReader::new(&stream).lines();
        lines.find(|line| line.as_ref().unwrap().is_empty());
        let response = b"HTTP/1.1 503 Service Unavailable\r\nContent-Length: 0\r\n\r\n";
        stream.write_all(response).unwrap();
    });
    lab.run("status").fails(1, &["is running, but does not respond", "too many connections"]);
    server.join().unwrap();
}
