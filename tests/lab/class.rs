//! A class: joining, the students' payments and mining, their limits, and the teacher's controls.

use std::{fs, thread};

use serde_json::{Value, json};
use test_support::cli::wait_until;

use super::student::{Student, class, nonce, try_join};
use super::support::Lab;

/// Only the students mine, so that the tests decide on every block.
const CLASS: &str = "--class --no-mine --nodes 2 --class-size 4 --block-time 1s";

fn has_payment(page: &Value, txid: &Value, state: &str) -> bool {
    let mut payments = page["payments"].as_array().unwrap().iter();
    payments.any(|payment| payment["txid"] == *txid && payment["state"] == state)
}

/// Joins two students, and confirms their first coins in a block of node 1.
fn two_students(lab: &Lab) -> [Student; 2] {
    let students = ["Ada", "Ben"].map(|name| Student::join(lab, name));
    lab.ok("mine 1");
    for student in &students {
        student.wait_for(lab, "the first coins are confirmed", |me| {
            me["balance"] == json!({ "confirmed": "10.00000000", "pending": "0.00000000" })
        });
    }
    students
}

#[test]
fn students_pay_and_mine_and_keep_their_coins_over_a_restart() {
    let lab = Lab::start(CLASS);
    let [ada, ben] = two_students(&lab);
    // The teacher's node gets a number after those of the students, and keeps its data all the same.
    lab.ok("add");
    let pay = json!({ "action": "pay", "from": "ada", "to": "Ben", "amount": 3, "fee": 0.5 });
    let txid = ada.act(&lab, pay)["txid"].clone();
    ben.wait_for(&lab, "the payment arrives", |me| {
        has_payment(me, &txid, "pending") && me["balance"]["pending"] == "3.00000000"
    });
    let page = ben.mine(&lab);
    assert!(has_payment(&page, &txid, "confirmed"), "{page}");
    assert_eq!(page["balance"]["confirmed"], "63.50000000");
    assert_eq!(page["blocks"][0]["miner"], 4);
    let too_much = json!({ "action": "pay", "from": 3, "to": 4, "amount": 7 });
    let (status, error) = ada.request(&lab, "api/action", Some(&too_much));
    assert_eq!(status, 400, "{error}");
    assert!(error["error"].as_str().unwrap().contains("has 6.5 coins"), "{error}");

    lab.ok("class rename Ada =1+1");
    let code = class(&lab)["code"].clone();
    let lab = Lab::start_in(lab.down(), "--class --no-mine --nodes 1 --block-time 2s");
    assert_eq!(class(&lab)["code"], code);
    for (student, balance) in [(&ada, "6.50000000"), (&ben, "63.50000000")] {
        student.wait_for(&lab, "the coins are back", |me| me["balance"]["confirmed"] == balance);
    }
    assert_eq!(
        lab.ok("class export").trim_end(),
        "name,node,blocks,payments_sent,payments_received,balance,tasks_completed,tasks\n\
         \"'=1+1\",2,0,1,0,6.50000000,0,\n\
         Ben,3,1,0,1,63.50000000,0,"
    );
    let lab = Lab::start_in(lab.down(), "--class --no-mine");
    assert_eq!(lab.column("name"), json!(["Granite", "Marble", "Slate", "=1+1", "Ben"]));
}

