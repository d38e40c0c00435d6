//! Simulates difficulty adjustment in virtual time, using Quarry's own consensus functions, and
//! checks the properties that `docs/reference/difficulty.md` states.

mod properties;
mod scenarios;
mod simulation;
