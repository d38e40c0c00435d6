//! Reads the directory of `--lessons`: a teacher's lessons, and the languages in `languages`.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use quarry_core::util::{format, input};
use quarry_pages::Languages;
use quarry_sim::error::LabError;
use quarry_sim::model::config::BackendKind;
use quarry_sim::scenario::Scenario;

/// Maximum size of a language file. The built-in one has less than a tenth of this.
const MAX_LANGUAGE_BYTES: u64 = 1 << 20;

/// The lessons that a lab has besides the built-in ones, and all its languages.
#[derive(Default)]
pub struct Materials {
    pub(super) lessons: Vec<Scenario>,
    pub(super) languages: Languages,
    /// What the teacher should know about the files.
    pub(super) notes: Vec<String>,
}

/// Splits off a file name's first number, so that `2-fees` sorts before `10-forks`.
fn sort_key(name: &str) -> (String, Option<u64>) {
    let (prefix, rest) =
        name.split_at(name.find(|c: char| c.is_ascii_digit()).unwrap_or(name.len()));
    let digits = rest.split(|c: char| !c.is_ascii_digit()).next().unwrap_or_default();
    (prefix.to_owned(), digits.parse().ok())
}

/// Returns the TOML files of a directory in order, without the hidden files that editors and macOS
/// leave. Adds a note for each entry that seems to be misnamed.
fn toml_files(directory: &Path, notes: &mut Vec<String>) -> Result<Vec<PathBuf>, LabError> {
    let entries: Vec<_> = fs::read_dir(directory)
        .and_then(|entries| entries.collect())
        .map_err(LabError::file("read the directory", directory))?;
    let mut files = BTreeSet::new();
    for entry in entries {
        let name = entry.file_name().to_string_lossy().to_lowercase();
        if name.ends_with(".toml.txt") || name == "language" {
            notes.push(format!(
                "{} is ignored: the lab reads only NAME.toml and languages/CODE.toml",
                entry.path().display()
            ));
        }
        if name.ends_with(".toml") && !name.starts_with('.') {
            files.insert((sort_key(&name), entry.path()));
        }
    }
    Ok(files.into_iter().map(|(_, path)| path).collect())
}

/// Returns true if a file has the section of a language.
fn is_language_file(path: &Path) -> bool {
    // This check only chooses an error message, so an unreadable file counts as no language.
    let text = input::read_text(path, MAX_LANGUAGE_BYTES).unwrap_or_default();
    text.lines().any(|line| line.trim() == "[strings]")
}

impl Materials {
    /// Reads all lessons and languages. A broken file fails now, rather than during a lecture.
    pub fn load(directory: &Path, backend: BackendKind) -> Result<Self, LabError> {
        let directory = input::expand_home(directory, Path::new(""));
        let mut materials = Self::default();
        let lessons = toml_files(&directory, &mut materials.notes)?;
        let languages_dir = directory.join("languages");
        let languages = if languages_dir.exists() {
            toml_files(&languages_dir, &mut materials.notes)?
        } else {
            Vec::new()
        };
        if lessons.is_empty() && languages.is_empty() {
            return Err(LabError::invalid(format!(
                "{} has no lesson (NAME.toml) and no language (languages/CODE.toml)",
                directory.display()
            )));
        }

        let mut known: BTreeSet<_> = materials.languages.texts().cloned().collect();
        for path in lessons {
            let lesson = materials.add_lesson(&path, backend)?;
            known.extend(lesson.texts().into_iter().cloned());
        }
        for path in languages {
            materials.add_language(&path, &known)?;
        }
        Ok(materials)
    }

