//! What the files of a run and of a sweep contain, and which files a run may replace.

use std::collections::{BTreeMap, HashMap};
use std::fs;

use serde_json::Value;
use test_support::harness::output_of;

use super::scenarios::Workspace;

const ONE_BLOCK: &str =
    "[network]\nnodes = 1\nmining = false\n[[step]]\naction = 'mine'\nnode = 1\n";

/// A row of a CSV file, by column.
struct Row(HashMap<String, String>);

impl Row {
    fn text(&self, column: &str) -> &str {
        &self.0[column]
    }

    fn number(&self, column: &str) -> f64 {
        self.text(column).parse().unwrap()
    }

    fn flag(&self, column: &str) -> bool {
        self.text(column).parse().unwrap()
    }
}

fn rows(workspace: &Workspace, name: &str) -> Vec<Row> {
    let cells = |line: &str| {
        let mut is_quoted = false;
        let cells = line.split(|character| {
            is_quoted ^= character == '"';
            character == ',' && !is_quoted
        });
        Vec::from_iter(cells.map(str::to_owned))
    };
    let text = workspace.read(name);
    let mut lines = text.lines().map(cells);
    let header = lines.next().unwrap();
    let row = |cells: Vec<String>| {
        assert_eq!(cells.len(), header.len(), "{name}");
        Row(header.iter().cloned().zip(cells).collect())
    };
    lines.map(row).collect()
}

fn mean(values: impl Iterator<Item = f64>) -> Option<f64> {
    let (sum, count) = values.fold((0.0, 0.0), |(sum, count), value| (sum + value, count + 1.0));
    (count > 0.0).then_some(sum / count)
}

fn fraction(outcomes: impl Iterator<Item = bool>) -> Option<f64> {
    mean(outcomes.map(f64::from))
}

/// For each tie that an honest miner decided, whether its block built on the attacker's.
fn ties(blocks: &[Row], attacker: &str) -> Vec<bool> {
    let mut ties = Vec::new();
    for (index, block) in blocks.iter().enumerate() {
        let at = |height: f64| {
            (blocks[..index].iter()).filter(move |other| other.number("height") == height)
        };
        let (height, is_own) =
            (block.number("height"), |block: &Row| block.text("miner") == attacker);
        let is_tie = at(height - 1.0).any(is_own) && !at(height - 1.0).all(is_own);
        if is_tie && !is_own(block) && at(height).count() == 0 {
            let mut own = at(height - 1.0).filter(|other| is_own(other));
            ties.push(own.any(|other| other.text("hash") == block.text("parent")));
        }
    }
    ties
}