#[test]
fn fresh_resets_either_the_class_or_the_plain_lab() {
    const PLAIN: &str = "--no-mine --nodes 2";
    let notes = |lab: &Lab| fs::read_to_string(lab.datadir.file("test.log")).unwrap();
    let state = |lab: &Lab| ["getbestblockhash", "getbalance"].map(|method| lab.rpc(1, method));
    let lab = Lab::start(PLAIN);
    lab.ok("mine 1");
    let lab = Lab::start_in(lab.down(), CLASS);
    // A class that no student has joined yet is kept too.
    let lab = Lab::start_in(lab.down(), &format!("{PLAIN} --fresh"));
    assert!(lab.datadir.file("network/node-1/class/db").exists());
    lab.ok("mine 1");
    let lab = Lab::start_in(lab.down(), CLASS);
    let [ada, _] = two_students(&lab);
    let of_class = state(&lab);

    let lab = Lab::start_in(lab.down(), &format!("{PLAIN} --fresh"));
    assert!(notes(&lab).contains("the stored class is kept"));
    assert_eq!(lab.column("height"), json!([0, 0]));
    assert_eq!(lab.rpc(1, "getbalance").as_f64(), Some(0.0));
    lab.ok("mine 1");
    let of_plain_lab = state(&lab);
    let lab = Lab::start_in(lab.down(), CLASS);
    assert_eq!(state(&lab), of_class);
    ada.wait_for(&lab, "the coins are back", |me| me["balance"]["confirmed"] == "10.00000000");

    let mut datadir = lab.down();
    let roster = fs::read(datadir.file("network/class.json")).unwrap();
    fs::write(datadir.file("network/class.json"), "{").unwrap();
    let reset = ["network", "--class", "--fresh", "--dashboard-listen", "127.0.0.1:0"];
    datadir.run(&reset).fails(1, &["not a class roster"]);
    assert!(datadir.file("network/class/student-1/wallet.json").exists());
    fs::write(datadir.file("network/class.json"), &roster).unwrap();
    for (backup, id) in [("class.backup-1.json", 1), ("class.backup-2.json", 3)] {
        let retired = datadir.file(&format!("network/class/student-{id}"));
        assert!(retired.exists());
        let lab = Lab::start_in(datadir, &format!("{CLASS} --fresh"));
        assert!(notes(&lab).contains(backup), "{}", notes(&lab));
        let (_, rejection) = ada.request(&lab, "api/class/me", None);
        assert_eq!(rejection["code"], "unknown_token");
        assert_ne!(state(&lab)[0], of_class[0]);
        two_students(&lab);
        assert!(!retired.exists(), "a restored student would get this wallet");
        datadir = lab.down();
    }
    let backup = fs::read(datadir.file("network/class.backup-1.json")).unwrap();
    assert_eq!(backup, roster);
    assert_eq!(state(&Lab::start_in(datadir, PLAIN)), of_plain_lab);
}

#[test]
fn each_failed_join_says_why() {
    let lab = Lab::start(CLASS);
    let code = class(&lab)["code"].clone();
    let failure = |code: &Value, name| {
        let (status, body) = try_join(&lab, code, name);
        (status, body["code"].as_str().unwrap_or_default().to_owned())
    };
    // Of several who want one name at once, one gets it.
    let mut statuses = thread::scope(|scope| {
        let (url, code) = (&lab.url, &code);
        let join = move || {
            let body = json!({ "code": code, "name": "Ada" }).to_string();
            super::support::request(&format!("{url}api/class/join"), &[], Some(&body)).0
        };
        [(); 3].map(|()| scope.spawn(join)).map(|own| own.join().unwrap())
    });
    statuses.sort_unstable();
    assert_eq!(statuses, [200, 409, 409]);
    for (code, name, status, cause) in [
        (&json!("AAAAAA"), "Ben", 403, "wrong_code"),
        (&code, " ADA ", 409, "name_taken"),
        (&code, "granite", 409, "name_taken"),
        (&code, "7", 400, "bad_name"),
    ] {
        assert_eq!(failure(code, name), (status, cause.to_owned()), "{name}");
    }

    // A join with the client's own token can be repeated, even after the teacher has locked the class.
    let body = json!({ "code": code, "name": "Ben", "token": "ab".repeat(16) }).to_string();
    let first = lab.request("api/class/join", &[], Some(&body));
    assert_eq!(first, (200, json!({ "node": 4, "token": "ab".repeat(16) })));
    lab.ok("class lock");
    assert_eq!(lab.request("api/class/join", &[], Some(&body)), first);
    assert_eq!(failure(&code, "Cy"), (403, "locked".to_owned()));
    lab.ok("class unlock");

    let [cy, di] = ["Cy", "Di"].map(|name| Student::join(&lab, name));
    assert_eq!(failure(&code, "Ed"), (409, "full".to_owned()));
    lab.ok("class release cy");
    assert_eq!(cy.request(&lab, "api/class/me", None).1["code"], "unknown_token");
    assert_eq!(Student::join(&lab, "Cy").me(&lab)["node"], 5);
    lab.ok("class remove 6");
    assert_eq!(di.request(&lab, "api/class/me", None).1["code"], "removed");
    assert_eq!(Student::join(&lab, "Di").me(&lab)["node"], 7);
    let welcomes = lab.events("payment");
    assert_eq!(Vec::from_iter(welcomes.iter().map(|own| &own["to"])), [3, 4, 5, 6, 7]);
    lab.run("class remove Ed").fails(1, &["no student has the name"]);
}

