//! Recognises the result files of `network run` by their content, whichever release wrote them.

use std::fs::{self, File};
use std::io::Read;
use std::path::{Path, PathBuf};

use serde_json::Value;

use super::files::{
    ARRIVAL_COLUMNS, ARRIVALS, BLOCK_COLUMNS, BLOCKS, EVENTS, REORG_COLUMNS, REORGS, REPORT,
    RESULT_COLUMNS, RESULTS, RUN_COLUMNS, RUN_FILES, RUNS, SUMMARY, TIP_COLUMNS, TIPS, TRAFFIC,
    TRAFFIC_COLUMNS, TRIAL_COLUMNS, TRIALS,
};
use super::page;

/// The columns that earlier versions wrote.
const OLD_BLOCK_COLUMNS: &str = "hash,parent,height,miner,found_at,stale,transactions";
const OLD_RESULT_COLUMNS: &str =
    "run_seed,status,overloaded,measurement,value,low_95,high_95,samples,theory";

/// Bytes that are read to recognise a file. A summary is parsed whole, and any other by its start.
const MAX_SUMMARY_BYTES: u64 = 256 << 20;
const MAX_START_BYTES: u64 = 2 << 20;

/// Whether `text` is the content, or the start, of the result file with this name.
fn is_result(name: &str, text: &str) -> bool {
    let first = text.lines().next().unwrap_or_default();
    let has_keys = |json: &str, keys: &[&str]| {
        let value = serde_json::from_str::<Value>(json).unwrap_or_default();
        keys.iter().all(|key| value.get(key).is_some())
    };
    match name {
        ARRIVALS => first == ARRIVAL_COLUMNS,
        BLOCKS => first == BLOCK_COLUMNS || first == OLD_BLOCK_COLUMNS,
        REORGS => first == REORG_COLUMNS,
        TIPS => first == TIP_COLUMNS,
        TRAFFIC => first == TRAFFIC_COLUMNS,
        TRIALS => first == TRIAL_COLUMNS,
        RESULTS => {
            first.starts_with("run,")
                && (first.ends_with(RESULT_COLUMNS) || first.ends_with(OLD_RESULT_COLUMNS))
        }
        RUNS => first.starts_with("run,") && first.contains(RUN_COLUMNS),
        EVENTS => {
            first.contains(r#""type":"lab""#)
                && has_keys(first, &["t", "chain", "seed", "topology", "started_at"])
        }
        SUMMARY => {
            has_keys(
                text,
                &["scenario", "title", "version", "status", "overloaded"],
            ) && (has_keys(text, &["swept", "points"])
                || has_keys(text, &["mining_started", "measurements"]))
        }
        REPORT => page::is_report(text),
        _ => false,
    }
}

/// Reads the start of a regular file. A symlink is not followed.
fn read_start(path: &Path, limit: u64) -> Option<String> {
    path.symlink_metadata().ok().filter(fs::Metadata::is_file)?;
    let mut bytes = Vec::new();
    File::open(path)
        .ok()?
        .take(limit)
        .read_to_end(&mut bytes)
        .ok()?;
    Some(String::from_utf8_lossy(&bytes).into_owned())
}

/// Returns the files in `directory` whose name and content show that `network run` wrote them.
pub(super) fn results_in(directory: &Path) -> Vec<PathBuf> {
    let (mut results, mut empty) = (Vec::new(), Vec::new());
    for name in RUN_FILES.into_iter().chain([RESULTS, RUNS]) {
        let path = directory.join(name);
        let limit = if name == SUMMARY {
            MAX_SUMMARY_BYTES
        } else {
            MAX_START_BYTES
        };
        match read_start(&path, limit) {
            Some(text) if is_result(name, &text) => results.push(path),
            Some(text) if text.is_empty() && [EVENTS, ARRIVALS].contains(&name) => empty.push(path),
            _ => {}
        }
    }
    // A run that was killed, or whose lab did not start, leaves these empty beside its other files.
    if !results.is_empty() {
        results.append(&mut empty);
    }
    results
}
