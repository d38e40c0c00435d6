//! Small helpers that several modules share.

mod log_limiter;
mod token_bucket;

pub use log_limiter::LogLimiter;
pub(crate) use token_bucket::TokenBucket;
