//! Turns the text of a scenario into its validated contents, or into an error with a position.

use std::sync::LazyLock;

use serde_json::{Map, Value};

use super::cursor::{Cursor, Parsed, Problem};
use super::deserializer::deserialize;
use super::parameters::{self, Override};
use super::tables::{File, keys_of};
use super::{document, dry_run, network};
use crate::lab::model::config::{BackendKind, LabConfig};
use crate::lab::scenario::attacker::Role;
use crate::lab::scenario::error::ScenarioError;
use crate::lab::scenario::source::Source;
use crate::lab::scenario::timeline::Timeline;

static FILE_KEYS: LazyLock<Vec<String>> = LazyLock::new(keys_of::<File>);

/// What a valid file says.
pub(in crate::lab::scenario) struct Contents {
    pub(crate) title: Option<String>,
    pub(crate) description: Option<String>,
    pub(crate) parameters: Map<String, Value>,
    pub(crate) config: LabConfig,
    pub(crate) attacker: Option<Role>,
    pub(crate) timeline: Timeline,
}

/// Reads a scenario. `overrides` holds the keys and values of `--set`.
pub(in crate::lab::scenario) fn read(
    source: &Source,
    overrides: &[(String, String)],
    backend: BackendKind,
) -> Result<Contents, ScenarioError> {
    let text = &*source.text;
    let overrides: Vec<_> = (overrides.iter().zip(text.len() + 1..))
        .map(|((key, value), offset)| Override::new(key, value, offset))
        .collect();
    parse(text, &overrides, backend).map_err(|Problem { offset, message }| {
        if let Some(setting) = Override::at(&overrides, offset) {
            return ScenarioError::Setting { setting, message };
        }
        let before = &text[..text.floor_char_boundary(offset)];
        ScenarioError::Invalid {
            file: source.name.clone(),
            line: before.matches('\n').count() + 1,
            column: before.chars().rev().take_while(|c| *c != '\n').count() + 1,
            message,
        }
    })
}

fn parse(text: &str, overrides: &[Override<'_>], backend: BackendKind) -> Parsed<Contents> {
    let mut tree = document::parse(text)?;
    // A mistyped `[parameters]` is reported as such, and not as a parameter that is missing.
    Cursor::root(&tree).check_keys(&FILE_KEYS)?;
    let parameters = parameters::resolve(&mut tree, overrides)?;
    let root = Cursor::root(&tree);
    let file: File = deserialize(root)?;
    let (mut config, desired, attacker) = network::validate(&file, root, backend)?;
    let timeline = dry_run::validate(&file, root, &mut config, desired, attacker.as_ref())?;
    Ok(Contents {
        title: file.title,
        description: file.description,
        parameters,
        config,
        attacker,
        timeline,
    })
}
