//! The files of `network run`: how each is written, and how it is recognised later.

use std::borrow::Cow;
use std::fmt::Display;
use std::fs::{self, File};
use std::io::{self, BufWriter, Read, Write};
use std::path::{Path, PathBuf};

use serde_json::Value;

use super::run::Run;
use super::sweep::Sweep;
use super::{page, sweep_page};
use crate::lab::error::LabError;
use crate::lab::model::event::{Event, Record};
use crate::lab::scenario::observations::Observations;
use crate::lab::statistics::Level;

const ARRIVALS: &str = "arrivals.csv";
const BLOCKS: &str = "blocks.csv";
const EVENTS: &str = "events.jsonl";
const REORGS: &str = "reorgs.csv";
pub(crate) const REPORT: &str = "report.html";
const RESULTS: &str = "results.csv";
const RUNS: &str = "runs.csv";
const SUMMARY: &str = "summary.json";
const TIPS: &str = "tips.csv";
const TRAFFIC: &str = "traffic.csv";
const TRIALS: &str = "trials.csv";
pub(super) const RUN_FILES: [&str; 9] = [
    SUMMARY, REPORT, BLOCKS, ARRIVALS, EVENTS, TIPS, REORGS, TRIALS, TRAFFIC,
];
pub(super) const SWEEP_FILES: [&str; 4] = [SUMMARY, REPORT, RESULTS, RUNS];

const ARRIVAL_COLUMNS: &str = "hash,node,seen_at";
const BLOCK_COLUMNS: &str = "hash,parent,height,miner,found_at,stale,transactions,size,cycle";
const REORG_COLUMNS: &str = "node,reorged_at,fork_height,disconnected,connected";
const TIP_COLUMNS: &str = "hash,node,became_tip_at";
const TRAFFIC_COLUMNS: &str = "started_at,ended_at,rate_set,payments_sent";
const TRIAL_COLUMNS: &str = "trial,ended_at,won";
/// The columns of a sweep's files that follow `run` and the swept keys.
const RESULT_COLUMNS: &str = "run_seed,status,overloaded,measurement,value,low_95,high_95,samples,theory,too_few_samples,warnings";
const RUN_COLUMNS: &str = "run_seed,status,overloaded,blocks_found,stale_blocks,best_height,reorgs,deepest_reorg,median_delay,p95_delay,largest_block,warnings,adjusted_theory";
/// The columns that earlier versions wrote.
const OLD_BLOCK_COLUMNS: &str = "hash,parent,height,miner,found_at,stale,transactions";
const OLD_RESULT_COLUMNS: &str =
    "run_seed,status,overloaded,measurement,value,low_95,high_95,samples,theory";

/// Bytes that are read to recognise a file. A summary is parsed whole, and any other by its start.
const MAX_SUMMARY_BYTES: u64 = 256 << 20;
const MAX_START_BYTES: u64 = 2 << 20;

pub(super) fn failed(action: &str, path: &Path) -> impl FnOnce(io::Error) -> LabError + use<> {
    LabError::io(format!("{action} {}", path.display()))
}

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

/// Quotes a CSV cell if it needs that, and keeps a spreadsheet from reading it as a formula.
pub(super) fn cell(text: &str) -> Cow<'_, str> {
    let is_formula = text.starts_with(['=', '+', '-', '@', '\t', '\r']);
    // Spreadsheets in many locales split at semicolons, where a formula could start as well.
    if !is_formula && !text.contains([',', ';', '"', '\n', '\r', '\t']) {
        return Cow::Borrowed(text);
    }
    let guard = if is_formula { "'" } else { "" };
    Cow::Owned(format!("\"{guard}{}\"", text.replace('"', "\"\"")))
}

/// A buffered file whose errors name it.
struct Output {
    path: PathBuf,
    file: BufWriter<File>,
}

impl Output {
    /// Fails if anything has this name, even a symlink.
    fn create(directory: &Path, name: &str) -> Result<Self, LabError> {
        let path = directory.join(name);
        let file = BufWriter::new(File::create_new(&path).map_err(failed("create", &path))?);
        Ok(Self { path, file })
    }

    /// The header is written at once, so that the file is recognised even if the run is killed.
    fn csv(directory: &Path, name: &str, header: impl Display) -> Result<Self, LabError> {
        let mut output = Self::create(directory, name)?;
        output.line(header)?;
        output.flush()?;
        Ok(output)
    }

    fn line(&mut self, line: impl Display) -> Result<(), LabError> {
        writeln!(self.file, "{line}").map_err(|error| failed("write", &self.path)(error))
    }

    fn flush(&mut self) -> Result<(), LabError> {
        self.file.flush().map_err(failed("write", &self.path))
    }
}

fn write(directory: &Path, name: &str, content: impl Display) -> Result<(), LabError> {
    let mut output = Output::create(directory, name)?;
    output.line(content)?;
    output.flush()
}

fn write_summary(directory: &Path, summary: &Value) -> Result<(), LabError> {
    write(directory, SUMMARY, format_args!("{summary:#}"))
}

/// The files of one run. Those that list events are written as it goes, so that memory stays
/// bounded.
pub(crate) struct RunFiles {
    directory: PathBuf,
    events: Output,
    arrivals: Output,
    tips: Output,
    reorgs: Output,
    trials: Output,
    /// The trials that have been written, and how many of them were won.
    trials_written: (usize, usize),
}

impl RunFiles {
    pub(crate) fn create(directory: &Path) -> Result<Self, LabError> {
        fs::create_dir_all(directory).map_err(failed("create", directory))?;
        Ok(Self {
            directory: directory.to_owned(),
            arrivals: Output::csv(directory, ARRIVALS, ARRIVAL_COLUMNS)?,
            tips: Output::csv(directory, TIPS, TIP_COLUMNS)?,
            reorgs: Output::csv(directory, REORGS, REORG_COLUMNS)?,
            trials: Output::csv(directory, TRIALS, TRIAL_COLUMNS)?,
            events: Output::create(directory, EVENTS)?,
            trials_written: (0, 0),
        })
    }

