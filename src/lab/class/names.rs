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

/// Unicode calls this character a symbol, but it is drawn as a space.
const BRAILLE_BLANK: char = '\u{2800}';

fn is_ignorable(c: char) -> bool {
    CodePointSetData::new::<DefaultIgnorableCodePoint>().contains(c)
}

/// Whether a character is drawn by itself, unlike a space or a combining mark.
fn is_drawn(c: char) -> bool {
    c != ' ' && CodePointSetData::new::<GraphemeBase>().contains(c)
}

/// Whether an invisible character changes how its neighbours are drawn, as in Persian and in emoji.
fn shapes_text(c: char) -> bool {
    CodePointSetData::new::<JoinControl>().contains(c)
        || CodePointSetData::new::<VariationSelector>().contains(c)
}

/// Returns a name with single spaces and composed accents, and without needless invisible characters.
pub(super) fn tidy_name(name: &str) -> Result<String, Rejection> {
    let composed: String =
        name.chars().filter(|c| !is_ignorable(*c) || shapes_text(*c)).nfc().collect();
    let name = composed
        .split(|c: char| c.is_whitespace() || c == BRAILLE_BLANK)
        .map(|word| word.trim_start_matches(is_ignorable))
        .filter(|word| !word.is_empty())
        .join(" ");

    let visible = name.replace(is_ignorable, "");
    if !visible.contains(is_drawn) {
        return Err(Reason::BadName.because("Enter a name."));
    }
    if name.chars().count() > MAX_STUDENT_NAME_LENGTH {
        let message = format!("A name can have at most {MAX_STUDENT_NAME_LENGTH} characters.");
        return Err(Reason::BadName.because(message));
    }
    if check_name(&visible).is_err() || visible.parse::<usize>().is_ok() {
        let message = "A name cannot be a number, and cannot have a comma or a control character.";
        return Err(Reason::BadName.because(message));
    }
    Ok(name)
}

/// Whether two names differ only in case, in invisible characters, or in letters that can be confused
/// (Unicode Technical Standard #39).
pub(super) fn look_alike(a: &str, b: &str) -> bool {
    let normalize =
        |name: &str| -> String { name.chars().filter(|c| !is_ignorable(*c)).nfkc().collect() };
    let a = normalize(a);
    let b = normalize(b);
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
