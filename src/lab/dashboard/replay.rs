//! Renders a *saved run*: a self-contained HTML page that replays the lab's log. It reveals nothing
//! about the lab's machine.

use std::path::Path;
use std::sync::Arc;

use quarry_pages::saved_run;
use quarry_sim::model::event::{Event, Record};
use quarry_sim::model::log::Log;

use super::audience::Audience;

/// Returns the records as a guest sees them, and then the time at which they end.
fn records(log: &Log, directory: Option<&Path>) -> String {
    let guest = Audience::Guest {
        url: String::new(),
        directory: directory.map(|path| path.display().to_string()).unwrap_or_default(),
    };
    let records = log.records();
    let end = Record { t: log.now(), event: Event::Clock };
    let has_explorers = false;
    let shown: Vec<_> = records
        .iter()
        .map(Arc::as_ref)
        .chain([&end])
        .map(|record| guest.record(record, has_explorers))
        .collect();
    serde_json::to_string(&shown).expect("a record has only text keys")
}

/// Returns the saved run of a log. `directory` is the lab's, which the file must not reveal.
pub(crate) fn render(log: &Log, directory: Option<&Path>) -> String {
    saved_run::render(&records(log, directory))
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
