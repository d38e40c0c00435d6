//! Writes the files of one run.

use std::fs;
use std::path::{Path, PathBuf};

use super::files::{
    ARRIVAL_COLUMNS, ARRIVALS, BLOCK_COLUMNS, BLOCKS, EVENTS, REORG_COLUMNS, REORGS, REPORT,
    TIP_COLUMNS, TIPS, TRAFFIC, TRAFFIC_COLUMNS, TRIAL_COLUMNS, TRIALS,
};
use super::output::{Output, cell, failed, write, write_summary};
use super::run::Run;
use super::run_page;
use super::summary::RunSummary;
use crate::lab::error::LabError;
use crate::lab::model::event::{Event, Record};
use crate::lab::scenario::observations::Observations;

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
        write_summary(&self.directory, &RunSummary::new(run))?;
        write(&self.directory, REPORT, run_page::render(run).into_string())
    }
}
