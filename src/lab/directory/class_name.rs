//! The name of a stored class, which is also that of its directory.

use std::fmt;
use std::str::FromStr;

use quarry_core::util::input::clean;
use unicode_normalization::UnicodeNormalization;

const MAX_LENGTH: usize = 32;

/// The name of a class. It is in lower case, because some file systems ignore case.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct ClassName(String);

impl Default for ClassName {
    fn default() -> Self {
        Self("default".to_owned())
    }
}

impl FromStr for ClassName {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let name: String = clean(text).to_lowercase().nfc().collect();
        let is_valid = name.starts_with(char::is_alphanumeric)
            && name.chars().count() <= MAX_LENGTH
            && name.chars().all(|c| c.is_alphanumeric() || "-_".contains(c));
        if !is_valid {
            return Err(format!(
                "expected up to {MAX_LENGTH} letters, digits, '-' and '_', such as monday-9b"
            ));
        }
        Ok(Self(name))
    }
}

impl fmt::Display for ClassName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn name_is_one_directory_in_any_letter_case() {
        assert_eq!(" Früh_9B".parse::<ClassName>().unwrap().0, "früh_9b");
        assert_eq!("Default".parse(), Ok(ClassName::default()));
        for text in ["", "..", "a/b", "-a", "a b", &"a".repeat(33)] {
            assert!(text.parse::<ClassName>().is_err(), "{text}");
        }
    }
}
