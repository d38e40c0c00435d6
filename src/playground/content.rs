//! What the page needs besides a run: scenarios, languages and the file of a saved run.

use quarry_pages::Languages;
use quarry_sim::scenario::{BUILT_IN, LESSONS};
use serde_json::{Value, json};

fn scenarios() -> impl Iterator<Item = (&'static str, &'static str)> {
    [("free-play", include_str!("free-play.toml"))].into_iter().chain(BUILT_IN)
}

#[cfg_attr(target_family = "wasm", wasm_bindgen::prelude::wasm_bindgen)]
pub fn built_in_names() -> Vec<String> {
    scenarios().map(|(name, _)| name.to_owned()).collect()
}

/// The text of a built-in scenario.
#[cfg_attr(target_family = "wasm", wasm_bindgen::prelude::wasm_bindgen)]
pub fn built_in(name: &str) -> Option<String> {
    scenarios().find(|(known, _)| *known == name).map(|(_, text)| text.to_owned())
}

/// The entries of `/api/lessons`. Loading the lessons in full would mine their genesis blocks.
#[cfg_attr(target_family = "wasm", wasm_bindgen::prelude::wasm_bindgen)]
pub fn lessons() -> String {
    let entry = |name| {
        let file: toml::Table = built_in(name)?.parse().ok()?;
        let [title, description] = ["title", "description"].map(|key| file.get(key)?.as_str());
        Some(json!({ "name": name, "title": title, "description": description }))
    };
    LESSONS.into_iter().filter_map(entry).collect::<Value>().to_string()
}

#[cfg_attr(target_family = "wasm", wasm_bindgen::prelude::wasm_bindgen)]
pub fn languages() -> String {
    Languages::default().list().to_string()
}

#[cfg_attr(target_family = "wasm", wasm_bindgen::prelude::wasm_bindgen)]
pub fn language(code: &str) -> String {
    json!(Languages::default().get(code)).to_string()
}

#[cfg_attr(target_family = "wasm", wasm_bindgen::prelude::wasm_bindgen)]
pub fn saved_run(records: &str) -> String {
    quarry_pages::saved_run::render(records)
}
