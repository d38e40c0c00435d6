//! Fuzzes a Stratum session with miner requests, clock ticks and template changes in any order. An
//! independent miner implementation checks the server's responses.
//!
//! The first input byte selects the chain and block difficulty. Each following command is an opcode
//! byte plus its arguments. An exhausted input reads as zeros.

use std::collections::HashSet;

use bitcoin::hashes::{Hash, sha256d};
use quarry_core::consensus::ChainSpec;
use quarry_core::keys::Address;
use quarry_core::primitives::{CompactTarget, PubkeyHash};
use quarry_miner::{Payouts, SessionHarness, SessionReply};
use serde_json::{Value, json};

use crate::memory::bounded;

/// Maximum number of commands per input.
const MAX_COMMANDS: usize = 96;
/// Maximum number of jobs that the miner keeps, all on the latest tip. Lower than the number for
/// which the server accepts shares.
const MAX_JOBS: usize = 8;
/// Allowed heap bytes per request byte, plus a fixed allowance for the response and a job's
/// coinbase.
const FACTOR: u64 = 400;
const FIXED: u64 = 256 << 10;
/// Maximum number of nonces tried per share.
const MAX_TRIES: u8 = 32;

/// Runs one input.
pub fn run(data: &[u8]) {
    let mut input = Input(data);
    let mut miner = Miner::new(input.next());
    for _ in 0..MAX_COMMANDS {
        if input.0.is_empty() || miner.closed {
            break;
        }
        miner.step(&mut input);
    }
}

struct Input<'a>(&'a [u8]);

impl<'a> Input<'a> {
    fn next(&mut self) -> u8 {
        let (first, rest) = self.0.split_first().unwrap_or((&0, &[]));
        self.0 = rest;
        *first
    }

    fn take(&mut self, count: usize) -> &'a [u8] {
        let (taken, rest) = self.0.split_at(count.min(self.0.len()));
        self.0 = rest;
        taken
    }

    /// Reads a share difficulty: a power of two from 2^-40 to 2^87, optionally times 1.3.
    fn difficulty(&mut self) -> f64 {
        let byte = self.next();
        let factor = if byte >= 128 { 1.3 } else { 1.0 };
        2_f64.powi(i32::from(byte % 128) - 40) * factor
    }
}

/// A job as received in `mining.notify`.
#[derive(Clone)]
struct Job {
    id: String,
    previous: Vec<u8>,
    head: Vec<u8>,
    tail: Vec<u8>,
    version: u32,
    bits: u32,
    time: u32,
    /// The share difficulty in force when the job was received.
    difficulty: f64,
}

#[derive(Clone, Copy)]
struct Share {
    extra_nonce2: u32,
    time: u32,
    nonce: u32,
    version_bits: u32,
}

struct Miner {
    session: SessionHarness,
    extra_nonce1: Vec<u8>,
    difficulty: Option<f64>,
    /// The most recent jobs. All build on the same parent block.
    jobs: Vec<Job>,
    /// Hashes of the shares accepted on that parent block.
    taken: HashSet<[u8; 32]>,
    ids: u64,
    /// Set while the server has no block template.
    paused: bool,
    closed: bool,
}

impl Miner {
    fn new(kind: u8) -> Self {
        let spec = match kind % 2 {
            0 => ChainSpec::regtest(),
            // The `dev` chain's target depends on the block timestamp.
            _ => ChainSpec::dev(),
        };
        // One hash in 2, 2^20 or 2^32 meets the block target.
        let base = [spec.pow_limit, CompactTarget(0x1e0f_ffff), CompactTarget(0x1d00_ffff)];
        let base = base[usize::from(kind / 2 % 3)];
        let payouts = Payouts {
            address_version: spec.address_version,
            node: (kind / 6).is_multiple_of(2).then_some(PubkeyHash::ZERO),
        };
        Self {
            session: SessionHarness::new(spec, payouts, base),
            extra_nonce1: Vec::new(),
            difficulty: None,
            jobs: Vec::new(),
            taken: HashSet::new(),
            ids: 0,
            paused: true,
            closed: false,
        }
    }

