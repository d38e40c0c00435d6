//! The compatibility promises of docs/compatibility.md, checked against the records of each release
//! in tests/releases.

mod interface;
mod stored_data;

use std::fs;
use std::path::{Path, PathBuf};

use serde_json::Value;

use crate::support::{DataDir, Node, wait_until};

/// Returns the files in tests/releases whose names start with `prefix`.
fn release_files(prefix: &str) -> Vec<PathBuf> {
    let releases = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/releases");
    let files: Vec<_> = fs::read_dir(releases)
        .unwrap()
        .map(Result::unwrap)
        .filter(|entry| entry.file_name().to_string_lossy().starts_with(prefix))
        .map(|entry| entry.path())
        .collect();
    assert!(!files.is_empty(), "tests/releases has no {prefix}* file");
    files
}

/// A lab on ephemeral loopback ports. It is killed when dropped.
struct RunningLab(Node);

impl RunningLab {
    /// Starts `quarry network` with `flags`, and waits until its nodes are linked.
    fn start(datadir: &DataDir, flags: &[&str]) -> Self {
        let words = ["network", "--dashboard-listen", "127.0.0.1:0"];
        let lab = datadir.spawn(&[&words, flags].concat());
        wait_until("the lab is ready", || {
            let status = datadir.run(&["network", "status", "--json"]).stdout;
            serde_json::from_str::<Value>(&status).is_ok_and(|status| status["ready"] == true)
        });
        Self(lab)
    }

    fn stop(mut self) {
        self.0.signal("-TERM");
        assert_eq!(self.0.wait(), Some(0));
    }
}
