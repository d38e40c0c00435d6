//! Tests of the sync state machine in virtual time: against scripted peers, and in random networks.

mod cases;
mod claims;
mod headers;
mod invalid;
mod low_work;
mod networks;
mod ranges;
mod sim;
mod slow_links;
