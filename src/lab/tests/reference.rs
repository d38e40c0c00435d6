//! Keeps the tables, the routes and the examples of `docs/reference/lab.md` true.

use std::collections::BTreeSet;
use std::{env, fs};

use quarry_sim::model::action::{Action, Outcome};
use quarry_sim::model::event::Record;
use quarry_sim::model::status::{Lessons, Status};
use quarry_sim::report::summary::{RunSummary, SweepSummary};
use schemars::JsonSchema;
use schemars::generate::SchemaSettings;
use serde_json::Value;

use super::schema_tables::Tables;

const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/reference/lab.md");
const ROUTES: &str = include_str!("../dashboard/routes.rs");
const END: &str = "<!-- end of generated text -->";

/// Returns the schema of the JSON that the lab writes for a type.
fn output<T: JsonSchema>() -> Value {
    let generator = SchemaSettings::default().for_serialize().into_generator();
    generator.into_root_schema_for::<T>().into()
}

/// Replaces the text after each `<!-- generated from TYPE -->` with the tables of that type.
fn regenerate(page: &str) -> String {
    let mut page = page.to_owned();
    let mut tables = Tables::default();
    for (name, schema, noun) in [
        ("Lessons", output::<Lessons>(), ""),
        ("Action", schemars::schema_for!(Action).into(), "action"),
        ("Outcome", output::<Outcome>(), ""),
        ("Record", output::<Record>(), "record"),
        ("Status", output::<Status>(), ""),
        ("RunSummary", output::<RunSummary>(), ""),
        ("SweepSummary", output::<SweepSummary>(), ""),
    ] {
        let marker = format!("<!-- generated from {name} -->");
        let start = page.find(&marker).expect(&marker) + marker.len();
        let end = start + page[start..].find(END).expect(END);
        let text = format!("\n\n{}\n\n", tables.render(&schema, noun));
        page.replace_range(start..end, &text);
    }
    page
}

/// Returns the method and the path of each route of the dashboard, as in `GET /api/status`.
fn routes_in_the_code() -> BTreeSet<String> {
    let route = |call: &str| {
        let (path, rest) = call.split_once('"')?.1.split_once("\",")?;
        let method = rest.trim_start().split_once('(')?.0.to_uppercase();
        Some(format!("{method} {}", path.replace('*', "")))
    };
    let calls = ROUTES.split(".route(").skip(1);
    calls.map(|call| route(call).expect(call)).collect()
}

fn routes_on_the_page(page: &str) -> BTreeSet<String> {
    let first_cells =
        page.lines().filter_map(|line| Some(line.strip_prefix("| `")?.split_once('`')?.0));
    let routes = first_cells.filter(|cell| cell.contains(" /"));
    routes.map(str::to_owned).collect()
}

/// Set `QUARRY_WRITE_REFERENCE=1` to regenerate the page's tables.
#[test]
fn lab_reference_is_up_to_date() {
    let page = fs::read_to_string(PAGE).unwrap();
    let current = regenerate(&page);
    if env::var_os("QUARRY_WRITE_REFERENCE").is_some() {
        fs::write(PAGE, &current).unwrap();
    } else {
        assert!(
            page == current,
            "docs/reference/lab.md is out of date: regenerate it with `make docs`"
        );
    }
    assert_eq!(routes_on_the_page(&page), routes_in_the_code());

    let bodies = page.split(" -d '").skip(1);
    let actions =
        bodies.map(|body| serde_json::from_str::<Action>(body.split_once('\'').unwrap().0));
    let actions: Vec<_> = actions.collect::<Result<_, _>>().unwrap();
    assert!(!actions.is_empty(), "the page has no example of an action");
}

/// TypeScript checks the pages against `records.js`, so this keeps them from reading a key that no
/// record has.
#[test]
fn record_types_of_the_pages_have_only_keys_that_the_lab_writes() {
    let settings = SchemaSettings::default().with(|it| it.inline_subschemas = true);
    let schema: Value =
        settings.for_serialize().into_generator().into_root_schema_for::<Record>().into();
    let records = schema["oneOf"].as_array().unwrap().iter();
    let records = records.map(|record| &record["properties"]);
    let source = include_str!("../../pages/assets/model/records.js");
    let declared: Vec<_> = source.split("{type: \"").skip(1).collect();
    assert!(declared.len() > 20);
    for text in declared {
        let (name, rest) = text.split_once('"').unwrap();
        let keys = records.clone().find(|keys| keys["type"]["const"] == name);
        let keys = keys.unwrap_or_else(|| panic!("the lab writes no record '{name}'"));
        let mut depth = 1;
        for word in rest.split_whitespace() {
            if let (1, Some(key)) = (depth, word.strip_suffix(':').filter(|it| !it.contains('{'))) {
                assert!(keys.get(key.trim_end_matches('?')).is_some(), "{name}.{key}");
            }
            depth = (depth + word.matches('{').count()).saturating_sub(word.matches('}').count());
            if depth == 0 {
                break;
            }
        }
    }
}
