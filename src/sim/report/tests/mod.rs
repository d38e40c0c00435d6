//! Tests of the reports, from a scripted event log and from a recorded one.

mod recorded;
mod scripted;
