//! Simulates difficulty adjustment in virtual time, using Quarry's own consensus functions.
//!
//! `properties` checks what the retarget rule guarantees. The tests in this file check that the
//! tables and plots in the documentation match the simulation; `make difficulty` regenerates them.

mod figures;
mod plot;
mod properties;
mod scenarios;
mod simulation;
mod tables;

use std::fs;
use std::path::PathBuf;

/// Set this variable to regenerate the tables and plots instead of comparing them.
const WRITE: &str = "QUARRY_WRITE_DIFFICULTY";

fn docs() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("docs/reference")
}

/// Asserts that a file in `docs/reference` has the expected content, or writes it if [`WRITE`] is
/// set.
fn check(path: &str, expected: &str) {
    let path = docs().join(path);
    if std::env::var_os(WRITE).is_some() {
        fs::create_dir_all(path.parent().expect("the path is inside docs")).unwrap();
        fs::write(&path, expected).unwrap();
    }
    let found = fs::read_to_string(&path).unwrap_or_default();
    assert!(
        found == expected,
        "{} differs from the simulation; regenerate it with `make difficulty`",
        path.display()
    );
}

#[test]
fn documented_tables_match_the_simulation() {
    let mut text = fs::read_to_string(docs().join("difficulty.md")).unwrap();
    for (name, table) in tables::all() {
        let (start, end) = (format!("<!-- table {name} -->\n"), "<!-- end -->");
        let from = text
            .find(&start)
            .expect("the document has a mark for each table")
            + start.len();
        let to = from + text[from..].find(end).expect("and one for its end");
        text.replace_range(from..to, &table);
    }
    check("difficulty.md", &text);
}

#[test]
fn documented_plots_match_the_simulation() {
    for (name, svg) in figures::all() {
        assert!(svg.len() < 150_000, "{name}.svg has {} bytes", svg.len());
        check(&format!("difficulty/{name}.svg"), &svg);
    }
}
