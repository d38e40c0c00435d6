//! The scenario format: what a file means, and where a bad one is wrong.

use std::time::Duration;

use super::strategy::Kind;
use super::{BUILT_IN, LESSONS, Scenario, Source};
use crate::model::action::Action;
use crate::model::config::BackendKind;
use crate::model::desired::DesiredState;
use crate::model::topology::Topology;

const END: &str = "\n[end]\nblocks = 5\n";

fn load(text: &str, overrides: &[(&str, &str)]) -> Result<Scenario, String> {
    let source = Source { name: "test.toml".to_owned(), text: text.into() };
    let overrides = overrides.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned()));
    Scenario::from_source(&source, &Vec::from_iter(overrides), &[], BackendKind::Nodes)
        .map_err(|error| error.to_string())
}

fn built_in(name: &str, overrides: &[(&str, &str)]) -> Result<Scenario, String> {
    load(&Source::built_in(name).unwrap().text, overrides)
}

fn shares(scenario: &Scenario) -> Vec<f64> {
    let rounded = scenario.config.nodes.iter().map(|node| (node.share * 1e6).round() / 1e6);
    rounded.collect()
}

#[test]
fn built_in_scenarios_have_valid_plans() {
    for (name, _) in BUILT_IN {
        let scenario = Scenario::load(name, &[], &[], BackendKind::Simulator).unwrap();
        DesiredState::initial(&scenario.config).unwrap();
        assert!(!scenario.description.is_empty(), "{name}");
    }
}

#[test]
fn signed_payments_are_refused_beside_what_simulated_blocks_would_lack() {
    for (key, value) in [("network.traffic", "5"), ("chain.retarget", "quarry")] {
        let set = [(key.to_owned(), value.to_owned())];
        let error =
            Scenario::load("fees", &set, &[], BackendKind::Simulator).unwrap_err().to_string();
        assert!(error.contains("line") && error.contains("cannot have `traffic`"), "{error}");
    }
}

#[test]
fn each_lesson_ends_with_a_task_that_has_a_hint() {
    for name in LESSONS {
        let scenario = Scenario::load(name, &[], &[], BackendKind::Nodes).unwrap();
        let caption = scenario.steps.last().unwrap().caption.as_ref().unwrap();
        assert!(caption.task.as_ref().unwrap().terms.hint.is_some(), "{name}");
    }
}

#[test]
fn controls_of_a_task_follow_from_its_goals() {
    use crate::model::caption::Control::{Confirm, Leave, Mine, Pay, Return, TakeBack};
    for (name, expected) in [
        ("signatures", &[Some(Pay), Some(Confirm)][..]),
        ("partition", &[Some(Leave), Some(Mine), Some(Return)]),
        ("double-spend", &[Some(Pay), Some(TakeBack)]),
        ("eclipse", &[None; 3]),
    ] {
        let mut scenario = Scenario::load(name, &[], &[], BackendKind::Nodes).unwrap();
        let task = scenario.steps.pop().unwrap().caption.unwrap().task.unwrap();
        let controls: Vec<_> = task.terms.plan.iter().map(|goal| goal.control).collect();
        assert_eq!(controls, expected, "{name}");
    }
}

