//! Reads a `[[step]]`, in which the keys of the step and the keys of its action share one table.
//!
//! The names and the keys of the actions come from the JSON Schema of [`Action`], so nothing here
//! changes when that enum gains a variant.

use std::sync::LazyLock;

use schemars::{JsonSchema, SchemaGenerator};
use serde_json::Value;

use super::cursor::{Cursor, Parsed};
use super::deserializer::{deserialize, variant};
use super::tables::{StepTable, keys_in, keys_of};
use crate::model::action::{Action, ActionVariant, NOT_IN_SCENARIOS};
use crate::model::caption::Button;
use crate::model::names::NodeNames;

/// The key that names the action.
pub(super) const TAG: &str = "action";

static STEP_KEYS: LazyLock<Vec<String>> = LazyLock::new(keys_of::<StepTable>);

/// The name and the keys of each action that a step can have.
static ACTIONS: LazyLock<Vec<(String, Vec<String>)>> = LazyLock::new(|| {
    let mut actions = Vec::new();
    for (name, schema) in action_schemas(&mut SchemaGenerator::default()) {
        let mut keys = keys_in(&schema);
        keys.retain(|key| key != TAG);
        actions.push((name, keys));
    }
    actions
});

/// Returns the name and the JSON Schema of each action that a step can have.
pub(super) fn action_schemas(generator: &mut SchemaGenerator) -> Vec<(String, Value)> {
    let schema = Action::json_schema(generator).to_value();
    let variants = schema["oneOf"].as_array().into_iter().flatten().cloned();
    let available = variants.filter_map(|mut variant| {
        let name = variant["properties"][TAG]["const"].as_str()?.to_owned();
        let keys = variant["properties"].as_object_mut()?;
        keys.retain(|key, _| is_in_scenarios(&format!("{name}.{key}")));
        is_in_scenarios(&name).then_some((name, variant))
    });
    available.collect()
}

/// Whether a step can have an action, or a key that is given as `action.key`.
fn is_in_scenarios(name: &str) -> bool {
    !NOT_IN_SCENARIOS.contains(&name)
}

/// Reads a step, and its action if it has one. The action's node names are replaced with numbers,
/// because the scenario may run on existing nodes that have other names.
pub(super) fn read(
    step: Cursor<'_>,
    node_names: &NodeNames,
) -> Parsed<(StepTable, Option<Action>)> {
    if step.get(TAG).is_none() {
        return Ok((deserialize(step)?, None));
    }
    let action = read_action(step, &STEP_KEYS, node_names)?;
    Ok((deserialize(step.with_only(&STEP_KEYS))?, Some(action)))
}

/// Reads one of the `buttons` of a task.
pub(super) fn read_button(table: Cursor<'_>, node_names: &NodeNames) -> Parsed<Button> {
    table.check_table()?;
    let action = read_action(table, &[TAG, "text"].map(str::to_owned), node_names)?;
    let text = table.get("text").ok_or_else(|| table.missing("text"))?;
    Ok(Button { action, text: deserialize(text)? })
}

/// Reads the action of a table that may also have `other_keys`.
fn read_action(table: Cursor<'_>, other_keys: &[String], node_names: &NodeNames) -> Parsed<Action> {
    let tag = table.get(TAG).ok_or_else(|| table.missing(TAG))?;
    let names: Vec<_> = ACTIONS.iter().map(|(name, _)| name.as_str()).collect();
    let (name, keys) = &ACTIONS[tag.keyword(&names)?];
    table.check_keys(&[&keys[..], other_keys].concat())?;
    let arguments = table.with_only(keys).with_node_names(node_names);
    ActionVariant::deserialize(variant(name, arguments)).map_err(|error| error.at(table))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_action_lists_its_keys_and_none_is_a_key_of_the_step() {
        for (name, schema) in action_schemas(&mut SchemaGenerator::default()) {
            let remedy = "give its struct #[serde(deny_unknown_fields)]";
            assert_eq!(schema["additionalProperties"], false, "{name}: {remedy}");
        }
        for (name, keys) in ACTIONS.iter() {
            let shared = keys.iter().find(|key| STEP_KEYS.contains(key));
            assert_eq!(shared, None, "{name} has a key of the step");
        }
    }
}
