//! A saved run: the dashboard, with its styles, modules and records, as one file that needs no server.

use std::collections::BTreeMap;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use quarry_sim::model::replay::GENERATOR;
use serde_json::json;

use super::assets;

/// The file can make no request, whatever its records contain.
const POLICY: &str = "default-src 'none'; script-src 'unsafe-inline' data:; \
    style-src 'unsafe-inline'; img-src data:; base-uri 'none'; form-action 'none'";
/// What precedes the name of a module in an import of a saved run.
const IMPORT: &str = "from \"quarry/";

fn asset(name: &str) -> &'static str {
    let found = assets::find(name).map(|(_, body)| body);
    found.unwrap_or_else(|| panic!("the dashboard uses {name}, which is not embedded"))
}

fn data_url(kind: &str, text: &str) -> String {
    format!("data:{kind};base64,{}", STANDARD.encode(text))
}

/// Returns the scripts that run the module `main`. A module in a data URL has no directory, so an
/// import map gives each one a bare name.
fn scripts(main: &str) -> String {
    let (mut wanted, mut imports) = (vec![main.to_owned()], BTreeMap::new());
    while let Some(name) = wanted.pop() {
        imports.entry(format!("quarry/{name}")).or_insert_with(|| {
            // Directories are one level deep, so `../` leads to the top.
            let directory = &name[..name.find('/').map_or(0, |slash| slash + 1)];
            let source = asset(&name)
                .replace("from \"./", &format!("{IMPORT}{directory}"))
                .replace("from \"../", IMPORT);
            let imported = source.split(IMPORT).skip(1);
            wanted.extend(imported.filter_map(|rest| Some(rest.split_once('"')?.0.to_owned())));
            data_url("text/javascript", &source)
        });
    }
    format!(
        "<script type=\"importmap\">{}</script>\n\
         <script type=\"module\">import \"quarry/{main}\";</script>",
        json!({ "imports": imports })
    )
}

/// Returns the saved run of a JSON array of records, the last of which is a `clock` record.
pub fn render(records: &str) -> String {
    // Otherwise a name could end the element.
    let records = records.replace('<', "\\u003c");
    let inline = |line: &'static str| {
        let name = line.split_once("\"assets/").and_then(|(_, rest)| rest.split('"').next());
        match name {
            Some(name) if name.ends_with(".js") => scripts(name),
            Some(name) if name.ends_with(".css") => format!("<style>\n{}</style>", asset(name)),
            Some(name) => {
                line.replace(&format!("assets/{name}"), &data_url("image/svg+xml", asset(name)))
            }
            None if line.starts_with("<meta charset") => format!(
                "{line}\n{GENERATOR}\n\
                 <meta http-equiv=\"Content-Security-Policy\" content=\"{POLICY}\">"
            ),
            None if line == "</body>" => format!(
                "<script type=\"application/json\" id=\"records\">{records}</script>\n{line}"
            ),
            None => line.to_owned(),
        }
    };
    String::from_iter(asset("index.html").lines().map(|line| inline(line) + "\n"))
}
