//! Whole simulated runs, from a scenario's text to its files.

mod model;
mod run;
mod shortcuts;
mod theory;
