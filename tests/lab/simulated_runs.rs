//! `network run --simulate`: simulated runs and sweeps.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::process::Stdio;

use test_support::harness::{Process, wait_until};

use super::scenarios::Workspace;

/// Six short runs.
const SWEEP: &str =
    "run selfish-mining --simulate --set alpha=0.2..0.4:0.1 --set blocks=200 --repeat 2";

/// The content of each file below `directory`, by its relative path.
fn files(directory: &Path) -> BTreeMap<String, String> {
    let mut all = BTreeMap::new();
    for entry in fs::read_dir(directory).unwrap().flatten() {
        let name = entry.file_name().into_string().unwrap();
        if entry.path().is_dir() {
            let inner = files(&entry.path()).into_iter();
            all.extend(inner.map(|(file, text)| (format!("{name}/{file}"), text)));
        } else {
            all.insert(name, fs::read_to_string(entry.path()).unwrap());
        }
    }
    all
}

fn names(workspace: &Workspace, directory: &str) -> String {
    Vec::from_iter(files(&workspace.path(directory)).into_keys()).join(" ")
}

#[track_caller]
fn assert_same_bytes(workspace: &Workspace, one: &str, other: &str) {
    assert_eq!(names(workspace, one), names(workspace, other));
    let other = files(&workspace.path(other));
    for (name, text) in files(&workspace.path(one)) {
        assert!(text == other[&name], "{name} differs");
    }
}

fn spawn(workspace: &Workspace, line: &str) -> Process {
    let mut command = workspace.command(line);
    Process::spawn(command.stdout(Stdio::piped()).stderr(Stdio::piped()))
}

fn column(workspace: &Workspace, file: &str, name: &str) -> Vec<String> {
    let text = workspace.read(file);
    let mut lines = text.lines().map(|line| line.split(','));
    let at = lines.next().unwrap().position(|cell| cell == name).unwrap();
    Vec::from_iter(lines.map(|mut cells| cells.nth(at).unwrap().to_owned()))
}

#[test]
fn jobs_and_shards_give_the_same_bytes() {
    let workspace = Workspace::new();
    workspace.network(&format!("{SWEEP} --out one --jobs 1"), 0);
    assert_eq!(column(&workspace, "one/runs.csv", "alpha").join(" "), "0.2 0.2 0.3 0.3 0.4 0.4");
    assert_eq!(workspace.json("one/summary.json")["backend"], "simulator");
    let text = workspace.network(&format!("{SWEEP} --out three --jobs 3"), 0);
    assert_eq!(
        text.lines().filter(|line| !line.starts_with('[') && !line.starts_with("limit: ")).count(),
        4,
        "{text}"
    );
    assert_same_bytes(&workspace, "one", "three");

    // Three of four shards run at the same time, and the command for the report does the rest.
    let line = |shard| format!("{SWEEP} --out shared --shard {shard}/4");
    for shard in [1, 2, 4].map(|shard| spawn(&workspace, &line(shard))) {
        workspace.check(&shard.wait_with_output(), 0);
    }
    assert!(!workspace.path("shared/report.html").exists());
    assert!(!workspace.path("shared/run-3").exists());
    let text = workspace.network(&format!("{SWEEP} --out shared"), 0);
    assert!(text.contains("5 of 6 runs had finished already"), "{text}");
    assert_same_bytes(&workspace, "one", "shared");

    for shard in 1..=2 {
        workspace.network(&format!("{SWEEP} --out part-{shard} --shard {shard}/2"), 0);
        for (name, text) in files(&workspace.path(&format!("part-{shard}"))) {
            let path = workspace.path("merged").join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        }
    }
    let text = workspace.network(&format!("{SWEEP} --out merged"), 0);
    assert!(text.contains("6 of 6 runs had finished already"), "{text}");
    assert_same_bytes(&workspace, "one", "merged");
}

