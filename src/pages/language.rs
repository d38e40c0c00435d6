//! The translations of the student's page, the lesson view and the lessons.
//!
//! The key of a string is its English text. A missing string is therefore shown in English, and so is
//! one whose English text has changed.

use std::collections::{BTreeMap, BTreeSet};

use quarry_core::util::input;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use toml::Spanned;

/// It has every string of the pages and of the built-in lessons, which tests check.
pub(super) const SPANISH: &str = include_str!("languages/es.toml");
/// The plural categories of the Unicode CLDR.
const FORMS: [&str; 6] = ["zero", "one", "two", "few", "many", "other"];

#[derive(Clone, Copy, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Direction {
    #[default]
    Ltr,
    Rtl,
}

#[derive(Serialize, Deserialize)]
#[serde(untagged, expecting = "expected a text in quotation marks, or a table of plural forms")]
enum Translation {
    Text(String),
    Plural(BTreeMap<String, String>),
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct File {
    name: Option<String>,
    note: Option<String>,
    direction: Option<Direction>,
    strings: BTreeMap<Spanned<String>, Translation>,
}

#[derive(Default, Serialize)]
pub struct Language {
    code: String,
    name: String,
    note: Option<String>,
    direction: Direction,
    strings: BTreeMap<String, Translation>,
}

/// By their codes.
pub struct Languages(BTreeMap<String, Language>);

fn placeholders(text: &str) -> BTreeSet<&str> {
    let names = text.split('{').skip(1).filter_map(|rest| Some(rest.split_once('}')?.0));
    names
        .filter(|name| !name.is_empty() && name.chars().all(|c| c.is_alphanumeric() || c == '_'))
        .collect()
}

impl Translation {
    fn check(&self, english: &str) -> Result<(), String> {
        let wanted = placeholders(english);
        let (texts, optional) = match self {
            Self::Text(text) => (vec![text], None),
            Self::Plural(forms) => {
                if !forms.contains_key("other")
                    || forms.keys().any(|form| !FORMS.contains(&&**form))
                {
                    return Err(format!(
                        "plural forms must include `other`, and be among {}",
                        FORMS.join(", ")
                    ));
                }
                (forms.values().collect(), Some("count"))
            }
        };
        for given in texts.into_iter().map(|text| placeholders(text)) {
            if let Some(name) = given.difference(&wanted).next() {
                return Err(format!(
                    "the English text has no {{{name}}}; do not translate the names in braces"
                ));
            }
            if let Some(name) = wanted.difference(&given).find(|name| Some(**name) != optional) {
                return Err(format!("the translation lacks {{{name}}}"));
            }
        }
        Ok(())
    }
}

/// Returns a BCP 47 tag with a language, and perhaps a script and a region, in its usual spelling.
fn parse_code(text: &str) -> Option<String> {
    let letters =
        |part: &str, count| part.len() == count && part.bytes().all(|c| c.is_ascii_alphabetic());
    let digits = |part: &str| part.len() == 3 && part.bytes().all(|c| c.is_ascii_digit());
    let text = text.to_lowercase();
    let mut parts = text.split(['-', '_']).peekable();
    let mut code = parts.next_if(|part| letters(part, 2) || letters(part, 3))?.to_owned();
    if let Some(script) = parts.next_if(|part| letters(part, 4)) {
        code = format!("{code}-{}{}", script[..1].to_uppercase(), &script[1..]);
    }
    if let Some(region) = parts.next_if(|part| letters(part, 2) || digits(part)) {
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
        let code = parse_code(code).filter(|code| code != "en");
        let code = code.ok_or(
            "name the file by the code of a language other than English, \
             such as fr.toml or pt-BR.toml",
        )?;
        let mut file: File =
            toml::from_str(text).map_err(|error| input::toml_error(text, &error))?;
        file.strings
            .retain(|_, given| !matches!(given, Translation::Text(text) if text.trim().is_empty()));
        let mut keys: Vec<_> = file.strings.keys().cloned().collect();
        keys.sort_by_key(|key| key.span().start);
        for key in &keys {
            let checked = file.strings[key].check(key.get_ref());
            checked.map_err(|reason| {
                format!("{}: {reason}", input::position(text, key.span().start))
            })?;
        }
        let language = self.0.entry(code.clone()).or_insert_with(|| Language {
            name: code.clone(),
            code,
            ..Language::default()
        });
        if let Some(name) = file.name.filter(|name| !name.trim().is_empty()) {
            language.name = name;
        }
        language.note = file.note.or(language.note.take());
        language.direction = file.direction.unwrap_or(language.direction);
        language
            .strings
            .extend(file.strings.into_iter().map(|(key, given)| (key.into_inner(), given)));
        Ok(keys)
    }

    pub fn list(&self) -> Value {
        let entry = |language: &Language| json!({ "code": language.code, "name": language.name });
        json!({ "languages": self.0.values().map(entry).collect::<Vec<_>>() })
    }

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
