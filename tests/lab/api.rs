//! The dashboard's HTTP API.

use serde_json::json;

use super::support::{Lab, routes, send};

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
fn unknown_query_parameter_is_an_error_except_for_a_page() {
    let lab = Lab::start("--simulate --nodes 2 --no-mine");
    for (route, is_post) in routes() {
        let expected = match route {
            "/" | "/join" | "/explorer/{*rest}" => continue,
            "/api/events" => "expected from or recent",
            "/api/class/me" => "expected after",
            _ => "this route has none",
        };
        let path = format!("{}?address=1", route[1..].replace(['{', '*', '}'], ""));
        let error = json!({ "error": format!("unknown query parameter 'address': {expected}") });
        let response = lab.request(&path, &[], is_post.then_some("{}"));
        assert_eq!(response, (400, error), "{path}");
    }
    for (path, status) in [
        ("?utm_source=mail", 200),
        ("join?code=A&utm_source=%ff", 200),
        ("api/status?", 200),
        ("api/events?recent=true&from=", 200),
        ("api/events?recent=true&type", 400),
        ("api/events?recent=often", 400),
        ("missing?address=1", 404),
    ] {
        let response = send(&format!("{}{path}", lab.url), &[], None);
        assert_eq!(response.status(), status, "{path}");
    }
}