#[test]
fn student_token_controls_only_the_own_node() {
    let lab = Lab::start(CLASS);
    let [ada, _] = two_students(&lab);
    let attacks = [
        json!({ "action": "leave", "node": 3 }),
        json!({ "action": "pay", "from": 3, "to": 4, "amount": 1, "via": 4 }),
        json!({ "action": "pay", "from": 3, "to": 4, "amount": 1, "double_spend": "welcome" }),
    ];
    for action in &attacks {
        assert_eq!(ada.request(&lab, "api/action", Some(action)).0, 403, "{action}");
    }
    lab.ok("class allow-attacks");
    let before = lab.column("tip");
    for action in [
        json!({ "action": "pay", "from": 4, "to": 3, "amount": 1 }),
        json!({ "action": "pay", "from": 1, "to": 3, "amount": 1, "double_spend": "welcome" }),
        json!({ "action": "pay", "from": 3, "to": 4, "amount": 1, "via": 1 }),
        json!({ "action": "leave", "node": 4 }),
        json!({ "action": "return", "node": 4 }),
        json!({ "action": "cut" }),
        json!({ "action": "heal" }),
        json!({ "action": "link", "a": 3, "b": 4, "up": false }),
        json!({ "action": "shares", "shares": [0, 0, 100, 0] }),
        json!({ "action": "hash_rate", "factor": 2, "node": 3 }),
        json!({ "action": "mining", "on": true }),
        json!({ "action": "traffic", "rate": 1 }),
        json!({ "action": "mine", "node": 3 }),
        json!({ "action": "fund", "node": 3 }),
        json!({ "action": "inspect", "payment": "welcome" }),
        json!({ "action": "tamper", "payment": "welcome", "what": "key", "amount": 1, "via": 3 }),
        json!({ "action": "add" }),
        json!({ "action": "stop", "node": 3 }),
        json!({ "action": "kill", "node": 3 }),
        json!({ "action": "start", "node": 3 }),
        json!({ "action": "speed", "paused": true }),
        json!({ "action": "next" }),
        json!({ "action": "restart" }),
        json!({ "action": "lesson", "name": "fees" }),
        json!({ "action": "class", "locked": true }),
        json!({ "action": "student", "student": 3, "name": "Eve" }),
        json!({ "action": "down" }),
    ] {
        let (status, body) = ada.request(&lab, "api/action", Some(&action));
        assert_eq!((status, &body["code"]), (403, &json!("forbidden")), "{action}");
    }
    for path in ["api/access", "api/class/qr", "api/class/export"] {
        assert_eq!(ada.request(&lab, path, None).0, 403, "{path}");
    }
    assert_eq!(lab.column("tip"), before);
    let status = ada.ok(&lab, "api/status", None);
    assert_eq!(status["class"]["code"], Value::Null);
    assert_eq!(status["nodes"][2]["rpc"], Value::Null);
    let roster = fs::read_to_string(lab.datadir.file("network/class.json")).unwrap();
    assert!(roster.contains("Ada") && !roster.contains(&ada.token));

    lab.ok("class pause");
    let pay = json!({ "action": "pay", "from": 3, "to": 4, "amount": 1 });
    for path in ["api/action", "api/class/work"] {
        assert_eq!(ada.request(&lab, path, Some(&pay)).1["code"], "paused");
    }
    lab.ok("class resume");
    ada.act(&lab, pay);
}

#[test]
fn student_reverses_a_confirmed_payment_by_mining_in_private() {
    let lab = Lab::start(CLASS);
    let [ada, ben] = two_students(&lab);
    lab.ok("class allow-attacks");
    ada.act(&lab, json!({ "action": "leave", "node": 3 }));
    let pay = json!({ "action": "pay", "from": 3, "to": 4, "amount": 5, "via": 4 });
    let txid = ada.act(&lab, pay)["txid"].clone();
    ben.mine(&lab);
    ben.wait_for(&lab, "the payment is confirmed", |me| has_payment(me, &txid, "confirmed"));
    let rival = json!({ "action": "pay", "from": 3, "to": 3, "amount": 5, "double_spend": txid });
    ada.act(&lab, rival);
    ada.mine(&lab);
    let page = ada.mine(&lab);
    assert!(has_payment(&page, &txid, "elsewhere") && page["away"] == true, "{page}");

    lab.ok("class forbid-attacks");
    let reversed = ben.wait_for(&lab, "the private branch wins", |me| me["tip"] == page["tip"]);
    assert!(has_payment(&reversed, &txid, "reversed"), "{reversed}");
    assert_eq!(reversed["balance"]["confirmed"], "10.00000000");
}