    fn step(&mut self, input: &mut Input<'_>) {
        match input.next() % 16 {
            0 => {
                let count = usize::from(input.next());
                self.send_raw(input.take(count));
            }
            1 => {
                let response = self.request("mining.subscribe", json!(["fuzz/1"]));
                let nonce =
                    response["result"][1].as_str().expect("mining.subscribe always succeeds");
                self.extra_nonce1 = hex::decode(nonce).expect("hex");
                assert_eq!(response["result"][2], 4);
            }
            2 | 3 => {
                let address =
                    |version| Address::new(PubkeyHash::from_bytes([5; 20]), version).to_string();
                let name = match input.next() % 8 {
                    0 => "rig".to_owned(),
                    1 => address(0),
                    2 => address(0x6f) + ".shed",
                    3 => address(0)[1..].to_owned(),
                    4 => String::new(),
                    _ => format!("rig.{}", input.next()),
                };
                let password = match input.next() % 3 {
                    0 => format!("d={}", input.difficulty()),
                    1 => "x,d=nonsense".to_owned(),
                    _ => "x".to_owned(),
                };
                self.request("mining.authorize", json!([name, password]));
            }
            4 => {
                let mask = u32::from_be_bytes([input.next(), input.next(), input.next(), 0xff]);
                let options = json!({ "version-rolling.mask": format!("{mask:08x}") });
                let response =
                    self.request("mining.configure", json!([["version-rolling"], options]));
                let agreed = response["result"]["version-rolling.mask"].as_str();
                let agreed =
                    u32::from_str_radix(agreed.expect("the response has a mask"), 16).expect("hex");
                assert_eq!(agreed, mask & 0x1fff_e000);
            }
            5 => {
                let floor = input.difficulty();
                let options = json!({ "minimum-difficulty.value": floor });
                self.request("mining.configure", json!([["minimum-difficulty"], options]));
                if let Some(difficulty) = self.difficulty
                    && !self.paused
                    && floor < 1e18
                {
                    assert!(difficulty >= floor);
                }
            }
            6 => {
                let difficulty = input.difficulty();
                self.request("mining.suggest_difficulty", json!([difficulty]));
            }
            7..=11 => self.submit(input),
            12 => {
                let seconds = u32::from(input.next()) * [1, 60][usize::from(input.next() % 2)];
                let reply = self.session.pass(seconds);
                self.process_reply(reply, None);
            }
            13 | 14 => {
                let (tip, urgent) = (input.next() % 4, input.next().is_multiple_of(2));
                self.paused = false;
                let reply = self.session.work(tip, urgent);
                self.process_reply(reply, None);
            }
            _ => {
                self.paused = true;
                let reply = self.session.pause();
                assert!(reply.lines.is_empty());
                self.process_reply(reply, None);
            }
        }
    }

    fn send_raw(&mut self, line: &[u8]) {
        let session = &mut self.session;
        let reply = bounded("line", line.len(), FACTOR, FIXED, || session.line(line));
        if reply.took_share {
            // The raw bytes happened to be a valid share. The model cannot track it, so end the
            // session.
            self.closed = true;
            return;
        }
        // Any line gets at most one response.
        let responses = self.process_reply(reply, None);
        assert!(responses.len() <= 1, "{responses:?}");
        // A successful raw request may have changed how shares are validated, so end the session.
        if responses.iter().any(|response| response["error"].is_null()) {
            self.closed = true;
        }
    }

    fn request(&mut self, method: &str, params: Value) -> Value {
        self.ids += 1;
        let line = json!({ "id": self.ids, "method": method, "params": params }).to_string();
        let session = &mut self.session;
        let reply = bounded("line", line.len(), FACTOR, FIXED, || session.line(line.as_bytes()));
        assert!(!reply.took_share);
        self.response(reply, None)
    }

    /// Returns the single response to the latest request.
    fn response(&mut self, reply: SessionReply, share: Option<(&Job, Share)>) -> Value {
        assert!(
            !reply.lines.first().expect("the request has a response").contains("\"method\""),
            "the response must precede notifications"
        );
        let mut responses = self.process_reply(reply, share);
        assert_eq!(responses.len(), 1, "{responses:?}");
        let response = responses.remove(0);
        assert_eq!(response["id"], self.ids);
        response
    }

