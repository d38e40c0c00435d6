//! The interface through which a run without an audience reports what happens.

use crate::error::LabError;
use crate::model::event::Record;
use crate::scenario::cycles::Mined;
use crate::scenario::observations::Observations;

/// Receives what happens in a run that has no audience.
pub trait Recorder {
    /// Called for each record of the event log. `seen` already includes the record.
    fn record(&mut self, _record: &Record, _seen: &Observations) -> Result<(), LabError> {
        Ok(())
    }

    /// Called when a double-spend attempt (a trial) has ended. Trials are numbered from 1.
    fn trial(&mut self, _number: usize, _time: f64, _is_won: bool) -> Result<(), LabError> {
        Ok(())
    }

    /// Called with blocks that no reorg can affect any more, just before `seen` drops them. The
    /// blocks that are left at the end of the run are in `Observations::unsettled`.
    fn settled(&mut self, _blocks: &[Mined], _seen: &Observations) -> Result<(), LabError> {
        Ok(())
    }

    /// Whether to call [`Self::progress`] now.
    fn wants_progress(&mut self) -> bool {
        true
    }

    /// Called periodically with the fraction of the run that is done, from 0 to 1.
    fn progress(&mut self, _fraction: f64, _seen: &Observations) {}
}
