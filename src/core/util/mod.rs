//! Small helpers that several modules share.

pub mod build;
pub mod caches;
pub mod format;
pub mod input;
pub mod limits;
pub mod log;
mod log_limiter;
pub mod progress;
pub mod sync;
mod time;
mod token_bucket;
pub mod units;

pub use log_limiter::LogLimiter;
pub use time::millis;
pub use token_bucket::TokenBucket;
