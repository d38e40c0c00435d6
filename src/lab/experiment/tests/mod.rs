//! Whole simulated runs, from a scenario's text to its files.

mod calibration;
mod graphs;
mod limits;
mod linked;
mod model;
mod refusals;
mod relay;
mod reorgs;
mod retargeting;
mod run;
mod shortcuts;
mod strategies;
mod theory;
