//! Small helpers that several modules share.

pub(crate) mod build;
pub(crate) mod caches;
pub(crate) mod format;
pub(crate) mod input;
mod log_limiter;
pub(crate) mod progress;
pub(crate) mod sync;
mod time;
mod token_bucket;
pub(crate) mod units;

pub use log_limiter::LogLimiter;
pub(crate) use time::millis;
pub(crate) use token_bucket::TokenBucket;
