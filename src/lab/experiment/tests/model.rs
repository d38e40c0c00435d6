//! The rules of the model, on runs whose times can be worked out by hand.

use std::time::Duration;

use quarry_sim::model::config::Model;
use quarry_sim::report::record_level::RecordLevel;
use quarry_sim::scenario::Scenario;
use quarry_sim::simulator::Shortcuts;
use serde_json::json;

use super::run::{Files, run, run_finds, scenario};

/// Three nodes in a line. A hop takes 101 ms, and a validation 10 ms.
fn line(rest: &str) -> Scenario {
    let mut scenario = scenario(&format!(
        "node = [{{ name = 'a' }}, {{ name = 'b' }}, {{ name = 'c' }}]\n\
         [network]\ntopology = 'line'\nlatency = '100ms'\n{rest}"
    ));
    scenario.config.model = Model {
        hop: Duration::from_millis(1),
        validation: Duration::from_millis(10),
        reaction: Duration::from_millis(5),
        ..Model::default()
    };
    scenario
}

const END: &str = "\n[end]\nblocks = 1";

fn arrivals(files: &Files) -> Vec<String> {
    files.rows("arrivals.csv", &["node", "seen_at"])
}

#[test]
fn block_is_relayed_before_it_is_validated() {
    let files = run_finds(line(END), &[(1_000, 1)]);
    assert_eq!(arrivals(&files), ["a 1.000000", "b 1.101000", "c 1.202000"]);
    let tips = files.rows("tips.csv", &["node", "became_tip_at"]);
    assert_eq!(tips, ["a 1.000000", "b 1.111000", "c 1.212000"]);
}

#[test]
fn node_mines_on_the_old_tip_until_it_has_validated_the_new_one() {
    let heights = |time| {
        run_finds(line(END), &[(1_000, 1), (time, 2)]).rows("blocks.csv", &["height", "stale"])
    };
    assert_eq!(heights(1_110), ["1 false", "1 true"]);
    assert_eq!(heights(1_111), ["1 false", "2 false"]);
}

#[test]
fn first_block_received_stays_the_tip_until_a_rival_has_more_work() {
    let files = run_finds(line(END), &[(1_000, 1), (1_001, 3), (2_000, 3)]);
    let reorgs = files.rows("reorgs.csv", &["node", "reorged_at", "disconnected", "connected"]);
    assert_eq!(reorgs, ["b 2.111000 1 2", "a 2.212000 1 2"]);
}

#[test]
fn blocks_queue_for_the_bandwidth_of_a_link() {
    let files = run_finds(line(&format!("bandwidth = '10kbit'{END}")), &[(1_000, 1), (1_001, 1)]);
    let size: f64 = files.rows("blocks.csv", &["size"])[0].parse().unwrap();
    let at_b = |blocks: f64| format!("b {:.6}", 1.101 + blocks * size * 8.0 / 10_000.0);
    let rows = Vec::from_iter(arrivals(&files).into_iter().filter(|row| row.starts_with('b')));
    assert_eq!(rows, [at_b(1.0), at_b(2.0)]);
}

#[test]
fn jitter_varies_the_delay_evenly_and_keeps_the_order() {
    let finds =
        Vec::from_iter((0..1_000).flat_map(|pair| [(1_000 * pair, 1), (1_000 * pair + 1, 1)]));
    let files = run_finds(line(&format!("jitter = '50ms'{END}")), &finds);
    let at_b = arrivals(&files).into_iter().filter_map(|row| row.strip_prefix("b ")?.parse().ok());
    let delays = Vec::from_iter(at_b.step_by(2).map(|time: f64| time.fract()));
    assert_eq!(delays.len(), 1_000);
    assert!(delays.iter().all(|delay| (0.050_999..=0.151_001).contains(delay)));
    let short = delays.iter().filter(|delay| **delay < 0.076).count();
    assert!((200..300).contains(&short), "{short}");
}

