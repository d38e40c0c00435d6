//! The lessons on real nodes, conditions on balances, switching between lessons, and saved runs.

use std::fs;

use serde_json::{Value, json};
use test_support::cli::DataDir;

use super::student::Student;
use super::support::Lab;

/// Runs a scenario, and returns its records of one type.
fn records(datadir: &DataDir, words: &[&str], kind: &str) -> Vec<Value> {
    let out = datadir.file("out");
    let flags = ["--overwrite", "--out", out.to_str().unwrap()];
    datadir.run(&[&["network", "run"], words, &flags].concat()).ok();
    let replay = fs::read_to_string(out.join("replay.html")).unwrap();
    assert!(replay.contains(&format!("\"type\":\"{kind}\"")));
    let events = fs::read_to_string(out.join("events.jsonl")).unwrap();
    let records = events.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
    records.filter(|record| record["type"] == kind).collect()
}

#[test]
fn nodes_reject_falsified_payments_and_blocks_for_their_own_reasons() {
    let datadir = DataDir::new();
    let all = ["signatures", "hashing"].map(|name| records(&datadir, &[name], "inspection"));
    let find = |kind| all.iter().flatten().find(|own| own["kind"] == kind).unwrap();
    for (kind, key_matches, verifies, reason) in [
        ("amount", true, false, "invalid signature"),
        ("key", false, true, "the public key of input 0"),
        ("mined_block", true, false, "inconclusive"),
    ] {
        let Value::Object(record) = find(kind) else { panic!() };
        assert_eq!(record["signature"]["key_matches"], key_matches, "{kind}");
        assert_eq!(record["signature"]["verifies"], verifies, "{kind}");
        assert!(record["response"]["reason"].as_str().unwrap().contains(reason), "{kind}");
    }
    // The two copies read the same, so they must differ only in who has signed.
    assert_eq!(find("key")["signature"]["digest"], find("amount")["signature"]["digest"]);
    let block = &all[1][0]["block"];
    let lists = [block, &block["following"][0], &block["following"][1]];
    assert_eq!(lists.map(|block| block["payments"].as_array().unwrap().len()), [3, 1, 1]);
    // One header in 65,537 meets the target without being mined.
    let unmined = find("block");
    assert_eq!(unmined["response"]["accepted"], unmined["block"]["meets_target"]);
    for record in all.iter().flatten() {
        let bytes = hex::decode(record["transaction"].as_str().unwrap()).unwrap();
        let amount = &bytes[record["amount_offset"].as_u64().unwrap() as usize..][..8];
        let satoshis = u64::from_le_bytes(amount.try_into().unwrap());
        assert_eq!(record["amount"], format!("{:.8}", satoshis as f64 / 1e8));
    }
}

#[test]
fn fee_bump_jumps_the_queue_of_small_blocks_and_reverses_nothing() {
    let datadir = DataDir::new();
    let file = datadir.file("fees.toml");
    let more = "\n[[assert]]\nmetric = 'reversed'\nnode = 'alice'\nequals = 0\n";
    fs::write(&file, datadir.run(&["network", "scenarios", "fees"]).ok() + more).unwrap();
    let payments = records(&datadir, &[file.to_str().unwrap()], "payment");
    let fee = |label| {
        let payment = payments.iter().find(|own| own["label"] == label).unwrap();
        payment["fee"].as_str().unwrap().parse::<f64>().unwrap()
    };
    assert!(fee("ticket-again") > fee("ticket"));
}

#[test]
fn balance_conditions_hold_on_both_back_ends_and_a_run_skips_tasks() {
    let datadir = DataDir::new();
    let file = datadir.file("balance.toml");
    let text = "[network]\nnodes = 2\nmining = false\n\
        [[step]]\nassert = { metric = 'balance', node = 1, equals = 0 }\n\
        [[step]]\naction = 'fund'\nnode = 1\nassert = { metric = 'balance', node = 1, equals = 50 }\n\
        [[step]]\naction = 'pay'\nfrom = 1\nto = 2\namount = 1.5\n\
        [[step]]\nuntil = { metric = 'paid', node = 1, equals = 1.5 }\n\
        assert = { metric = 'paid_confirmed', node = 1, peer = 2, equals = 0 }\n\
        [[step]]\naction = 'mine'\nnode = 1\n\
        [[step]]\nuntil = { metric = 'balance', node = 2, equals = 1.5 }\ntitle = 'Paid'\n\
        [[step]]\ntitle = 'Never'\ntask = { metric = 'height', min = 100 }\n";
    fs::write(&file, text).unwrap();
    let file = file.to_str().unwrap();
    for words in [&[file][..], &[file, "--simulate"]] {
        let captions = records(&datadir, words, "caption");
        let shown = Vec::from_iter(captions.iter().map(|own| json!([own["title"], own["steps"]])));
        assert_eq!(shown, [json!(["Paid", 1])]);
    }
}

