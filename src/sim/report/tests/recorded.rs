//! The report's statistics and block tree for a recorded run.
//!
//! The dashboard computes the same things in JavaScript. `tests/pages/statistics.test.mjs`
//! compares them with the same file of expected values, which also explains the differences.

use std::collections::{BTreeMap, BTreeSet};

use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::model::event::{Event, Record};
use crate::report::block_tree;
use crate::scenario::observations::Observations;
use crate::scenario::roster::Roster;

const LOG: &str = include_str!("../../../../tests/browser/recorded_run/events.jsonl");
const EXPECTED: &str = include_str!("../../../../tests/browser/recorded_run/expected.toml");

/// The values that are expected after the first `records` records.
#[derive(Deserialize)]
struct Moment {
    records: usize,
    both: toml::Table,
    #[serde(default)]
    report: toml::Table,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Expected {
    blocks: u64,
    stale: BTreeSet<String>,
    mean_interval: f64,
    arrivals: u64,
    median_delay: f64,
    rows: Vec<BTreeSet<String>>,
}

fn field<T: DeserializeOwned>(record: &Value, key: &str) -> T {
    serde_json::from_value(record[key].clone()).unwrap()
}

/// Reads a line of the log. Returns `None` for the records that describe the lab's settings.
fn parse(line: &str) -> Option<Record> {
    let record = &serde_json::from_str::<Value>(line).unwrap();
    let event = match record["type"].as_str().unwrap() {
        "lab" | "link" | "shares" | "traffic" => return None,
        "started" => Event::Started,
        "node" => Event::Node {
            node: field(record, "node"),
            name: field(record, "name"),
            color: "#000000",
            state: field(record, "state"),
            explorer: None,
            reason: None,
        },
        "connection" => Event::Connection {
            a: field(record, "a"),
            b: field(record, "b"),
            connected: field(record, "connected"),
        },
        "partition" => Event::Partition { groups: field(record, "groups") },
        "block" => Event::Block {
            hash: field(record, "hash"),
            parent: field(record, "parent"),
            height: field(record, "height"),
            transactions: field(record, "transactions"),
            size: field(record, "size"),
            payments: field(record, "payments"),
            chain_work: field::<u64>(record, "height") + 1,
        },
        "block_seen" => Event::BlockSeen {
            hash: field(record, "hash"),
            node: field(record, "node"),
            mined: field(record, "mined"),
        },
        "tip" => Event::Tip {
            node: field(record, "node"),
            hash: field(record, "hash"),
            height: field(record, "height"),
        },
        "reorg" => Event::Reorg {
            node: field(record, "node"),
            fork_height: field(record, "fork_height"),
            old_tip: field(record, "old_tip"),
            new_tip: field(record, "new_tip"),
            disconnected: field(record, "disconnected"),
            connected: field(record, "connected"),
        },
        other => panic!("the recorded log has a {other} record"),
    };
    let t = field(record, "t");
    Some(Record { t, event })
}

/// Replays the log up to a moment of `expected.toml`.
fn replay(name: &str) -> (Observations, Expected) {
    let mut moments: BTreeMap<String, Moment> = toml::from_str(EXPECTED).unwrap();
    let mut moment = moments.remove(name).unwrap();
    let mut seen = Observations::new(Roster::default());
    for record in LOG.lines().take(moment.records).filter_map(parse) {
        seen.apply(&record);
    }
    moment.both.extend(moment.report);
    (seen, moment.both.try_into().unwrap())
}

/// A block as the report draws it.
struct Drawn {
    /// The last six digits of its hash.
    name: String,
    is_stale: bool,
    height: u32,
    x: u32,
    y: u32,
}

fn drawn_blocks(seen: &Observations) -> Vec<Drawn> {
    let svg = block_tree::render(&[], seen, &seen.tally()).into_string();
    let block = |group: &str| {
        let after = |start: &str| group.split_once(start).unwrap().1;
        let number = |text: &str| text.split_once('"').unwrap().0.parse().unwrap();
        let hash = &after("<title>")[..64];
        Drawn {
            name: hash[58..].to_owned(),
            is_stale: group.contains(r#"class="stale""#),
            height: seen.tree.height(seen.id(&hash.parse().unwrap()).unwrap()),
            x: number(after("<rect x=\"")),
            y: number(after(" y=\"")),
        }
    };
    svg.split("<g ").skip(1).map(block).collect()
}

fn check(moment: &str) {
    let (seen, expected) = replay(moment);

    let stale_rate = seen.tally().stale_rate;
    assert_eq!(stale_rate.size(), expected.blocks);
    let rate = expected.stale.len() as f64 / expected.blocks as f64;
    assert_eq!(stale_rate.value(), Some(rate));
    assert!((seen.tally().intervals.mean().unwrap() - expected.mean_interval).abs() < 1e-6);

    // The histogram rounds each delay by at most 0.25 %.
    let median = seen.arrival_delays.quantile(0.5).unwrap();
    assert!((median / expected.median_delay - 1.0).abs() < 0.0026, "{median}");
    assert_eq!(seen.arrival_delays.count(), expected.arrivals);

    let drawn = drawn_blocks(&seen);
    let names = |keep: &dyn Fn(&Drawn) -> bool| {
        let kept = drawn.iter().filter(|block| keep(block));
        BTreeSet::from_iter(kept.map(|block| block.name.clone()))
    };
    assert_eq!(drawn.len(), seen.found);
    assert_eq!(names(&|block| block.is_stale), expected.stale);
    let tops = BTreeSet::from_iter(drawn.iter().map(|block| block.y));
    let rows = tops.iter().skip(1).map(|y| names(&|block| block.y == *y));
    assert_eq!(Vec::from_iter(rows), expected.rows);
    for (a, b) in drawn.iter().flat_map(|a| drawn.iter().map(move |b| (a, b))) {
        assert_eq!(a.x.cmp(&b.x), a.height.cmp(&b.height));
    }
}

#[test]
fn report_has_the_expected_values_before_the_partition() {
    check("before_partition");
}

#[test]
fn report_has_the_expected_values_during_the_partition() {
    check("during_partition");
}

#[test]
fn report_has_the_expected_values_after_the_partition() {
    check("after_partition");
}
