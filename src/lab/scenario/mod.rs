//! Scenarios: experiments and lessons that a TOML file describes (`docs/scenarios.md`).
//!
//! | module | purpose |
//! |---|---|
//! | `document`, `syntax`, `network`, `timeline` | read and validate the file |
//! | `player` | plays the timeline on a back end |
//! | `lesson`, `wording`, `next_button` | what an audience sees: the captions, and why one is missing |
//! | `observations`, `tree`, `cycles`, `condition` | what has happened so far, and conditions on it |
//! | `strategy`, `attacker` | mining strategies, and the transfer of their blocks |

mod attacker;
pub(super) mod condition;
pub(super) mod cycles;
mod document;
mod lesson;
mod network;
pub(super) mod next_button;
pub(super) mod observations;
pub(super) mod player;
pub(super) mod strategy;
mod syntax;
#[cfg(test)]
mod tests;
pub(super) mod timeline;
pub(super) mod tree;
mod wording;

use std::io;
use std::path::Path;
use std::sync::Arc;

use serde_json::json;

use crate::consensus::{ChainSpec, Retarget};
use crate::lab::error::LabError;
use crate::lab::model::config::LabConfig;
use crate::util::input;
use attacker::Role;
use condition::Condition;
use document::{Data, Origin, Parsed, Problem, Value};
use timeline::{End, Step, Timeline};

/// Maximum size of a scenario file: room for a thousand steps.
const MAX_BYTES: u64 = 256 << 10;

/// The name and text of each built-in scenario.
pub(crate) const BUILT_IN: [(&str, &str); 6] = [
    ("partition", include_str!("builtin/partition.toml")),
    ("double-spend", include_str!("builtin/double-spend.toml")),
    ("stale-rate", include_str!("builtin/stale-rate.toml")),
    ("race-attack", include_str!("builtin/race-attack.toml")),
    (
        "selfish-mining",
        include_str!("builtin/selfish-mining.toml"),
    ),
    ("eclipse", include_str!("builtin/eclipse.toml")),
];

const KEYS: [&str; 10] = [
    "title",
    "description",
    "parameters",
    "network",
    "chain",
    "node",
    "link",
    "step",
    "end",
    "assert",
];

/// The sections whose keys `--set` can change even if they are not parameters.
const SETTABLE: [(&str, &[&str]); 3] = [
    ("network", &network::NETWORK_KEYS),
    ("chain", &network::CHAIN_KEYS),
    ("end", &timeline::END_KEYS),
];

/// A scenario cannot be loaded.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ScenarioError {
    #[error("'{0}' is neither a file nor a built-in scenario ({names})", names = built_in_names())]
    Unknown(String),
    #[error("cannot read {path}: {source}")]
    Unreadable { path: String, source: io::Error },
    #[error("{file}, line {line}, column {column}: {message}")]
    Invalid {
        file: String,
        line: usize,
        column: usize,
        message: String,
    },
    #[error("--set {setting}: {message}")]
    Setting { setting: String, message: String },
    #[error("the sweep would take more than {0} runs; give --set fewer values or lower --repeat")]
    TooManyRuns(usize),
}

/// The names of the built-in scenarios, separated by commas.
pub(crate) fn built_in_names() -> String {
    BUILT_IN.map(|(name, _)| name).join(", ")
}

/// The text of a scenario.
#[derive(Debug, Clone)]
pub(crate) struct Source {
    /// The name of a built-in scenario, or a path.
    pub(crate) name: String,
    pub(crate) text: Arc<str>,
}

impl Source {
    pub(crate) fn built_in(name: &str) -> Option<Self> {
        let (name, text) = BUILT_IN.iter().find(|(known, _)| *known == name)?;
        Some(Self {
            name: (*name).to_owned(),
            text: (*text).into(),
        })
    }