    fn submit(&mut self, input: &mut Input<'_>) {
        let choice = usize::from(input.next());
        let job = match self.jobs.get(choice % 9) {
            Some(job) => job.clone(),
            None => return,
        };
        let delta = i64::from(input.next().cast_signed());
        let rolled = u32::from(input.next() % 4) << 13;
        let mut share = Share {
            extra_nonce2: u32::from(input.next() % 4),
            time: u32::try_from(i64::from(job.time) + delta).unwrap_or(u32::MAX),
            nonce: u32::from(input.next()),
            version_bits: rolled,
        };
        // Scan a few nonces for one that meets the share target.
        for _ in 0..input.next() % MAX_TRIES {
            if self.is_share(&job, share) {
                break;
            }
            share.nonce += 1;
        }
        self.ids += 1;
        let hex = |number: u32| format!("{number:08x}");
        let (extra, time, nonce) = (share.extra_nonce2, share.time, share.nonce);
        let mut params = vec!["rig".to_owned(), job.id.clone(), hex(extra), hex(time), hex(nonce)];
        if share.version_bits != 0 {
            params.push(hex(share.version_bits));
        }
        let line = json!({ "id": self.ids, "method": "mining.submit", "params": params });
        let reply = self.session.line(line.to_string().as_bytes());
        let took = reply.took_share;
        let hash = self.hash(&job, share);
        let is_new = !self.taken.contains(&hash);
        let response = self.response(reply, Some((&job, share)));
        assert_eq!(response["result"] == true, took);
        match response["error"][0].as_u64() {
            None => assert!(took && is_new && self.is_share(&job, share)),
            Some(22) => assert!(!is_new),
            Some(23) => assert!(
                !self.is_certainly_share(&job, share),
                "a valid share was rejected as low difficulty"
            ),
            // 20: out of range or rate limited; 24: unauthorized worker; 25: not subscribed.
            Some(20 | 24 | 25) => {}
            other => panic!("unexpected error {other:?} for a current job"),
        }
    }

    /// Processes the server's output and returns the responses in it. Checks that an accepted share
    /// yields a block exactly when its hash meets the block target.
    fn process_reply(&mut self, reply: SessionReply, share: Option<(&Job, Share)>) -> Vec<Value> {
        if let Some((job, share)) = share.filter(|_| reply.took_share) {
            let hash = self.hash(job, share);
            self.taken.insert(hash);
            assert_eq!(reply.block.is_some(), is_block(job, hash));
            if let Some(block) = &reply.block {
                assert_eq!(block.hash().to_bytes(), hash);
            }
        } else {
            assert!(reply.block.is_none() && !reply.took_share);
        }
        self.closed |= reply.closed.is_some();
        let mut responses = Vec::new();
        for line in &reply.lines {
            assert!(!line.contains('\n'));
            let message: Value = serde_json::from_str(line).expect("every line is JSON");
            let params = &message["params"];
            match message["method"].as_str() {
                None => responses.push(message),
                Some("mining.set_difficulty") => {
                    let difficulty = params[0].as_f64().expect("a number");
                    assert!(difficulty > 0.0 && (difficulty < 1.0 || params[0].is_u64()));
                    self.difficulty = Some(difficulty);
                }
                Some("mining.notify") => self.on_job(params),
                Some(other) => panic!("{other}"),
            }
        }
        responses
    }

    fn on_job(&mut self, params: &Value) {
        let text = |index: usize| params[index].as_str().expect("a text").to_owned();
        let bytes = |index: usize| hex::decode(text(index)).expect("hex");
        let number = |index: usize| u32::from_str_radix(&text(index), 16).expect("hex");
        let job = Job {
            id: text(0),
            previous: bytes(1),
            head: bytes(2),
            tail: bytes(3),
            version: number(5),
            bits: number(6),
            time: number(7),
            difficulty: self.difficulty.expect("mining.set_difficulty precedes the first job"),
        };
        assert!(self.jobs.iter().all(|other| other.id != job.id));
        if self.jobs.iter().any(|other| other.previous != job.previous) {
            self.jobs.clear();
        }
        if self.jobs.is_empty() {
            self.taken.clear();
            assert_eq!(params[8], true, "clean_jobs must be set on a new tip");
        }
        if self.jobs.len() == MAX_JOBS {
            self.jobs.remove(0);
        }
        self.jobs.push(job);
    }