#[test]
fn browsers_share_the_hash_rate_and_a_flood_is_limited_to_its_student() {
    let lab = Lab::start("--class --no-mine --nodes 2 --class-size 4 --block-time 3600s");
    let [ada, ben] = two_students(&lab);
    let work = |student: &Student| student.ok(&lab, "api/class/work", Some(&json!({})));
    wait_until("each of the two browsers has half of the hash rate", || {
        let rates = [&ada, &ben].map(|own| work(own)["rate"].as_f64().unwrap() * 3600.0 * 2.0);
        rates.iter().all(|hashes| (hashes - 65_537.0).abs() < 1.0)
    });
    wait_until("the nodes have the hash rate back", || {
        lab.column("hash_share") == json!([0.5, 0.5, 0.0, 0.0])
    });

    let submit = |is_valid| {
        let work = work(&ada);
        let find = json!({ "job": work["job"], "nonce": nonce(&work, is_valid) });
        let (status, body) = ada.request_once(&lab, "api/class/block", Some(&find));
        (status, body["code"].clone())
    };
    assert_eq!(submit(false), (400, json!("bad_work")));
    let statuses = [(); 8].map(|()| submit(true).0);
    assert_eq!(statuses, [200, 200, 200, 200, 200, 200, 429, 429]);
    let is_limited = (0..2_000).any(|_| ada.request_once(&lab, "api/class/me", None).0 == 429);
    assert!(is_limited);
    let tip = ada.me(&lab)["tip"].clone();
    ben.wait_for(&lab, "the blocks arrive", |me| me["tip"] == tip);
    ben.mine(&lab);
    lab.ok("class stop-mining Ada");
    let (_, stopped) = ada.request(&lab, "api/class/work", Some(&json!({})));
    assert_eq!(stopped["code"], "mining_stopped");
}

#[test]
fn class_does_the_task_of_a_lesson_and_returns_to_its_coins() {
    let datadir = test_support::cli::DataDir::new();
    let lesson = datadir.file("shop.toml");
    let text = "[network]\nmining = false\n[[node]]\nname = 'shop'\n[[node]]\nname = 'ada'\n\
        [[step]]\ntitle = 'Watch'\n\
        [[step]]\ntitle = 'Pay and take it back'\nlearner = 'ada'\ncoins = 4\nattacks = true\n\
        task = [{ metric = 'paid', node = 'ada', peer = 'shop', min = 2 },\n\
        { metric = 'reversed', node = 'ada', peer = 'shop', min = 2 }]\n";
    fs::write(&lesson, text).unwrap();
    let lab = Lab::start_in(datadir, &format!("--class --scenario {}", lesson.display()));
    let [ada, ben] = ["Ada", "Ben"].map(|name| Student::join(&lab, name));
    let page = ada.wait_for(&lab, "a caption", |me| me["lesson"]["caption"]["title"] == "Watch");
    assert_eq!((&page["node"], &page["attacks"]), (&Value::Null, &json!(false)));
    let (_, error) = ada.request(&lab, "api/class/work", Some(&json!({})));
    assert_eq!(error["code"], "no_node");

    lab.ok("next");
    ada.wait_for(&lab, "the task's coins", |me| me["balance"]["confirmed"] == "4.00000000");
    assert_eq!(lab.column("name"), json!(["shop", "ada", "Ada (2)", "Ben"]));
    let txid = ada.act(&lab, json!({ "action": "pay", "from": 3, "to": 1, "amount": 2 }));
    ada.wait_for(&lab, "the first goal", |me| me["lesson"]["met"] == 1);
    // The block with the coins of a late student must not confirm that payment.
    Student::join(&lab, "Cy").wait_for(&lab, "the late student's coins", |me| {
        me["balance"]["confirmed"] == "4.00000000"
    });
    let mut rival = json!({ "action": "pay", "from": 3, "to": 3, "amount": 2 });
    rival["double_spend"] = txid["txid"].clone();
    ada.act(&lab, rival);
    let page = ada.wait_for(&lab, "the second goal", |me| me["lesson"]["met"] == 2);
    assert_eq!(page["tasks"][0]["title"], "Pay and take it back");
    assert_eq!(ben.me(&lab)["lesson"]["met"], 0);

    for _ in 0..2 {
        lab.ok("lesson");
        ada.wait_for(&lab, "the class coins", |me| {
            me["balance"]["confirmed"] == "10.00000000" || me["balance"]["pending"] == "10.00000000"
        });
        lab.ok("lesson shop.toml");
        assert_eq!(ada.me(&lab)["node"], Value::Null);
    }
    let export = lab.ok("class export");
    assert!(export.contains("\nAda,,0,0,0,10.00000000,1,shop.toml\n"), "{export}");
    assert!(export.contains("\nBen,,0,0,0,10.00000000,0,"), "{export}");
}

