//! Scenarios whose blocks are not found at random, but come from a list of finds. A find gives the
//! time and the miner of one block.

use std::time::Duration;

use super::condition::Metric;
use super::definition::Scenario;
use super::timeline::{End, Step};
use crate::error::LabError;
use crate::model::action::Action;
use crate::model::config::LabConfig;

impl Scenario {
    /// Makes the scenario end after `finds` given blocks, or explains why it cannot take them.
    pub fn end_after_finds(&mut self, finds: u32) -> Result<(), LabError> {
        let mines =
            |step: &Step| matches!(step.action, Some(Action::Mine { .. } | Action::Fund { .. }));
        if let Some(index) = self.steps.iter().position(mines) {
            return Err(LabError::invalid(format!(
                "step {} mines blocks of its own, so the scenario cannot take its blocks from a file",
                index + 1
            )));
        }
        self.config.mining = true;
        self.given_finds = Some(finds);
        self.end = End { time: None, counts: vec![(Metric::Blocks, finds)] };
        Ok(())
    }

    /// Returns a scenario with this one's strategies that applies each action at its time, and ends
    /// after `finds` given blocks.
    pub fn replay(
        &self,
        config: LabConfig,
        actions: impl IntoIterator<Item = (Duration, Action)>,
        finds: u32,
    ) -> Result<Self, LabError> {
        let step = |(at, action)| Step {
            delays_audience: true,
            at,
            after: Duration::ZERO,
            until: Vec::new(),
            action: Some(action),
            assert: None,
            caption: None,
        };
        let mut replay = Self {
            config,
            steps: actions.into_iter().map(step).collect(),
            assertions: Vec::new(),
            ..self.clone()
        };
        replay.end_after_finds(finds)?;
        Ok(replay)
    }
}
