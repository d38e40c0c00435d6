//! End-to-end tests of the lab: `quarry network` with its commands, its HTTP API and its scenarios.

mod api;
mod attach;
mod bad_input;
mod class;
mod class_term;
mod class_walk;
mod commands;
mod files;
mod lessons;
mod monitoring;
mod off_script;
mod privacy;
mod reorg;
mod research;
mod results;
mod scenarios;
mod simulated_lab;
mod simulated_runs;
mod student;
mod support;
mod viewers;
