//! A class over several sittings: returning students, named classes, gifts, and the room's network.

use std::fs;
use std::io::{Read, Write};
use std::net::TcpStream;

use serde_json::{Value, json};
use test_support::cli::wait_until;

use super::student::{Student, class, try_join};
use super::support::Lab;

const SMALL: &str = "--no-mine --nodes 1 --class-size 3";

fn column(lab: &Lab, key: &str) -> Value {
    class(lab)["students"].as_array().unwrap().iter().map(|student| student[key].clone()).collect()
}

#[test]
fn students_of_a_named_class_return_after_one_action_and_no_seat_changes_unnoticed() {
    let lab = Lab::start(&format!("--class-name Monday {SMALL}"));
    let [ada, ben] = ["Ada", "Ben"].map(|name| Student::join(&lab, name));
    lab.ok("class lock");
    wait_until("both have coins", || {
        column(&lab, "balance") == json!(["10.00000000", "10.00000000"])
    });

    let lab = Lab::start_in(lab.down(), &format!("--class --fresh {SMALL}"));
    assert_eq!(lab.ok("class list"), "default: 0 students, running\nmonday: 2 students");
    lab.run("class unlock --class-name monday").fails(1, &["'monday' is not running"]);
    lab.run("--class-name monday lesson fees").fails(1, &["'monday' is not running"]);
    lab.run("--class-name tuesday class").fails(1, &["no class 'tuesday'", "default, monday"]);
    let datadir = lab.down();
    let csv = datadir.run(&["network", "class", "export", "--class-name", "monday"]).ok();
    assert!(csv.contains("\nAda,,0,0,0,10.00000000,0,\nBen,"), "{csv}");

    let lab = Lab::start_in(datadir, &format!("--class --class-name monday {SMALL}"));
    assert_eq!(Student::come_back(&lab, "ada").err().unwrap(), "waiting");
    assert_eq!(column(&lab, "waiting"), json!([true, false]));
    lab.ok("class readmit");
    ben.me(&lab);
    assert_eq!(try_join(&lab, &class(&lab)["code"], "Ada").1["code"], "name_taken");
    let returned = Student::come_back(&lab, "ada").unwrap();
    returned.wait_for(&lab, "the coins are back", |me| me["balance"]["pending"] == "10.00000000");
    assert_eq!(ada.request(&lab, "api/class/me", None).1["code"], "replaced");
    assert_eq!(column(&lab, "returned"), json!([true, false]));
    for (name, code) in [("Ada", "waiting"), ("Ben", "waiting"), ("Cy", "locked")] {
        assert_eq!(Student::come_back(&lab, name).err().unwrap(), code);
    }
    lab.ok("class unlock");
    assert_eq!(Student::come_back(&lab, "Cy").err().unwrap(), "bad_name");
}

#[test]
fn gift_on_a_losing_branch_is_replaced_once_also_in_a_roster_of_the_last_release() {
    let flags = "--class --no-mine --nodes 2 --class-size 3";
    let lose_gift = |lab: &Lab, name| {
        lab.ok("cut 2");
        Student::join(lab, name);
        lab.ok("mine 1 6");
    };
    let wait_for_gifts = |lab: &Lab, count: usize| {
        wait_until("each student has one confirmed gift", || {
            lab.ok("mine 1");
            (3..3 + count).all(|node| lab.rpc(node, "getbalance").as_f64() == Some(10.0))
        });
    };
    let lab = Lab::start(flags);
    lose_gift(&lab, "Ada");
    lab.ok("heal");
    wait_for_gifts(&lab, 1);
    lose_gift(&lab, "Ben");
    let datadir = lab.down();
    let path = datadir.file("network/class.json");
    let read = || serde_json::from_slice::<Value>(&fs::read(&path).unwrap()).unwrap();
    let mut roster = read();
    for seat in roster["seats"].as_array_mut().unwrap() {
        seat.as_object_mut().unwrap().retain(|key, _| key != "gifts" && key != "address");
    }
    let ada_gift = read()["seats"][0]["gifts"][1].clone();
    fs::write(&path, roster.to_string()).unwrap();
    let lab = Lab::start_in(datadir, flags);
    wait_for_gifts(&lab, 2);
    assert_eq!(read()["seats"][0]["gifts"], json!([ada_gift]));
    assert_eq!(column(&lab, "payments_received"), json!([0, 0]));
}

