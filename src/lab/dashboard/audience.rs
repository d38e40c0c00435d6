//! What a client may learn about the machines that run the lab.
//!
//! Directories, process IDs and the nodes' addresses are for the owner: a client that has the token,
//! or that runs on this machine while the lab has no class.

use std::net::IpAddr;
use std::path::Path;

use axum::extract::Request;
use axum::http::header::HOST;
use quarry_rpc::results::Condition;
use quarry_sim::model::condition::NodeCondition;
use quarry_sim::model::event::{Event, NodeState, Record};
use quarry_sim::model::status::{Status, explorer_url};
use serde::Serialize;
use serde_json::{Value, json};

const HIDDEN: &str = "[hidden]";
/// A smaller number after a colon is not taken for a port, so that a time such as `1:30` stays.
const MIN_PORT: u16 = 80;

/// The reader of a response.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Audience {
    Owner,
    Guest {
        /// The dashboard's URL as the guest has requested it.
        url: String,
        /// The lab's directory. It is hidden by name, because it may be relative or contain spaces.
        directory: String,
    },
}

/// A record as an audience sees it.
#[derive(Serialize)]
#[serde(untagged)]
pub(super) enum Shown<'a> {
    Whole(&'a Record),
    Redacted(Value),
}

impl Audience {
    /// Classifies a request without the token to the dashboard at `dashboard_url`.
    pub(super) fn of(request: &Request, dashboard_url: &str, directory: &Path) -> Self {
        let url = requested_url(request);
        let (_, port) = dashboard_url.rsplit_once(':').unwrap_or_default();
        let is_direct_url = url == dashboard_url
            || ["localhost", "127.0.0.1"].iter().any(|name| url == format!("http://{name}:{port}"));
        // A proxy on this machine that adds no header usually passes on the `Host` that its client
        // sent.
        if quarry_http::is_local(request) && is_direct_url {
            return Self::Owner;
        }
        Self::guest(request, directory)
    }

    /// Returns the audience of a request that is not the owner's. `directory` is the lab's.
    pub(super) fn guest(request: &Request, directory: &Path) -> Self {
        Self::Guest { url: requested_url(request), directory: directory.display().to_string() }
    }

    /// Removes from a status what this audience may not see.
    pub(super) fn status(&self, mut status: Status) -> Status {
        let Self::Guest { url, .. } = self else {
            return status;
        };
        status.dashboard.clone_from(url);
        let has_explorers = status.simulation.is_none();
        for node in &mut status.nodes {
            node.datadir = None;
            node.pid = None;
            node.rpc = None;
            node.explorer = (node.up && has_explorers).then(|| explorer_url(url, node.node));
            node.reason = node.reason.as_deref().map(|reason| self.text(reason));
            hide_details(&mut node.conditions);
        }
        if let Some(class) = &mut status.class {
            class.code = None;
            class.join_url = None;
            class.url = None;
            class.limited_address = None;
            class.students.clear();
        }
        status
    }

    /// Returns a record as this audience may see it. `has_explorers` says whether the dashboard relays
    /// the nodes' explorers.
    pub(super) fn record<'a>(&self, record: &'a Record, has_explorers: bool) -> Shown<'a> {
        let Self::Guest { url, .. } = self else {
            return Shown::Whole(record);
        };
        match &record.event {
            Event::Diagnosis { conditions, .. } => {
                let mut conditions = conditions.clone();
                hide_details(&mut conditions);
                let mut value = json!(record);
                value["conditions"] = json!(conditions);
                Shown::Redacted(value)
            }
            Event::Node { node, state, .. } => {
                let mut value = self.redact(record, "reason");
                let has_explorer = has_explorers && *state == NodeState::Up;
                value["explorer"] = json!(has_explorer.then(|| explorer_url(url, *node)));
                Shown::Redacted(value)
            }
            // A caption without a status is the scenario's own text. The others can quote an error.
            Event::Caption { status: None, .. } => Shown::Redacted(json!(record)),
            Event::Caption { .. } | Event::Note { .. } => {
                Shown::Redacted(self.redact(record, "text"))
            }
            _ => Shown::Whole(record),
        }
    }

    /// Returns a record as JSON, with [`Self::text`] applied to the value of `key`.
    fn redact(&self, record: &Record, key: &str) -> Value {
        let mut value = json!(record);
        if let Some(text) = value[key].as_str() {
            value[key] = self.text(text).into();
        }
        value
    }

    /// Returns an error message or a note as this audience may see it. For a guest, paths,
    /// addresses and process IDs are replaced by `[hidden]`.
    pub(super) fn text(&self, text: &str) -> String {
        let Self::Guest { directory, .. } = self else {
            return text.to_owned();
        };
        // Replace the directory by a short absolute path, which the loop below hides as one word.
        let text = match directory.as_str() {
            "" => text.to_owned(),
            directory => text.replace(directory, "/lab"),
        };

        let mut redacted = String::new();
        let mut previous_word = "";
        for part in text.split_inclusive(char::is_whitespace) {
            let word = part.trim_matches(|c: char| c.is_whitespace() || "'\"`(),.:;".contains(c));
            let is_pid = matches!(previous_word, "process" | "pid") && word.parse::<u32>().is_ok();
            if is_pid || is_location(word) {
                redacted += &part.replacen(word, HIDDEN, 1);
            } else {
                redacted += part;
            }
            previous_word = word;
        }
        redacted
    }
}

