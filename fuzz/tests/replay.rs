//! Replays every seed through its fuzz target as a plain test, without libFuzzer.

use std::fs;
use std::path::{Path, PathBuf};

use quarry_fuzz::TARGETS;

fn dir(target: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("seeds").join(target)
}

#[test]
fn every_seed_replays_without_panic() {
    for target in TARGETS {
        let mut count = 0;
        for entry in fs::read_dir(dir(target.name)).expect("every target has a seed directory") {
            let path = entry.expect("the seed directory is readable").path();
            println!("{}", path.display());
            (target.run)(&fs::read(&path).expect("a seed is a readable file"));
            count += 1;
        }
        println!("{}: {count} seeds", target.name);
        assert!(count >= 10, "{} has {count} seeds", target.name);
    }
}

/// Every generated seed is committed. `cargo run --release --example seeds` writes missing ones.
#[test]
fn generated_seeds_are_committed() {
    for target in TARGETS {
        for (name, _) in (target.seeds)() {
            assert!(dir(target.name).join(&name).is_file(), "{}/{name} is missing", target.name);
        }
    }
}