#[test]
fn student_can_pay_at_once_although_the_gift_spends_unconfirmed_change() {
    let lab = Lab::start(&format!("--class --latency 500ms {SMALL}"));
    for (node, name) in [(2, "Ada"), (3, "Ben"), (4, "Cy")] {
        let action = json!({ "action": "pay", "from": node, "to": 1, "amount": 1 });
        let paid = Student::join(&lab, name).act(&lab, action);
        assert!(paid["txid"].is_string(), "{name}: {paid}");
    }
}

#[test]
fn payments_pass_a_frozen_node_and_a_fee_bump_reverses_and_adds_none() {
    let lab = Lab::start(&format!("--class {SMALL}"));
    let [ada, ben, _] = ["Ada", "Ben", "Cy"].map(|name| Student::join(&lab, name));
    let pay = |to, fee, earlier: &Value| {
        let action = json!({ "action": "pay", "from": 2, "to": to, "amount": 1, "fee": fee, "double_spend": earlier });
        ada.request(&lab, "api/action", Some(&action)).1
    };
    let first = pay(3, 0.01, &Value::Null);
    assert!(first["txid"].is_string(), "{first}");
    let bumped = pay(3, 0.02, &first["txid"]);
    assert!(bumped["txid"].is_string(), "{bumped}");
    let pid = lab.column("pid")[3].to_string();
    let signal = |name: &str| test_support::harness::signal(&pid, name);
    signal("-STOP");
    let action = json!({ "action": "pay", "from": 3, "to": 1, "amount": 1 });
    let paid = [pay(4, 0.01, &Value::Null), ben.request(&lab, "api/action", Some(&action)).1];
    signal("-CONT");
    assert!(paid.iter().all(|payment| payment["txid"].is_string()), "{paid:?}");
    for earlier in [first, bumped] {
        let refusal = pay(3, 0.5, &earlier["txid"]);
        assert!(refusal["error"].as_str().unwrap().contains("would cancel it"), "{refusal}");
    }
    wait_until("each payment counts once", || {
        column(&lab, "payments_sent") == json!([2, 1, 0])
            && column(&lab, "payments_received") == json!([0, 1, 1])
    });
}

#[test]
fn viewers_get_the_join_page_but_no_code_no_old_name_and_not_the_teachers_streams() {
    let lab = Lab::start(&format!("--class {SMALL} --class-url https://room.example"));
    let server = lab.url["http://".len()..].trim_end_matches('/');
    // Returns the head of the response, and the connection, which stays open.
    let get = |path: &str, header: &str| {
        let mut stream = TcpStream::connect(server).unwrap();
        write!(stream, "GET {path} HTTP/1.1\r\nHost: {server}\r\n{header}\r\n\r\n").unwrap();
        let (mut head, mut byte) = (String::new(), [0]);
        while !head.ends_with("\r\n\r\n") {
            stream.read_exact(&mut byte).unwrap();
            head.push(byte[0].into());
        }
        (head, stream)
    };
    let public = "Origin: https://room.example";
    for (path, header, expected) in [
        ("/join/?code=A", public, ": ../join?code=A"),
        ("/Join", public, ": ./join\r"),
        ("/api/languages", public, "200 OK"),
        ("/api/languages", "Origin: https://other.example", "403 Forbidden"),
        ("/api/class/qr", public, "403 Forbidden"),
    ] {
        let (head, _) = get(path, header);
        assert!(head.contains(expected), "{path} {header}: {head}");
    }
    let viewer = format!("Bearer {}", class(&lab)["code"].as_str().unwrap());
    let (_, status) = lab.request("api/status", &[("Authorization", &viewer)], None);
    assert_eq!(status["class"]["locked"], false);
    assert!(status["class"]["code"].is_null() && status["class"]["join_url"].is_null());

    for (name, change) in [("Rudeword", "rename Rudeword Ada"), ("Worse", "remove Worse")] {
        Student::join(&lab, name);
        assert!(!lab.ok(&format!("class {change}")).contains(name));
        assert!(!json!(lab.events("node")).to_string().contains(name));
    }

    let viewer = format!("Authorization: {viewer}");
    let streams: Vec<_> = (0..260).map(|_| get("/api/events", &viewer)).collect();
    assert!(streams.iter().any(|(head, _)| head.contains("503 Service")));
    assert!(
        get("/api/events", &format!("Authorization: Bearer {}", lab.token)).0.contains("200 OK")
    );
}
