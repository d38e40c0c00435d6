//! What the page needs besides a run: scenarios, languages and the file of a saved run.

use quarry_pages::Languages;
use quarry_sim::scenario::{BUILT_IN, LESSONS};
use serde_json::{Value, json};

/// Returns the name and the text of each built-in scenario.
fn scenarios() -> impl Iterator<Item = (&'static str, &'static str)> {
    [("free-play", include_str!("free-play.toml"))].into_iter().chain(BUILT_IN)
}

/// The names of the built-in scenarios.
#[cfg_attr(target_family = "wasm", wasm_bindgen::prelude::wasm_bindgen)]
pub fn built_in_names() -> Vec<String> {
    scenarios().map(|(name, _)| name.to_owned()).collect()
}

/// The text of a built-in scenario.
#[cfg_attr(target_family = "wasm", wasm_bindgen::prelude::wasm_bindgen)]
pub fn built_in(name: &str) -> Option<String> {
    scenarios().find(|(scenario_name, _)| *scenario_name == name).map(|(_, text)| text.to_owned())
}

/// The entries of `/api/lessons`, as JSON.
#[cfg_attr(target_family = "wasm", wasm_bindgen::prelude::wasm_bindgen)]
pub fn lessons() -> String {
    LESSONS.into_iter().filter_map(lesson_entry).collect::<Value>().to_string()
}

/// Reads only a lesson's title and description, because loading it in full would mine its genesis
/// block.
fn lesson_entry(name: &str) -> Option<Value> {
    let file: toml::Table = built_in(name)?.parse().ok()?;
    let title = file.get("title").and_then(toml::Value::as_str);
    let description = file.get("description").and_then(toml::Value::as_str);
    Some(json!({ "name": name, "title": title, "description": description }))
}

/// The code and the name of each built-in language, as JSON.
#[cfg_attr(target_family = "wasm", wasm_bindgen::prelude::wasm_bindgen)]
pub fn languages() -> String {
    Languages::default().list().to_string()
}

/// The built-in language with this code as JSON, or `null`.
#[cfg_attr(target_family = "wasm", wasm_bindgen::prelude::wasm_bindgen)]
pub fn language(code: &str) -> String {
    json!(Languages::default().get(code)).to_string()
}

/// The HTML file of a saved run, for a JSON array of records.
#[cfg_attr(target_family = "wasm", wasm_bindgen::prelude::wasm_bindgen)]
pub fn saved_run(records: &str) -> String {
    quarry_pages::saved_run::render(records)
}