/// Computes the figures of a run from its CSV files, as `docs/reference/statistics.md` defines
/// them. Only the start of mining and the attacker's name come from the summary.
fn recompute(workspace: &Workspace, run: &str) -> BTreeMap<String, Option<f64>> {
    let summary = workspace.json(&format!("{run}/summary.json"));
    let file = |name: &str| rows(workspace, &format!("{run}/{name}.csv"));
    let nodes = summary["nodes"].as_array().unwrap();
    let attacker = nodes.iter().find(|node| node["strategy"] != "honest");
    let attacker = attacker.map_or("", |node| node["name"].as_str().unwrap());
    let (blocks, traffic, mut reorgs) = (file("blocks"), file("traffic"), file("reorgs"));
    reorgs.retain(|reorg| reorg.text("node") != attacker);
    let main = || blocks.iter().filter(|block| !block.flag("stale"));
    let share = |name: &str| fraction(blocks.iter().map(|block| block.text("miner") == name));
    let delays = |name: &str, time: &str| {
        let delay = |row: &Row| {
            let block = blocks.iter().find(|block| block.text("hash") == row.text("hash"))?;
            let (miner, node) = (block.text("miner"), row.text("node"));
            (miner != node && ![miner, node].contains(&attacker))
                .then(|| row.number(time) - block.number("found_at"))
        };
        let mut delays = Vec::from_iter(file(name).iter().filter_map(delay));
        delays.sort_by(f64::total_cmp);
        delays
    };
    let arrivals = delays("arrivals", "seen_at");
    let quantile = |part: f64| {
        let count = arrivals.len();
        let rank = (1..=count).find(|rank| *rank as f64 / count as f64 >= part)?;
        Some(arrivals[rank - 1])
    };
    let sum = |column: &str| traffic.iter().map(|period| period.number(column)).sum::<f64>();
    let most =
        |rows: &[Row], column: &str| rows.iter().map(|row| row.number(column)).fold(0.0, f64::max);
    let interval = (most(&blocks, "found_at") - summary["mining_started"].as_f64().unwrap())
        / blocks.len() as f64;
    let figures = [
        ("blocks", Some(blocks.len() as f64)),
        ("stale_blocks", Some((blocks.len() - main().count()) as f64)),
        ("height", main().map(|block| block.number("height")).reduce(f64::max)),
        ("largest_block", Some(most(&blocks, "size"))),
        ("reorgs", Some(reorgs.len() as f64)),
        ("deepest_reorg", Some(most(&reorgs, "disconnected"))),
        ("median_delay", quantile(0.5)),
        ("p95_delay", quantile(0.95)),
        ("mean_delay", mean(arrivals.iter().copied())),
        ("difficulty", main().next_back().map(|block| block.number("difficulty"))),
        ("stale_rate", fraction(blocks.iter().map(|block| block.flag("stale")))),
        ("mean_interval", Some(interval)),
        ("interval", Some(interval)),
        ("delay", mean(delays("tips", "became_tip_at").into_iter())),
        ("success_rate", fraction(file("trials").iter().map(|trial| trial.flag("won")))),
        ("revenue", fraction(main().map(|block| block.text("miner") == attacker))),
        ("gamma", fraction(ties(&blocks, attacker).into_iter())),
        ("alpha", share(attacker)),
        ("q", share(attacker)),
        ("traffic_rate", Some(sum("payments_sent") / (sum("ended_at") - sum("started_at")))),
    ];
    let names = nodes.iter().map(|node| node["name"].as_str().unwrap());
    let of_miners = names.flat_map(|name| {
        let own = blocks.iter().filter(|block| block.text("miner") == name);
        let earned = own.clone().filter(|block| !block.flag("stale")).count() as f64;
        [
            ("share", share(name)),
            ("stale_rate", fraction(own.map(|block| block.flag("stale")))),
            ("revenue", Some(earned / main().count() as f64)),
            ("revenue_per_hour", Some(earned * 3600.0 / (interval * blocks.len() as f64))),
        ]
        .map(|(key, value)| (format!("{key}.{name}"), value))
    });
    let figures = figures.map(|(key, value)| (key.to_owned(), value));
    let mut all = BTreeMap::from_iter(figures.into_iter().chain(of_miners));
    for rank in [10, 25, 50, 75, 90, 95, 99] {
        all.insert(format!("p{rank}_delay"), quantile(f64::from(rank) / 100.0));
    }
    for reorg in &reorgs {
        let count = all.entry(format!("depth {}", reorg.text("disconnected")));
        *count.or_default().get_or_insert(0.0) += 1.0;
    }
    let mut events = BTreeMap::new();
    for reorg in &reorgs {
        let depth = events.entry(reorg.text("fork_height")).or_insert(0);
        *depth = u32::max(*depth, reorg.number("disconnected") as u32);
    }
    for depth in 1..=100 {
        let count =
            |most| events.values().filter(|found| (depth..=most).contains(*found)).count() as f64;
        all.insert(format!("events {depth}"), Some(count(depth)));
        all.insert(format!("reorg_rate.{depth}"), Some(count(u32::MAX) / main().count() as f64));
    }
    all
}

/// Runs a sweep of two repeats, and compares the figures in its files with the recomputed ones.
/// `factors` are the measured inputs of its theory.
fn assert_recomputable(line: &str, factors: &[&str]) {
    let workspace = Workspace::new();
    workspace.network(&format!("run {line} --repeat 2 --out out"), 0);
    let (results, runs) = (rows(&workspace, "out/results.csv"), rows(&workspace, "out/runs.csv"));
    assert_eq!(runs.len(), 2);
    for run in runs {
        let directory = format!("out/{}", run.text("run"));
        let expected = recompute(&workspace, &directory);
        let check = |key: &str, found: Option<f64>| {
            // Quantiles come from a histogram with a resolution of 0.5 %.
            let tolerance = if key.ends_with("_delay") { 5e-3 } else { 1e-4 };
            let is_near = match (found, expected[key]) {
                (Some(found), Some(value)) => {
                    (found - value).abs() <= tolerance * value.abs() + 1e-5
                }
                (found, value) => found == value,
            };
            assert!(is_near, "{key}: {found:?}, recomputed {:?}", expected[key]);
        };
        let summary = workspace.json(&format!("{directory}/summary.json"));
        for (key, value) in summary["results"].as_object().unwrap() {
            if let Some(parts) = value.as_object() {
                for (part, value) in parts {
                    match key.as_str() {
                        "reorg_depths" => check(&format!("depth {part}"), value.as_f64()),
                        "reorg_events" => check(&format!("events {part}"), value.as_f64()),
                        _ => check(&format!("p{part}_delay"), value.as_f64()),
                    }
                }
                continue;
            }
            check(key, value.as_f64());
            let column = match key.as_str() {
                "blocks" => "blocks_found",
                "height" => "best_height",
                other => other,
            };
            check(key, run.text(column).parse().ok());
        }
        for (key, found) in summary["measurements"].as_object().unwrap() {
            let mut of_run = results.iter().filter(|row| row.text("run") == run.text("run"));
            let row = of_run.find(|row| row.text("measurement") == key).unwrap();
            if key == "model_agreement" {
                // This one needs the simulator, so the files only have to agree with each other.
                let value = found["value"].as_f64().unwrap();
                assert!((0.0..=1.0).contains(&value) && (row.number("value") - value).abs() < 1e-6);
                continue;
            }
            check(key, found["value"].as_f64());
            check(key, row.text("value").parse().ok());
        }
        for key in factors {
            check(key, summary["comparison"]["factors"][key]["measured"].as_f64());
            check(key, run.text(&format!("measured_{key}")).parse().ok());
        }
    }
}