    pub(crate) fn record(&mut self, record: &Record, seen: &Observations) -> Result<(), LabError> {
        self.events
            .line(serde_json::to_string(record).expect("a record has only text keys"))?;
        let time = record.t;
        let (trials, won) = self.trials_written;
        if seen.trials > trials {
            self.trials_written = (seen.trials, seen.trials_won);
            let is_won = seen.trials_won > won;
            self.trials
                .line(format_args!("{},{time:.6},{is_won}", seen.trials))?;
        }
        let (output, hash, node) = match &record.event {
            Event::BlockSeen { hash, node, .. } => (&mut self.arrivals, hash, node),
            Event::Tip { hash, node, .. } => (&mut self.tips, hash, node),
            Event::Reorg {
                node,
                fork_height,
                disconnected,
                connected,
                ..
            } if seen.started.is_some() => {
                return self.reorgs.line(format_args!(
                    "{},{time:.6},{fork_height},{disconnected},{connected}",
                    cell(seen.name(*node))
                ));
            }
            _ => return Ok(()),
        };
        if seen
            .id(hash)
            .is_some_and(|block| !seen.blocks[block].is_setup)
        {
            output.line(format_args!("{hash},{},{time:.6}", cell(seen.name(*node))))?;
        }
        Ok(())
    }

    pub(crate) fn finish(self, run: &Run<'_>) -> Result<(), LabError> {
        let seen = run.seen;
        let mut blocks = Output::csv(&self.directory, BLOCKS, BLOCK_COLUMNS)?;
        for (cycle, find, is_stale) in seen.cycles().numbered() {
            let block = &seen.blocks[find.block];
            blocks.line(format_args!(
                "{},{},{},{},{:.6},{is_stale},{},{},{cycle}",
                block.hash,
                block.parent,
                seen.tree.height(find.block),
                cell(seen.name(find.miner)),
                find.time,
                block.transactions,
                block.size
            ))?;
        }
        let mut traffic = Output::csv(&self.directory, TRAFFIC, TRAFFIC_COLUMNS)?;
        for period in &run.traffic.periods {
            traffic.line(format_args!(
                "{:.6},{:.6},{},{}",
                period.start, period.end, period.rate, period.sent
            ))?;
        }
        for mut output in [
            self.events,
            self.arrivals,
            self.tips,
            self.reorgs,
            self.trials,
            blocks,
            traffic,
        ] {
            output.flush()?;
        }
        write_summary(&self.directory, &run.summary())?;
        write(&self.directory, REPORT, page::run(run).into_string())
    }
}

/// A number with six decimals, or an empty cell.
fn number(value: Option<f64>) -> String {
    value.map(|value| format!("{value:.6}")).unwrap_or_default()
}

fn integer(value: Option<impl Display>) -> String {
    value.map(|value| value.to_string()).unwrap_or_default()
}

/// Writes the files that cover all runs of a sweep.
pub(crate) fn write_sweep(out: &Path, sweep: &Sweep) -> Result<(), LabError> {
    let cells =
        |texts: &[String]| String::from_iter(texts.iter().map(|text| format!("{},", cell(text))));
    let comparisons = (sweep.runs()).filter_map(|(_, _, run)| run.analysis.comparison.as_ref());
    let mut factors = Vec::new();
    for factor in comparisons.flat_map(|comparison| &comparison.factors) {
        if !factors.contains(&factor.key) {
            factors.push(factor.key);
        }
    }
    let keys = cells(&sweep.keys);
    let measured: String = factors.iter().flat_map(|key| [",measured_", key]).collect();
    let mut results = Output::csv(out, RESULTS, format_args!("run,{keys}{RESULT_COLUMNS}"))?;
    let mut runs = Output::csv(out, RUNS, format_args!("run,{keys}{RUN_COLUMNS}{measured}"))?;
    for (point, directory, run) in sweep.runs() {
        let (values, is_overloaded) = (cells(&point.values), run.overload.is_some());
        let start = format!(
            "{directory},{values}{},{},{is_overloaded}",
            run.seed, run.status
        );
        let warnings = cell(&run.warnings.join(" | ")).into_owned();
        for found in &run.analysis.measurements {
            let interval = found.sample.interval(Level::P95);
            results.line(format_args!(
                "{start},{},{},{},{},{},{},{},{warnings}",
                cell(&found.key),
                number(found.sample.value()),
                number(interval.map(|[low, _]| low)),
                number(interval.map(|[_, high]| high)),
                found.sample.size(),
                number(found.theory),
                found.too_few_samples().is_some()
            ))?;
        }
        let (totals, comparison) = (&run.totals, run.analysis.comparison.as_ref());
        let mut row = vec![
            start,
            totals.blocks.to_string(),
            totals.stale_blocks.to_string(),
            integer(totals.height),
            totals.reorgs.to_string(),
            totals.deepest_reorg.to_string(),
            number(totals.median_delay),
            number(totals.p95_delay),
            integer(totals.largest_block),
            warnings,
            number(comparison.and_then(|comparison| comparison.adjusted)),
        ];
        let measured = |key: &str| {
            comparison?
                .factors
                .iter()
                .find(|factor| factor.key == key)?
                .measured
        };
        row.extend(factors.iter().map(|key| number(measured(key))));
        runs.line(row.join(","))?;
    }
    results.flush()?;
    runs.flush()?;
    write_summary(out, &sweep.summary())?;
    write(out, REPORT, sweep_page::render(sweep).into_string())
}
