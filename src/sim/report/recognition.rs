//! Recognises the result files of `network run` by their content, whichever release wrote them.

use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};

use serde_json::Value;

use super::files::{
    ARRIVAL_COLUMNS, ARRIVALS, BLOCK_COLUMNS, BLOCKS, EVENTS, GRAPH_LINKS, GRAPH_NODES,
    LINK_COLUMNS, NODE_COLUMNS, REORG_COLUMNS, REORGS, REPLAY, REPORT, RESULT_COLUMNS, RESULTS,
    RUN_COLUMNS, RUN_FILES, RUNS, STATE, SUMMARY, TIP_COLUMNS, TIPS, TRAFFIC, TRAFFIC_COLUMNS,
    TRIAL_COLUMNS, TRIALS,
};
use super::page;
use super::state::Marker;
use crate::model::replay::is_replay;

/// The columns that earlier versions wrote.
const OLD_BLOCK_COLUMNS: [&str; 3] = [
    "hash,parent,height,miner,found_at,stale,transactions",
    "hash,parent,height,miner,found_at,stale,transactions,size,cycle",
    "hash,parent,height,miner,found_at,stale,transactions,size,cycle,difficulty",
];
const OLD_RESULT_COLUMNS: [&str; 2] = [
    "run_seed,status,overloaded,measurement,value,low_95,high_95,samples,theory",
    "run_seed,status,overloaded,measurement,value,low_95,high_95,samples,theory,\
     too_few_samples,warnings",
];

/// How much of a file is read to recognise it. A shorter summary is parsed as JSON, and a longer
/// one is recognised by its first keys.
const MAX_START_BYTES: u64 = 2 << 20;

/// Whether `text` is the start of a summary, as Quarry indents it.
fn starts_summary(text: &str) -> bool {
    let has = |key: &str| text.contains(&format!("\n  \"{key}\": "));
    if !text.starts_with("{\n  \"scenario\": ") {
        return false;
    }
    let is_of_sweep = has("swept") && has("points");
    let is_of_run = has("mining_started") && has("nodes");
    ["title", "version", "status"].into_iter().all(has) && (is_of_sweep || is_of_run)
}

/// Whether `text` is the content, or the start, of the result file with this name.
fn is_result(name: &str, text: &str) -> bool {
    let first_line = text.lines().next().unwrap_or_default();
    let has_keys = |json: &str, keys: &[&str]| {
        // Invalid JSON becomes `null`, which has no keys.
        let value = serde_json::from_str::<Value>(json).unwrap_or_default();
        keys.iter().all(|key| value.get(key).is_some())
    };
    match name {
        ARRIVALS => first_line == ARRIVAL_COLUMNS,
        BLOCKS => first_line == BLOCK_COLUMNS || OLD_BLOCK_COLUMNS.contains(&first_line),
        GRAPH_LINKS => first_line == LINK_COLUMNS,
        GRAPH_NODES => first_line == NODE_COLUMNS,
        REORGS => first_line == REORG_COLUMNS,
        TIPS => first_line == TIP_COLUMNS,
        TRAFFIC => first_line == TRAFFIC_COLUMNS,
        TRIALS => first_line == TRIAL_COLUMNS,
        RESULTS => {
            first_line.starts_with("run,")
                && (first_line.ends_with(RESULT_COLUMNS)
                    || OLD_RESULT_COLUMNS.iter().any(|old| first_line.ends_with(old)))
        }
        RUNS => first_line.starts_with("run,") && first_line.contains(RUN_COLUMNS),
        EVENTS => {
            first_line.contains(r#""type":"lab""#)
                && has_keys(first_line, &["t", "chain", "seed", "topology", "started_at"])
        }
        STATE => text.starts_with(r#"{"quarry_state":"#),
        SUMMARY if text.len() as u64 >= MAX_START_BYTES => starts_summary(text),
        SUMMARY => {
            has_keys(text, &["scenario", "title", "version", "status", "overloaded"])
                && (has_keys(text, &["swept", "points"])
                    || has_keys(text, &["mining_started", "measurements"]))
        }
        REPLAY => is_replay(text),
        REPORT => page::is_report(text),
        _ => false,
    }
}

/// Reads the start of a regular file. A symlink is not followed.
fn read_start(path: &Path) -> Option<String> {
    if !path.symlink_metadata().ok()?.is_file() {
        return None;
    }
    let mut bytes = Vec::new();
    File::open(path).ok()?.take(MAX_START_BYTES).read_to_end(&mut bytes).ok()?;
    Some(String::from_utf8_lossy(&bytes).into_owned())
}

/// Returns the files in `directory` whose name and content show that `network run` wrote them,
/// except for the plots.
pub(super) fn results_in(directory: &Path) -> Vec<PathBuf> {
    let markers = Marker::all_in(directory);
    let mut results: Vec<_> = markers.iter().map(|marker| marker.path(directory)).collect();
    let mut empty = Vec::new();
    for name in RUN_FILES.into_iter().chain([RESULTS, RUNS, STATE]) {
        let path = directory.join(name);
        // The marker of an unfinished attempt vouches for its files, even if they are truncated.
        let is_claimed = markers.iter().any(|marker| marker.files().contains(&name));
        match read_start(&path) {
            Some(text) if is_claimed || is_result(name, &text) => results.push(path),
            Some(text) if text.is_empty() && [EVENTS, ARRIVALS, STATE].contains(&name) => {
                empty.push(path)
            }
            _ => {}
        }
    }
    // A run that was killed, or whose lab did not start, leaves these empty beside its other files.
    if !results.is_empty() {
        results.append(&mut empty);
    }
    results
}
