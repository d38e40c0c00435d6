//! A student who uses the API of a class, as the student's page does.

use quarry_core::primitives::sha256d;
use serde_json::{Value, json};
use test_support::cli::wait_until;

use super::support::Lab;

pub struct Student {
    pub token: String,
}

/// Returns `class` of the lab's status.
pub fn class(lab: &Lab) -> Value {
    lab.owner("api/status", None)["class"].clone()
}

/// Sends a request to join, and returns the status and the body.
pub fn try_join(lab: &Lab, code: &Value, name: &str) -> (u16, Value) {
    let body = json!({ "code": code, "name": name }).to_string();
    lab.request("api/class/join", &[], Some(&body))
}

/// Returns a nonce that meets the target of this work or, with `is_valid` false, one that misses it.
pub fn nonce(work: &Value, is_valid: bool) -> u32 {
    let bytes = |key: &str| hex::decode(work[key].as_str().unwrap()).unwrap();
    let (mut header, target) = (bytes("header"), bytes("target"));
    let found = (0..u32::MAX).find(|nonce| {
        header[76..].copy_from_slice(&nonce.to_le_bytes());
        sha256d(&header).iter().rev().le(&target) == is_valid
    });
    found.unwrap()
}

impl Student {
    pub fn join(lab: &Lab, name: &str) -> Self {
        let (status, body) = try_join(lab, &class(lab)["code"], name);
        assert_eq!(status, 200, "{body}");
        let token = body["token"].as_str().unwrap().to_owned();
        Self { token }
    }

    /// Asks for an existing seat. Returns the code of a rejection.
    pub fn come_back(lab: &Lab, name: &str) -> Result<Self, Value> {
        let body = json!({ "code": class(lab)["code"], "name": name, "returning": true });
        let (_, body) = lab.request("api/class/join", &[], Some(&body.to_string()));
        let token = body["token"].as_str().ok_or(body["code"].clone())?.to_owned();
        Ok(Self { token })
    }

    pub fn request_once(&self, lab: &Lab, path: &str, body: Option<&Value>) -> (u16, Value) {
        let (bearer, body) = (format!("Bearer {}", self.token), body.map(Value::to_string));
        lab.request(path, &[("Authorization", &bearer)], body.as_deref())
    }

    /// Repeats a request while it exceeds a rate limit.
    pub fn request(&self, lab: &Lab, path: &str, body: Option<&Value>) -> (u16, Value) {
        let mut response = (0, Value::Null);
        wait_until("the rate limit allows a request", || {
            response = self.request_once(lab, path, body);
            response.0 != 429
        });
        response
    }

    #[track_caller]
    pub fn ok(&self, lab: &Lab, path: &str, body: Option<&Value>) -> Value {
        let (status, response) = self.request(lab, path, body);
        assert_eq!(status, 200, "{path} {body:?}: {response}");
        response
    }

    pub fn me(&self, lab: &Lab) -> Value {
        self.ok(lab, "api/class/me", None)
    }

    #[track_caller]
    pub fn act(&self, lab: &Lab, action: Value) -> Value {
        self.ok(lab, "api/action", Some(&action))
    }

    /// Waits until the student's page meets `condition`, and returns it.
    pub fn wait_for(&self, lab: &Lab, what: &str, condition: impl Fn(&Value) -> bool) -> Value {
        let mut page = Value::Null;
        wait_until(what, || {
            page = self.me(lab);
            condition(&page)
        });
        page
    }

    /// Mines one block, and waits until the student's page shows it.
    pub fn mine(&self, lab: &Lab) -> Value {
        let work = self.ok(lab, "api/class/work", Some(&json!({})));
        let find = json!({ "job": work["job"], "nonce": nonce(&work, true) });
        let block = self.ok(lab, "api/class/block", Some(&find));
        assert_eq!(block["best"], true, "{block}");
        self.wait_for(lab, "the block is the tip", |me| me["tip"] == block["hash"])
    }
}
