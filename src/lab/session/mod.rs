//! A live lab: its nodes, its dashboard and, if there is one, the scenario that it plays for an
//! audience.

mod lifecycle;
mod playback;

pub(crate) use lifecycle::{Frontend, Session, SessionConfig};
