//! The checks that waiting cannot satisfy: a node's counters, its peers' scores and its log.

use std::fs::File;
use std::io::{Read, Seek, SeekFrom};
use std::path::PathBuf;
use std::time::Duration;

use serde_json::Value;

use crate::client::{list, text};

/// The counters that must stay 0, and what an increase means.
const COUNTERS: [(&str, &str); 2] = [
    ("quarry_network_poll_discoveries_total", "only the periodic poll revealed a better chain"),
    ("quarry_network_penalties_total", "it penalized an honest peer"),
];

/// How long after the event a node may count a discovery by the poll.
pub const COUNTER_DELAY: Duration = Duration::from_secs(10);

/// Checks a node's metrics. Older binaries lack the counters, so they may be optional.
pub fn check_counters(metrics: &str, are_optional: bool) -> Result<(), String> {
    for (name, meaning) in COUNTERS {
        let series = metrics.lines().filter(|line| line.starts_with(name));
        let series: Vec<_> = series.collect();
        if series.is_empty() && !are_optional {
            return Err(format!("its metrics lack {name}"));
        }
        if let Some(line) = series.iter().find(|line| !line.ends_with(" 0")) {
            return Err(format!("{meaning} ({line})"));
        }
    }
    Ok(())
}

/// Checks the result of `getpeerinfo`.
pub fn check_scores(peers: &Value) -> Result<(), String> {
    let is_penalized = |peer: &&Value| peer["score"].as_f64() != Some(0.0);
    list(peers).iter().find(is_penalized).map_or(Ok(()), |peer| {
        let (id, score) = (text(&peer["peerid"]), &peer["score"]);
        Err(format!("it gave honest peer {id} a misbehavior score of {score}"))
    })
}

/// A node's log, over all its restarts.
pub struct Log {
    path: PathBuf,
    checked_bytes: u64,
}

impl Log {
    pub fn new(path: PathBuf) -> Self {
        Self { path, checked_bytes: 0 }
    }

    /// Checks the lines that were completed since the last call.
    pub fn check(&mut self) -> Result<(), String> {
        let mut new = Vec::new();
        let read = File::open(&self.path).and_then(|mut file| {
            file.seek(SeekFrom::Start(self.checked_bytes))?;
            file.read_to_end(&mut new)
        });
        read.map_err(|error| format!("its log cannot be read: {error}"))?;
        let complete = new.iter().rposition(|byte| *byte == b'\n');
        new.truncate(complete.map_or(0, |at| at + 1));
        self.checked_bytes += new.len() as u64;
        let is_error = |line: &&str| {
            line.contains(" ERROR ") || line.contains("panicked") || line.starts_with("error:")
        };
        match String::from_utf8_lossy(&new).lines().find(is_error) {
            Some(line) => Err(format!("it logged: {line}")),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counters_must_be_present_and_zero() {
        let metrics = |polls, penalties| {
            let [(first, _), (second, _)] = COUNTERS;
            format!("# TYPE {first} counter\n{first} {polls}\n{second} {penalties}\n")
        };
        assert_eq!(check_counters(&metrics(0, 0), false), Ok(()));
        assert!(check_counters(&metrics(10, 0), true).is_err());
        assert!(check_counters(&metrics(0, 1), true).is_err());
        assert!(check_counters("", false).is_err());
        assert_eq!(check_counters("", true), Ok(()));
    }
}
