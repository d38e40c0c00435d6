//! Tests that need the simulator together with the node or the dashboard.

mod fork_choice;
mod reference;
mod schema_tables;
