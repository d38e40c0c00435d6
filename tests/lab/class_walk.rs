//! A seeded random walk over the life of a class. After any history, each student must have one seat,
//! one gift, each completed task once, and the coins and counts that the best chain gives.

use std::collections::{BTreeMap, BTreeSet};
use std::thread::sleep;
use std::time::{Duration, Instant};
use std::{env, fs};

use serde_json::{Value, json};
use test_support::harness::sized;
use test_support::rng::Rng;

use super::student::{Student, class, nonce};
use super::support::Lab;

const CLASS: &str = "--class --no-mine --nodes 2 --class-size 4 --block-time 1s";
const SEATS: usize = 4;
const COIN: i64 = 100_000_000;
/// Wallets rebroadcast once a minute.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(150);
/// Two tasks with the same title and terms.
const LESSON: &str = "network = { nodes = 1, mining = false }\nstep = [\n\
    { title = 'Pay', learner = 1, coins = 3, task = { metric = 'paid', node = 1, min = 1 } },\n\
    { title = 'Pay', learner = 1, coins = 3, task = { metric = 'paid', node = 1, min = 2 } },\n]";

fn satoshis(coins: &Value) -> i64 {
    (coins.as_str().map_or(0.0, |text| text.parse().unwrap()) * 1e8_f64).round() as i64
}

fn coins(satoshis: i64) -> String {
    format!("{}.{:08}", satoshis / COIN, satoshis % COIN)
}

fn act(lab: &Lab, action: Value) {
    lab.owner("api/action", Some(action));
}

struct Payment {
    from: String,
    to: String,
    amount: i64,
    /// The txid and the fee of the original, and of each fee bump.
    versions: Vec<(String, i64)>,
}

struct Walk {
    random: Rng,
    students: BTreeMap<String, (Student, BTreeSet<u64>)>,
    payments: Vec<Payment>,
    /// The miner, the hash and the reward of each student's block.
    blocks: Vec<(String, String, i64)>,
    /// The payments from this index on were made since the last check.
    checked: usize,
    /// Whether something has happened since then that can rightly undo a payment.
    may_reverse: bool,
}

impl Walk {
    fn below(&mut self, count: usize) -> usize {
        self.random.within(0..=count - 1)
    }

    fn anyone(&mut self) -> String {
        let index = self.below(self.students.len());
        self.students.keys().nth(index).unwrap().clone()
    }

    fn join(&mut self, lab: &Lab, step: usize) {
        if self.students.len() == SEATS {
            let name = self.anyone();
            act(lab, json!({ "action": "student", "student": name, "remove": true }));
            self.students.remove(&name);
            self.may_reverse = true;
        }
        let name = format!("s{step:05}");
        self.students.insert(name.clone(), (Student::join(lab, &name), BTreeSet::new()));
    }

    /// Sends a payment, or raises its fee. The lab may refuse, as for a student with too few coins.
    fn send(&mut self, lab: &Lab, index: usize) {
        let payment = &mut self.payments[index];
        let (Some((student, _)), earlier) =
            (self.students.get(&payment.from), payment.versions.last())
        else {
            return;
        };
        let fee = earlier.map_or(5_000, |(_, fee)| 2 * fee);
        let action = json!({
            "action": "pay", "from": payment.from, "to": payment.to, "amount": coins(payment.amount),
            "fee": coins(fee), "double_spend": earlier.map(|(txid, _)| txid),
        });
        let (status, body) = student.request(lab, "api/action", Some(&action));
        println!("  {action}: {body}");
        assert!(status < 500, "{body}");
        payment.versions.extend(body["txid"].as_str().map(|txid| (txid.to_owned(), fee)));
    }

    fn mine(&mut self, lab: &Lab) {
        let name = self.anyone();
        let student = &self.students[&name].0;
        let work = student.ok(lab, "api/class/work", Some(&json!({})));
        let find = json!({ "job": work["job"], "nonce": nonce(&work, true) });
        let hash = student.ok(lab, "api/class/block", Some(&find))["hash"].clone();
        self.blocks.push((name, hash.as_str().unwrap().to_owned(), satoshis(&work["reward"])));
    }

