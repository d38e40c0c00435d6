//! The networks between which a live lab can switch: its own, and those of the lessons.

use std::path::Path;
use std::sync::OnceLock;

use itertools::Itertools;
use quarry_core::util::input::excerpt;
use quarry_sim::error::LabError;
use quarry_sim::model::config::{BackendKind, LabConfig};
use quarry_sim::model::status::{LessonEntry, Lessons};
use quarry_sim::scenario::{LESSONS, Scenario};

/// A network to run: its configuration and, for a lesson, the scenario that is played on it.
#[derive(Clone)]
pub(super) struct Program {
    pub(super) config: LabConfig,
    pub(super) scenario: Option<Scenario>,
}

impl From<Scenario> for Program {
    fn from(scenario: Scenario) -> Self {
        Self { config: scenario.config.clone(), scenario: Some(scenario) }
    }
}

/// Describes a scenario. A file is named without its directory, because guests see the name.
pub(super) fn entry(scenario: &Scenario) -> LessonEntry {
    let source = &scenario.source.name;
    let name = Path::new(source).file_name().unwrap_or_default().to_string_lossy().into_owned();
    LessonEntry {
        title: scenario.title.replace(source, &name),
        name,
        description: scenario.description.clone(),
    }
}

/// The lessons that a lab offers, and its own network, to which it returns after a lesson.
pub(super) struct Course {
    /// The lab's own network, unless the lab was started only for a scenario.
    home: Option<LabConfig>,
    /// The scenario with which the lab was started.
    first: Option<Scenario>,
    /// The lessons of `--lessons`.
    given: Vec<Scenario>,
    /// `None` for attached nodes, whose network the lab cannot replace.
    backend: Option<BackendKind>,
    /// All lessons. Loading them takes a moment, so that happens only when they are first needed.
    lessons: OnceLock<Vec<Scenario>>,
}

impl Course {
    pub(super) const fn new(
        home: Option<LabConfig>,
        first: Option<Scenario>,
        given: Vec<Scenario>,
        backend: Option<BackendKind>,
    ) -> Self {
        Self { home, first, given, backend, lessons: OnceLock::new() }
    }

    /// Returns the scenario of the start, the teacher's lessons, and the built-in lessons that the
    /// back end can play.
    fn lessons(&self) -> &[Scenario] {
        self.lessons.get_or_init(|| {
            let Some(backend) = self.backend else {
                return Vec::new();
            };
            let load = |name| Scenario::load(name, &[], &[], backend).ok();
            let mut lessons = self.given.clone();
            lessons.extend(LESSONS.into_iter().filter_map(load));
            if let Some(first) = self.first.clone() {
                let name = entry(&first).name;
                match lessons.iter_mut().find(|lesson| entry(lesson).name == name) {
                    Some(lesson) => *lesson = first,
                    None => lessons.insert(0, first),
                }
            }
            lessons
        })
    }

    /// Lists the lessons for the dashboard. `current` is the one that is being played.
    pub(super) fn list(&self, current: Option<&Scenario>) -> Lessons {
        Lessons {
            lessons: self.lessons().iter().map(entry).collect(),
            current: current.map(|scenario| entry(scenario).name),
            has_home: self.home.is_some() && self.backend.is_some(),
        }
    }

    /// Returns the lesson with this name, or without one the lab's own network.
    pub(super) fn find(&self, name: Option<&str>) -> Result<Program, LabError> {
        if self.backend.is_none() {
            return Err(LabError::Unavailable("lesson"));
        }
        let Some(name) = name else {
            let config = self.home.clone().ok_or_else(|| {
                LabError::invalid(
                    "the lab has no network of its own to return to, because it was started with \
                     --scenario; name a lesson",
                )
            })?;
            return Ok(Program { config, scenario: None });
        };

        let named = |name: &str| {
            self.lessons().iter().find(|lesson| entry(lesson).name.eq_ignore_ascii_case(name))
        };
        if let Some(lesson) = named(name.trim()).or_else(|| named(&format!("{}.toml", name.trim())))
        {
            return Ok(Program::from(lesson.clone()));
        }
        let names = self.lessons().iter().map(|lesson| entry(lesson).name).join(", ");
        Err(LabError::invalid(format!(
            "this lab has no lesson '{}'; choose one of {names}",
            excerpt(name)
        )))
    }
}