    /// A built-in name takes precedence, since results are often in a directory of that name.
    pub(super) fn find(name_or_path: &str) -> Result<Self, ScenarioError> {
        if let Some(source) = Self::built_in(name_or_path) {
            return Ok(source);
        }
        let name = name_or_path.to_owned();
        let path = input::expand_home(Path::new(name_or_path), Path::new("."));
        match input::read_text(&path, MAX_BYTES) {
            Ok(text) => Ok(Self {
                name,
                text: text.into(),
            }),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                Err(ScenarioError::Unknown(name))
            }
            Err(source) => Err(ScenarioError::Unreadable { path: name, source }),
        }
    }

    fn error(&self, Problem { origin, message }: Problem) -> ScenarioError {
        match origin {
            Origin::Override(setting) => ScenarioError::Setting { setting, message },
            Origin::File(offset) => {
                let before = &self.text[..self.text.floor_char_boundary(offset)];
                ScenarioError::Invalid {
                    file: self.name.clone(),
                    line: before.matches('\n').count() + 1,
                    column: before.chars().rev().take_while(|c| *c != '\n').count() + 1,
                    message,
                }
            }
        }
    }
}

/// A validated scenario.
#[derive(Debug, Clone)]
pub(crate) struct Scenario {
    pub(crate) source: Source,
    pub(crate) title: String,
    pub(crate) description: String,
    /// The file's parameters and the other keys that `--set` has changed, with their values.
    pub(crate) parameters: serde_json::Map<String, serde_json::Value>,
    pub(super) config: LabConfig,
    pub(super) attacker: Option<Role>,
    pub(super) steps: Vec<Step>,
    end: End,
    assertions: Vec<Condition>,
}

impl Scenario {
    /// Loads a built-in scenario or a file. `overrides` holds the keys and values of `--set`.
    pub(crate) fn load(
        name_or_path: &str,
        overrides: &[(String, String)],
    ) -> Result<Self, ScenarioError> {
        Self::from_source(&Source::find(name_or_path)?, overrides)
    }

    pub(super) fn from_source(
        source: &Source,
        overrides: &[(String, String)],
    ) -> Result<Self, ScenarioError> {
        Self::parse(source, overrides).map_err(|problem| source.error(problem))
    }

    fn parse(source: &Source, overrides: &[(String, String)]) -> Parsed<Self> {
        let mut document = Value::parse(&source.text)?;
        document.table(&KEYS)?;
        let parameters = resolve_parameters(&mut document, overrides)?;
        let root = document.table(&KEYS)?;
        let (mut config, attacker) = network::read(root)?;
        let timeline = Timeline::read(root, &mut config, attacker.as_ref())?;
        let title = root.read("title", Value::text)?;
        let title = title.filter(|title| !title.trim().is_empty());
        let description = root.read("description", Value::text)?;
        Ok(Self {
            source: source.clone(),
            title: title.unwrap_or(&source.name).to_owned(),
            description: description.unwrap_or_default().to_owned(),
            parameters,
            config,
            attacker,
            steps: timeline.steps,
            end: timeline.end,
            assertions: timeline.assertions,
        })
    }

    /// The parameters as `KEY=VALUE`, the form that `--set` takes.
    pub(crate) fn parameter_list(&self) -> Vec<String> {
        let pair = |(key, value): (_, &serde_json::Value)| match value.as_str() {
            Some(text) => format!("{key}={text}"),
            None => format!("{key}={value}"),
        };
        self.parameters.iter().map(pair).collect()
    }

    /// The lab that the scenario needs.
    pub(crate) fn config(&self) -> LabConfig {
        self.config.clone()
    }

