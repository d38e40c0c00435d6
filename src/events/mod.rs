//! The node-wide event log.
