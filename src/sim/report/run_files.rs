//! Writes the files of one run.

use std::fmt::Arguments;
use std::fs;
use std::path::{Path, PathBuf};

use quarry_core::util::format;

use super::files::{
    ARRIVAL_COLUMNS, ARRIVALS, BLOCK_COLUMNS, BLOCKS, EVENTS, REORG_COLUMNS, REORGS, REPLAY,
    REPORT, TIP_COLUMNS, TIPS, TRAFFIC, TRAFFIC_COLUMNS, TRIAL_COLUMNS, TRIALS,
};
use super::output::{Output, write, write_summary};
use super::record_level::RecordLevel;
use super::run::Run;
use super::summary::RunSummary;
use super::traffic::Period;
use super::{graph_files, plot_files, run_page};
use crate::error::LabError;
use crate::model::config::LabConfig;
use crate::model::event::{Event, Record};
use crate::model::spreadsheet::cell;
use crate::scenario::cycles::Mined;
use crate::scenario::observations::Observations;

/// The files of one run. Those that list events or blocks are written as it goes, so that memory
/// stays bounded. A file is `None` if the record level leaves it out.
pub struct RunFiles {
    directory: PathBuf,
    blocks: Option<Output>,
    trials: Option<Output>,
    traffic: Option<Output>,
    arrivals: Option<Output>,
    tips: Option<Output>,
    reorgs: Option<Output>,
    events: Option<Output>,
    /// The number of the cycle to which the next block belongs. A cycle ends whenever all miners
    /// agree on the tip.
    cycle: u64,
    /// The size of all files at which the run fails.
    max_bytes: Option<u64>,
    /// Whether the run writes `summary.json` and `report.html`.
    has_report: bool,
}

/// Writes a line to a file if there is one.
fn line(output: &mut Option<Output>, line: Arguments<'_>) -> Result<(), LabError> {
    output.as_mut().map_or(Ok(()), |output| output.line(line))
}

impl RunFiles {
    /// Creates `directory`, and the files that are written during a run at this record level.
    pub fn create(directory: &Path, level: RecordLevel) -> Result<Self, LabError> {
        fs::create_dir_all(directory).map_err(LabError::file("create", directory))?;
        let csv = |min_level, name, header| {
            (level >= min_level).then(|| Output::csv(directory, name, header)).transpose()
        };
        Ok(Self {
            directory: directory.to_owned(),
            blocks: csv(RecordLevel::Blocks, BLOCKS, BLOCK_COLUMNS)?,
            trials: csv(RecordLevel::Blocks, TRIALS, TRIAL_COLUMNS)?,
            traffic: csv(RecordLevel::Blocks, TRAFFIC, TRAFFIC_COLUMNS)?,
            arrivals: csv(RecordLevel::Arrivals, ARRIVALS, ARRIVAL_COLUMNS)?,
            tips: csv(RecordLevel::Arrivals, TIPS, TIP_COLUMNS)?,
            reorgs: csv(RecordLevel::Arrivals, REORGS, REORG_COLUMNS)?,
            events: (level >= RecordLevel::Events)
                .then(|| Output::create(directory, EVENTS))
                .transpose()?,
            cycle: 1,
            max_bytes: None,
            has_report: true,
        })
    }

    /// Sets the size at which the run fails. It guards a record level that the user did not choose.
    pub fn with_limit(self, max_bytes: Option<u64>) -> Self {
        Self { max_bytes, ..self }
    }

    /// Sets whether the run writes its summary, its report and its replay.
    pub fn with_report(self, has_report: bool) -> Self {
        Self { has_report, ..self }
    }

    /// Whether the run writes a replay of its events.
    pub const fn has_replay(&self) -> bool {
        self.events.is_some() && self.has_report
    }

    pub fn write_replay(&self, page: String) -> Result<(), LabError> {
        write(&self.directory, REPLAY, page)
    }

    pub fn write_graph(&self, config: &LabConfig) -> Result<(), LabError> {
        graph_files::write(&self.directory, config)
    }

