//! The output directory of `network run`, and its CSV and JSON files.

use std::borrow::Cow;
use std::fs::{self, File};
use std::io::{self, BufWriter, Write};
use std::path::{Path, PathBuf};

use serde_json::Value;

use super::page;
use super::run::Run;
use super::statistics::Level;
use super::sweep::Sweep;
use crate::lab::LabError;
use crate::lab::event::{Event, Record};
use crate::lab::scenario::observations::Observations;

const BLOCKS: &str = "blocks.csv";
const ARRIVALS: &str = "arrivals.csv";
const EVENTS: &str = "events.jsonl";
const SUMMARY: &str = "summary.json";
const RESULTS: &str = "results.csv";
pub(crate) const REPORT: &str = "report.html";
const ALL: [&str; 6] = [SUMMARY, REPORT, BLOCKS, ARRIVALS, EVENTS, RESULTS];

const RUN_PREFIX: &str = "run-";

/// The subdirectory of one of several runs. The numbers start at 1 and sort as text.
pub(crate) fn run_directory(number: usize, runs: usize) -> String {
    format!(
        "{RUN_PREFIX}{number:0width$}",
        width = runs.to_string().len()
    )
}

fn failed(action: &str, path: &Path) -> impl FnOnce(io::Error) -> LabError + use<> {
    LabError::io(format!("{action} {}", path.display()))
}

/// Creates the output directory. Earlier results in it are deleted with `overwrite`, and otherwise
/// an error. Other files are left alone.
pub(crate) fn prepare(out: &Path, overwrite: bool) -> Result<(), LabError> {
    fs::create_dir_all(out).map_err(failed("create", out))?;
    let is_run = |entry: &fs::DirEntry| {
        let name = entry.file_name();
        let number = name.to_str().and_then(|name| name.strip_prefix(RUN_PREFIX));
        number.is_some_and(|number| number.parse::<usize>().is_ok())
            && entry.file_type().is_ok_and(|kind| kind.is_dir())
    };
    let entries = fs::read_dir(out).map_err(failed("list", out))?.flatten();
    let runs: Vec<_> = entries.filter(is_run).map(|entry| entry.path()).collect();
    let directories = [out].into_iter().chain(runs.iter().map(PathBuf::as_path));
    let files = directories.flat_map(|directory| ALL.map(|name| directory.join(name)));
    for file in files.filter(|file| file.symlink_metadata().is_ok()) {
        if !overwrite {
            return Err(LabError::invalid(format!(
                "{} exists already; choose another --out, or add --overwrite to replace the earlier results",
                file.display()
            )));
        }
        fs::remove_file(&file).map_err(failed("delete", &file))?;
    }
    for run in runs {
        // This fails, as it should, if the user has put other files there.
        let _ = fs::remove_dir(run);
    }
    Ok(())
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
    fn create(directory: &Path, name: &str) -> Result<Self, LabError> {
        let path = directory.join(name);
        let file = BufWriter::new(File::create(&path).map_err(failed("create", &path))?);
        Ok(Self { path, file })
    }

    fn line(&mut self, line: impl std::fmt::Display) -> Result<(), LabError> {
        writeln!(self.file, "{line}").map_err(|error| failed("write", &self.path)(error))
    }

    fn finish(mut self) -> Result<(), LabError> {
        self.file.flush().map_err(failed("write", &self.path))
    }
}

fn write(directory: &Path, name: &str, content: impl std::fmt::Display) -> Result<(), LabError> {
    let mut output = Output::create(directory, name)?;
    output.line(content)?;
    output.finish()
}

fn write_summary(directory: &Path, summary: &Value) -> Result<(), LabError> {
    write(directory, SUMMARY, format_args!("{summary:#}"))
}

/// The files of one run. The two largest are written as it goes, so that memory stays bounded.
pub(crate) struct RunFiles {
    directory: PathBuf,
    events: Output,
    arrivals: Output,
}

impl RunFiles {
    pub(crate) fn create(directory: &Path) -> Result<Self, LabError> {
        fs::create_dir_all(directory).map_err(failed("create", directory))?;
        let mut arrivals = Output::create(directory, ARRIVALS)?;
        arrivals.line("hash,node,seen_at")?;
        Ok(Self {
            directory: directory.to_owned(),
            events: Output::create(directory, EVENTS)?,
            arrivals,
        })
    }

    pub(crate) fn record(&mut self, record: &Record, seen: &Observations) -> Result<(), LabError> {
        self.events
            .line(serde_json::to_string(record).expect("a record has only text keys"))?;
        if let Event::BlockSeen { hash, node, .. } = &record.event
            && seen
                .id(hash)
                .is_some_and(|block| !seen.blocks[block].is_setup)
        {
            self.arrivals.line(format_args!(
                "{hash},{},{:.6}",
                cell(seen.name(*node)),
                record.t
            ))?;
        }
        Ok(())
    }

    pub(crate) fn finish(self, run: &Run<'_>) -> Result<(), LabError> {
        self.events.finish()?;
        self.arrivals.finish()?;
        let (seen, is_stale) = (run.seen, run.seen.stale_flags());
        let mut blocks = Output::create(&self.directory, BLOCKS)?;
        blocks.line("hash,parent,height,miner,found_at,stale,transactions")?;
        for find in &seen.finds {
            let block = &seen.blocks[find.block];
            blocks.line(format_args!(
                "{},{},{},{},{:.6},{},{}",
                block.hash,
                block.parent,
                seen.tree.height(find.block),
                cell(seen.name(find.miner)),
                find.time,
                is_stale[find.block],
                block.transactions
            ))?;
        }
        blocks.finish()?;
        write_summary(&self.directory, &run.summary())?;
        write(&self.directory, REPORT, page::run(run).into_string())
    }
}

/// Writes the files that cover all runs of a sweep.
pub(crate) fn write_sweep(out: &Path, sweep: &Sweep) -> Result<(), LabError> {
    let mut results = Output::create(out, RESULTS)?;
    let cells =
        |texts: &[String]| String::from_iter(texts.iter().map(|text| format!("{},", cell(text))));
    let columns = "run_seed,status,overloaded,measurement,value,low_95,high_95,samples,theory";
    results.line(format_args!("run,{}{columns}", cells(&sweep.keys)))?;
    let number = |value: Option<f64>| value.map(|value| format!("{value:.6}")).unwrap_or_default();
    for (point, directory, run) in sweep.runs() {
        for found in &run.analysis.measurements {
            let interval = found.sample.interval(Level::P95);
            results.line(format_args!(
                "{directory},{}{},{},{},{},{},{},{},{},{}",
                cells(&point.values),
                run.seed,
                run.status,
                run.overload.is_some(),
                cell(&found.key),
                number(found.sample.value()),
                number(interval.map(|[low, _]| low)),
                number(interval.map(|[_, high]| high)),
                found.sample.size(),
                number(found.theory)
            ))?;
        }
    }
    results.finish()?;
    write_summary(out, &sweep.summary())?;
    write(out, REPORT, page::sweep(sweep).into_string())
}