#[test]
fn stale_rate_and_traffic_follow_from_the_csv_files() {
    assert_recomputable(
        "stale-rate --set nodes=3 --set blocks=15 --set block_time=150ms --set traffic=10",
        &["delay", "interval"],
    );
}

#[test]
fn race_attack_follows_from_the_csv_files() {
    assert_recomputable("race-attack --set q=0.45 --set give_up=2 --set trials=4", &["q"]);
}

#[test]
fn selfish_mining_follows_from_the_csv_files() {
    assert_recomputable("selfish-mining --set blocks=30 --set latency=70ms", &["alpha", "gamma"]);
}

#[test]
fn sweep_of_the_block_size_with_empty_blocks_warns_everywhere() {
    let workspace = Workspace::new();
    let file = format!("[parameters]\nsize = 1000\n[chain]\nmax_block_size = '$size'\n{ONE_BLOCK}");
    fs::write(workspace.path("size.toml"), file).unwrap();
    let line = "run size.toml --simulate --out out --set size=1000,2000 --set traffic=0.01";
    let output = workspace.network(line, 0);
    let files = ["report.html", "summary.json", "runs.csv"]
        .map(|name| workspace.read(&format!("out/{name}")));
    for text in files.iter().chain([&output]) {
        assert!(text.contains("no effect: the limit is 2000 bytes"), "{text}");
    }
}

/// The names and contents of the files below `directory`.
fn contents(workspace: &Workspace, directory: &str) -> BTreeMap<String, String> {
    let mut all = BTreeMap::new();
    for entry in fs::read_dir(workspace.path(directory)).unwrap() {
        let name = format!("{directory}/{}", entry.unwrap().file_name().display());
        if workspace.path(&name).is_dir() {
            all.extend(contents(workspace, &name));
            all.insert(name, String::new());
        } else {
            let text = workspace.read(&name);
            all.insert(name, text);
        }
    }
    all
}

#[test]
fn overwrite_replaces_only_results_and_only_with_results() {
    let workspace = Workspace::new();
    fs::write(workspace.path("one.toml"), ONE_BLOCK).unwrap();
    workspace.network("run one.toml --out out --repeat 2", 0);
    fs::write(workspace.path("out/run-2/notes.txt"), "mine").unwrap();
    let before = contents(&workspace, "out");

    // The lab cannot start without a directory for its nodes.
    let mut command = workspace.command("run one.toml --out out --overwrite");
    let output = output_of(command.env("TMPDIR", workspace.path("missing")));
    let text = workspace.check(&output.unwrap(), 1);
    assert!(text.contains("the earlier results in out are unchanged"), "{text}");
    assert_eq!(contents(&workspace, "out"), before);

    fs::write(workspace.path("out/blocks.csv"), "city,blocks\n").unwrap();
    let text = workspace.network("run one.toml --out out --overwrite", 1);
    assert!(text.contains("out/blocks.csv is not recognised"), "{text}");
    assert_eq!(workspace.read("out/blocks.csv"), "city,blocks\n");
    fs::remove_file(workspace.path("out/blocks.csv")).unwrap();

    for _ in 0..2 {
        workspace.network("run one.toml --out out --overwrite", 0);
    }
    let names = Vec::from_iter(contents(&workspace, "out").into_keys()).join(" ");
    assert_eq!(
        names.replace("out/", ""),
        "arrivals.csv blocks.csv events.jsonl reorgs.csv replay.html report.html run-2 run-2/notes.txt summary.json tips.csv traffic.csv trials.csv"
    );
    assert_eq!(workspace.json("out/summary.json")["points"], Value::Null);
}