    /// Moves the scenario to the chain of attached nodes, or explains why it cannot run on them.
    pub(crate) fn attach(&mut self, chain: &ChainSpec) -> Result<(), LabError> {
        let parameters = |spec: &ChainSpec| {
            [
                ("subsidy", spec.subsidy.to_string()),
                ("halving_interval", spec.halving_interval.to_string()),
                ("maturity", spec.coinbase_maturity.to_string()),
                ("max_block_size", spec.max_block_size.to_string()),
            ]
        };
        let mut pairs = parameters(&self.config.chain)
            .into_iter()
            .zip(parameters(chain));
        let verb = (1..)
            .zip(&self.steps)
            .find_map(|(number, step): (usize, _)| {
                Some((number, step.action.as_ref()?.process_verb()?))
            });
        let name = &chain.name;
        let reason = if let Some((number, verb)) = verb {
            format!("step {number} is '{verb}', which needs control of a node's process")
        } else if let Some(((key, wanted), (_, actual))) = pairs.find(|(a, b)| a != b) {
            format!("it needs a new chain with {key} = {wanted}, and '{name}' has {actual}")
        } else if self.config.block_time.is_some() && chain.retarget != Retarget::Fixed {
            format!("its block time needs a chain with a fixed difficulty, and '{name}' retargets")
        } else {
            self.config.chain = chain.clone();
            return Ok(());
        };
        Err(LabError::invalid(format!(
            "the scenario cannot run on attached nodes: {reason}"
        )))
    }

    /// Returns true if the file has an `[end]`.
    pub(crate) const fn has_end(&self) -> bool {
        self.end.is_set()
    }
}

/// Applies the overrides and replaces each `"$name"`. Returns the values to report.
fn resolve_parameters(
    document: &mut Value,
    overrides: &[(String, String)],
) -> Parsed<serde_json::Map<String, serde_json::Value>> {
    let declared = document.entry("parameters")?.entries()?.to_vec();
    let mut reported = serde_json::Map::new();
    for parameter in &declared {
        reported.insert(parameter.key.clone(), scalar(parameter)?);
    }
    // A parameter that nothing uses would make a sweep silently measure the same thing again.
    let mut unused = declared.clone();
    document.clone().substitute(&declared, &mut unused)?;
    if let Some(Value {
        key, key_origin, ..
    }) = unused.first()
    {
        let remedy = format!("write \"${key}\" where its value belongs");
        return Err(key_origin.problem(format!("parameter `{key}` is not used; {remedy}")));
    }
    for (flag_key, text) in overrides {
        let (section, key) = locate(flag_key, &declared).ok_or_else(|| {
            let names: Vec<_> = declared.iter().map(|found| found.key.as_str()).collect();
            let parameters = match &names[..] {
                [] => String::new(),
                names => format!("a parameter ({}) or ", names.join(", ")),
            };
            Origin::Override(format!("{flag_key}={text}")).problem(format!(
                "unknown key; expected {parameters}a key of [network], [chain] or [end]"
            ))
        })?;
        let value = Value::from_override(flag_key, key, text);
        reported.insert(flag_key.clone(), scalar(&value)?);
        let entry = document.entry(section)?.entry(key)?;
        if let Origin::Override(earlier) = &entry.origin {
            return Err(value
                .origin
                .problem(format!("--set {earlier} sets the same key")));
        }
        *entry = value;
    }
    let parameters = document.entry("parameters")?.entries()?.to_vec();
    unused.clone_from(&parameters);
    document.substitute(&parameters, &mut unused)?;
    match unused
        .iter()
        .find(|parameter| matches!(parameter.origin, Origin::Override(_)))
    {
        Some(parameter) => Err(parameter
            .origin
            .problem("another --set replaces the value that this parameter gives")),
        None => Ok(reported),
    }
}

/// The section and key that `--set KEY` changes.
fn locate<'a>(key: &'a str, parameters: &[Value]) -> Option<(&'static str, &'a str)> {
    if parameters.iter().any(|parameter| parameter.key == key) {
        return Some(("parameters", key));
    }
    SETTABLE.iter().find_map(|(section, keys)| {
        let bare = key
            .strip_prefix(section)
            .and_then(|rest| rest.strip_prefix('.'));
        let key = bare.unwrap_or(key);
        keys.contains(&key).then_some((*section, key))
    })
}

fn scalar(value: &Value) -> Parsed<serde_json::Value> {
    Ok(match &value.data {
        Data::Text(text) => json!(text),
        Data::Integer(number) => json!(number),
        Data::Float(number) => json!(number),
        Data::Flag(flag) => json!(flag),
        Data::List(_) | Data::Table(_) => return Err(value.expected("a single value")),
    })
}
