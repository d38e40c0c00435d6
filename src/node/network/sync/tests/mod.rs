//! Tests of the sync state machine against simulated peers, in virtual time.

mod cases;
mod claims;
mod invalid;
mod low_work;
mod node;
mod peer;
mod simulation;
mod slow_links;