#[test]
fn cut_loses_what_is_in_flight_and_heal_takes_three_round_trips() {
    let steps = "[[step]]\nat = '1150ms'\naction = 'cut'\ngroups = [['c']]\n\
                 [[step]]\nat = '5s'\naction = 'heal'";
    let files = run_finds(line(steps), &[(1_000, 1), (9_000, 1)]);
    assert_eq!(arrivals(&files)[..3], ["a 1.000000", "b 1.101000", "c 5.606000"]);
}

#[test]
fn message_that_would_have_been_late_arrives_when_the_first_is_lost() {
    let rest = "[[link]]\na = 'a'\nb = 'c'\nup = true\nlatency = '150ms'\n\
                [[step]]\nat = '1120ms'\naction = 'link'\na = 'a'\nb = 'c'\nup = false";
    let files = run_finds(line(rest), &[(1_000, 1), (9_000, 1)]);
    assert_eq!(arrivals(&files)[..3], ["a 1.000000", "b 1.101000", "c 1.202000"]);
}

#[test]
fn stopped_node_finds_nothing_and_syncs_when_it_starts() {
    let steps = "[[step]]\naction = 'stop'\nnode = 'c'\n\
                 [[step]]\nheight = 2000\nassert = { metric = 'blocks', node = 'c', equals = 0 }\n\
                 [[step]]\naction = 'start'\nnode = 'c'\n\
                 assert = { metric = 'height', node = 'c', min = 2000 }\n\
                 [[assert]]\nmetric = 'mean_interval'\nmin = '1.4s'\nmax = '1.6s'";
    let summary = run(&line(steps), RecordLevel::Summary, Shortcuts::ALL).summary();
    assert_eq!(summary["status"], "passed", "{:#}", summary["assertions"]);
}

#[test]
fn traffic_fills_blocks_up_to_their_limit() {
    let rest = format!("traffic = 10\n[chain]\nmax_block_size = 10000{END}");
    let files = run_finds(line(&rest), &[(1_000, 1), (100_000, 1)]);
    assert_eq!(files.rows("blocks.csv", &["transactions"])[0], "11");
    let largest = files.summary()["results"]["largest_block"].as_u64().unwrap();
    assert!((9_500..=10_000).contains(&largest), "{largest}");
}

fn mempool_of_c(files: &Files) -> Vec<String> {
    let records = files.0["events.jsonl"].lines().map(|line| serde_json::from_str(line).unwrap());
    let own = |record: &serde_json::Value| record["type"] == "mempool" && record["node"] == 3;
    records.filter(own).map(|record| record["state"].as_str().unwrap().to_owned()).collect()
}

const PAYMENT: &str = "mining = false\n[[step]]\naction = 'fund'\nnode = 'a'\n\
    [[step]]\naction = 'pay'\nfrom = 'a'\nto = 'c'\namount = 1\nlabel = 'first'\n";
const RIVAL: &str = "[[step]]\nafter = '1s'\naction = 'pay'\nfrom = 'a'\nto = 'b'\namount = 1\n\
    double_spend = 'first'\n";

#[test]
fn double_spend_replaces_its_rival_in_a_mempool_but_not_in_a_block() {
    let files = run(&line(&format!("{PAYMENT}{RIVAL}")), RecordLevel::Events, Shortcuts::ALL);
    assert_eq!(mempool_of_c(&files), ["added", "replaced", "added"]);
    let text = format!("{PAYMENT}[[step]]\naction = 'mine'\nnode = 'a'\n{RIVAL}");
    let summary = run(&line(&text), RecordLevel::Summary, Shortcuts::ALL).summary();
    let error = summary["error"].as_str().unwrap();
    assert!(error.contains("has spent these coins already"), "{error}");
}

