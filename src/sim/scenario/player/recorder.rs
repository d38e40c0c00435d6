//! The interface through which a run without an audience reports what happens.

use crate::error::LabError;
use crate::model::event::Record;
use crate::scenario::cycles::Mined;
use crate::scenario::observations::Observations;

/// Receives what happens in a run that has no audience.
pub trait Recorder {
    /// `seen` already includes the record.
    fn record(&mut self, _record: &Record, _seen: &Observations) -> Result<(), LabError> {
        Ok(())
    }

    /// The trial with this number, from 1, has ended.
    fn trial(&mut self, _number: usize, _time: f64, _is_won: bool) -> Result<(), LabError> {
        Ok(())
    }

    /// These whole cycles are final, and `seen` is about to drop their blocks.
    /// [`Observations::unsettled`] has the rest at the end.
    fn settled(&mut self, _blocks: &[Mined], _seen: &Observations) -> Result<(), LabError> {
        Ok(())
    }

    /// Whether to call [`Self::progress`] now.
    fn wants_progress(&mut self) -> bool {
        true
    }

    /// `fraction` is the part of the run that is done.
    fn progress(&mut self, _fraction: f64, _seen: &Observations) {}
}
