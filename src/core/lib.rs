//! Bitcoin's formats, the consensus rules and the nonce scanner, without storage or networking.

#![warn(unreachable_pub)]

pub mod consensus;
pub mod keys;
#[cfg(unix)]
pub mod os;
pub mod primitives;
mod sha256;
pub mod sha256d;
pub mod util;
