//! External strategies, rule tables, regions and retargeting, in the simulator and on real nodes.

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};

use test_support::harness::{Process, output_of, wait_until};

use super::scenarios::Workspace;

const PYTHON: &str = "selfish=python3 selfish.py";

/// A working directory with a copy of the examples, in `regions/` and at the top.
fn with_examples() -> Workspace {
    let workspace = Workspace::new();
    fs::create_dir(workspace.path("regions")).unwrap();
    for (from, to) in [("strategies", ""), ("regions", "regions")] {
        let examples = Path::new(env!("CARGO_MANIFEST_DIR")).join("examples").join(from);
        for entry in fs::read_dir(examples).unwrap().flatten() {
            fs::copy(entry.path(), workspace.path(to).join(entry.file_name())).unwrap();
        }
    }
    workspace
}

fn with_program(workspace: &Workspace, line: &str, program: &str) -> Command {
    let mut command = workspace.command(line);
    command.args(["--strategy", program]);
    command
}

#[track_caller]
fn run_program(workspace: &Workspace, line: &str, program: &str, code: i32) -> String {
    let output = output_of(&mut with_program(workspace, line, program));
    workspace.check(&output.unwrap(), code)
}

/// The values of a numeric column of `blocks.csv`.
fn column(workspace: &Workspace, out: &str, name: &str) -> Vec<f64> {
    let text = workspace.read(&format!("{out}/blocks.csv"));
    let mut lines = text.lines().map(|line| line.split(','));
    let at = lines.next().unwrap().position(|cell| cell == name).unwrap();
    Vec::from_iter(lines.map(|mut cells| cells.nth(at).unwrap().parse().unwrap()))
}

#[test]
fn selfish_mining_as_a_program_and_as_rules_gives_the_same_blocks() {
    let workspace = with_examples();
    workspace.network("run selfish-mining --simulate --out built-in", 0);
    workspace.network("run selfish-rules.toml --simulate --out rules", 0);
    run_program(&workspace, "run selfish-mining --simulate --out program", PYTHON, 0);
    for (out, strategy) in [("rules", "rules"), ("program", "external")] {
        let blocks = workspace.read(&format!("{out}/blocks.csv"));
        assert!(blocks == workspace.read("built-in/blocks.csv"), "{out}");
        let summary = workspace.json(&format!("{out}/summary.json"));
        assert_eq!(summary["nodes"][2]["strategy"], strategy);
    }
}

#[test]
fn program_and_rules_withhold_blocks_on_real_nodes() {
    let workspace = with_examples();
    // With one honest node, only the attacker can cause a reorg, and nothing can undo it.
    let step = "[[step]]\nuntil = { metric = 'deepest_reorg', node = 1, min = 2 }";
    let rules = workspace
        .read("selfish-rules.toml")
        .replace("blocks = 3000", "")
        .replace("[[node]]\nname = \"bob\"\n", "");
    let (start, _) = rules.split_once("[end]").unwrap();
    fs::write(workspace.path("short.toml"), format!("{start}{step}")).unwrap();
    let line = "run short.toml --set alpha=0.45 --set block_time=100ms";
    workspace.network(&format!("{line} --out rules"), 0);
    let program = "selfish=echo $QUARRY_STRATEGY_NODE $QUARRY_STRATEGY_SHARE \
                   $QUARRY_STRATEGY_BACKEND >> starts; python3 selfish.py";
    run_program(&workspace, &format!("{line} --out program"), program, 0);
    assert_eq!(workspace.read("starts"), "selfish 0.45 nodes\nselfish 0.45 simulator\n");
    for out in ["rules", "program"] {
        let summary = workspace.json(&format!("{out}/summary.json"));
        assert!(summary["results"]["stale_blocks"].as_u64() > Some(0));
        assert!(summary["nodes"][1]["main_chain_blocks"].as_u64() > Some(0));
        assert!(summary["measurements"]["model_agreement"]["value"].is_number());
    }
}

#[test]
fn two_attackers_publish_their_leads_on_real_nodes() {
    let workspace = Workspace::new();
    let text = "[network]\nblock_time = '100ms'\n[[node]]\n[[node]]\nstrategy = 'lead-stubborn'\n\
                [[node]]\nstrategy = 'optimal'\n[end]\nblocks = 40";
    fs::write(workspace.path("two.toml"), text).unwrap();
    let text = workspace.network("run two.toml --out out", 0);
    assert!(text.contains("Revenue of all attackers"), "{text}");
    let summary = workspace.json("out/summary.json");
    let height = |node: usize| summary["nodes"][node]["height"].as_u64().unwrap();
    assert!(height(0) >= height(1).max(height(2)), "{summary:#}");
}

