//! The translations of the student's page, the lesson view and the lessons.
//!
//! The key of a string is its English text. A missing string is therefore shown in English, and so
//! is one whose English text has changed.

use std::collections::{BTreeMap, BTreeSet};

use quarry_core::util::input;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use toml::Spanned;

/// The built-in translation. Tests check that it has every string of the pages and of the built-in
/// lessons.
pub(super) const SPANISH: &str = include_str!("languages/es.toml");
/// The plural categories of the Unicode CLDR.
const PLURAL_FORMS: [&str; 6] = ["zero", "one", "two", "few", "many", "other"];

/// The writing direction: left to right, or right to left.
#[derive(Clone, Copy, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Direction {
    #[default]
    Ltr,
    Rtl,
}

/// The translation of one English text.
#[derive(Serialize, Deserialize)]
#[serde(untagged, expecting = "expected a text in quotation marks, or a table of plural forms")]
enum Translation {
    Text(String),
    /// One text for each plural category, such as `one` and `other`.
    Plural(BTreeMap<String, String>),
}

/// The content of a language file.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct File {
    name: Option<String>,
    note: Option<String>,
    direction: Option<Direction>,
    strings: BTreeMap<Spanned<String>, Translation>,
}

/// One language, merged from all of its files, as the pages receive it.
#[derive(Default, Serialize)]
pub struct Language {
    code: String,
    name: String,
    note: Option<String>,
    direction: Direction,
    strings: BTreeMap<String, Translation>,
}

/// All available languages, indexed by their codes.
pub struct Languages(BTreeMap<String, Language>);

/// Returns the names of the placeholders in `text`, such as `count` for `{count}`.
fn placeholders(text: &str) -> BTreeSet<&str> {
    text.split('{')
        .skip(1)
        .filter_map(|rest| rest.split_once('}'))
        .map(|(name, _)| name)
        .filter(|name| !name.is_empty() && name.chars().all(|c| c.is_alphanumeric() || c == '_'))
        .collect()
}

impl Translation {
    /// Whether the translator has left the text empty, so that it counts as missing.
    fn is_blank(&self) -> bool {
        matches!(self, Self::Text(text) if text.trim().is_empty())
    }

    /// Checks the plural forms, and that each text has the placeholders of `english`.
    fn check(&self, english: &str) -> Result<(), String> {
        let expected = placeholders(english);
        match self {
            Self::Text(text) => check_placeholders(text, &expected, &expected),
            Self::Plural(forms) => {
                let are_forms_known =
                    forms.keys().all(|form| PLURAL_FORMS.contains(&form.as_str()));
                if !forms.contains_key("other") || !are_forms_known {
                    return Err(format!(
                        "plural forms must include `other`, and be among {}",
                        PLURAL_FORMS.join(", ")
                    ));
                }
                // A plural form may express the count in words.
                let mut required = expected.clone();
                required.remove("count");
                forms.values().try_for_each(|text| check_placeholders(text, &expected, &required))
            }
        }
    }
}

/// Checks that `text` has only `allowed` placeholders, and all `required` ones.
fn check_placeholders(
    text: &str,
    allowed: &BTreeSet<&str>,
    required: &BTreeSet<&str>,
) -> Result<(), String> {
    let used = placeholders(text);
    if let Some(name) = used.difference(allowed).next() {
        return Err(format!(
            "the English text has no {{{name}}}; do not translate the names in braces"
        ));
    }
    if let Some(name) = required.difference(&used).next() {
        return Err(format!("the translation lacks {{{name}}}"));
    }
    Ok(())
}

impl Language {
    /// Adds the content of a file, which overrides what the language already has.
    fn merge(&mut self, file: File) {
        if let Some(name) = file.name.filter(|name| !name.trim().is_empty()) {
            self.name = name;
        }
        if let Some(note) = file.note {
            self.note = Some(note);
        }
        if let Some(direction) = file.direction {
            self.direction = direction;
        }
        for (english, translation) in file.strings {
            self.strings.insert(english.into_inner(), translation);
        }
    }
}

/// Parses a BCP 47 tag that has a language, and perhaps a script and a region. Returns the tag in
/// its usual spelling, such as `zh-Hant-TW`.
fn parse_code(text: &str) -> Option<String> {
    let is_letters =
        |part: &str, count| part.len() == count && part.bytes().all(|c| c.is_ascii_alphabetic());
    let is_numeric_region =
        |part: &str| part.len() == 3 && part.bytes().all(|c| c.is_ascii_digit());

    let text = text.to_lowercase();
    let mut parts = text.split(['-', '_']).peekable();
    let mut code = parts.next_if(|part| is_letters(part, 2) || is_letters(part, 3))?.to_owned();
    if let Some(script) = parts.next_if(|part| is_letters(part, 4)) {
        let (initial, rest) = script.split_at(1);
        code = format!("{code}-{}{rest}", initial.to_uppercase());
    }
    if let Some(region) = parts.next_if(|part| is_letters(part, 2) || is_numeric_region(part)) {
        code = format!("{code}-{}", region.to_uppercase());
    }
    parts.next().is_none().then_some(code)
}

