//! The compatibility promises of docs/compatibility.md, checked against the records of each release
//! in tests/releases.

mod interface;
mod log_filters;
mod stored_data;

use serde_json::Value;
use test_support::cli::{DataDir, Node, wait_until};
use test_support::harness::TIMEOUT;

/// The flags of a class in which no block is found.
const CLASS: [&str; 4] = ["--class", "--nodes", "1", "--no-mine"];

/// A lab on ephemeral loopback ports. It is killed when dropped.
struct RunningLab {
    process: Node,
    /// The result of `network status` when the lab became ready.
    status: Value,
}

impl RunningLab {
    /// Starts `quarry network` with `flags`, and waits until its nodes are linked.
    fn start(datadir: &DataDir, flags: &[&str]) -> Self {
        let words = ["network", "--dashboard-listen", "127.0.0.1:0"];
        let process = datadir.spawn(&[&words, flags].concat());
        let mut status = Value::Null;
        wait_until("the lab is ready", || {
            let output = datadir.run(&["network", "status", "--json"]).stdout;
            status = serde_json::from_str(&output).unwrap_or_default();
            status["ready"] == true
        });
        Self { process, status }
    }

    /// Sends a student's request, which is a POST if it has a body.
    fn request(&self, route: &str, token: &str, body: Option<Value>) -> Result<Value, ureq::Error> {
        let url = self.status["control_url"].as_str().unwrap();
        let (origin, _) = url.split_once("/#").unwrap();
        let request = ureq::http::Request::builder()
            .method(if body.is_some() { "POST" } else { "GET" })
            .uri(format!("{origin}{route}"))
            .header("Authorization", format!("Bearer {token}"))
            .body(body.map(|body| body.to_string()).unwrap_or_default())?;
        let config = ureq::Agent::config_builder().proxy(None);
        let agent = config.timeout_global(Some(TIMEOUT)).build().new_agent();
        let text = agent.run(request)?.body_mut().read_to_string()?;
        Ok(serde_json::from_str(&text).unwrap())
    }

    fn stop(mut self) {
        self.process.signal("-TERM");
        assert_eq!(self.process.wait(), Some(0));
    }
}
