//! Finds the text of a scenario, among the built-in ones or in a file.

use std::io;
use std::path::Path;
use std::sync::Arc;

use quarry_core::util::input;

use super::builtin::BUILT_IN;
use super::error::ScenarioError;

/// Maximum size of a scenario file: enough for a thousand steps.
const MAX_BYTES: u64 = 256 << 10;

/// The text of a scenario.
#[derive(Debug, Clone)]
pub struct Source {
    /// The name of a built-in scenario, or a path.
    pub name: String,
    pub text: Arc<str>,
}

impl Source {
    pub fn built_in(name: &str) -> Option<Self> {
        let (name, text) = BUILT_IN.iter().find(|(known, _)| *known == name)?;
        Some(Self { name: (*name).to_owned(), text: (*text).into() })
    }

    /// Returns the built-in scenario of this name, or else reads the file at this path. The
    /// built-in name comes first, because a directory of results often has the same name.
    pub fn find(name_or_path: &str) -> Result<Self, ScenarioError> {
        if let Some(source) = Self::built_in(name_or_path) {
            return Ok(source);
        }
        let name = name_or_path.to_owned();
        let path = input::expand_home(Path::new(name_or_path), Path::new("."));
        match input::read_text(&path, MAX_BYTES) {
            Ok(text) => Ok(Self { name, text: text.into() }),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                Err(ScenarioError::Unknown(name))
            }
            Err(source) => Err(ScenarioError::Unreadable { path: name, source }),
        }
    }
}
