//! A saved run: the dashboard, with its styles, modules and records, as one file that needs no server.

use std::collections::BTreeMap;
use std::path::Path;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use quarry_sim::model::event::{Event, Record};
use quarry_sim::model::log::Log;
use quarry_sim::model::replay::GENERATOR;
use serde_json::json;

use super::assets;
use super::audience::Audience;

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

/// Returns the records as a guest sees them, and then the time at which they end.
fn records(log: &Log, directory: Option<&Path>) -> String {
    let guest = Audience::Guest {
        url: String::new(),
        directory: directory
            .map(|path| path.display().to_string())
            .unwrap_or_default(),
    };
    let (records, t, event) = (log.records(), log.now(), Event::Clock);
    let end = Record { t, event };
    let all = records.iter().map(|record| &**record).chain([&end]);
    let shown = Vec::from_iter(all.map(|record| guest.record(record, false)));
    let text = serde_json::to_string(&shown).expect("a record has only text keys");
    // Otherwise a name could end the element.
    text.replace('<', "\\u003c")
}

/// Returns the saved run of a log. `directory` is the lab's, which the file must not reveal.
pub(crate) fn render(log: &Log, directory: Option<&Path>) -> String {
    let inline = |line: &'static str| {
        let name = line
            .split_once("\"assets/")
            .and_then(|(_, rest)| rest.split('"').next());
        match name {
            Some(name) if name.ends_with(".js") => scripts(name),
            Some(name) if name.ends_with(".css") => format!("<style>\n{}</style>", asset(name)),
            Some(name) => line.replace(
                &format!("assets/{name}"),
                &data_url("image/svg+xml", asset(name)),
            ),
            None if line.starts_with("<meta charset") => format!(
                "{line}\n{GENERATOR}\n\
                 <meta http-equiv=\"Content-Security-Policy\" content=\"{POLICY}\">"
            ),
            None if line == "</body>" => format!(
                "<script type=\"application/json\" id=\"records\">{}</script>\n{line}",
                records(log, directory)
            ),
            None => line.to_owned(),
        }
    };
    String::from_iter(asset("index.html").lines().map(|line| inline(line) + "\n"))
}

#[cfg(test)]
mod tests {
    use quarry_sim::model::event::{Level, NodeState};
    use quarry_sim::model::replay::is_replay;

    use super::*;

    #[test]
    fn saved_run_is_self_contained_and_reveals_nothing_about_the_machine() {
        let log = Log::new();
        log.push(Event::Node {
            node: 1,
            name: "</script><b>".to_owned(),
            color: "#000000",
            state: NodeState::Up,
            explorer: Some("http://127.0.0.1:7679/".to_owned()),
            reason: None,
        });
        log.note(Level::Warning, "cannot write my lab/network/class.json");
        let page = render(&log, Some(Path::new("my lab/network")));
        assert!(is_replay(&page));
        for absent in ["\"assets/", "127.0.0.1", "my lab", "<b>"] {
            assert!(!page.contains(absent), "{absent}");
        }
        let (_, rest) = page.split_once("id=\"records\">").unwrap();
        let records: serde_json::Value =
            serde_json::from_str(rest.split_once("</script>").unwrap().0).unwrap();
        assert_eq!(records[0]["name"], "</script><b>");
        assert_eq!(records[2]["type"], "clock");
    }
}
