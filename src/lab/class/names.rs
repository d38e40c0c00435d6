//! Students' names: how they are stored, and which of them look alike. Unicode's tables decide.

use icu_properties::CodePointSetData;
use icu_properties::props::{
    DefaultIgnorableCodePoint, GraphemeBase, JoinControl, VariationSelector,
};
use itertools::Itertools;
use quarry_sim::model::names::{MAX_STUDENT_NAME_LENGTH, check_name};
use unicode_normalization::UnicodeNormalization;
use unicode_security::skeleton;

use super::rejection::{Reason, Rejection};

/// Unicode calls it a symbol, but it is drawn as a space.
const BRAILLE_BLANK: char = '\u{2800}';

fn is_ignorable(c: char) -> bool {
    CodePointSetData::new::<DefaultIgnorableCodePoint>().contains(c)
}

/// Whether an invisible character changes how its neighbours are drawn, as in Persian and in emoji.
fn shapes_text(c: char) -> bool {
    CodePointSetData::new::<JoinControl>().contains(c)
        || CodePointSetData::new::<VariationSelector>().contains(c)
}

/// Returns a name with single spaces and composed accents, and without needless invisible characters.
pub(super) fn tidy_name(name: &str) -> Result<String, Rejection> {
    let kept: String =
        name.chars().filter(|c| !is_ignorable(*c) || shapes_text(*c)).nfc().collect();
    let words = kept.split(|c: char| c.is_whitespace() || c == BRAILLE_BLANK);
    let name = words
        .map(|word| word.trim_start_matches(is_ignorable))
        .filter(|word| !word.is_empty())
        .join(" ");
    let bare = name.replace(is_ignorable, "");
    let problem =
        if !bare.contains(|c| c != ' ' && CodePointSetData::new::<GraphemeBase>().contains(c)) {
            "Enter a name.".to_owned()
        } else if name.chars().count() > MAX_STUDENT_NAME_LENGTH {
            format!("A name can have at most {MAX_STUDENT_NAME_LENGTH} characters.")
        } else if check_name(&bare).is_err() || bare.parse::<usize>().is_ok() {
            "A name cannot be a number, and cannot have a comma or a control character.".to_owned()
        } else {
            return Ok(name);
        };
    Err(Reason::BadName.because(problem))
}

/// Whether two names differ only in case, in invisible characters, or in letters that can be confused
/// (Unicode Technical Standard #39).
pub(super) fn look_alike(a: &str, b: &str) -> bool {
    let [a, b] =
        [a, b].map(|name| name.chars().filter(|c| !is_ignorable(*c)).nfkc().collect::<String>());
    a.to_lowercase() == b.to_lowercase() || skeleton(&a).eq(skeleton(&b))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn name_keeps_only_the_invisible_characters_that_shape_it() {
        assert_eq!(tidy_name("  Zoe\u{308} \u{200d} Ek\u{202e}\u{2063}").unwrap(), "Zoë Ek");
        for name in ["علی\u{200c}رضا", "👩\u{200d}💻", "❤\u{fe0f}", "李", "अनु"]
        {
            assert_eq!(tidy_name(name).unwrap(), name);
        }
        for name in [
            "",
            " \u{200b}",
            "\u{3164}",
            "\u{2800}",
            "\u{301}",
            "12",
            "1\u{fe0f}",
            "+4",
            "1-3",
            "a,b",
            "a\u{1b}[2J",
            &"x".repeat(33),
        ] {
            assert!(
                matches!(tidy_name(name), Err(Rejection::Class(Reason::BadName, _))),
                "{name:?}"
            );
        }
    }

    #[test]
    fn twins_look_alike_and_other_names_do_not() {
        for twin in ["ADA", "Ada\u{fe0f}", "A\u{200c}da", "Ａｄａ", "\u{410}d\u{430}"] {
            assert!(look_alike("Ada", twin), "{twin:?}");
        }
        for (a, b) in [("Ada", "Ida"), ("Zoe", "Zoë"), ("Ian", "Lan"), ("Student 1", "Student 2")]
        {
            assert!(!look_alike(a, b), "{a} {b}");
        }
    }
}