    fn hash(&self, job: &Job, share: Share) -> [u8; 32] {
        let extra_nonce2 = share.extra_nonce2.to_be_bytes();
        let coinbase = [&job.head[..], &self.extra_nonce1, &extra_nonce2, &job.tail].concat();
        // The block has only a coinbase, so its txid is the merkle root.
        let root = sha256d::Hash::hash(&coinbase).to_byte_array();
        let mut header = (job.version | share.version_bits).to_le_bytes().to_vec();
        for word in job.previous.chunks(4) {
            header.extend(word.iter().rev());
        }
        header.extend(root);
        header.extend(share.time.to_le_bytes());
        header.extend(job.bits.to_le_bytes());
        header.extend(share.nonce.to_le_bytes());
        sha256d::Hash::hash(&header).to_byte_array()
    }

    /// Returns whether the hash meets the share target, allowing for floating-point error.
    fn is_share(&self, job: &Job, share: Share) -> bool {
        self.suffices(job, share, 1.0 + 1e-6)
    }

    fn is_certainly_share(&self, job: &Job, share: Share) -> bool {
        self.suffices(job, share, 1.0 - 1e-6)
    }

    fn suffices(&self, job: &Job, share: Share, tolerance: f64) -> bool {
        let hash = self.hash(job, share);
        let value = hash.iter().rev().fold(0.0, |sum, byte| sum * 256.0 + f64::from(*byte));
        let target = 65_535.0 * 2_f64.powi(208) / job.difficulty;
        is_block(job, hash) || value <= target * tolerance
    }
}

fn is_block(job: &Job, hash: [u8; 32]) -> bool {
    let bits = bitcoin::CompactTarget::from_consensus(job.bits);
    let hash = bitcoin::BlockHash::from_byte_array(hash);
    bitcoin::Target::from_compact(bits).is_met_by(hash)
}

/// Returns sessions in the request orders that real miners use, and some invalid sessions.
pub fn seeds() -> Vec<(String, Vec<u8>)> {
    // Command encodings: new template, subscribe, authorize, submit a share.
    let work = [13, 0, 0];
    let (subscribe, authorize) = ([1], [2, 0, 2]);
    let share = |job: u8, nonce: u8| [7, job, 0, 0, 0, nonce, 31];
    let joined = |kind: u8| [&[kind][..], &work, &subscribe, &authorize].concat();
    let then = |rest: &[&[u8]]| [joined(0), rest.concat()].concat();
    let suggest = |exponent: u8| [6, exponent];
    let seeds = [
        ("join", joined(0)),
        ("authorize-first", [&[0][..], &work, &authorize, &subscribe].concat()),
        ("share", then(&[&share(0, 0)])),
        ("twice", then(&[&share(0, 0), &share(0, 0)])),
        (
            "twice-by-two-jobs",
            // Changing the minimum difficulty makes the server resend the work as a new job.
            then(&[&share(0, 0), &[5, 45], &share(0, 0), &share(1, 0)]),
        ),
        ("stale", then(&[&[13, 1, 0], &share(0, 0), &[13, 0, 0], &share(0, 0)])),
        (
            "rolled",
            [
                &[0][..],
                &work,
                &[4, 0x1f, 0xff, 0xe0],
                &subscribe,
                &authorize,
                &[7, 0, 0, 3, 0, 0, 31],
            ]
            .concat(),
        ),
        ("time", then(&[&[7, 0, 5, 0, 0, 0, 31], &[7, 0, 0xf0, 0, 0, 9, 31]])),
        ("hard", [joined(5), suggest(8).to_vec(), share(0, 0).to_vec()].concat()),
        ("floor", then(&[&[5, 45], &share(0, 0), &[5, 0x80 + 41]])),
        ("kept", [&[0][..], &work, &subscribe, &[2, 0, 0, 20], &suggest(50)].concat()),
        ("paused", then(&[&[15], &share(0, 0), &suggest(9), &work])),
        ("idle", then(&[&[12, 200, 1], &[12, 61, 0]])),
        ("address", [&[1][..], &work, &subscribe, &[2, 1, 2], &share(0, 0)].concat()),
        ("nobody", [&[6][..], &work, &subscribe, &authorize].concat()),
        ("nonsense", then(&[&[0, 6], b"GET / "])),
        (
            "many-shares",
            [joined(0), (0..20).flat_map(|nonce| share(0, 8 * nonce)).collect()].concat(),
        ),
    ];
    seeds.into_iter().map(|(name, bytes)| (name.to_owned(), bytes)).collect()
}
