//! Turns the text of a file into a validated scenario, or into an error with a position.

use std::sync::LazyLock;

use serde_json::Value;

use super::cursor::{Cursor, Parsed, Problem};
use super::deserializer::deserialize;
use super::effects::{Links, Parts};
use super::inputs::{InputReader, Inputs};
use super::links::Rotation;
use super::network::Network;
use super::parameters::{self, Override};
use super::strategies::{GivenProgram, PROGRAM_OFFSET};
use super::tables::{File, keys_of};
use super::values::Whole;
use super::{document, dry_run, links, network};
use crate::model::config::{BackendKind, LabConfig};
use crate::model::topology::Topology;
use crate::scenario::attacker::Role;
use crate::scenario::definition::Scenario;
use crate::scenario::error::ScenarioError;
use crate::scenario::source::Source;
use crate::scenario::timeline::Timeline;

static FILE_KEYS: LazyLock<Vec<String>> = LazyLock::new(keys_of::<File>);

/// What validation makes of a file.
struct Validated<'a> {
    config: LabConfig,
    attackers: Vec<Role>,
    timeline: Timeline,
    initial_links: Links,
    reader: InputReader<'a>,
}

impl Scenario {
    /// Loads a scenario as if its seed were higher by `repeat`. `overrides` holds the keys and
    /// values of `--set`.
    pub fn for_repeat(
        source: &Source,
        overrides: &[(String, String)],
        programs: &[GivenProgram],
        backend: BackendKind,
        repeat: u64,
    ) -> Result<Self, ScenarioError> {
        // An error carries only a byte offset. Each `--set` gets an offset of its own past the end
        // of the file, by which `locate` recognizes it.
        let overrides: Vec<_> = overrides
            .iter()
            .zip(source.text.len() + 1..)
            .map(|((key, value), offset)| Override::new(key, value, offset))
            .collect();
        parse(source, &overrides, programs, backend, repeat)
            .map_err(|problem| locate(problem, source, &overrides))
    }
}

/// Turns the offset of a problem into its flag, or into its line and column.
fn locate(problem: Problem, source: &Source, overrides: &[Override<'_>]) -> ScenarioError {
    let Problem { offset, message } = problem;
    if offset == PROGRAM_OFFSET {
        return ScenarioError::Program(message);
    }
    if let Some(setting) = Override::at(overrides, offset) {
        return ScenarioError::Setting { setting, message };
    }
    let before = &source.text[..source.text.floor_char_boundary(offset)];
    ScenarioError::Invalid {
        file: source.name.clone(),
        line: before.matches('\n').count() + 1,
        column: before.chars().rev().take_while(|c| *c != '\n').count() + 1,
        message,
    }
}

/// Validates the network first, and then the timeline against that network.
fn validate<'a>(
    source: &'a Source,
    file: &File,
    root: Cursor<'_>,
    programs: &[GivenProgram],
    backend: BackendKind,
    rotation: Rotation,
) -> Parsed<Validated<'a>> {
    let mut reader = InputReader { source, inputs: Inputs::default() };
    let Network { mut config, desired, attackers } =
        network::validate(file, root, &mut reader, programs, backend, rotation)?;
    let initial_links = Links::of(&desired);
    let timeline = dry_run::validate(file, root, &mut config, desired, &attackers)?;
    reader.inputs.warnings.extend(timeline.empty_picture());
    Ok(Validated { config, attackers, timeline, initial_links, reader })
}

/// Returns the keys of `[end]` whose values come from `--set`.
fn limits_from_flags(root: Cursor<'_>, reader: &InputReader<'_>) -> Vec<String> {
    let limits = root.get("end").map(Cursor::entries).unwrap_or_default();
    limits
        .into_iter()
        .filter(|limit| reader.is_flag(*limit))
        .map(|limit| limit.key.to_owned())
        .collect()
}

/// Runs all stages: parses the TOML, applies the parameters, deserializes and validates.
fn parse(
    source: &Source,
    overrides: &[Override<'_>],
    programs: &[GivenProgram],
    backend: BackendKind,
    repeat: u64,
) -> Parsed<Scenario> {
    let mut tree = document::parse(&source.text)?;
    // A mistyped `[parameters]` is reported as such, and not as a parameter that is missing.
    Cursor::root(&tree).check_keys(&FILE_KEYS)?;
    let mut parameters = parameters::resolve(&mut tree, overrides)?;
    let root = Cursor::root(&tree);
    let mut file: File = deserialize(root)?;
    file.network.seed = Some(Whole(file.network.seed() + repeat));

    let mut validated = validate(source, &file, root, programs, backend, Rotation::BySeed);
    if validated.is_err() && links::has_odd_degree(&file.network) {
        // With an odd degree, the seed rotates the nodes of a random topology. Release 0.3.0 did
        // not, so a file written for it can name a link that exists only without the rotation.
        validated = validate(source, &file, root, programs, backend, Rotation::None);
    }
    let Validated { config, attackers, timeline, initial_links, reader } = validated?;

    // The number of nodes that can have links: the honest nodes and the linked attackers.
    let linked = config.nodes.len() - attackers.len() + config.model.linked_attackers.len();
    let is_random = links::is_random(&file.network, &config, linked);
    let parts = Parts {
        file: &file,
        root,
        config: &config,
        attackers: &attackers,
        steps: &timeline.steps,
        links: initial_links,
        is_random,
        names_regions: reader.inputs.names_regions,
        is_from_flag: &|value| reader.is_flag(value),
    };
    let inputs = Inputs {
        effects: parts.effects(),
        limits_from_flags: limits_from_flags(root, &reader),
        keeps_random_network: is_random && file.network.topology_seed.is_some(),
        ..reader.inputs
    };

    // The file of links can have another number of nodes than the parameter says.
    if file.network.links.is_some()
        && file.node.is_empty()
        && let Some(nodes @ Value::Number(_)) = parameters.get_mut("nodes")
    {
        *nodes = config.nodes.len().into();
    }
    let title = file.title.filter(|title| !title.trim().is_empty());
    let has_default_topology = file.network.topology.is_none() && file.network.links.is_none();
    Ok(Scenario {
        source: source.clone(),
        has_random_network: is_random && !inputs.keeps_random_network,
        default_topology: has_default_topology.then(|| Topology::default_for(linked)),
        inputs,
        title: title.unwrap_or_else(|| source.name.clone()),
        description: file.description.unwrap_or_default(),
        parameters,
        config,
        attackers,
        steps: timeline.steps,
        end: timeline.end,
        assertions: timeline.assertions,
        given_finds: None,
    })
}