#[cfg(target_os = "linux")]
#[tokio::test]
async fn one_device_gets_only_its_share_of_seats_and_streams() {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    let lab = Lab::start(&format!("{CLASS} --class-per-address 1"));
    let server = lab.url["http://".len()..].trim_end_matches('/');
    let code = class(&lab)["code"].clone();
    let headers = format!("Host: {server}\r\nAuthorization: Bearer {}", code.as_str().unwrap());
    // Returns the status, and the connection, which stays open.
    let send = async |device: u8, line: &str, body: String| {
        let socket = tokio::net::TcpSocket::new_v4().unwrap();
        socket.bind(([127, 0, 0, device], 0).into()).unwrap();
        let mut stream = socket.connect(server.parse().unwrap()).await.unwrap();
        let length = body.len();
        let text =
            format!("{line} HTTP/1.1\r\n{headers}\r\nContent-Length: {length}\r\n\r\n{body}");
        stream.write_all(text.as_bytes()).await.unwrap();
        let mut start = [0; "HTTP/1.1 200".len()];
        stream.read_exact(&mut start).await.unwrap();
        (String::from_utf8_lossy(&start[9..]).into_owned(), stream)
    };
    for (device, name, status) in [(2, "Ada", "200"), (2, "Ben", "409"), (3, "Ben", "200")] {
        let body = json!({ "code": code, "name": name }).to_string();
        assert_eq!(send(device, "POST /api/class/join", body).await.0, status);
    }
    assert_eq!(class(&lab)["limited_address"], "127.0.0.2");
    let mut streams = Vec::new();
    for _ in 0..7 {
        streams.push(send(4, "GET /api/events", String::new()).await);
    }
    assert_eq!([&streams[5].0, &streams[6].0], ["200", "429"]);
    assert_eq!(send(5, "GET /api/events", String::new()).await.0, "200");
    assert_eq!(send(1, "GET /api/status", String::new()).await.0, "200");

    lab.ok("class lift-address-limit");
    assert_eq!(class(&lab)["limited_address"], Value::Null);
    let body = json!({ "code": code, "name": "Cy" }).to_string();
    assert_eq!(send(2, "POST /api/class/join", body).await.0, "200");
    assert_eq!(send(4, "GET /api/events", String::new()).await.0, "200");
}

#[test]
fn detached_class_without_miners_returns_with_its_code_and_no_token() {
    let datadir = test_support::cli::DataDir::new();
    let line = format!("network {CLASS} --detach --dashboard-listen 127.0.0.1:0");
    let started = datadir.run(&Vec::from_iter(line.split_whitespace()));
    let class = datadir.json(&["network", "class"]);
    datadir.run(&["network", "down"]).ok();
    let code = class["code"].as_str().unwrap();
    let started = started.ok();
    assert!(started.contains(&format!("/join with the code {code}")), "{started}");
    assert!(!started.contains("#token="), "{started}");
}

#[test]
fn student_can_pay_as_soon_as_the_join_has_returned() {
    let lab = Lab::start(CLASS);
    let pay = json!({ "action": "pay", "from": 3, "to": 1, "amount": 9 });
    assert!(Student::join(&lab, "Ada").act(&lab, pay)["txid"].is_string());
}

#[test]
fn fee_bump_is_no_attack_and_a_split_gives_students_no_block() {
    let lab = Lab::start(CLASS);
    let [ada, ben] = two_students(&lab);
    let mut pay = json!({ "action": "pay", "from": 3, "to": 4, "amount": 2 });
    let txid = ada.act(&lab, pay.clone())["txid"].clone();
    ben.wait_for(&lab, "the payment arrives", |me| has_payment(me, &txid, "pending"));
    (pay["double_spend"], pay["fee"]) = (txid, json!(0.01));
    for (key, value) in [("to", json!(3)), ("amount", json!(1)), ("fee", Value::Null)] {
        let mut attack = pay.clone();
        attack[key] = value;
        assert_eq!(ada.request(&lab, "api/action", Some(&attack)).0, 403, "{key}");
    }
    let bump = ada.act(&lab, pay)["txid"].clone();
    ben.wait_for(&lab, "the bump arrives", |me| has_payment(me, &bump, "pending"));

    assert_eq!(lab.ok("cut --fund").trim(), "cut: nodes 1, 3 | 2, 4");
    let found = lab.column("blocks_found");
    assert_eq!([&found[2], &found[3]], [0, 0]);
}
