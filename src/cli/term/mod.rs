//! Terminal input and output.

pub(crate) mod keyboard;
pub(crate) mod output;
pub(crate) mod passphrase;
pub(crate) mod progress;
pub(crate) mod screen;
