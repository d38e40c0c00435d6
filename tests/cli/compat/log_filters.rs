//! Log filters, the `logging` method and JSON logs name a module as `quarry::` and its path.

use std::collections::BTreeSet;

use serde_json::Value;
use test_support::cli::DataDir;

/// Runs a node with a filter during `work`, and returns the targets of its log lines.
fn targets(filter: &str, work: impl FnOnce(&DataDir)) -> BTreeSet<String> {
    let datadir = DataDir::new();
    let mut node = datadir.up(&["--no-mine", "--log-format", "json", "--log-level", filter]);
    work(&datadir);
    node.signal("-TERM");
    node.wait();
    let log = std::fs::read_to_string(datadir.file("test.log")).unwrap();
    let lines = log.lines().map(serde_json::from_str::<Value>);
    lines
        .map(|line| line.unwrap()["target"].as_str().unwrap().to_owned())
        .filter(|target| target.starts_with("quarry"))
        .collect()
}

#[test]
fn filter_selects_a_module_by_its_path() {
    let found = targets("off,quarry::node::signals=info", |_| {});
    assert_eq!(found, ["quarry::node::signals".to_owned()].into());
    let found = targets("quarry=info,quarry::node::signals=off", |_| {});
    assert!(found.contains("quarry::node::running"), "{found:?}");
    assert!(!found.contains("quarry::node::signals"), "{found:?}");
}

#[test]
fn logging_method_enables_the_lines_of_a_category() {
    let found = targets("off", |datadir| {
        let categories = datadir.json(&["rpc", "logging", r#"["node"]"#]);
        assert_eq!(categories["node"], true);
        assert_eq!(categories["network"], false);
    });
    assert!(found.contains("quarry::node::running"), "{found:?}");
}
