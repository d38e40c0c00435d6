//! Small helpers that several modules share.