#[test]
fn failing_program_ends_the_run_with_its_cause() {
    let workspace = Workspace::new();
    let line = "run selfish-mining --simulate --out out --overwrite";
    for (command, timeout, cause) in [
        ("exit 3", "1m", "ended (exit status: 3) before it answered {\"event\":"),
        ("no-such-program", "1m", "exit status: 127"),
        ("sleep 600", "200ms", "within 200ms; it must end each answer"),
        ("while read e; do echo hello; done", "1m", "answered `hello` to"),
        (
            r#"while read e; do echo '{"do":"override"}'; done"#,
            "1m",
            "needs a longer private chain",
        ),
    ] {
        let line = format!("{line} --strategy-timeout {timeout}");
        let text = run_program(&workspace, &line, &format!("selfish={command}"), 1);
        assert!(text.contains("the strategy of selfish") && text.contains(cause), "{text}");
    }
    let text = run_program(&workspace, line, "nobody=true", 2);
    assert!(text.contains("--strategy") && text.contains("nobody"), "{text}");
    let line = "run stubborn-mining --simulate --out both --set strategy=honest";
    let text = run_program(&workspace, line, "attacker=true", 2);
    assert!(text.contains("--strategy replaces the strategy"), "{text}");
}

#[test]
fn sweep_runs_again_after_its_program_is_repaired() {
    let workspace = with_examples();
    let line = "run selfish-mining --simulate --set blocks=50 --repeat 2 --out out";
    let program = "selfish=python3 own.py";
    fs::write(workspace.path("own.py"), "1 / 0").unwrap();
    let text = run_program(&workspace, line, program, 1);
    assert!(text.contains("ZeroDivisionError") && text.contains("0 of 2 runs"), "{text}");
    fs::copy(workspace.path("selfish.py"), workspace.path("own.py")).unwrap();
    run_program(&workspace, line, program, 0);
    assert!(workspace.read("out/report.html").contains("python3 own.py"));
    assert_eq!(workspace.json("out/run-1/summary.json")["nodes"][2]["command"], "python3 own.py");
}

#[test]
fn runs_of_a_program_are_kept_only_on_request() {
    let workspace = with_examples();
    let run = |flags: &str, code| {
        let line = "run selfish-mining --simulate --set blocks=50 --repeat 2 --jobs 1 --out out";
        let program = "selfish=sh own.sh";
        run_program(&workspace, &format!("{line}{flags}"), program, code)
    };
    let edit = |text: &str| fs::write(workspace.path("own.sh"), text).unwrap();
    let first_run = || workspace.read("out/run-1/blocks.csv");
    let only_first = "[ $QUARRY_STRATEGY_SEED = 1 ] || exit 1";
    let honest = r#"while read e; do
        case $e in *'"lead":-'*) move=adopt;; *'"lead":0'*) move=wait;; *) move=override;; esac
        echo "{\"do\":\"$move\"}"
    done"#;
    edit("exec python3 selfish.py");
    run(" --shard 1/2", 0);
    let selfish = first_run();

    edit(&format!("{only_first}; {honest}"));
    for flags in ["", " --shard 1/2"] {
        let text = run(flags, 1);
        assert!(text.contains("1 finished run") && text.contains("--reuse"), "{text}");
    }
    // The second run fails, so the new first run waits in a subdirectory, and no command loses it.
    assert!(run(" --overwrite", 1).contains("1 of 2 runs finished"));
    let text = run(" --overwrite", 1);
    assert!(text.contains("unfinished-") && text.contains("--reuse"), "{text}");
    assert_eq!(first_run(), selfish);

    edit(honest);
    assert!(run(" --overwrite --reuse", 0).contains("1 of 2 runs had finished"));
    assert_ne!(first_run(), selfish);
    assert!(run(" --reuse", 0).contains("2 of 2 runs had finished"));
}

#[test]
fn interrupt_ends_a_program_that_hangs_and_its_children() {
    let workspace = Workspace::new();
    let line = "run selfish-mining --simulate --out out --strategy-timeout 1h";
    let program = "selfish=sleep 600 & touch started; wait";
    let mut command = with_program(&workspace, line, program);
    let process = Process::spawn(command.stdout(Stdio::piped()).stderr(Stdio::piped()));
    wait_until("the program has started", || workspace.path("started").exists());
    process.signal("-INT");
    // The child has inherited standard error, so the output ends only when it is gone.
    workspace.check(&process.wait_with_output(), 1);
    assert_eq!(workspace.json("out/summary.json")["status"], "interrupted");
}

