use serde_json::{Value, json};

use super::{Run, built_in, lessons};

fn parse(text: &str) -> Value {
    serde_json::from_str(text).unwrap()
}

fn start(network: &str) -> Result<Run, String> {
    let mut run = Run::start(&format!("[network]\n{network}\n[end]\nblocks = 1000"))?;
    run.poll().map(|()| run)
}

fn respond(run: &mut Run, path: &str, body: &str) -> Value {
    run.request(7, path, body);
    run.poll().unwrap();
    let mut responses = parse(&run.responses());
    assert_eq!(responses[0][0], 7);
    responses[0][1].take()
}

#[test]
fn one_poll_handles_a_request_and_the_log_outlasts_the_run() {
    let run = &mut start("nodes = 3").unwrap();
    let mine = r#"{"action": "mine", "node": 2}"#;
    let hash = respond(run, "action", mine)["blocks"][0].as_str().unwrap().to_owned();
    assert_eq!(respond(run, &format!("block/{hash}"), "")["hash"], hash);
    run.stop();
    assert_eq!(respond(run, "action", mine), json!({ "error": "the run has stopped" }));

    let [all, first] = [usize::MAX, 4].map(|limit| run.records("", limit));
    let rest = run.records(&first[0], usize::MAX);
    assert_eq!(format!("{}{}", first[1], rest[1]).replace("][", ","), all[1]);
    assert!(all[1].contains(&hash));
}

#[test]
fn invalid_and_oversized_scenarios_are_refused() {
    for (network, cause, line) in [
        ("nodes = 'many'", "nodes", json!(2)),
        ("nodes = 10001", "at most 10000 nodes", Value::Null),
        ("nodes = 100\ntopology = 'mesh'", "not 100 and 4950", Value::Null),
    ] {
        let refusal = parse(&start(network).err().unwrap());
        assert!(refusal["error"].as_str().unwrap().contains(cause), "{refusal}");
        assert_eq!(refusal["line"], line);
    }
}

#[test]
fn stored_scenario_with_a_setting_without_effect_opens_and_says_so() {
    let run = start("[model]\ngamma = 0.5").unwrap();
    assert!(run.records("", usize::MAX)[1].contains("`gamma` has no effect"));
}

#[test]
fn time_passes_faster_if_blocks_take_minutes() {
    for (block_time, speed) in [("59s", r#""speed":1.0"#), ("10m", r#""speed":600.0"#)] {
        let run = start(&format!("block_time = '{block_time}'")).unwrap();
        assert!(run.records("", usize::MAX)[1].contains(speed));
    }
}

#[test]
fn free_play_and_all_lessons_are_offered() {
    assert!(!Run::start(&built_in("free-play").unwrap()).unwrap().has_captions());
    let lessons = parse(&lessons());
    assert_eq!([&lessons[2]["title"], &lessons[7]["name"]], ["Fees", "selfish"]);
}