#[test]
fn reorg_returns_a_payment_to_the_mempool() {
    let steps = "[[step]]\nafter = '1s'\naction = 'cut'\ngroups = [['c']]\n\
                 [[step]]\naction = 'mine'\nnode = 'c'\n\
                 [[step]]\naction = 'kill'\nnode = 'a'\n[[step]]\naction = 'kill'\nnode = 'b'\n\
                 [[step]]\naction = 'start'\nnode = 'b'\n\
                 [[step]]\naction = 'mine'\nnode = 'b'\ncount = 2\n[[step]]\naction = 'heal'";
    let files = run(&line(&format!("{PAYMENT}{steps}")), RecordLevel::Events, Shortcuts::ALL);
    assert_eq!(mempool_of_c(&files), ["added", "confirmed", "added"]);
}

#[test]
fn confirmations_count_on_after_the_block_has_left_the_memory() {
    let steps = "[[step]]\naction = 'mine'\nnode = 'a'\n[[step]]\naction = 'mining'\non = true\n\
                 [[step]]\nuntil = { metric = 'confirmations', payment = 'first', node = 'c', min = 3000 }\n\
                 assert = { metric = 'height', node = 'c', equals = 3001 }";
    let mut scenario = line(&format!("block_time = '1h'\n{PAYMENT}{steps}"));
    scenario.config.chain.coinbase_maturity = 1;
    let summary = run(&scenario, RecordLevel::Summary, Shortcuts::ALL).summary();
    assert_eq!((&summary["status"], &summary["error"]), (&json!("passed"), &json!(null)));
}

#[test]
fn lead_of_a_selfish_miner_counts_when_the_run_ends_early() {
    let network = "node = [{}, { share = 0.6, strategy = 'selfish' }]\n";
    let summary = |rest: &str| {
        let scenario = scenario(&format!("{network}{rest}"));
        run(&scenario, RecordLevel::Summary, Shortcuts::ALL).summary()
    };
    let whole = summary("[end]\nblocks = 2000");
    let early = summary(
        "[[step]]\nuntil = { metric = 'blocks', min = 2000 }\n\
         action = 'pay'\nfrom = 1\nto = 2\namount = 20000000",
    );
    assert_eq!([&whole["status"], &early["status"]], ["passed", "error"]);
    let revenue = &early["measurements"]["revenue"]["value"];
    assert_eq!(revenue, &whole["measurements"]["revenue"]["value"]);
    assert!(revenue.as_f64().unwrap() > 0.9);
    assert!(early["warnings"].to_string().contains("published its lead"));
    assert_eq!(whole["warnings"], json!([]));
}

#[test]
fn lasting_partition_has_too_few_samples_however_long_it_is() {
    let rest = "[[step]]\nheight = 500\naction = 'cut'\ngroups = [['c']]\n[end]\nblocks = 50000";
    let summary = run(&line(rest), RecordLevel::Summary, Shortcuts::ALL).summary();
    let stale_rate = &summary["measurements"]["stale_rate"];
    assert_eq!(stale_rate["too_few_samples"], true, "{stale_rate:#}");
}

#[test]
fn report_adds_up_the_blocks_of_a_group() {
    let text = "node = [{ name = 'farm', count = 2, share = 0.5 }, { name = 'solo' }]\n\
                [network]\nlatency = '100ms'\n[end]\nblocks = 1";
    let finds = [(1_000, 1), (1_001, 3), (2_000, 2), (3_000, 3)];
    let report = &run_finds(scenario(text), &finds).0["report.html"];
    for row in [
        "farm</th><td>2</td><td>50.0 %</td><td>2</td><td>0.0 %</td><td>66.7 %</td><td>2400.0 per hour",
        "solo</th><td>1</td><td>50.0 %</td><td>2</td><td>50.0 %</td><td>33.3 %</td><td>1200.0 per hour",
    ] {
        let values = report
            .split("<br>")
            .map(|rest| rest.split_once("</span>").map_or(rest, |(_, rest)| rest));
        assert!(String::from_iter(values).contains(row), "{row}");
    }
    assert_eq!(report.matches(">farm</text></g>").count(), 2);
}