#[test]
fn lab_goes_to_a_lesson_and_back_and_saves_a_run_without_secrets() {
    let lab = Lab::start("--nodes 2 --no-mine --block-time 1s");
    lab.ok("mine 1 2");
    lab.ok("heal");
    let tips = lab.column("tip");
    lab.run("class").fails(1, &["has no class", "start one with --class"]);
    lab.run("lesson stale-rate").fails(1, &["no lesson 'stale-rate'", "hashing, signatures"]);
    lab.ok("lesson eclipse");
    assert_eq!(lab.column("name")[0], "victim");
    assert_eq!(lab.request("api/lessons", &[], None).1["current"], "eclipse");
    lab.ok("lesson");
    assert_eq!(lab.column("tip"), tips);

    let (file, other) = (lab.datadir.file("run.html"), lab.datadir.file("notes.html"));
    for _ in 0..2 {
        lab.ok(&format!("save {}", file.display()));
    }
    let page = fs::read_to_string(&file).unwrap();
    assert!(page.contains(tips[0].as_str().unwrap()));
    for secret in [&lab.token, lab.datadir.path().to_str().unwrap(), "127.0.0.1"] {
        assert!(!page.contains(secret), "{secret}");
    }
    fs::write(&other, "mine").unwrap();
    lab.run(&format!("save {}", other.display())).fails(1, &["did not write it"]);
    assert_eq!(fs::read_to_string(other).unwrap(), "mine");
}

#[test]
fn class_answers_a_question_of_an_own_lesson_and_the_export_outlasts_the_lab() {
    let datadir = DataDir::new();
    let directory = datadir.file("course");
    fs::create_dir_all(directory.join("languages")).unwrap();
    let lesson = "[network]\nnodes = 1\nblock_time = '1h'\n\
        [[step]]\ntitle = 'Guess'\nquestion = 'One, or two?'\nchoices = ['One', '=1+1']\nanswer = 2\n\
        [[step]]\nheight = 100\naudience = false\ntitle = 'See'\n";
    fs::write(directory.join("sum.toml"), lesson).unwrap();
    fs::write(directory.join("languages/fr.toml"), "[strings]\nOne = 'Un'").unwrap();
    let lab =
        Lab::start_in(datadir, &format!("--class --nodes 1 --lessons {}", directory.display()));
    lab.ok("lesson sum");
    assert_eq!(lab.request("api/languages/fr", &[], None).1["strings"], json!({ "One": "Un" }));
    let [ada, ben] = ["Ada", "Ben"].map(|name| Student::join(&lab, name));
    ada.wait_for(&lab, "the question", |me| me["lesson"]["open"] == true);

    lab.ok("class pause");
    assert_eq!(lab.owner("api/status", None)["mining"], false);
    for choice in [1, 2] {
        ada.ok(&lab, "api/class/answer", Some(&json!({ "step": 1, "choice": choice })));
    }
    assert_eq!(lab.events("tally").pop().unwrap()["counts"], json!([0, 1]));
    lab.ok("next");
    assert_eq!(lab.owner("api/status", None)["mining"], true);
    ben.wait_for(&lab, "the answer", |me| me["lesson"]["caption"]["resolution"]["answer"] == 2);
    let late = json!({ "step": 1, "choice": 2 });
    assert_eq!(ben.request(&lab, "api/class/answer", Some(&late)).1["code"], "closed");

    let export = lab.down().run(&["network", "class", "export"]).ok();
    let rows: Vec<_> = export.lines().map(|row| row.splitn(9, ',').last().unwrap()).collect();
    let header = "answers_given,answers_correct,\"sum.toml 1: One, or two?\"";
    assert_eq!(rows, [header, "1,1,\"'=1+1\"", "0,0,"]);
}