#[test]
fn incomplete_tasks_and_questions_are_rejected() {
    let asks = "title = 'a'\nquestion = 'b'\n";
    let goal = "task = { metric = 'blocks', node = 1, min = 1 }";
    for (keys, cause) in [
        (goal.to_owned(), "`title` is missing"),
        ("title = 'a'\nhint = 'b'".to_owned(), "only a step with a `task`"),
        (format!("title = 'a'\n{goal}\ncoins = 1"), "only a step with a `learner`"),
        (format!("title = 'a'\n{goal}\nlearner = 2"), "no condition of the task names"),
        ("title = 'a'\ntask = []".to_owned(), "it needs a condition"),
        (format!("title = 'a'\n{goal}\ngoals = ['b', 'c']"), "one name for each"),
        (format!("title = 'a'\n{goal}\nbuttons = [{{ action = 'heal' }}]"), "`text` is missing"),
        (format!("title = 'a'\n{goal}\nbuttons = [{{ text = 'b' }}]"), "`action` is missing"),
        (format!("title = 'a'\n{goal}\nquestion = 'b'"), "a step of its own"),
        (asks.to_owned(), "`choices` is missing"),
        (
            format!("{asks}choices = ['c', 'd']\n[[step]]\n{asks}choices = ['c', 'd']"),
            "an earlier step asks it too",
        ),
        (format!("{asks}choices = ['c', 'c']"), "2 to 6 different"),
        (format!("{asks}choices = ['c', 'd']\nanswer = 3"), "from 1 to 2"),
        (format!("{asks}choices = ['c', 'd']\nanswer = 2"), "the next caption reveals"),
        ("title = 'a'\ntask = { metric = 'balance', min = 1 }".to_owned(), "`node` is missing"),
    ] {
        let error = load(&format!("[[step]]\n{keys}"), &[]).unwrap_err();
        assert!(error.to_string().contains(cause), "{error}");
    }
}

#[test]
fn examples_in_the_manual_are_valid() {
    let page = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/scenarios.md");
    let page = std::fs::read_to_string(page).unwrap();
    let examples = page.split("```toml\n").skip(1);
    let loaded = examples.map(|example| load(example.split("```").next().unwrap(), &[]).unwrap());
    assert!(loaded.count() >= 2);
}

#[test]
fn nodes_without_a_share_split_the_rest() {
    let text = "[network]\nnodes = 4\n[[node]]\nshare = \"40%\"\n[[node]]\nname = \"b\"\n[[node]]\nshare = 0.1";
    let scenario = load(&format!("{text}{END}"), &[]).unwrap();
    assert_eq!(shares(&scenario), [0.4, 0.25, 0.1, 0.25]);
    assert_eq!(scenario.config.nodes[1].name, "b");
}

#[test]
fn topology_is_laid_over_the_nodes_without_the_attacker() {
    let text =
        "[network]\nnodes = 4\ntopology = \"line\"\n[[node]]\n[[node]]\nstrategy = \"selfish\"";
    let scenario = load(&format!("{text}{END}"), &[]).unwrap();
    assert_eq!(scenario.config.topology, Topology::Edges(vec![(1, 3), (3, 4)]));
    assert_eq!(*scenario.attackers[0].peers, [1, 3, 4]);
}

#[test]
fn overrides_change_parameters_and_settings() {
    let overrides = [("q", "0.1"), ("n", "1"), ("block_time", "2s"), ("network.seed", "7")];
    let scenario = built_in("race-attack", &overrides).unwrap();
    assert_eq!(shares(&scenario), [0.9, 0.1]);
    assert_eq!(scenario.config.block_time, Some(Duration::from_secs(2)));
    assert_eq!(scenario.config.seed, 7);
    assert_eq!(
        scenario.parameter_list().join(" "),
        "q=0.1 n=1 give_up=6 trials=300 block_time=2s network.seed=7"
    );
    assert!(matches!(scenario.attackers[0].kind, Kind::Race { confirmations: 1, give_up: 6 }));
}

#[test]
fn bad_override_is_named_instead_of_a_line() {
    for (key, value, expected) in [
        ("q", "30", "`share` must be a fraction from 0 to 1"),
        ("q", "0", "both need some of the hash rate"),
        ("n", "1.5", "`confirmations` must be a whole number from 1 to 100, not 1.5"),
        ("latency", "50", "`latency`: invalid duration '50'"),
        ("alpha", "1", "unknown key; expected a parameter (q, n, give_up, trials) or"),
    ] {
        let error = built_in("race-attack", &[(key, value)]).unwrap_err();
        assert!(error.starts_with(&format!("--set {key}={value}: ")), "{error}");
        assert!(error.contains(expected), "{error}");
    }
}

