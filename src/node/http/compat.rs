//! Deprecated aliases of renamed public items.

use super::{Permit, PermitPool};

#[doc(hidden)]
#[deprecated(note = "renamed to `HostRejection`")]
pub use super::HostRejection as Refusal;
#[doc(hidden)]
#[deprecated(note = "renamed to `Permit`")]
pub use super::Permit as Place;
#[doc(hidden)]
#[deprecated(note = "renamed to `PermitPool`")]
pub use super::PermitPool as Places;
#[doc(hidden)]
#[deprecated(note = "renamed to `reject_connection`")]
pub use super::reject_connection as turn_away;

impl PermitPool {
    #[doc(hidden)]
    #[deprecated(note = "renamed to `acquire`")]
    pub async fn take(&self) -> Option<Permit> {
        self.acquire().await
    }

    #[doc(hidden)]
    #[deprecated(note = "renamed to `acquire_many`")]
    pub async fn take_many(&self, wanted: u32) -> Option<Permit> {
        self.acquire_many(wanted).await
    }
}
