//! The code that `build.rs` generates from `proto/quarry.proto`.
#![allow(
    missing_docs,
    unreachable_pub,
    clippy::all,
    clippy::pedantic,
    reason = "generated code is undocumented and does not follow this crate's lints"
)]

include!(concat!(env!("OUT_DIR"), "/quarry.wire.v1.rs"));
