//! Reads a running node's RPC and metrics. It shares no code with the node, so that a walk can test
//! any build.

use std::fs;
use std::path::Path;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};

const TIMEOUT: Duration = Duration::from_secs(30);

pub struct Client {
    agent: ureq::Agent,
    rpc_url: String,
    metrics_url: String,
    authorization: String,
}

impl Client {
    /// Finds the node that runs on `datadir`.
    pub fn find(datadir: &Path) -> Result<Self, String> {
        let read = |name: &str| {
            let path = datadir.join("regtest").join(name);
            fs::read_to_string(&path).map_err(|error| format!("{}: {error}", path.display()))
        };
        let file: Value = serde_json::from_str(&read("node.json")?).expect("node.json is JSON");
        let config = ureq::Agent::config_builder()
            .proxy(None)
            .http_status_as_error(false)
            .timeout_global(Some(TIMEOUT));
        Ok(Self {
            agent: config.build().into(),
            rpc_url: format!("http://{}/", text(&file["rpc"])),
            metrics_url: format!("http://{}/metrics", text(&file["explorer"])),
            authorization: format!("Basic {}", STANDARD.encode(read(".cookie")?.trim())),
        })
    }

    pub fn call(&self, method: &str, params: Value) -> Result<Value, String> {
        let [result] = self.batch([(method, params)])?;
        Ok(result)
    }

    /// Calls several methods in one request.
    pub fn batch<const N: usize>(&self, calls: [(&str, Value); N]) -> Result<[Value; N], String> {
        let calls =
            calls.map(|(name, params)| json!({ "id": name, "method": name, "params": params }));
        let mut responses = self.post(&calls.into_iter().collect())?;
        if (0..N).any(|at| responses[at].is_null() || !responses[at]["error"].is_null()) {
            return Err(format!("an RPC call failed: {responses}"));
        }
        Ok(std::array::from_fn(|at| responses[at]["result"].take()))
    }

    /// Returns the metrics in the Prometheus text format.
    pub fn metrics(&self) -> Result<String, String> {
        let response = self.agent.get(&self.metrics_url).call();
        let body = response.and_then(|mut response| response.body_mut().read_to_string());
        body.map_err(|error| format!("the metrics request failed: {error}"))
    }

    fn post(&self, request: &Value) -> Result<Value, String> {
        let post = self.agent.post(&self.rpc_url);
        let post = post.header("Authorization", &self.authorization);
        let response = post.send(request.to_string());
        let body = response.and_then(|mut response| response.body_mut().read_to_string());
        let body = body.map_err(|error| format!("the RPC request failed: {error}"))?;
        serde_json::from_str(&body).map_err(|_| format!("the RPC response is not JSON: {body}"))
    }
}

pub fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_else(|| panic!("{value} is not a string"))
}

pub fn number(value: &Value) -> u64 {
    value.as_u64().unwrap_or_else(|| panic!("{value} is not a number"))
}

pub fn list(value: &Value) -> &[Value] {
    value.as_array().unwrap_or_else(|| panic!("{value} is not an array"))
}