    /// Fails if the files that grow with the run have exceeded `max_bytes`.
    fn check_size(&self) -> Result<(), LabError> {
        let Some(limit) = self.max_bytes else {
            return Ok(());
        };
        let growing = [&self.events, &self.arrivals, &self.tips, &self.reorgs, &self.blocks];
        let size: u64 = growing.into_iter().flatten().map(Output::size).sum();
        if size > limit {
            return Err(LabError::invalid(format!(
                "the run has written more than {}, which is far more than Quarry expected when it \
                 chose what to record; choose that yourself, as in --record summary --overwrite",
                format::bytes(limit)
            )));
        }
        Ok(())
    }

    /// Writes a record to `events.jsonl` and, if it is an arrival, a new tip or a reorg, to its CSV
    /// file. The CSV files leave out the setup of the network.
    pub fn record(&mut self, record: &Record, seen: &Observations) -> Result<(), LabError> {
        self.check_size()?;
        if let Some(events) = &mut self.events {
            events.line(serde_json::to_string(record).expect("a record has only text keys"))?;
        }
        if seen.started.is_none() {
            return Ok(());
        }

        let time = record.t;
        let (output, hash, node) = match &record.event {
            Event::BlockSeen { hash, node, .. } => (&mut self.arrivals, hash, node),
            Event::Tip { hash, node, .. } => (&mut self.tips, hash, node),
            Event::Reorg { node, fork_height, disconnected, connected, .. } => {
                let node = cell(seen.name(*node));
                let row = format_args!("{node},{time:.6},{fork_height},{disconnected},{connected}");
                return line(&mut self.reorgs, row);
            }
            _ => return Ok(()),
        };
        if seen.is_setup(hash) {
            return Ok(());
        }
        line(output, format_args!("{hash},{},{time:.6}", cell(seen.name(*node))))
    }

    /// Writes the outcome of one attack to `trials.csv`.
    pub fn trial(&mut self, number: usize, time: f64, is_won: bool) -> Result<(), LabError> {
        line(&mut self.trials, format_args!("{number},{time:.6},{is_won}"))
    }

    /// Writes the next rows of `blocks.csv`.
    pub fn blocks(&mut self, blocks: &[Mined], seen: &Observations) -> Result<(), LabError> {
        self.check_size()?;
        let Some(output) = &mut self.blocks else {
            return Ok(());
        };
        for mined in blocks {
            let block = &seen.blocks[mined.block];
            // A node's clock can put its first block just before the start.
            let started = seen.started.unwrap_or_default().min(mined.time);
            output.line(format_args!(
                "{},{},{},{},{:.6},{},{},{},{},{},{}",
                seen.hash(mined.block),
                seen.parent_hash(mined),
                mined.height,
                cell(seen.name(mined.miner)),
                mined.time,
                mined.is_stale(),
                block.transactions,
                block.size,
                self.cycle,
                (seen.difficulty(mined.work) * 1e6).round() / 1e6,
                (started * 1e6).round() / 1e6
            ))?;
            self.cycle += u64::from(mined.ends_cycle);
        }
        Ok(())
    }

    /// Writes the remaining rows, flushes the files, and writes the summary, the report and its
    /// plots.
    pub fn finish(mut self, run: &Run<'_>) -> Result<(), LabError> {
        // Lift the size limit, so that a run which has reached its end does not lose its results
        // now.
        self.max_bytes = None;
        self.blocks(&run.seen.unsettled(), run.seen)?;
        for Period { start, end, rate, sent } in &run.traffic.periods {
            let row = format_args!("{start:.6},{end:.6},{rate},{sent}");
            line(&mut self.traffic, row)?;
        }
        let outputs = [
            self.events,
            self.arrivals,
            self.tips,
            self.reorgs,
            self.trials,
            self.blocks,
            self.traffic,
        ];
        for mut output in outputs.into_iter().flatten() {
            output.flush()?;
        }
        if !self.has_report {
            return Ok(());
        }
        write_summary(&self.directory, &RunSummary::new(run))?;
        let (page, plots) = run_page::render(run);
        write(&self.directory, REPORT, page.into_string())?;
        plot_files::write(&self.directory, &plots)
    }
}
