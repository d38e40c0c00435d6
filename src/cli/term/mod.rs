//! Terminal input and output.

pub(crate) mod keyboard;
pub(crate) mod output;
pub(crate) mod passphrase;
mod phrase_prompt;
pub(crate) mod progress;
pub(crate) mod screen;
pub(crate) mod stream;
