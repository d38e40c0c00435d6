//! A live lab: its nodes or its simulation, its dashboard and, if there is one, the scenario that it
//! plays for an audience.
//!
//! | module | purpose |
//! |---|---|
//! | `lifecycle`, `playback` | start, restart and shutdown; one pass, with its lesson |
//! | `course`, `materials` | the networks between which a lab can switch; a teacher's own lessons and languages |

mod course;
mod lifecycle;
mod materials;
mod playback;

pub use lifecycle::{Frontend, Session, SessionConfig, Source};
pub use materials::Materials;
