//! A running lab in a temporary data directory.

use std::io::{BufRead, BufReader};
use std::thread;
use std::time::Duration;

use serde_json::{Value, json};
use test_support::cli::{DataDir, Node, Run, wait_until};

/// A lab on free ports; killed when dropped.
pub struct Lab {
    // Declared first, so that the process ends before its directory is deleted.
    pub process: Node,
    pub datadir: DataDir,
    pub url: String,
    pub token: String,
}

impl Lab {
    /// Starts `quarry network` with space-separated flags, and waits until it is ready.
    pub fn start(flags: &str) -> Self {
        Self::start_in(DataDir::new(), flags)
    }

    pub fn start_in(datadir: DataDir, flags: &str) -> Self {
        let line = format!("network {flags} --dashboard-listen 127.0.0.1:0");
        let mut process = datadir.spawn(&Vec::from_iter(line.split_whitespace()));
        let lines = process.lines();
        thread::spawn(move || lines.count());
        let mut status = Value::Null;
        wait_until("the lab is ready", || {
            let log = std::fs::read_to_string(datadir.file("test.log")).unwrap();
            assert!(!log.contains("error: "), "{log}");
            status = serde_json::from_str(&datadir.run(&["network", "status", "--json"]).stdout)
                .unwrap_or_default();
            status["ready"] == true
        });
        let (url, token) = status["control_url"].as_str().unwrap().split_once("#token=").unwrap();
        Self { process, datadir, url: url.to_owned(), token: token.to_owned() }
    }

    /// Runs a `network` subcommand, given as space-separated words.
    pub fn run(&self, words: &str) -> Run {
        self.datadir.run(&Vec::from_iter(["network"].into_iter().chain(words.split_whitespace())))
    }

    #[track_caller]
    pub fn ok(&self, words: &str) -> String {
        self.run(words).ok()
    }

    pub fn port(&self) -> &str {
        self.url.trim_end_matches('/').rsplit_once(':').unwrap().1
    }

    /// Stops the lab, and returns its data directory.
    pub fn down(mut self) -> DataDir {
        self.ok("down");
        assert_eq!(self.process.wait(), Some(0));
        self.datadir
    }

    /// Returns one field of every node in `status --json`.
    pub fn column(&self, key: &str) -> Value {
        let status = self.datadir.json(&["network", "status"]);
        status["nodes"].as_array().unwrap().iter().map(|node| node[key].clone()).collect()
    }

    /// Calls a node's RPC, with the method and its parameters as space-separated words.
    #[track_caller]
    pub fn rpc(&self, node: usize, words: &str) -> Value {
        let text = self.ok(&format!("exec {node} -- rpc {words}"));
        serde_json::from_str(&text).unwrap_or_else(|_| json!(text))
    }

    /// Sends a request to the dashboard's server, and returns the status and the JSON body.
    pub fn request(
        &self,
        path: &str,
        headers: &[(&str, &str)],
        body: Option<&str>,
    ) -> (u16, Value) {
        request(&format!("{}{path}", self.url), headers, body)
    }

    /// Sends a request with the token, which must succeed.
    #[track_caller]
    pub fn owner(&self, path: &str, body: Option<Value>) -> Value {
        let (bearer, body) = (format!("Bearer {}", self.token), body.map(|body| body.to_string()));
        let (status, response) = self.request(path, &[("Authorization", &bearer)], body.as_deref());
        assert_eq!(status, 200, "{path} {body:?}: {response}");
        response
    }

    /// Returns the records of one type that the event log holds now.
    pub fn events(&self, kind: &str) -> Vec<Value> {
        let response = agent()
            .get(format!("{}api/events", self.url))
            .header("Authorization", format!("Bearer {}", self.token))
            .call()
            .unwrap();
        let lines = BufReader::new(response.into_body().into_reader()).lines();
        let batches = lines.filter_map(|line| {
            serde_json::from_str::<Vec<Value>>(line.unwrap().strip_prefix("data:")?).ok()
        });
        let replayed = batches.flatten().take_while(|record| record["type"] != "clock");
        replayed.filter(|record| record["type"] == kind).collect()
    }
}

/// Returns the path of each route in the server's source, and whether its method is `POST`.
pub fn routes() -> Vec<(&'static str, bool)> {
    let source = include_str!("../../src/lab/dashboard/routes.rs");
    let routes = source.split(".route(").skip(1).map(|call| {
        let (path, rest) = call.split_once('"').unwrap().1.split_once("\",").unwrap();
        (path, rest.trim_start().starts_with("post("))
    });
    let routes: Vec<_> = routes.collect();
    assert!(routes.contains(&("/api/action", true)), "{routes:?}");
    routes
}

/// Like [`Lab::request`], with a whole URL.
pub fn request(url: &str, headers: &[(&str, &str)], body: Option<&str>) -> (u16, Value) {
    let mut response = send(url, headers, body);
    let text = response.body_mut().read_to_string().unwrap();
    (response.status().as_u16(), serde_json::from_str(&text).unwrap_or_default())
}

/// Sends a request, which is a `POST` if it has a body.
pub fn send(
    url: &str,
    headers: &[(&str, &str)],
    body: Option<&str>,
) -> ureq::http::Response<ureq::Body> {
    let mut request =
        ureq::http::Request::builder().method(if body.is_some() { "POST" } else { "GET" }).uri(url);
    for (name, value) in headers {
        request = request.header(*name, *value);
    }
    let request = request.body(body.unwrap_or_default()).unwrap();
    agent().run(request).unwrap()
}

fn agent() -> ureq::Agent {
    let config =
        ureq::Agent::config_builder().proxy(None).max_redirects(0).http_status_as_error(false);
    config.timeout_global(Some(Duration::from_secs(60))).build().into()
}