    /// Loads and returns a lesson. If only the other back end can play it, adds a note instead of the
    /// lesson.
    fn add_lesson(&mut self, path: &Path, backend: BackendKind) -> Result<Scenario, LabError> {
        let load = |backend| Scenario::load(&path.to_string_lossy(), &[], &[], backend);
        let error = match load(backend) {
            Ok(lesson) => {
                for text in lesson.inputs.notes() {
                    self.notes.push(format!("{}: {text}", path.display()));
                }
                self.lessons.push(lesson.clone());
                return Ok(lesson);
            }
            Err(error) => error,
        };

        self.notes.push(format!("this lab leaves a lesson out: {error}"));
        let other = match backend {
            BackendKind::Nodes => BackendKind::Simulator,
            BackendKind::Simulator => BackendKind::Nodes,
        };
        match load(other) {
            Ok(lesson) => Ok(lesson),
            Err(_) if is_language_file(path) => Err(LabError::invalid(format!(
                "{} is a language; move it into the subdirectory `languages`",
                path.display()
            ))),
            Err(_) => Err(LabError::invalid(error.to_string())),
        }
    }

    /// Loads a language, and notes its unused keys. `known` has the English texts of the pages and the
    /// lessons.
    fn add_language(&mut self, path: &Path, known: &BTreeSet<String>) -> Result<(), LabError> {
        let file = path.display();
        let code = path.file_stem().unwrap_or_default().to_string_lossy();
        let text = input::read_text(path, MAX_LANGUAGE_BYTES)
            .map_err(LabError::io(format!("read {file}")))?;
        let mut unused = self
            .languages
            .add(&code, &text)
            .map_err(|reason| LabError::invalid(format!("{file}: {reason}")))?;
        unused.retain(|key| !known.contains(key.get_ref()));
        if let Some(first) = unused.first() {
            self.notes.push(format!(
                "{file} translates {} that no page or lesson has, first in {}; \
                 a key must match exactly, and the pages write an apostrophe as ’",
                format::count(unused.len(), "text"),
                input::position(&text, first.span().start)
            ));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use quarry_sim::scenario::Source;

    use super::*;

    fn load(files: &[(&str, &str)]) -> Result<Materials, LabError> {
        let directory = tempfile::tempdir().unwrap();
        fs::create_dir(directory.path().join("languages")).unwrap();
        for (name, text) in files {
            fs::write(directory.path().join(name), text).unwrap();
        }
        Materials::load(directory.path(), BackendKind::Simulator)
    }

    #[test]
    fn lessons_are_in_numerical_order_and_what_is_unused_is_reported() {
        let materials = load(&[
            ("week10.toml", "title = 'Ten'\n[[step]]\ntitle = 'Hello'"),
            ("Week2.TOML", "title = 'Two'\n[[step]]\ntitle = 'Hello'"),
            (
                "real.toml",
                &Source::built_in("fees")
                    .unwrap()
                    .text
                    .replace("[chain]", "[chain]\nretarget = 'quarry'"),
            ),
            ("._week2.toml", "\0"),
            ("notes.txt", "["),
            ("week3.toml.txt", ""),
            ("languages/fr.toml", "\u{feff}[strings]\r\nHello = 'Salut'\r\nHelo = 'Salut'"),
        ])
        .unwrap();
        let titles: Vec<_> = materials.lessons.iter().map(|lesson| &lesson.title).collect();
        assert_eq!(titles, ["Two", "Ten"]);
        let [misnamed, skipped, unused] = &materials.notes[..] else {
            panic!("{:?}", materials.notes)
        };
        assert!(misnamed.contains("week3.toml.txt is ignored"), "{misnamed}");
        assert!(skipped.contains("real.toml, line"), "{skipped}");
        assert!(unused.contains("1 text that no page or lesson has, first in line 3"), "{unused}");
    }

    #[test]
    fn broken_or_misplaced_file_is_refused() {
        for (name, text, cause) in [
            ("a.toml", "[[step]]\ntitel = 'a'", "a.toml, line 2"),
            ("languages/fr.toml", "[strings]\nNext = Suivant", "fr.toml: line 2"),
            ("languages/french.toml", "[strings]", "such as fr.toml"),
            ("fr.toml", "[strings]", "move it into"),
            ("a.txt", "", "has no lesson"),
        ] {
            let error = load(&[(name, text)]).err().unwrap().to_string();
            assert!(error.contains(cause), "{error}");
        }
    }
}
