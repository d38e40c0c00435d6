//! Experiments that would measure something else than their input asks for.

use std::fs;

use quarry_sim::model::config::BackendKind;

use crate::experiment::{Experiment, Request};

const SELFISH: &str = "node = [{}, {}, { strategy = 'selfish' }]";

/// Validates a scenario beside some CSV files, and returns the error, which is otherwise empty. Each
/// word of `flags` is the value of a `--set`, or `repeat=N`, `finds` or `real`.
fn refusal(text: &str, flags: &str) -> String {
    let directory = tempfile::tempdir().unwrap();
    let path = |name: &str| directory.path().join(name);
    // Nodes 1 and 2 take turns, once a second.
    let finds = (1..=400).map(|second| format!("{second},{}\n", 1 + second % 2));
    let finds = format!("found_at,miner\n{}", finds.collect::<String>());
    for (name, text) in [
        ("own.toml", format!("end.blocks = 100\n{text}").as_str()),
        ("full.csv", "source,target,latency_ms\na,b,5\nb,c,5\n"),
        ("plain.csv", "source,target\na,b\nb,c\n"),
        ("blank.csv", "source,target,latency_ms\n0,1,5\n1,2,\n"),
        (
            "nodes.csv",
            "name,region,upload_mbit,download_mbit\na,europe,1,1\nb,japan,1,1\nc,japan,1,1\n",
        ),
        ("finds.csv", &finds),
    ] {
        fs::write(path(name), text).unwrap();
    }
    let mut request = Request {
        scenario: path("own.toml").display().to_string(),
        values: Vec::new(),
        programs: Vec::new(),
        reuses_runs: false,
        repeat: 1,
        backend: BackendKind::Simulator,
        record: None,
        writes_graph: false,
        finds: None,
        jobs: 1,
        shard: None,
    };
    for word in flags.split_whitespace() {
        match word.split_once('=').unwrap_or((word, "")) {
            ("repeat", count) => request.repeat = count.parse().unwrap(),
            ("finds", _) => request.finds = Some(path("finds.csv")),
            ("real", _) => request.backend = BackendKind::Nodes,
            ("links", name) => {
                let path = path(name).display().to_string();
                request.values.push(("links".to_owned(), vec![path]));
            }
            (key, list) => {
                let values = list.split(',').map(str::to_owned).collect();
                request.values.push((key.to_owned(), values));
            }
        }
    }
    let error = Experiment::load(request).err();
    error.map(|error| error.to_string()).unwrap_or_default()
}

/// Each case has a text, flags, a part of the error, and the text and flags that remove the error.
fn assert_refused(cases: &[[&str; 5]]) {
    for [text, flags, cause, valid_text, valid_flags] in cases {
        let error = refusal(text, flags);
        assert!(error.contains(cause), "{text} {flags}: {error}");
        let error = refusal(valid_text, valid_flags);
        assert_eq!(error, "", "{valid_text} {valid_flags}");
    }
}

#[test]
fn setting_is_refused_until_what_it_needs_is_set() {
    let lone = "node = [{}, { strategy = 'selfish', linked = false }]";
    let linked = lone.replace("false", "true");
    let (full, plain) = ("network.links = 'full.csv'", "network.links = 'plain.csv'");
    let table = "network.nodes = 2\nlink = [{ a = 1, b = 2, jitter = 0 }]";
    let [written, placed] =
        [full, plain].map(|links| format!("{links}\nnetwork.nodes = 'nodes.csv'"));
    let race = "node = [{}, {}, { strategy = 'race', confirmations = 2 }]";
    for (text, flags, needed_text, needed_flags) in [
        (race, "gamma=0.5", SELFISH, ""),
        ("", "jitter=1s", "", "latency=1ms"),
        ("model.block_size = '1MB'", "max_block_size=1000,2000", "", "traffic=5"),
        (lone, "latency=1s", &linked, ""),
        (lone, "regions=internet-2019", &linked, ""),
        (full, "latency=1s", plain, ""),
        (full, "regions=internet-2019", plain, ""),
        (&written, "regions=simblock-2019", &placed, ""),
        (table, "jitter=1s latency=1s", "", ""),
    ] {
        let cause = format!("`{}` has no effect", flags.split('=').next().unwrap());
        let all = format!("{flags} {needed_flags}");
        assert_refused(&[[text, flags, &cause, needed_text, &all]]);
    }
}

#[test]
fn setting_that_cannot_make_the_results_wrong_is_accepted() {
    for (text, flags) in [
        ("", "gamma=0.5 reaction_delay=1s"),
        ("", "miss_rate=0.5 miss_size=0.5"),
        ("", "block_size=1MB"),
        ("", "bandwidth=56kbit download=1mbit"),
        ("", "max_block_size=1000,2000"),
        ("", "topology_seed=1,2"),
        ("", "jitter=10ms regions=internet-2019 nodes=12 repeat=3"),
        ("network = { latency = '1s', links = 'full.csv' }", ""),
        ("step = [{ action = 'add' }]", "topology=random:3 nodes=5"),
    ] {
        assert_eq!(refusal(text, flags), "", "{text} {flags}");
    }
}