impl Default for Languages {
    fn default() -> Self {
        let mut languages = Self(BTreeMap::new());
        languages.add("es", SPANISH).expect("a test reads the built-in language");
        languages
    }
}

impl Languages {
    /// The English texts that any language translates.
    pub fn texts(&self) -> impl Iterator<Item = &String> {
        self.0.values().flat_map(|language| language.strings.keys())
    }

    /// Adds the strings of a file to the language with this code. Returns their English texts.
    pub fn add(&mut self, code: &str, text: &str) -> Result<Vec<Spanned<String>>, String> {
        let code = parse_code(code).filter(|code| code != "en").ok_or(
            "name the file by the code of a language other than English, \
             such as fr.toml or pt-BR.toml",
        )?;
        let mut file: File =
            toml::from_str(text).map_err(|error| input::toml_error(text, &error))?;
        file.strings.retain(|_, translation| !translation.is_blank());

        // Check the strings in the order of the file, so that its first error is reported.
        let mut keys: Vec<_> = file.strings.keys().cloned().collect();
        keys.sort_by_key(|key| key.span().start);
        for key in &keys {
            if let Err(reason) = file.strings[key].check(key.get_ref()) {
                return Err(format!("{}: {reason}", input::position(text, key.span().start)));
            }
        }

        let language = self.0.entry(code.clone()).or_insert_with(|| Language {
            name: code.clone(),
            code,
            ..Language::default()
        });
        language.merge(file);
        Ok(keys)
    }

    /// Returns the code and the name of each language, as JSON.
    pub fn list(&self) -> Value {
        let entries: Vec<_> = self
            .0
            .values()
            .map(|language| json!({ "code": language.code, "name": language.name }))
            .collect();
        json!({ "languages": entries })
    }

    /// Returns the language with this code, in any spelling.
    pub fn get(&self, code: &str) -> Option<&Language> {
        self.0.get(&parse_code(code)?)
    }
}

#[cfg(test)]
mod tests {
    use quarry_sim::model::config::BackendKind;
    use quarry_sim::scenario::{LESSONS, Scenario};

    use super::*;

    #[test]
    fn spanish_has_every_text_of_the_built_in_lessons() {
        let languages = Languages::default();
        for name in LESSONS {
            let lesson = Scenario::load(name, &[], &[], BackendKind::Nodes).unwrap();
            for text in lesson.texts() {
                assert!(languages.0["es"].strings.contains_key(text), "{name}: {text}");
            }
        }
    }

    #[test]
    fn file_extends_a_built_in_language_and_an_empty_string_is_missing() {
        let mut languages = Languages::default();
        languages.add("ES", "[strings]\nLanguage = ''\nFees = 'Tasas'\nMoon = 'Luna'").unwrap();
        let spanish = json!(languages.get("es"));
        assert_eq!(spanish["name"], "Español");
        let found = ["Language", "Fees", "Moon"].map(|key| &spanish["strings"][key]);
        assert_eq!(found, ["Idioma", "Tasas", "Luna"]);
    }

    #[test]
    fn broken_string_is_refused_with_its_line() {
        for (line, cause) in [
            ("'Pay {name}' = 'Payer {nom}'", "has no {nom}"),
            ("'Pay {name}' = 'Payer'", "lacks {name}"),
            ("'{count} coins' = { one = 'un' }", "must include `other`"),
            ("Pay = 3", "quotation marks"),
            ("Next = 'Encore'", "duplicate key"),
            ("Pay = “Payer”", "quoted"),
        ] {
            let text = format!("[strings]\nNext = 'Suivant'\n{line}\n");
            let error = Languages(BTreeMap::new()).add("fr", &text).unwrap_err();
            assert!(error.starts_with("line 3") && error.contains(cause), "{error}");
        }
    }

    #[test]
    fn code_is_one_that_a_browser_accepts() {
        for (text, code) in [
            ("PT_br", Some("pt-BR")),
            ("zh-hant-tw", Some("zh-Hant-TW")),
            ("es-419", Some("es-419")),
            ("french", None),
            ("fr copy", None),
            ("fr-CA-CA", None),
        ] {
            assert_eq!(parse_code(text).as_deref(), code);
        }
    }
}