#[test]
fn eight_nodes_in_four_regions_run_on_both_back_ends() {
    let workspace = with_examples();
    assert!(workspace.read("regions/four-regions.toml").lines().count() <= 20);
    let line = "run regions/four-regions.toml --set blocks=2 --set block_time=200ms";
    for (out, flag) in [("real", ""), ("simulated", " --simulate")] {
        workspace.network(&format!("{line} --out {out}{flag}"), 0);
        let summary = workspace.json(&format!("{out}/summary.json"));
        assert_eq!(summary["nodes"][2]["region"], "japan");
        let events = workspace.read(&format!("{out}/events.jsonl"));
        assert!(events.contains(r#""a":1,"b":8,"latency_ms":147.0"#), "{out}");
        // Six of a block's seven arrivals are in other regions, and the nearest is 62 ms away.
        assert!(summary["results"]["median_delay"].as_f64() > Some(0.06), "{out}");
    }
}

#[test]
fn matrix_is_found_beside_its_scenario_and_refused_with_its_position() {
    let workspace = with_examples();
    workspace.network("run regions/cities.toml --simulate --out out", 0);
    let summary = workspace.json("out/summary.json");
    let node_in = |city: &str| {
        (1..=6_usize).find(|node| summary["nodes"][node - 1]["region"] == city).unwrap()
    };
    let [a, b]: [usize; 2] = ["Berlin", "Lagos"].map(node_in);
    let link = format!(r#""a":{},"b":{},"latency_ms":55.5"#, a.min(b), a.max(b));
    assert!(workspace.read("out/events.jsonl").contains(&link));
    fs::write(workspace.path("own.csv"), "\u{feff};a;b\r\na;1;2,5\r\nb;x;1\r\n").unwrap();
    let text = workspace.network("run regions/cities.toml --set regions=own.csv --out bad", 2);
    assert!(text.contains("own.csv, line 3, column 2: invalid latency"), "{text}");
}

#[test]
fn simulated_difficulty_follows_a_real_run_after_the_hash_rate_rises() {
    let workspace = Workspace::new();
    // One node has no stale blocks, which could differ between the back ends on a busy machine.
    let line = "run hash-rate-shock --set nodes=1 --set before=2 --set height=25 --set factor=4";
    workspace.network(&format!("{line} --out real"), 0);
    workspace.network(&format!("{line} --simulate --finds real/blocks.csv --out model"), 0);
    let [real, model] = ["real", "model"].map(|out| column(&workspace, out, "difficulty"));
    assert_eq!(real.len(), model.len());
    // The replay's clock starts when the real nodes began to mine.
    let started = workspace.json("real/summary.json")["mining_started"].as_f64().unwrap();
    let [found, replayed] = ["real", "model"].map(|out| column(&workspace, out, "found_at")[24]);
    assert!(started > 0.0 && (found - started - replayed).abs() < 1e-5, "{found} {replayed}");
    // Each second of difference between the timestamps and the finds is a factor of 2^(1/12). The
    // setup block's timestamp is earlier than the start, by more on a busy machine.
    let ratios =
        Vec::from_iter(real.iter().zip(&model).skip(1).map(|(real, model)| (real / model).log2()));
    let spread = ratios
        .iter()
        .fold([f64::MAX, f64::MIN], |[low, high], ratio| [low.min(*ratio), high.max(*ratio)]);
    assert!(spread[1] - spread[0] < 4.0 / 12.0, "{real:?}\n{model:?}");
    assert!(
        (real[0] - 1.0).abs() < 0.01 && real.iter().any(|difficulty| *difficulty > 1.3),
        "{real:?}"
    );
}

#[test]
fn cut_holds_for_an_attacker_on_real_nodes() {
    let workspace = Workspace::new();
    let text = "node = [{}, { strategy = 'selfish' }]\nnetwork.mining = false\nstep = [\n\
        { action = 'cut', groups = [[2]] },\n\
        { action = 'mine', node = 2, count = 2 },\n\
        { action = 'mine', node = 1 },\n\
        { after = '500ms', action = 'mine', node = 1, count = 2 },\n\
        { action = 'heal' },\n\
        { until = { metric = 'height', node = 2, min = 3 } },\n]";
    fs::write(workspace.path("cut.toml"), text).unwrap();
    workspace.network("run cut.toml --out out", 0);
    assert_eq!(column(&workspace, "out", "height"), [1.0, 2.0, 1.0, 2.0, 3.0]);
    let summary = workspace.json("out/summary.json");
    assert_eq!(summary["measurements"]["model_agreement"]["value"], 1.0);
}