#[test]
fn real_nodes_refuse_delays_that_they_would_not_have() {
    let cause = "real nodes have delays of their own";
    let [slow, usual] = ["'1s'", "'2ms'"].map(|delay| format!("model.validation_delay = {delay}"));
    assert_refused(&[
        [&slow, "real", cause, &usual, "real"],
        ["", "real hop_delay=1ms", cause, "", "hop_delay=1ms"],
    ]);
}

#[test]
fn setting_may_lack_its_effect_in_a_control_or_because_of_a_flag() {
    let latency = "network.latency = '1s'";
    let jitter = "network = { latency = '1s', jitter = '1s' }";
    assert_refused(&[
        ["", "jitter=1s latency=0", "`jitter`", "", "jitter=1s latency=0,1s"],
        ["network.jitter = '1s'", "", "`jitter`", jitter, "latency=0"],
        ["", "links=full.csv latency=1s", "`latency`", latency, "links=full.csv"],
        // The value 0 needs nothing, which does not excuse the other one.
        ["", "jitter=0,1s", "`jitter`", "", "jitter=0"],
    ]);
}

#[test]
fn scenario_that_leaves_something_open_is_refused() {
    let decided = SELFISH.replace("'selfish'", "'selfish', linked = false");
    let (regions, graph) = ("regions=internet-2019", "nodes=4 links=plain.csv");
    let outside = "node = [{ strategy = 'selfish' }]";
    let confirmed = outside.replace("'selfish'", "'selfish', linked = false");
    let (instant, given) = ("hop_delay=0 reaction_delay=0", "gamma=0.5");
    let tied = format!("{instant} {given}");
    let reorgs = format!("{SELFISH}\nassert = [{{ metric = 'reorgs', min = 1 }}]");
    let add = "step = [{ action = 'add' }]";
    let (full, with_default) = ("links=full.csv", "links=full.csv latency=0");
    let (blank, filled) = ("links=blank.csv", "links=blank.csv latency=1s");
    let [number, name] =
        ["1", "'n0'"].map(|node| format!("step = [{{ action = 'mine', node = {node} }}]"));
    assert_refused(&[
        ["", blank, "no latency for 1 link", "", filled],
        [&number, filled, "in the graph's files", &name, filled],
        [SELFISH, regions, "`linked = false`", &decided, regions],
        [outside, graph, "`linked = false`", &confirmed, graph],
        [SELFISH, instant, "simultaneous", SELFISH, &tied],
        [&reorgs, given, "counts reorgs", &reorgs, ""],
        [add, full, "that the scenario adds", add, with_default],
    ]);
}

#[test]
fn run_that_would_end_before_what_it_asks_for_is_refused() {
    let step = "step = [{ height = 101, action = 'hash_rate', factor = 2 }]";
    assert_refused(&[
        [step, "", "step 1 waits for height = 101", step, "blocks=200"],
        ["", "time=10s,1d", "before the `time`", "", "time=10s,100s"],
        ["", "height=101", "end.blocks=", "", "height=101 blocks=1e3"],
        ["end.time = '200s'", "blocks=1e3", "end.time=", "end.time = '200s'", "blocks=150"],
    ]);
}

#[test]
fn sweep_that_changes_more_or_less_than_its_keys_is_refused() {
    let pair = "parameters.alpha = 0.3\nnode = [{ share = '$alpha' }, {}]";
    let share = "parameters.alpha = 0.3\nnode = [{}, { share = '$alpha' }]";
    let (random, seeds) = ("topology=random:2 nodes=9", "repeat=20 topology=random:2 nodes=9");
    // One of these links exists with the first seed.
    let mut links = (2..=9).map(|b| format!("link = [{{ a = 1, b = {b}, latency = '1s' }}]"));
    let link = links.find(|text| refusal(text, random).is_empty()).unwrap();
    let created = link.replace(" }", ", up = true }");
    assert_refused(&[
        ["", "nodes=16,17", "default topology", "", "nodes=16,17 topology=mesh"],
        ["", "seed=1,2 repeat=2", "same run as seed 2", "", "seed=1,3 repeat=2"],
        [&link, seeds, "`topology_seed`", &created, seeds],
        ["", "finds blocks=5,6", "replaces [end]", "", "finds"],
        ["", "finds block_time=1s,2s", "the block time", "", "finds latency=1s,2s"],
        [share, "finds alpha=0.1,0.2", "the shares", share, "finds"],
        ["", "finds blocks=5", "[end]", "", "finds blocks=400"],
        ["", "finds height=5", "[end]", "", "finds height=150 blocks=5000"],
        ["", "finds block_time=5s", "the block time", "", "finds block_time=1.1s"],
        [pair, "finds alpha=0.1", "the shares", pair, "finds alpha=0.45"],
    ]);
}

#[test]
fn swept_parameter_cannot_hide_a_column() {
    let text = "parameters.value = 1\nnetwork.seed = '$value'";
    assert_refused(&[[text, "value=1,2", "a column `value`", text, "value=2"]]);
}
