//! The dashboard and the student's page, with their languages. The lab serves them, and the
//! playground shows the dashboard without a server.

#![warn(unreachable_pub)]

pub mod assets;
mod language;
pub mod saved_run;

pub use language::Languages;
