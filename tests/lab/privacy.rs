//! What a class hides from a client without its code or a token, and where the lab's token appears.

use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::os::unix::process::CommandExt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use std::{env, fs, thread};

use quarry_core::os::process::URL_OPENER;
use serde_json::json;
use test_support::cli::{DataDir, wait_until};
use test_support::harness;

use super::student::{Student, class, try_join};
use super::support::{Lab, routes, send};

const CLASS: &str = "--class --no-mine --nodes 1 --block-time 1s";
const NAME: &str = "Zenobia";
/// The routes that need no credentials. Any other route, including a new one, must reject a client without them.
const PUBLIC: [&str; 8] = [
    "/",
    "/join",
    "/assets/{*name}",
    "/healthy",
    "/api/languages",
    "/api/languages/{code}",
    "/api/class/join",
    "/open/{ticket}",
];

/// Returns the status of a request, and its headers with its body.
fn fetch(url: &str, headers: &[(&str, &str)], body: Option<&str>) -> (u16, String) {
    let mut response = send(url, headers, body);
    let head = format!("{:?}", response.headers());
    // A stream does not end.
    let body = match head.contains("text/event-stream") {
        true => String::new(),
        false => response.body_mut().read_to_string().unwrap(),
    };
    (response.status().as_u16(), head + &body)
}

#[test]
fn no_route_of_a_class_shows_a_student_without_credentials() {
    let lab = Lab::start(CLASS);
    let student = Student::join(&lab, NAME);
    let pay = json!({ "action": "pay", "from": 2, "to": 1, "amount": 1 });
    let txid = student.act(&lab, pay)["txid"].clone();
    let page = student.mine(&lab);
    let [txid, block, address] =
        [&txid, &page["tip"], &page["address"]].map(|value| value.as_str().unwrap());
    let code = class(&lab)["code"].as_str().unwrap().to_owned();
    let secrets = [NAME, &hex::encode(NAME), &code, &lab.token];
    let explorer_pages = [
        String::new(),
        "peers".to_owned(),
        "metrics".to_owned(),
        format!("block/{block}"),
        format!("tx/{txid}"),
        format!("address/{address}"),
        format!("api/block/{block}/txs"),
    ];
    let paths = |route: &str| match route {
        "/api/{kind}/{id}" => {
            ["node/2", "node/7", &format!("tx/{txid}")].map(|rest| format!("/api/{rest}")).to_vec()
        }
        "/explorer/{*rest}" => {
            (explorer_pages.iter()).map(|page| format!("/explorer/2/{page}")).collect()
        }
        "/assets/{*name}" => vec!["/assets/main.js".to_owned()],
        _ => vec![route.replace(['{', '}'], "")],
    };
    let join = json!({ "code": "AAAAAA", "name": NAME }).to_string();
    let cookie = format!("quarry-class-{}=AAAAAA", lab.port());
    // The client is on the lab's own machine, which a class does not trust either.
    for headers in [&[][..], &[("Authorization", "Bearer AAAAAA"), ("Cookie", &cookie)]] {
        for (route, is_post) in routes() {
            for path in paths(route) {
                let url = format!("{}{}", lab.url, &path[1..]);
                let (status, text) = fetch(&url, headers, is_post.then_some(&join));
                let is_rejected = status == 403 && text.contains("\"unknown_token\"");
                assert_eq!(is_rejected, !PUBLIC.contains(&route), "{path}: {text}");
                for secret in secrets {
                    assert!(!text.contains(secret), "{path} shows {secret}");
                }
            }
        }
    }

    // The nodes listen on loopback, and never learn a name.
    for explorer in lab.column("explorer").as_array().unwrap() {
        let explorer = explorer.as_str().unwrap();
        assert!(explorer.starts_with("http://127.0.0.1:"), "{explorer}");
        for page in &explorer_pages {
            let mut text = String::new();
            wait_until("the node has the block", || {
                let status;
                (status, text) = fetch(&format!("{explorer}{page}"), &[], None);
                status == 200
            });
            assert!(secrets.iter().all(|it| !text.contains(it)), "{text}");
        }
    }
}

