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

/// The TOML files of a directory, with `2-fees` before `10-forks`. Editors and macOS leave hidden ones.
/// `notes` gets the entries that seem to be misnamed.
fn toml_files(directory: &Path, notes: &mut Vec<String>) -> Result<Vec<PathBuf>, LabError> {
    let entries = fs::read_dir(directory).and_then(Iterator::collect::<Result<Vec<_>, _>>);
    let entries = entries.map_err(LabError::file("read the directory", directory))?;
    let files = entries.iter().filter_map(|entry| {
        let name = entry.file_name().to_string_lossy().to_lowercase();
        if name.ends_with(".toml.txt") || name == "language" {
            notes.push(format!(
                "{} is ignored: the lab reads only NAME.toml and languages/CODE.toml",
                entry.path().display()
            ));
        }
        let (prefix, rest) =
            name.split_at(name.find(|c: char| c.is_ascii_digit()).unwrap_or(name.len()));
        let number = rest.split(|c: char| !c.is_ascii_digit()).next()?.parse::<u64>().ok();
        (name.ends_with(".toml") && !name.starts_with('.'))
            .then(|| (prefix.to_owned(), number, entry.path()))
    });
    let sorted: BTreeSet<_> = files.collect();
    Ok(sorted.into_iter().map(|(_, _, path)| path).collect())
}

impl Materials {
    /// Fails on the first broken file, so that a lecture does not.
    pub fn load(directory: &Path, backend: BackendKind) -> Result<Self, LabError> {
        let directory = input::expand_home(directory, Path::new(""));
        let mut materials = Self::default();
        let mut files = |directory: &Path| toml_files(directory, &mut materials.notes);
        let lessons = files(&directory)?;
        let languages = Some(directory.join("languages")).filter(|path| path.exists());
        let languages = languages.as_deref().map_or(Ok(Vec::new()), files)?;
        if lessons.is_empty() && languages.is_empty() {
            return Err(LabError::invalid(format!(
                "{} has no lesson (NAME.toml) and no language (languages/CODE.toml)",
                directory.display()
            )));
        }
        let mut known: BTreeSet<_> = materials.languages.texts().cloned().collect();
        for path in lessons {
            known.extend(materials.add_lesson(&path, backend)?.texts().into_iter().cloned());
        }
        for path in languages {
            materials.add_language(&path, &known)?;
        }
        Ok(materials)
    }

    /// Returns the lesson, also if only the other back end can play it.
    fn add_lesson(&mut self, path: &Path, backend: BackendKind) -> Result<Scenario, LabError> {
        let load = |backend| Scenario::load(&path.to_string_lossy(), &[], &[], backend);
        let error = match load(backend) {
            Ok(lesson) => {
                self.notes.extend(
                    lesson.inputs.notes().iter().map(|text| format!("{}: {text}", path.display())),
                );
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
        load(other).map_err(|_| {
            let text = input::read_text(path, MAX_LANGUAGE_BYTES).unwrap_or_default();
            LabError::invalid(match text.lines().any(|line| line.trim() == "[strings]") {
                true => format!(
                    "{} is a language; move it into the subdirectory `languages`",
                    path.display()
                ),
                false => error.to_string(),
            })
        })
    }

    /// `known` has the English texts of the pages and the lessons.
    fn add_language(&mut self, path: &Path, known: &BTreeSet<String>) -> Result<(), LabError> {
        let (file, code) = (path.display(), path.file_stem().unwrap_or_default().to_string_lossy());
        let text = input::read_text(path, MAX_LANGUAGE_BYTES)
            .map_err(LabError::io(format!("read {file}")))?;
        let keys = self.languages.add(&code, &text);
        let mut unused = keys.map_err(|reason| LabError::invalid(format!("{file}: {reason}")))?;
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
