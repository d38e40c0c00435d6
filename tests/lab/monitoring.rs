//! The metrics of a lab and its nodes, and the alert rules in `deploy`.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use serde_json::{Value, json};
use test_support::cli::wait_until;
use test_support::harness;

use super::support::{Lab, send};

const MANUAL: &str = include_str!("../../docs/reference/monitoring.md");
const RULES: &str = include_str!("../../deploy/alerts.yml");

/// Waits until the metrics of the server at `url` have all of `lines`, and returns them.
fn scrape(url: &str, lines: &[&str]) -> String {
    let mut page = String::new();
    wait_until(&format!("the metrics have {lines:?}"), || {
        let mut response = send(&format!("{url}metrics"), &[], None);
        page = response.body_mut().read_to_string().unwrap();
        lines.iter().all(|line| page.lines().any(|it| it == *line))
    });
    page
}

fn samples(page: &str) -> impl Iterator<Item = (&str, &str)> {
    let lines = page.lines().filter(|line| !line.starts_with('#'));
    lines.map(|line| line.rsplit_once(' ').unwrap())
}

/// Sets the tip's age to 0, because this test mines only on request.
fn with_fresh_tip(page: &str) -> String {
    const AGE: &str = "quarry_chain_tip_age_seconds";
    let others = page.lines().filter(|line| !line.starts_with(AGE));
    format!("{}\n{AGE} 0\n", others.collect::<Vec<_>>().join("\n"))
}

/// Returns a test for promtool: after these scrapes, one a minute, exactly `alerts` fire.
fn rule_test(scrapes: &[&str], alerts: &[&str]) -> Value {
    let all = scrapes.iter().flat_map(|page| samples(page));
    let names: BTreeSet<_> = all.map(|(name, _)| name).collect();
    let series = names.into_iter().map(|name| {
        let values = scrapes.iter().map(|page| {
            let sample = samples(page).find(|(other, _)| *other == name);
            sample.map_or("stale", |(_, value)| value)
        });
        json!({ "series": name, "values": values.collect::<Vec<_>>().join(" ") })
    });
    let firing = |name| json!({ "labels": format!("{{alertname=\"{name}\"}}"), "value": 1 });
    json!({
        "interval": "1m",
        "input_series": series.collect::<Vec<_>>(),
        "promql_expr_test": [{
            "expr": "group by (alertname) (ALERTS{alertstate=\"firing\"})",
            "eval_time": format!("{}m", scrapes.len() - 1),
            "exp_samples": alerts.iter().map(firing).collect::<Vec<_>>(),
        }],
    })
}

/// Checks the rules, and runs `tests` of them.
fn test_rules(directory: &Path, tests: &[Value]) {
    fs::write(directory.join("rules.yml"), RULES).unwrap();
    // JSON is YAML.
    let file = json!({ "rule_files": ["rules.yml"], "tests": tests });
    fs::write(directory.join("tests.yml"), file.to_string()).unwrap();
    for words in ["check rules rules.yml", "test rules tests.yml"] {
        let mut promtool = harness::command("promtool");
        harness::stdout_of(promtool.args(words.split(' ')).current_dir(directory));
    }
}

#[test]
fn manual_shows_the_shipped_rules() {
    let (_, rules) = RULES.split_once("\ngroups:").unwrap();
    assert!(MANUAL.contains(&format!("```yaml\ngroups:{rules}```")));
}

#[test]
fn alerts_fire_on_a_lasting_cut_but_not_on_a_stale_block() {
    let lab = Lab::start("--nodes 2 --no-mine --block-time 1s");
    let node = lab.column("explorer")[0].as_str().unwrap().to_owned();
    let (version, chain) = (env!("CARGO_PKG_VERSION"), "chain=\"lab-1s\"");
    let info = format!("quarry_node_info{{name=\"Granite\",version=\"{version}\",{chain}}} 1");
    let stopped_node = scrape(&node, &[&info, "quarry_chain_target_spacing_seconds 1"]);
    lab.ok("mine 1");
    lab.ok("wait");
    let mut healthy_node = String::new();
    wait_until("the node has no condition", || {
        healthy_node = scrape(&node, &["quarry_chain_height 1"]);
        !healthy_node.contains("quarry_node_condition{")
    });
    let (one_tip, two_tips) = ("quarry_lab_tips 1", "quarry_lab_tips 2");
    let healthy = scrape(&lab.url, &[one_tip, "quarry_lab_nodes_down 0"]);

    for words in ["cut", "mine 1", "mine 2"] {
        lab.ok(words);
    }
    let tie = scrape(
        &lab.url,
        &[
            two_tips,
            "quarry_lab_fork_depth 1",
            "quarry_lab_node_height{number=\"2\",name=\"Marble\"} 2",
        ],
    );
    lab.ok("mine 2 3");
    let fork = scrape(&lab.url, &[two_tips, "quarry_lab_fork_depth 4"]);
    let alone = scrape(&node, &["quarry_node_condition{condition=\"alone\"} 1"]);
    lab.ok("heal");
    let healed = scrape(&lab.url, &[one_tip, "quarry_lab_fork_depth 0"]);
    lab.ok("stop 2");
    lab.ok("mine 1 5");
    let down = scrape(&lab.url, &[one_tip, "quarry_lab_nodes_down 1"]);

    if harness::output_of(harness::command("promtool").arg("--version")).is_err() {
        return harness::skipped("the alert rules", "promtool is not installed");
    }
    for page in [&healthy_node, &alone, &fork] {
        let mut promtool = harness::command("promtool");
        let output = harness::output_with_input(promtool.args(["check", "metrics"]), page);
        assert!(output.status.success(), "{}", harness::text_of(&output));
    }
    let lasting = |page: &str, alerts: &[&str]| rule_test(&[page; 30], alerts);
    let tests = [
        lasting(&(healthy.clone() + &with_fresh_tip(&healthy_node)), &[]),
        lasting(&stopped_node, &["QuarryChainStopped"]),
        lasting(&tie, &[]),
        rule_test(&[&healthy, &fork, &fork], &[]),
        rule_test(&[&healthy, &fork, &fork, &fork], &["QuarryFork"]),
        rule_test(&[&fork, &fork, &fork, &healed], &[]),
        lasting(&down, &["QuarryNodeDown"]),
        // The last replica after a scale-down is alone too.
        lasting(&with_fresh_tip(&alone), &[]),
        lasting(
            &with_fresh_tip(&alone).replace("\"alone\"", "\"low_disk_space\""),
            &["QuarryNodeCondition"],
        ),
        lasting("up{job=\"quarry-nodes\"} 0", &[]),
        lasting("up{job=\"quarry-entrance\"} 0", &["QuarryEntranceClosed"]),
        lasting("quarry_faucet_empty{job=\"quarry-nodes\"} 1", &[]),
        lasting("quarry_faucet_empty{job=\"quarry-entrance\"} 1", &["QuarryFaucetEmpty"]),
        lasting("up{job=\"quarry-lab\"} 0", &["QuarryScrapeFailed"]),
    ];
    test_rules(lab.datadir.path(), &tests);
}

#[test]
fn metrics_of_a_large_simulation_count_all_of_its_nodes() {
    let lab = Lab::start("--simulate --nodes 300 --no-mine --block-time 1s");
    for words in ["cut", "mine 1 5", "stop 2"] {
        lab.ok(words);
    }
    let lines = ["quarry_lab_nodes 300", "quarry_lab_nodes_down 1", "quarry_lab_fork_depth 5"];
    scrape(&lab.url, &lines);
}
