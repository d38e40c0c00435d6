//! Deprecated aliases for renamed public items.

use super::{CoinbaseReserve, CpuShare, Template};
use quarry_core::consensus::ChainSpec;

#[doc(hidden)]
#[deprecated(note = "renamed to `CoinbaseReserve`")]
pub use super::CoinbaseReserve as CoinbaseRoom;

#[doc(hidden)]
#[deprecated(note = "renamed to `GenerateOptions`")]
pub use super::GenerateOptions as Wanted;

#[doc(hidden)]
#[deprecated(note = "renamed to `LatencyStats`")]
pub use super::LatencyStats as Spread;

#[doc(hidden)]
#[deprecated(note = "renamed to `NonceRange`")]
pub use super::NonceRange as SearchRange;

#[doc(hidden)]
#[deprecated(note = "renamed to `NonceScanner`")]
pub use super::NonceScanner as Search;

#[doc(hidden)]
#[deprecated(note = "renamed to `SessionHarness`")]
pub use super::SessionHarness as Rehearsal;

#[doc(hidden)]
#[deprecated(note = "renamed to `build_template_with_reserve_blocking`")]
pub use super::build_template_with_reserve_blocking as build_roomy_template_blocking;

#[doc(hidden)]
#[deprecated(note = "renamed to `generate_with_options_blocking`")]
pub use super::generate_with_options_blocking as generate_within_blocking;

impl CoinbaseReserve {
    #[doc(hidden)]
    #[deprecated(note = "renamed to `EXTERNAL`")]
    pub const FOREIGN: Self = Self::EXTERNAL;
}

impl CpuShare {
    #[doc(hidden)]
    #[deprecated(note = "renamed to `FULL`")]
    pub const WHOLE: Self = Self::FULL;
}

impl Template {
    #[doc(hidden)]
    #[deprecated(note = "renamed to `needs_time_update`")]
    pub fn is_out_of_time(&self, spec: &ChainSpec, now: u64) -> bool {
        self.needs_time_update(spec, now)
    }
}
