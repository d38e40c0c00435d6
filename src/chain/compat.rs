//! Deprecated aliases for renamed and moved public items.

#[doc(hidden)]
#[deprecated(note = "moved to `quarry::events::ChainEvent`")]
pub use crate::events::ChainEvent;

#[doc(hidden)]
#[deprecated(note = "moved to `quarry::events::Event`")]
pub use crate::events::Event;

#[doc(hidden)]
#[deprecated(note = "moved to `quarry::events::EventLog`")]
pub use crate::events::EventLog;

#[doc(hidden)]
#[deprecated(note = "moved to `quarry::events::EventReader`")]
pub use crate::events::EventReader;

#[doc(hidden)]
#[deprecated(note = "moved to `quarry::events::Lagged`")]
pub use crate::events::Lagged;

#[doc(hidden)]
#[deprecated(note = "moved to `quarry::events::MempoolEvent`")]
pub use crate::events::MempoolEvent;

#[doc(hidden)]
#[deprecated(note = "moved to `quarry::events::PeerEvent`")]
pub use crate::events::PeerEvent;

#[doc(hidden)]
#[deprecated(note = "moved to `quarry::events::RemovalReason`")]
pub use crate::events::RemovalReason;