#[test]
fn code_and_tokens_let_a_client_watch_and_follow_links() {
    let lab = Lab::start(CLASS);
    let [student, removed] = [NAME, "Ben"].map(|name| Student::join(&lab, name));
    lab.ok("class remove Ben");
    let code = class(&lab)["code"].as_str().unwrap().to_owned();
    let get = |path: &str, name: &str, value: &str| {
        fetch(&format!("{}{path}", lab.url), &[(name, value)], None)
    };
    let cookie = format!("quarry-class-{}={code}", lab.port());
    for secret in [&code.to_lowercase(), &student.token, &lab.token] {
        for path in ["api/status", "api/replay", "metrics"] {
            let (status, text) = get(path, "Authorization", &format!("Bearer {secret}"));
            assert!(status == 200 && text.contains(NAME), "{path}: {text}");
            assert!(text.contains(&cookie) && !text.contains(&lab.token));
        }
    }
    assert_eq!(get("explorer/2/", "Cookie", &cookie).0, 200);
    let (status, text) = get("explorer/2/", "Accept", "text/html,*/*");
    assert!(status == 303 && text.contains(r#""../../.""#), "{text}");
    let bearer = format!("Bearer {code}");
    for headers in [[("Cookie", &*cookie)], [("Authorization", &bearer)]] {
        let (_, status) = lab.request("api/status", &headers, None);
        assert_eq!(status["class"]["students"], json!([]));
        let cut = Some(r#"{"action":"cut"}"#);
        assert_eq!(lab.request("api/action", &headers, cut).0, 403);
        for path in ["api/access", "api/class/export", "api/class/me"] {
            assert_eq!(lab.request(path, &headers, None).0, 403, "{path}");
        }
    }
    let (status, rejection) = removed.request(&lab, "api/status", None);
    assert_eq!((status, &rejection["code"]), (403, &json!("removed")));
}

#[test]
#[cfg(target_os = "linux")]
fn no_text_has_both_the_code_and_the_token() {
    let datadir = DataDir::new();
    let shown = || fs::read_to_string(datadir.file("terminal.log")).unwrap_or_default();
    let start = format!(r#""$quarry" network {CLASS} --dashboard-listen 127.0.0.1:0"#);
    let mut process = datadir.on_terminal(&start);
    wait_until("the lab has printed its banner", || shown().contains("network cut"));
    let status = datadir.json(&["network", "status"]);
    let url = status["control_url"].as_str().unwrap();
    let code = status["class"]["code"].as_str().unwrap();
    let (_, token) = url.split_once("#token=").unwrap();

    for text in [shown(), datadir.run(&["network", "status"]).ok()] {
        assert!(text.contains(code) && !text.contains(token), "{text}");
        assert!(text.contains("network class dashboard"), "{text}");
    }
    assert_eq!(datadir.run(&["network", "class", "dashboard"]).ok(), url);
    datadir.run(&["network", "down"]).ok();
    assert_eq!(process.wait(), Some(0));
}

#[test]
fn teachers_url_is_the_public_one_only_with_https() {
    for (class_url, is_public) in
        [("https://room.example/lab/", true), ("http://192.0.2.7/", false)]
    {
        let lab = Lab::start(&format!("{CLASS} --class-url {class_url}"));
        let base = if is_public { class_url } else { &lab.url };
        assert_eq!(lab.ok("class dashboard"), format!("{base}#token={}", lab.token));
    }
}

/// The pause after a wrong code.
const PAUSE: Duration = Duration::from_millis(100);

#[test]
fn thirty_students_behind_one_address_get_in_after_a_typo_each() {
    let lab = Lab::start(&format!("{CLASS} --class-url https://room.example"));
    let code = class(&lab)["code"].as_str().unwrap().to_owned();
    let cookie = format!("quarry-class-{}=AAAAAA", lab.port());
    let watch = |headers: &[(&str, &str)]| lab.request("api/status", headers, None).0;
    let student = |number: u32| {
        let forged = format!("192.0.2.{number}");
        let forged = ("X-Forwarded-For", forged.as_str());
        let wrong = match number % 3 {
            0 => try_join(&lab, &json!("AAAAAA"), NAME).0,
            1 => watch(&[("Authorization", "Bearer AAA-AAA"), forged]),
            _ => watch(&[("Cookie", &cookie), forged]),
        };
        assert_eq!(wrong, 403);
        assert_eq!(watch(&[("Authorization", &format!("Bearer {code}"))]), 200);
    };
    let start = Instant::now();
    thread::scope(|scope| {
        for number in 0..30 {
            scope.spawn(move || student(number));
        }
    });
    assert!(start.elapsed() >= 30 * PAUSE, "all three ways to send a code share the limit");
}

#[test]
fn student_joins_while_another_keeps_sending_wrong_codes() {
    let lab = Lab::start(&format!("{CLASS} --class-url https://room.example"));
    let code = class(&lab)["code"].clone();
    let has_joined = AtomicBool::new(false);
    let guess = || assert_eq!(try_join(&lab, &json!("AAAAAA"), "Ben").1["code"], "wrong_code");
    let (status, body) = thread::scope(|scope| {
        for _ in 0..8 {
            scope.spawn(|| {
                while !has_joined.load(Ordering::Relaxed) {
                    guess();
                }
            });
        }
        guess();
        let response = try_join(&lab, &code, NAME);
        has_joined.store(true, Ordering::Relaxed);
        response
    });
    assert_eq!(status, 200, "{body}");
}

#[test]
fn open_gives_the_token_only_to_the_users_browser_and_only_once() {
    const TOKEN: &str = "a-token-that-outlasts-the-lab";
    let mut datadir = DataDir::new();
    let (opener, arguments) = (datadir.file(URL_OPENER), datadir.file("arguments"));
    let script = format!("#!/bin/sh\necho \"$@\" > '{}'\n", arguments.display());
    fs::write(&opener, script).unwrap();
    fs::set_permissions(&opener, fs::Permissions::from_mode(0o755)).unwrap();
    let path = format!("{}:{}", datadir.path().display(), env::var("PATH").unwrap());
    datadir.set("PATH", path);
    datadir.set("QUARRY_DASHBOARD_TOKEN", TOKEN);
    let lab = Lab::start_in(datadir, "--nodes 1 --no-mine --open");
    assert_eq!(lab.token, TOKEN);
    let read = || fs::read_to_string(&arguments).unwrap_or_default();
    wait_until("the browser has started", || read().ends_with('\n'));
    let url = read().trim_end().to_owned();
    assert!(!url.contains(TOKEN), "{url}");

    if cfg!(target_os = "linux") && opener.metadata().unwrap().uid() == 0 {
        const NOBODY: u32 = 65_534;
        let script = r#"exec 3<> "/dev/tcp/127.0.0.1/$0"
            printf 'GET /%s HTTP/1.1\r\nHost: localhost\r\n\r\n' "$1" >&3; head -n 1 <&3"#;
        let mut other_user = harness::command("bash");
        other_user.uid(NOBODY).current_dir("/");
        other_user.args(["-c", script, lab.port(), &url[lab.url.len()..]]);
        let response = harness::stdout_of(&mut other_user);
        assert_eq!(response, "HTTP/1.1 403 Forbidden");
    } else {
        harness::skipped("another user's request", "it needs Linux and root");
    }
    let location = send(&url, &[], None).headers()["Location"].clone();
    assert_eq!(location, format!("../#token={TOKEN}"));
    let (status, text) = fetch(&url, &[], None);
    assert!(status == 403 && !text.contains(TOKEN), "{text}");
}