    /// Ends the lab in one of three ways, and starts one with these flags.
    fn restart(&mut self, mut lab: Lab, flags: &str) -> Lab {
        let mut victims = vec![json!(lab.process.pid())];
        match self.below(3) {
            0 => return Lab::start_in(lab.down(), flags),
            1 => {}
            _ => {
                victims.extend(
                    lab.column("pid")
                        .as_array()
                        .unwrap()
                        .iter()
                        .filter(|pid| !pid.is_null())
                        .cloned(),
                );
                self.may_reverse = true;
            }
        }
        println!("  kill -9 of {} processes", victims.len());
        test_support::harness::kill_command()
            .arg("-9")
            .args(victims.iter().map(Value::to_string))
            .status()
            .unwrap();
        lab.process.wait();
        Lab::start_in(lab.datadir, flags)
    }

    /// One student completes the first task, or both.
    fn lesson(&mut self, lab: Lab) -> Lab {
        let path = lab.datadir.file("lesson.toml");
        fs::write(&path, LESSON).unwrap();
        let lab =
            self.restart(lab, &format!("--class --class-size 4 --scenario {}", path.display()));
        let (name, tasks) = (self.anyone(), 1 + self.below(2) as u64);
        let (student, done) = self.students.get_mut(&name).unwrap();
        for task in 1..=tasks {
            if task == 2 {
                act(&lab, json!({ "action": "next" }));
            }
            student.wait_for(&lab, "the task has begun, with its coins", |me| {
                let expected = [3 * COIN, 9 * COIN / 2][task as usize - 1];
                me["lesson"]["met"] == 0 && satoshis(&me["balance"]["confirmed"]) == expected
            });
            student.act(
                &lab,
                json!({ "action": "pay", "from": name, "to": 1, "amount": 1, "fee": 0.5 }),
            );
            student.wait_for(&lab, "the task is done", |me| me["lesson"]["met"] == 1);
            done.insert(task);
        }
        self.restart(lab, CLASS)
    }

    /// Each student's name, coins, blocks, payments and tasks, by the explorer of node 1. Also returns the
    /// payments since the last check that the chain lacks.
    fn expected(&self, lab: &Lab) -> (Vec<Value>, BTreeSet<usize>) {
        let is = |path: String, key: &str| {
            let (path, bearer) =
                (format!("explorer/1/api/{path}/status"), format!("Bearer {}", lab.token));
            lab.request(&path, &[("Authorization", &bearer)], None).1[key] == true
        };
        let mut missing = BTreeSet::new();
        let rows = self.students.iter().map(|(name, (_, tasks))| {
            let (mut balance, mut blocks, mut sent, mut received) = (10 * COIN, 0, 0, 0);
            for (_, hash, reward) in self.blocks.iter().filter(|(miner, ..)| miner == name) {
                if is(format!("block/{hash}"), "in_best_chain") {
                    (balance, blocks) = (balance + reward, blocks + 1);
                }
            }
            let payments = self.payments.iter().enumerate();
            for (index, payment) in
                payments.filter(|(_, paid)| [&paid.from, &paid.to].contains(&name))
            {
                let mut versions = payment.versions.iter();
                match versions.find(|(txid, _)| is(format!("tx/{txid}"), "confirmed")) {
                    Some((_, fee)) if payment.from == *name => {
                        (balance, sent) = (balance - payment.amount - fee, sent + 1)
                    }
                    Some(_) => (balance, received) = (balance + payment.amount, received + 1),
                    None if index >= self.checked && !payment.versions.is_empty() => {
                        missing.insert(index);
                    }
                    None => {}
                }
            }
            json!([name, coins(balance), blocks, sent, received, tasks])
        });
        (rows.collect(), missing)
    }

    /// Heals the network, and mines until the roster agrees with the chain.
    fn check(&mut self, lab: &Lab) {
        act(lab, json!({ "action": "heal" }));
        let begin = Instant::now();
        loop {
            act(lab, json!({ "action": "fund", "node": 1 }));
            sleep((begin.elapsed() / 4).max(Duration::from_millis(200)));
            let (expected, missing) = self.expected(lab);
            let roster = class(lab);
            let rows = roster["students"].as_array().unwrap().iter().map(|row| {
                let tasks: Vec<_> =
                    row["tasks"].as_array().unwrap().iter().map(|task| &task["number"]).collect();
                json!([
                    row["name"],
                    row["balance"],
                    row["blocks"],
                    row["payments_sent"],
                    row["payments_received"],
                    tasks
                ])
            });
            let rows: Vec<_> = rows.collect();
            if rows == expected && (missing.is_empty() || self.may_reverse) {
                break;
            }
            assert!(
                begin.elapsed() < SETTLE_TIMEOUT,
                "the roster has\n{}\nand the chain\n{}\nwithout the payments {missing:?}",
                json!(rows),
                json!(expected)
            );
        }
        println!("  settled in {:.1?}", begin.elapsed());
        for (name, (student, _)) in &self.students {
            assert_eq!(student.me(lab)["name"], *name);
        }
        (self.checked, self.may_reverse) = (self.payments.len(), false);
    }