#[test]
fn results_do_not_depend_on_the_directory_of_the_scenario_file() {
    let workspace = Workspace::new();
    fs::write(workspace.path("own.toml"), "[network]\nblock_time = '1s'\n[end]\nblocks = 5\n")
        .unwrap();
    workspace.network("run own.toml --simulate --repeat 2 --out one", 0);
    let path = workspace.path("own.toml");
    let mut command = workspace.command("run --simulate --repeat 2 --out other");
    assert!(Process::spawn(command.arg(path).stdout(Stdio::null())).wait().success());
    assert_same_bytes(&workspace, "one", "other");
}

#[test]
fn stopped_sweep_continues_and_gives_the_same_bytes() {
    let workspace = Workspace::new();
    let line = "run stale-rate --simulate --record blocks --set blocks=10,100000,20 --jobs 1";
    workspace.network(&format!("{line} --out whole"), 0);
    for (out, signal, flag) in [
        ("interrupted", "-INT", ""),
        ("killed", "-KILL", ""),
        ("replaced", "-KILL", " --overwrite"),
    ] {
        let line = format!("{line} --out {out}{flag}");
        if !flag.is_empty() {
            workspace.network(&format!("{SWEEP} --out {out}"), 0);
        }
        let process = spawn(&workspace, &line);
        let is_second_run = |path: &Path| {
            let file = path.join("run-2/blocks.csv").metadata();
            file.is_ok_and(|file| file.len() > 100_000)
        };
        let top = workspace.path(out);
        wait_until("the second run has written blocks", || {
            let mut inner = fs::read_dir(&top).into_iter().flatten().flatten();
            is_second_run(&top) || inner.any(|entry| is_second_run(&entry.path()))
        });
        process.signal(signal);
        let output = process.wait_with_output();
        // On a busy machine, the sweep can end before the signal arrives.
        if !output.status.success() {
            if signal == "-INT" {
                let text = workspace.check(&output, 1);
                assert!(text.contains("the same command again"), "{text}");
                let summary = workspace.json(&format!("{out}/summary.json"));
                assert_eq!(summary["status"], "interrupted");
            }
            let text = workspace.network(&line, 0);
            assert!(text.contains("of 3 runs had finished already"), "{text}");
        }
        assert_same_bytes(&workspace, "whole", out);
    }
}

