//! The dashboard's HTTP API.

use std::io::{BufRead, BufReader};

use serde_json::json;

use super::support::{Lab, send};

#[test]
fn actions_need_the_token_and_the_right_host_and_origin() {
    let lab = Lab::start("--nodes 2 --no-mine");
    let bearer = format!("Bearer {}", lab.token);
    let token = ("Authorization", bearer.as_str());
    let cut = Some(r#"{"action":"cut"}"#);
    for headers in [
        &[][..],
        &[("Authorization", "Bearer 00")],
        &[token, ("Origin", "http://other.example")],
        &[token, ("Host", "other.example")],
    ] {
        assert_eq!(lab.request("api/action", headers, cut).0, 403, "{headers:?}");
    }
    let (code, status) = lab.request("api/status", &[], None);
    assert_eq!((code, &status["partition"]), (200, &json!([])));
    assert!(!status.to_string().contains(&lab.token));
    assert_eq!(lab.request("api/action", &[token], Some("{")).0, 400);
    assert_eq!(
        lab.request("api/action", &[token], cut),
        (200, json!({ "done": "cut: nodes 1 | 2" }))
    );
}

#[test]
fn log_and_queries_describe_both_branches_of_a_fork() {
    let lab = Lab::start("--nodes 2 --no-mine --block-time 1s");
    for words in ["cut", "mine 1", "mine 2 2"] {
        lab.ok(words);
    }
    let heights = Vec::from_iter(lab.events("block").iter().map(|block| block["height"].clone()));
    assert_eq!(heights, [0, 1, 1, 2]);
    let tips = lab.column("tip");
    let (_, block) = lab.request(&format!("api/block/{}", tips[1].as_str().unwrap()), &[], None);
    assert_eq!(block["txs"][0]["outputs"][0]["node"], 2, "{block}");
    lab.ok("heal");
    test_support::cli::wait_until("the reorg is logged", || !lab.events("reorg").is_empty());
    let reorg = &lab.events("reorg")[0];
    assert_eq!(
        (&reorg["node"], &reorg["old_tip"], &reorg["new_tip"]),
        (&json!(1), &tips[0], &tips[1])
    );
    assert_eq!(lab.request("api/block/00", &[], None).0, 400);
}

#[test]
fn unknown_query_parameter_is_an_error_only_for_the_event_stream() {
    let lab = Lab::start("--simulate --nodes 2 --no-mine");
    let message = "unknown query parameter 'address': this route has from, recent, lastEventId";
    assert_eq!(lab.request("api/events?address=1", &[], None), (400, json!({ "error": message })));
    for (path, status) in [
        ("?utm_source=mail", 200),
        ("join?code=A&utm_source=%ff", 200),
        ("api/status?_=1&key=a", 200),
        ("healthy?verbose", 200),
        ("api/events?recent=True&lastEventId=&_=1", 200),
        ("api/events?recent=true&from=", 200),
        ("api/events?recent=true&type", 400),
        ("api/events?recent=often", 400),
        ("missing?address=1", 404),
    ] {
        let response = send(&format!("{}{path}", lab.url), &[], None);
        assert_eq!(response.status(), status, "{path}");
    }
}

#[test]
fn reconnecting_client_resumes_after_its_last_event() {
    let lab = Lab::start("--simulate --nodes 2 --no-mine");
    // Returns the stream's first ID, and whether the stream starts at the beginning of the log.
    let first_message = |query: &str, headers: &[(&str, &str)]| {
        let response = send(&format!("{}api/events?{query}", lab.url), headers, None);
        let lines = BufReader::new(response.into_body().into_reader()).lines().map(Result::unwrap);
        let message: Vec<_> = lines.take_while(|line| !line.is_empty()).collect();
        let id = message.iter().find_map(|line| line.strip_prefix("id: ")).unwrap();
        (id.to_owned(), message.concat().contains(r#""type":"lab""#))
    };
    let (id, starts_over) = first_message("from=", &[]);
    assert!(starts_over);
    assert!(!first_message("from=", &[("Last-Event-ID", &id)]).1);
    assert!(!first_message(&format!("from=&lastEventId={id}"), &[]).1);
}
