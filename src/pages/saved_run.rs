//! A saved run: the dashboard, with its styles, modules and records, as one file that needs no
//! server.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use quarry_sim::model::replay::GENERATOR;
use serde_json::json;

use super::assets;

/// The content security policy. It allows no requests, whatever the records contain.
const POLICY: &str = "default-src 'none'; script-src 'unsafe-inline' data:; \
    style-src 'unsafe-inline'; img-src data:; base-uri 'none'; form-action 'none'";
/// The text that precedes a module's name in an import statement, after [`with_bare_imports`].
const IMPORT_PREFIX: &str = "from \"quarry/";

/// Returns the content of an embedded file. Panics if there is none with this name.
fn asset(name: &str) -> &'static str {
    let Some((_, content)) = assets::find(name) else {
        panic!("the dashboard uses {name}, which is not embedded");
    };
    content
}

fn data_url(content_type: &str, text: &str) -> String {
    format!("data:{content_type};base64,{}", STANDARD.encode(text))
}

/// Returns the source of the module `name`, with its relative imports replaced by bare names.
fn with_bare_imports(name: &str) -> String {
    // Asset directories are only one level deep, so `../` always leads to the root of the assets.
    let directory = match name.find('/') {
        Some(slash) => &name[..=slash],
        None => "",
    };
    asset(name)
        .replace("from \"./", &format!("{IMPORT_PREFIX}{directory}"))
        .replace("from \"../", IMPORT_PREFIX)
}

/// Returns the names of the modules that a result of [`with_bare_imports`] imports.
fn imported_modules(source: &str) -> impl Iterator<Item = String> {
    source
        .split(IMPORT_PREFIX)
        .skip(1)
        .filter_map(|rest| rest.split_once('"'))
        .map(|(name, _)| name.to_owned())
}

/// Returns the scripts that run the module `main`. A module in a data URL has no directory, so an
/// import map gives each one a bare name.
fn scripts(main: &str) -> String {
    let mut imports = BTreeMap::new();
    let mut pending = vec![main.to_owned()];
    while let Some(name) = pending.pop() {
        if let Entry::Vacant(entry) = imports.entry(format!("quarry/{name}")) {
            let source = with_bare_imports(&name);
            pending.extend(imported_modules(&source));
            entry.insert(data_url("text/javascript", &source));
        }
    }
    format!(
        "<script type=\"importmap\">{}</script>\n\
         <script type=\"module\">import \"quarry/{main}\";</script>",
        json!({ "imports": imports })
    )
}

/// Returns the name of the asset to which a line of HTML refers.
fn referenced_asset(line: &str) -> Option<&str> {
    let (_, rest) = line.split_once("\"assets/")?;
    rest.split('"').next()
}

/// Replaces a line's reference to the asset `name` with the asset's content.
fn inline_asset(line: &str, name: &str) -> String {
    if name.ends_with(".js") {
        scripts(name)
    } else if name.ends_with(".css") {
        format!("<style>\n{}</style>", asset(name))
    } else {
        line.replace(&format!("assets/{name}"), &data_url("image/svg+xml", asset(name)))
    }
}

/// Converts one line of the dashboard's `index.html` for a saved run.
fn render_line(line: &str, escaped_records: &str) -> String {
    if let Some(name) = referenced_asset(line) {
        inline_asset(line, name)
    } else if line.starts_with("<meta charset") {
        format!(
            "{line}\n{GENERATOR}\n\
             <meta http-equiv=\"Content-Security-Policy\" content=\"{POLICY}\">"
        )
    } else if line == "</body>" {
        format!(
            "<script type=\"application/json\" id=\"records\">{escaped_records}</script>\n{line}"
        )
    } else {
        line.to_owned()
    }
}

/// Returns the saved run of a JSON array of records, the last of which is a `clock` record.
pub fn render(records: &str) -> String {
    // Without escaping, a name in the records could end the script element.
    let escaped_records = records.replace('<', "\\u003c");
    asset("index.html").lines().map(|line| render_line(line, &escaped_records) + "\n").collect()
}