#[test]
fn results_of_another_sweep_are_never_mixed_in() {
    let workspace = Workspace::new();
    let scenario = workspace.network("scenarios stale-rate", 0);
    fs::write(workspace.path("own.toml"), &scenario).unwrap();
    fs::write(workspace.path("finds.csv"), "found_at,miner\n1,1\n").unwrap();
    let line = "run own.toml --simulate --out out --set nodes=5,6";
    workspace.network(&format!("{line} --shard 1/2"), 0);
    let before = files(&workspace.path("out"));
    let assert_rejected = |flags: &str, cause: &str| {
        let text = workspace.network(&format!("{line}{flags}"), 1);
        assert!(text.contains(&format!("exists already, and is from {cause}")), "{text}");
        assert_eq!(text.contains("--overwrite"), !flags.contains("--shard"));
    };
    assert_rejected(",7", "other values of --set");
    assert_rejected(",7 --shard 2/2", "other values of --set");
    assert_rejected(" --repeat 5", "--repeat 1");
    assert_rejected(" --record blocks", "--record events");
    assert_rejected(" --finds finds.csv", "other finds");
    fs::write(workspace.path("own.toml"), scenario.replace("400ms", "1s")).unwrap();
    assert_rejected("", "another scenario");
    assert!(files(&workspace.path("out")) == before);
    let state = "out/run-1/quarry-state.json";
    let older = workspace.read(state).replace(r#""version":""#, r#""version":"0.0.1-"#);
    fs::write(workspace.path(state), older).unwrap();
    assert_rejected("", "Quarry 0.0.1-");

    workspace.network(&format!("{line} --overwrite"), 0);
    workspace.network(&line.replace("--out out", "--out new"), 0);
    assert_same_bytes(&workspace, "new", "out");
    workspace.network("run own.toml --simulate --out out --record summary --overwrite", 0);
    assert_eq!(
        names(&workspace, "out"),
        "plot-block-intervals.svg plot-blocks-found-against-share.svg plot-blocks-over-time.svg \
         plot-measurement-and-theory.svg plot-propagation.svg plot-reorg-depths.svg \
         plot-reorg-events.svg report.html summary.json"
    );
}

#[test]
fn complete_sweep_is_left_alone_without_overwrite() {
    let workspace = Workspace::new();
    workspace.network(&format!("{SWEEP} --out out"), 0);
    let original = workspace.read("out/runs.csv");
    let edited = format!("{original}my note\n");
    fs::write(workspace.path("out/runs.csv"), &edited).unwrap();
    workspace.network(&format!("{SWEEP} --out out"), 0);
    assert_eq!(workspace.read("out/runs.csv"), edited);
    let text = workspace.network(&format!("{SWEEP} --out out --overwrite"), 0);
    assert!(!text.contains("already"), "{text}");
    assert_eq!(workspace.read("out/runs.csv"), original);
}

#[test]
fn failed_assertions_and_errors_do_not_stop_the_other_runs() {
    let workspace = Workspace::new();
    let file = "[parameters]\nmining = true\n[network]\nblock_time = '1s'\nmining = '$mining'\n\
        [[step]]\nuntil = { metric = 'blocks', min = 3 }\n\
        assert = { metric = 'blocks', min = 9 }\n";
    fs::write(workspace.path("own.toml"), file).unwrap();
    let line = "run own.toml --simulate --set mining=false,true --repeat 2";
    let text = workspace.network(&format!("{line} --out one --jobs 1"), 1);
    assert!(text.contains("run-1 and 1 other run ended with an error"), "{text}");
    assert!(text.contains("assertion FAILED in run-3 and 1 other run"), "{text}");
    assert_eq!(column(&workspace, "one/runs.csv", "status").join(" "), "error error failed failed");
    workspace.network(&format!("{line} --out four --jobs 4"), 1);
    assert_same_bytes(&workspace, "one", "four");
}

#[test]
fn finds_of_a_run_reproduce_its_blocks() {
    let workspace = Workspace::new();
    let scenario = workspace.network("scenarios selfish-mining", 0);
    fs::write(workspace.path("own.toml"), scenario.replace("\"bob\"", "\"=bob\"")).unwrap();
    let line = "run own.toml --simulate --set latency=50ms";
    workspace.network(&format!("{line} --set blocks=300 --out first"), 0);
    assert!(workspace.read("first/blocks.csv").contains("\"'=bob\""));
    assert!(column(&workspace, "first/blocks.csv", "stale").contains(&"true".to_owned()));
    workspace.network(&format!("{line},0ms --finds first/blocks.csv --out again"), 0);
    let [first, same, faster] =
        ["first", "again/run-1", "again/run-2"].map(|run| format!("{run}/blocks.csv"));
    assert_eq!(workspace.read(&same), workspace.read(&first));
    for (name, is_same) in [("found_at", true), ("miner", true), ("parent", false)] {
        let columns = [&first, &faster].map(|file| column(&workspace, file, name));
        assert_eq!(columns[0] == columns[1], is_same, "{name}");
    }
    for directory in ["again", "again/run-1"] {
        let summary = workspace.json(&format!("{directory}/summary.json"));
        assert_eq!(summary["given_finds"], 300);
        let report = workspace.read(&format!("{directory}/report.html"));
        assert!(report.contains("the time and the miner of 300 blocks"));
        assert!(!report.contains("add --repeat"));
    }

    for (finds, out) in [(&first, "first"), (&same, "again")] {
        let text = workspace.network(&format!("{line} --finds {finds} --out {out} --overwrite"), 2);
        assert!(text.contains("from which --finds reads"), "{text}");
    }
}

#[test]
fn input_that_would_be_ignored_is_rejected_before_anything_is_created() {
    let workspace = Workspace::new();
    for (before, after, cause) in [
        ("--latency 500ms ", "", "--latency has no effect before 'run'"),
        ("--chain regtest ", "", "--chain has no effect"),
        ("--seed 7 ", " --set seed=8", "both give the seed"),
        ("--seed 9223372036854775808 ", "", "less than 2^63"),
        ("", " --set latency=0 --set jitter=5ms", "`jitter` has no effect unless"),
        ("", " --set time=10s,1d", "--set end.blocks="),
    ] {
        let line = format!("{before}run stale-rate --simulate --out out{after}");
        let text = workspace.network(&line, 2);
        assert!(text.contains(cause), "{line}: {text}");
        assert!(!workspace.path("out").exists());
    }
}

#[test]
fn runs_of_another_build_are_kept_only_on_request() {
    let workspace = Workspace::new();
    let line = format!("{SWEEP} --out out");
    workspace.network(&format!("{line} --shard 1/2"), 0);
    let path = "out/run-3/quarry-state.json";
    let mut state = workspace.json(path);
    *state.pointer_mut("/finished/run/build").unwrap() = 1.into();
    fs::write(workspace.path(path), state.to_string()).unwrap();
    let before = files(&workspace.path("out"));
    let text = workspace.network(&line, 1);
    assert!(text.contains("3 finished runs") && text.contains("another build"), "{text}");
    assert!(files(&workspace.path("out")) == before);
    let text = workspace.network(&format!("{line} --reuse"), 0);
    assert!(text.contains("3 of 6 runs had finished already"), "{text}");
}

#[test]
fn default_record_level_keeps_the_whole_experiment_small() {
    let workspace = Workspace::new();
    // Only the first run of each sweep is done, and its level is that of the whole sweep.
    let line = "run stale-rate --simulate --set blocks=1000 --shard 1/5000";
    let mut measurements = Vec::new();
    for (repeat, run, level, count) in [
        (20, "run-01", "events", 11),
        (80, "run-01", "arrivals", 9),
        (300, "run-001", "blocks", 6),
        (2000, "run-0001", "summary", 3),
    ] {
        let text = workspace.network(&format!("{line} --repeat {repeat} --out {level}"), 0);
        let note = format!("using --record {level}");
        assert_eq!(text.contains(&note), level != "events", "{text}");
        let written = files(&workspace.path(level));
        let plots = 7;
        assert_eq!(written.len(), count + plots, "{level}");
        let bytes = written.values().map(String::len).sum::<usize>() * repeat;
        assert!(
            level == "summary" || (50_000_000..100_000_000).contains(&bytes),
            "{level}: {bytes}"
        );
        measurements
            .push(workspace.json(&format!("{level}/{run}/summary.json"))["measurements"].take());
    }
    assert!(measurements.iter().all(|found| *found == measurements[0]));

    let last = line.replace("1/5000", "2000/2000");
    workspace.network(&format!("{last} --repeat 2000 --out last"), 0);
    assert_eq!(names(&workspace, "last"), "run-2000/quarry-state.json");
}

#[test]
fn run_that_writes_far_more_than_expected_ends_with_an_error() {
    let workspace = Workspace::new();
    let file = "[network]\nnodes = 16\nblock_time = '1s'\n\
        [[step]]\nuntil = { metric = 'deepest_reorg', min = 50 }\n";
    fs::write(workspace.path("rare.toml"), file).unwrap();
    let text = workspace.network("run rare.toml --simulate --repeat 100 --jobs 1 --out out", 1);
    assert!(text.contains("more than 10.0 MB") && text.contains("--record summary"), "{text}");
    assert!(!workspace.path("out/run-001/quarry-state.json").exists());
    assert!(!workspace.path("out/run-002").exists());
}

#[test]
fn real_nodes_write_only_the_recorded_files() {
    let workspace = Workspace::new();
    workspace.network("run stale-rate --set nodes=1 --set blocks=1 --record blocks --out out", 0);
    assert_eq!(
        names(&workspace, "out"),
        "blocks.csv plot-block-intervals.svg plot-blocks-found-against-share.svg \
         plot-blocks-over-time.svg report.html summary.json traffic.csv trials.csv"
    );
    assert_eq!(workspace.json("out/summary.json")["backend"], "nodes");
}

#[test]
fn bad_input_is_rejected_before_anything_is_created() {
    let workspace = Workspace::new();
    fs::write(workspace.path("finds.csv"), "found_at,miner\n1,1\n2,4\n").unwrap();
    for (flags, expected) in [
        ("--jobs 2", "--simulate"),
        ("--shard 1/2 --repeat 2", "--simulate"),
        ("--finds finds.csv", "--simulate"),
        ("--repeat 1001", "more than 1000 runs"),
        ("--set blocks=1..1001", "add --simulate"),
        ("--simulate --set blocks=1..2 --repeat 100000", "more than 100000 runs"),
        ("--simulate --set blocks=1..1e9", "at most 100000 values"),
        ("--simulate --set latency=1ms..5ms", "it needs a step"),
        ("--simulate --jobs 0", "--jobs"),
        ("--simulate --repeat 2 --shard 0/2", "shards count from 1"),
        ("--simulate --repeat 2 --shard 3/2", "from 1 to N"),
        ("--simulate --repeat 2 --shard 1/2 --overwrite", "cannot be used"),
        ("--simulate --shard 1/2", "single run"),
        ("--simulate --finds finds.csv --repeat 2", "the same finds"),
        ("--simulate --finds missing.csv", "cannot read missing.csv"),
        ("--simulate --finds finds.csv --set nodes=4,3", "finds.csv, line 3: unknown miner \"4\""),
        (
            "--simulate --set blocks=1e9 --repeat 100000 --record events",
            "the results would take about",
        ),
    ] {
        let text = workspace.network(&format!("run stale-rate --out out {flags}"), 2);
        assert!(text.contains(expected), "{flags}: {text}");
        assert!(!workspace.path("out").exists());
    }
}

#[test]
fn run_with_a_missing_or_changed_file_is_repeated_and_the_change_is_kept() {
    let workspace = Workspace::new();
    for out in ["whole", "out"] {
        workspace.network(&format!("{SWEEP} --record blocks --out {out}"), 0);
    }
    fs::remove_file(workspace.path("out/run-2/blocks.csv")).unwrap();
    let edited = ["out/run-3/summary.json", "out/results.csv"];
    edited.iter().for_each(|name| fs::write(workspace.path(name), "mine").unwrap());
    let text = workspace.network(&format!("{SWEEP} --record blocks --out out"), 0);
    assert!(
        text.contains("4 of 6 runs had finished") && text.contains("run-2/blocks.csv"),
        "{text}"
    );
    for kept in edited.map(|name| format!("{name}.changed-1")) {
        assert_eq!(workspace.read(&kept), "mine");
        fs::remove_file(workspace.path(&kept)).unwrap();
    }
    assert_same_bytes(&workspace, "whole", "out");
}

#[test]
fn swept_key_that_leaves_the_chain_alone_causes_a_warning() {
    let workspace = Workspace::new();
    let line = "--seed 7 run race-attack --simulate --record summary --out out \
                --set q=0.1,0.2 --set subsidy=10,20 --set n=15 --set trials=10";
    let text = workspace.network(line, 0);
    assert_eq!(column(&workspace, "out/runs.csv", "run_seed"), ["7"; 4]);
    let files = ["summary.json", "report.html", "results.csv"]
        .map(|name| workspace.read(&format!("out/{name}")));
    assert!(files[2].contains(",3.9") && files[2].contains("e-8,"));
    for text in files.iter().chain([&text]) {
        assert!(
            text.contains("subsidy=10,20 had no effect") && !text.contains("0.2 had no effect")
        );
        assert!(text.contains("never gives up"));
    }
}