/// In each case, `^` marks the position that the error must name.
#[test]
fn errors_name_the_line_and_column() {
    let cases = [
        ("title = \"é\" ^x", "expected newline"),
        ("title =^\u{a0}\"t\"", "the line has the character U+00A0"),
        ("title = \"t”^", "the line has the character U+201D"),
        ("title = ^“t”", "the line has the character U+201C"),
        (
            "[[step]]\naction = 'pay'\nfrom = 1\nto = 2\namount = 1\nlabel = 'a'\n[[step]]\naction = 'pay'\nfrom = 2\nto = 1\namount = 1\ndouble_spend = ^'a'",
            "only node 1",
        ),
        ("[network^", "`]`"),
        ("[network]\n^latncy = \"1ms\"", "unknown key `latncy`"),
        ("[^netwrok]", "unknown key `netwrok`"),
        ("[network]\nnodes = ^0", "from 1 to"),
        ("[network]\nnodes = ^99999999999999999999", "too large"),
        ("[network]\nnodes = 200\ntopology = ^\"mesh\"", "19900 links"),
        ("[network]\nlatency = ^50", "invalid duration"),
        ("[network]\nblock_time = ^\"1ms\"", "the block time must be"),
        ("[network]\ntraffic = ^nan", "transactions per second"),
        ("[network]\ntopology = ^\"tree\"", "expected mesh"),
        ("[network]\ntopology = ^\"random:5\"", "needs more than 5 nodes"),
        ("[network]\ntopology = ^[[1, 2]]", "disconnected"),
        ("[network]\ntopology = [[1, 2], [2, ^4]]", "unknown node '4'"),
        ("[network]\nlatency = ^\"$delay\"", "no `delay` in [parameters]"),
        ("[parameters]\n^delay = 1", "not used"),
        ("[parameters]\nn = ^-1\n[network]\nnodes = \"$n\"", "not -1"),
        ("[chain]\nsubsidy = 1\nmax_block_size = ^5", "max_block_size"),
        ("^[node]\nname = \"a\"", "[[node]]"),
        ("[[node]]\nname = \"a\"\n[[node]]\nname = ^\"A\"", "used twice"),
        ("[[node]]\nshare = ^50", "0.3 or \"30%\""),
        ("[[node]]\nshare = 0.5\n[[node]]\nshare = ^0.3", "add up to 0.8"),
        ("[[node]]\nstrategy = ^\"greedy\"", "selfish, lead-stubborn"),
        ("[[node]]\n^[[node]]\nstrategy = \"race\"", "`confirmations` is missing"),
        ("[[node]]\n^give_up = 3", "needs a `strategy`"),
        ("[[node]]\n[[node]]\nstrategy = \"selfish\"\n[[link]]\na = 1\nb = ^2", "has no links"),
        ("[[step]]\naction = ^\"dance\"", "one of cut, heal"),
        ("[[step]]\naction = \"heal\"\n^node = 1", "unknown key `node`"),
        ("^[[step]]\naction = \"mine\"", "`node` is missing"),
        ("[[step]]\naction = \"cut\"\ngroups = [[1], [^\"zed\"]]", "unknown node 'zed'"),
        ("[[step]]\naction = \"cut\"\ngroups = ^[[1, 2, 3]]", "two groups"),
        ("[[step]]\naction = \"shares\"\nshares = ^[50, 30, 10]", "add up to 90"),
        (
            "[[step]]\naction = \"kill\"\nnode = 1\n[[step]]\naction = \"mine\"\nnode = ^1",
            "has stopped",
        ),
        ("[[step]]\naction = \"start\"\nnode = ^1", "running already"),
        ("[[step]]\naction = \"pay\"\nfrom = 1\nto = 2\namount = ^-1", "`amount`"),
        ("[[step]]\ntitle = \"t\"\nfocus = ^\"x\"", "no earlier payment"),
        ("[[step]]\nat = \"5s\"\n[[step]]\nat = ^\"2s\"", "order of the file"),
        ("[[step]]\nat = ^00:00:05", "duration"),
        ("[end]\ntime = \"5s\"\n[[step]]\nat = ^\"6s\"", "ends before"),
        ("[end]\ntrials = ^5", "strategy = \"race\""),
        ("[network]\nmining = false\n^[end]\nblocks = 5", "mining is off"),
        ("[[assert]]\nmetric = ^\"luck\"", "one of height"),
        ("^[[assert]]\nmetric = \"tips\"", "`min`"),
        ("[[assert]]\nmetric = \"tips\"\nnode = ^1\nmin = 1", "takes no node"),
        ("[[assert]]\nmetric = \"stale_rate\"\nmin = 0.2\nmax = ^0.1", "less than `min`"),
        ("^", "nothing to do"),
        ("[^paramters]\nn = 2\n[end]\nblocks = '$n'", "`paramters`"),
        ("network = ^5", "`network` must be a table, not 5"),
        ("[network]\nmining = ^'no'", "must be true or false"),
        ("[network]\nlatency = ^[1]", "a number, not a list"),
        ("[network]\ntopology = [^1, 2]", "a list of lists"),
        ("[network]\ntopology = [^[1, 2, 3]]", "a pair of nodes"),
        ("[[step]]\naction = ^'down'", "stop, kill, start"),
        ("[[step]]\naction = 'cut'\n^fund = true", "unknown key"),
        ("[[step]]\naction = 'mine'\n^nod = 1", "node, count, at"),
        (
            "[[step]]\naction = 'mine'\nnode = 1\ncount = ^0",
            "`count` must be a positive whole number, not 0",
        ),
        ("[[step]]\naction = 'mine'\nnode = 1\ncount = ^1001", "from 1 to 1000"),
        (
            "[[step]]\naction = 'link'\na = 1\nb = 2\nlatency = ^'1h'",
            "`latency`: a link's delay can be at most",
        ),
        ("[[step]]\ntitle = 't'\nholds = [{ metric = 'tips', ^mni = 1 }]", "unknown key `mni`"),
    ];
    let mut wrong = Vec::new();
    for (marked, expected) in cases {
        let (before, _) = marked.split_once('^').unwrap();
        let (line, column) =
            (before.split('\n').count(), before.rsplit('\n').next().unwrap().chars().count() + 1);
        let error = load(&marked.replace('^', ""), &[]).err().unwrap_or_default();
        if !error.starts_with(&format!("test.toml, line {line}, column {column}: "))
            || !error.contains(expected)
        {
            wrong.push(format!("{marked:?}: {error}"));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn numbers_in_quotation_marks_are_numbers() {
    let scenario =
        load("[network]\nnodes = '2'\n[[node]]\nshare = '0.25'\n[end]\nblocks = '5'", &[]);
    assert_eq!(shares(&scenario.unwrap()), [0.25, 0.75]);
}

#[test]
fn step_that_controls_the_miners_gives_the_nodes_miners() {
    let block_time = |step: &str| {
        load(&format!("[network]\nmining = false\n[[step]]\n{step}"), &[])
            .unwrap()
            .config
            .block_time
    };
    assert_eq!(block_time("action = 'heal'"), None);
    assert!(block_time("action = 'shares'\nshares = [100, 0, 0]").is_some());
}

#[test]
fn added_node_can_be_used_by_later_steps() {
    let text = "[[step]]\naction = \"add\"\n[[step]]\naction = \"mine\"\nnode = 4";
    assert_eq!(load(text, &[]).unwrap().steps.len(), 2);
}

#[test]
fn step_has_the_action_of_the_same_request_with_numbered_nodes() {
    for (step, request) in [
        (
            "action = ' Mine'\nnode = 'marble'\ncount = '3'",
            r#"{"action":"mine","node":2,"count":3}"#,
        ),
        ("action = 'cut'\ngroups = [['Slate', 1.0]]", r#"{"action":"cut","groups":[[3,1]]}"#),
        (
            "action = 'pay'\nfrom = 1\nto = 'slate'\namount = 1e-8",
            r#"{"action":"pay","from":1,"to":3,"amount":"0.00000001"}"#,
        ),
    ] {
        let scenario = load(&format!("[[step]]\n{step}"), &[]).unwrap();
        let expected: Action = serde_json::from_str(request).unwrap();
        assert_eq!(scenario.steps[0].action, Some(expected));
    }
}

#[test]
fn actions_that_control_the_scenario_are_not_steps() {
    for name in ["next", "restart", "down"] {
        let error = load(&format!("[[step]]\naction = '{name}'"), &[]).unwrap_err();
        assert!(error.contains("`action` must be one of"), "{error}");
    }
}

#[test]
fn overlong_label_is_rejected_with_its_position() {
    let step = "[[step]]\naction = 'pay'\nfrom = 1\nto = 2\namount = 1";
    let error = load(&format!("{step}\nlabel = '{}'", "x".repeat(81)), &[]).unwrap_err();
    assert!(error.contains("line 6, column 9: `label`"), "{error}");
}

#[test]
fn two_spellings_of_one_setting_are_rejected() {
    let twice = [("block_time", "1s"), ("network.block_time", "2s")];
    assert!(built_in("stale-rate", &twice).unwrap_err().contains("sets the same key"));
    let shadowed = [("latency", "20ms"), ("network.latency", "0ms")];
    assert!(
        built_in("stale-rate", &shadowed).unwrap_err().starts_with("--set latency=20ms: another")
    );
}

#[test]
fn usual_ways_to_write_a_value_are_accepted() {
    let text = "[network]\nnodes = 3\nbandwidth = '10 Mbps'\n[chain]\nmax_block_size = '1MB'\n\
        [[node]]\n[[node]]\nstrategy = 'Selfish'\n[[step]]\naction = 'Mine'\nnode = 1\n\
        until = { metric = 'Tips', min = 1 }\n[[step]]\naction = 'shares'\nshares = [0.6, 0.3, 0.1]";
    let scenario = load(text, &[]).unwrap();
    assert_eq!(scenario.config.link.bandwidth, Some(10_000_000));
    assert_eq!(scenario.config.chain.max_block_size, 1_000_000);
    assert_eq!(scenario.attackers[0].kind.name(), "selfish");
}

#[test]
fn syntax_error_has_the_line_and_the_message_of_the_parser() {
    for typed in [
        "share = 0,3",
        "latency = 100ms",
        "mining = False",
        "name = Zoë",
        "until = { metric = tips, min = 1 }",
    ] {
        let text = format!("[[node]]\r\n{typed}\r\n");
        let expected = toml::de::DeTable::parse(&text).unwrap_err();
        let error = load(&text, &[]).unwrap_err();
        assert!(error.starts_with("test.toml, line 2, column "), "{error}");
        assert!(error.ends_with(expected.message()), "{error}");
    }
}

#[test]
fn file_that_would_exhaust_memory_or_the_stack_is_rejected() {
    let uses = |count| format!("title = [{}]\n[parameters]\n", "'$a',".repeat(count));
    let nested = format!("{{{}a=", "a.".repeat(78)).repeat(79);
    for (text, expected) in [
        (format!("{}a = [{}]", uses(5_000), "1,".repeat(12_000)), "a single value"),
        (format!("{}a = '{}'", uses(25_000), "x".repeat(125_000)), "too long to be used so often"),
        (format!("{} = [{}]", "k".repeat(120_000), "1,".repeat(60_000)), "a key has at most"),
        (format!("title={nested}1{}", "}".repeat(79)), "nested too deeply"),
    ] {
        // As large as the stack of the main thread, on which files are read.
        let reader = std::thread::Builder::new().stack_size(8 << 20);
        let loaded = reader.spawn(move || load(&text, &[])).unwrap().join();
        let error = loaded.unwrap().unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn text_that_reverses_its_surroundings_is_rejected() {
    for text in [
        "[[node]]\nname = \"a\\u202Eb\"",
        "[[step]]\naction = 'pay'\nfrom = 1\nto = 2\namount = 1\nlabel = \"a\\u2067b\"",
    ] {
        let error = load(&format!("{text}{END}"), &[]).unwrap_err();
        assert!(error.contains("changes the direction of text"), "{error}");
    }
}

#[test]
fn repeated_step_with_single_brackets_is_refused() {
    let source = Source {
        name: "test".to_owned(),
        text: "[step]\naction = 'cut'\n[step]\naction = 'heal'".into(),
    };
    let error =
        Scenario::from_source(&source, &[], &[], BackendKind::Nodes).unwrap_err().to_string();
    assert!(error.contains("line 3") && error.ends_with("duplicate key"), "{error}");
}
