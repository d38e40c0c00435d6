//! Runs a scenario in the simulator, and reads its files.

use std::collections::BTreeMap;
use std::fs;
use std::time::Duration;

use quarry_sim::model::config::BackendKind;
use quarry_sim::report::record_level::RecordLevel;
use quarry_sim::scenario::{Scenario, Source};
use quarry_sim::simulator::{GivenFind, Shortcuts};
use serde_json::Value;
use tokio_util::sync::CancellationToken;

use crate::experiment::settings::{Progress, Settings};
use crate::experiment::single_run::run_once;

struct Silent;

impl Progress for Silent {
    fn start(&mut self, _: usize, _: usize, _: &str) {}
    fn advance(&mut self, _: f64, _: usize, _: usize) {}
    fn finish(&mut self, _: &[String]) {}
}

pub(super) fn scenario(text: &str) -> Scenario {
    let source = Source { name: "test".to_owned(), text: text.into() };
    let scenario = Scenario::from_source(&source, &[], &[], BackendKind::Simulator);
    scenario.unwrap_or_else(|error| panic!("{error}\n{text}"))
}

pub(super) fn built_in(name: &str, settings: &[(&str, &str)]) -> Scenario {
    let owned = |(key, value): &(&str, &str)| ((*key).to_owned(), (*value).to_owned());
    let settings = Vec::from_iter(settings.iter().map(owned));
    Scenario::load(name, &settings, &[], BackendKind::Simulator).unwrap()
}

/// The content of each file of a run, by its name.
#[derive(PartialEq, Eq)]
pub(super) struct Files(pub(super) BTreeMap<String, String>);

impl Files {
    pub(super) fn summary(&self) -> Value {
        serde_json::from_str(&self.0["summary.json"]).unwrap()
    }

    /// The rows of a CSV file, each with the values of `columns`, joined by spaces.
    pub(super) fn rows(&self, name: &str, columns: &[&str]) -> Vec<String> {
        let mut lines = self.0[name].lines().map(|line| Vec::from_iter(line.split(',')));
        let header = lines.next().unwrap();
        let index = |column| header.iter().position(|name| name == column).unwrap();
        let row =
            |cells: Vec<&str>| Vec::from_iter(columns.iter().map(|at| cells[index(at)])).join(" ");
        lines.map(row).collect()
    }
}

pub(super) fn run_with(scenario: &Scenario, change: impl FnOnce(&mut Settings)) -> Files {
    let directory = tempfile::tempdir().unwrap();
    let mut settings = Settings {
        out: directory.path().to_owned(),
        overwrite: false,
        record: RecordLevel::Events,
        writes_graph: false,
        shortcuts: Shortcuts::ALL,
        // Most blocks are then left out of the sample, so that they can be skipped.
        sampled_arrivals: 0,
        finds: None,
        log_level: None,
        attachment: None,
        stop: CancellationToken::new(),
    };
    change(&mut settings);
    run_once(scenario, false, directory.path(), &settings, &mut Silent).unwrap();
    let file = |entry: fs::DirEntry| {
        let name = entry.file_name().into_string().unwrap();
        (name, fs::read_to_string(entry.path()).unwrap())
    };
    Files(fs::read_dir(directory.path()).unwrap().flatten().map(file).collect())
}

pub(super) fn run(scenario: &Scenario, record: RecordLevel, shortcuts: Shortcuts) -> Files {
    run_with(scenario, |settings| (settings.record, settings.shortcuts) = (record, shortcuts))
}

/// Runs a scenario with finds that are given as milliseconds and miners.
pub(super) fn run_finds(mut scenario: Scenario, finds: &[(u64, usize)]) -> Files {
    scenario.end_after_finds(finds.len() as u32).unwrap();
    let find = |&(millis, miner)| GivenFind { time: Duration::from_millis(millis), miner };
    run_with(&scenario, |settings| settings.finds = Some(finds.iter().map(find).collect()))
}