/// Leaves only the name of each condition that can quote an address or a path.
fn hide_details(conditions: &mut [NodeCondition]) {
    for condition in
        conditions.iter_mut().filter(|condition| !Condition::is_public(&condition.name))
    {
        HIDDEN.clone_into(&mut condition.cause);
        "the lab's owner can read the details".clone_into(&mut condition.remedy);
    }
}

fn requested_url(request: &Request) -> String {
    let host = request.headers().get(HOST).and_then(|host| host.to_str().ok()).unwrap_or_default();
    format!("http://{host}/")
}

/// Returns true for a path, a multiaddr, a URL, an IP address or `HOST:PORT`.
fn is_location(word: &str) -> bool {
    let has_port = word.rsplit_once(':').is_some_and(|(host, port)| {
        port.parse::<u16>().is_ok_and(|port| port >= MIN_PORT) && host.parse::<u32>().is_err()
    });
    (word.len() > 1 && word.starts_with('/'))
        || word.contains("://")
        || word.parse::<IpAddr>().is_ok()
        || has_port
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;

    use axum::extract::ConnectInfo;
    use axum::http::Version;

    use super::*;

    fn audience(client: &str, headers: &[(&str, &str)], version: Version) -> Audience {
        let client: SocketAddr = client.parse().unwrap();
        let mut request = Request::builder().extension(ConnectInfo(client));
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        let request = request.version(version).body(Default::default()).unwrap();
        Audience::of(&request, "http://127.0.0.1:7660/", Path::new("my lab/network"))
    }

    #[test]
    fn only_a_direct_request_from_this_machine_is_the_owners() {
        let (local, own) = ("127.0.0.1:9", ("Host", "127.0.0.1:7660"));
        for host in [own, ("Host", "localhost:7660")] {
            assert_eq!(audience(local, &[host], Version::HTTP_11), Audience::Owner);
        }
        for guest in [
            audience("192.0.2.1:9", &[own], Version::HTTP_11),
            audience(local, &[own], Version::HTTP_10),
            audience(local, &[own, ("Via", "1.1 proxy")], Version::HTTP_11),
            audience(local, &[("Host", "lab.example")], Version::HTTP_11),
            audience(local, &[("Host", "localhost:8000")], Version::HTTP_11),
        ] {
            assert_ne!(guest, Audience::Owner);
        }
    }

    #[test]
    fn guest_reads_messages_without_paths_addresses_and_process_ids() {
        let guest = audience("192.0.2.1:9", &[], Version::HTTP_11);
        for (text, shown) in [
            (
                "cannot read my lab/network/node-1/quarry.toml: denied",
                "cannot read [hidden]: denied",
            ),
            ("'/srv/data' is locked (process 4242)", "'[hidden]' is locked (process [hidden])"),
            (
                "node 2: 127.0.0.1:7668, [::1]:7668, 10.0.0.7 and miner:7668 timed out.",
                "node 2: [hidden], [hidden], [hidden] and [hidden] timed out.",
            ),
        ] {
            assert_eq!(guest.text(text), shown);
            assert_eq!(Audience::Owner.text(text), text);
        }
        let harmless = "At 1:30 node 2 had 3.5 % / 4 blocks/s, a ratio of 1:100.";
        assert_eq!(guest.text(harmless), harmless);
    }
}