    fn step(&mut self, mut lab: Lab, step: usize, kind: &str) -> Lab {
        self.may_reverse |= ["cut", "mine", "teacher mines"].contains(&kind);
        match kind {
            "join" => self.join(&lab, step),
            "pay" => {
                let (from, amount) =
                    (self.anyone(), [COIN / 10, COIN, 4 * COIN, 10 * COIN][self.below(4)]);
                let to =
                    Some(self.anyone()).filter(|to| *to != from).unwrap_or("Granite".to_owned());
                self.payments.push(Payment { from, to, amount, versions: Vec::new() });
                self.send(&lab, self.payments.len() - 1);
            }
            "bump" => {
                if let Some(index) = self.payments.len().checked_sub(1 + self.below(3)) {
                    self.send(&lab, index);
                }
            }
            "mine" => self.mine(&lab),
            "teacher mines" => act(
                &lab,
                json!({ "action": "mine", "node": 1 + self.below(2), "count": 1 + self.below(4) }),
            ),
            "cut" => act(
                &lab,
                json!({ "action": "cut", "groups": [[1 + self.below(2), self.anyone()]] }),
            ),
            "restart" => lab = self.restart(lab, CLASS),
            "new browsers" => {
                lab = self.restart(lab, CLASS);
                act(&lab, json!({ "action": "class", "readmit": true }));
                for (name, (student, _)) in &mut self.students {
                    *student = Student::come_back(&lab, name).unwrap();
                }
            }
            "lesson" => ["lesson fees", "lesson"].into_iter().for_each(|words| drop(lab.ok(words))),
            "tasks" => lab = self.lesson(lab),
            "other lab" => {
                let other = [
                    "--nodes 3",
                    "--nodes 1 --fresh",
                    "--class-name b --class-size 1 --nodes 1 --fresh",
                ][self.below(3)];
                lab = self.restart(lab, &format!("--no-mine {other}"));
                act(&lab, json!({ "action": "mine", "node": 1 }));
                lab = self.restart(lab, CLASS);
            }
            _ => self.check(&lab),
        }
        lab
    }
}

/// The kinds of step, with their weights. A walk begins with one of each.
const KINDS: [(&str, usize); 12] = [
    ("cut", 5),
    ("join", 7),
    ("pay", 42),
    ("bump", 16),
    ("mine", 7),
    ("teacher mines", 7),
    ("restart", 3),
    ("tasks", 1),
    ("other lab", 1),
    ("lesson", 1),
    ("new browsers", 1),
    ("check", 9),
];

#[test]
fn class_loses_and_doubles_nothing_on_a_random_walk() {
    let [seed, steps] = [("SEED", 1), ("STEPS", sized(8, 24))].map(|(name, default)| {
        env::var(format!("QUARRY_CLASS_{name}")).map_or(default, |text| text.parse().unwrap())
    });
    let mut walk = Walk {
        random: Rng::new(seed as u64),
        students: BTreeMap::new(),
        payments: Vec::new(),
        blocks: Vec::new(),
        checked: 0,
        may_reverse: false,
    };
    let weighted: Vec<_> = KINDS.iter().flat_map(|(kind, weight)| vec![*kind; *weight]).collect();
    let mut lab = Lab::start(CLASS);
    walk.join(&lab, 0);
    for step in 1..=steps {
        let kind = KINDS
            .get(step - 1)
            .map_or_else(|| weighted[walk.below(weighted.len())], |(kind, _)| *kind);
        println!("step {step}: {kind}");
        lab = walk.step(lab, step, kind);
    }
    walk.check(&lab);
    assert!(walk.payments.iter().any(|payment| !payment.versions.is_empty()));
}
