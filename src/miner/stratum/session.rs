//! The protocol state machine of one Stratum connection. Performs no I/O; the time is an argument.
//!
//! A miner subscribes (receiving its `extranonce1`) and authorizes a worker (selecting the payout
//! address), in either order, and then receives jobs. The first worker fixes the connection's
//! payout address. Further workers, as authorized by proxies, must use the same address.

use std::mem;
use std::sync::Arc;
use std::time::Duration;

use serde_json::{Value, json};

use super::difficulty::Difficulty;
use super::jobs::{EXTRA_NONCE1_LEN, Jobs, Rules, Share, Work};
use super::limits::{IDLE_TIME, MAX_NAMES, MAX_REFUSALS, UNAUTHORIZED_TIME};
use super::payout::Payouts;
use super::protocol::{
    self, Call, Code, EXTRA_NONCE2_LEN, Extension, Refusal, Request, Submission,
};
use super::vardiff::Vardiff;
use crate::consensus::ChainSpec;
use crate::primitives::{Block, PubkeyHash};

/// Version bits that miners may roll (BIP320).
const ROLLABLE: u32 = 0x1fff_e000;

/// The current wall-clock and monotonic time.
#[derive(Debug, Clone, Copy)]
pub(super) struct Now {
    /// Unix time in seconds, for block timestamps.
    pub(super) unix: u64,
    /// Monotonic time since the server started, for timeouts and rates.
    pub(super) uptime: Duration,
}

/// A connection's payout address and authorized workers.
#[derive(Debug)]
struct Account {
    payout: PubkeyHash,
    /// The workers' names; never empty.
    names: Vec<Arc<str>>,
}

/// Progress of the subscribe and authorize handshake.
#[derive(Debug)]
enum Stage {
    New,
    Subscribed,
    Authorized(Account),
    Mining(Account),
}

/// A worker event to record in the statistics.
#[derive(Debug, Clone, PartialEq)]
pub(super) enum Event {
    /// The worker was authorized.
    Joined { payout: PubkeyHash, agent: String },
    /// A share was accepted.
    Accepted {
        difficulty: Difficulty,
        reached: Difficulty,
    },
    /// A share was rejected as stale.
    Stale,
    /// A share was rejected for another reason.
    Rejected,
}

/// A solved block to submit to the chain, and the worker that found it.
#[derive(Debug)]
pub(super) struct Found {
    pub(super) block: Block,
    pub(super) worker: Arc<str>,
}

/// The actions that the connection must perform after a session has handled an input.
#[derive(Debug, Default)]
pub(super) struct Reaction {
    /// A block to submit to the chain.
    pub(super) block: Option<Found>,
    /// A worker name and an event to record for that worker.
    pub(super) event: Option<(Arc<str>, Event)>,
    /// Lines to send to the miner.
    pub(super) lines: Vec<String>,
    /// If set, the reason to close the connection after sending the lines.
    pub(super) close: Option<&'static str>,
}

impl Reaction {
    /// Returns whether a share was accepted.
    pub(super) const fn took_share(&self) -> bool {
        matches!(self.event, Some((_, Event::Accepted { .. })))
    }

    /// Returns whether a share was accepted that cost more to find than to process, which exempts
    /// its line from rate limiting.
    ///
    /// A fast miner sends thousands of shares before it switches to a suitable difficulty.
    /// Throttling them would delay its blocks by minutes and make vardiff underestimate its hash
    /// rate.
    pub(super) fn was_worked_for(&self) -> bool {
        matches!(&self.event, Some((_, Event::Accepted { difficulty, .. })) if *difficulty >= Difficulty::SLOW_CPU)
    }
}

/// The state of one Stratum connection.
#[derive(Debug)]
pub(super) struct Session {
    payouts: Payouts,
    rules: Rules,
    stage: Stage,
    agent: String,
    vardiff: Vardiff,
    /// The difficulty most recently sent in `mining.set_difficulty`.
    sent: Option<Difficulty>,
    jobs: Jobs,
    work: Option<Arc<Work>>,
    began: Duration,
    heard: Duration,
    /// Number of consecutive rejected requests.
    refusals: u32,
}

impl Session {
    /// Creates a session. `extra_nonce1` must be unique per connection, so that no two miners hash
    /// the same headers.
    pub(super) fn new(
        spec: Arc<ChainSpec>,
        payouts: Payouts,
        extra_nonce1: [u8; EXTRA_NONCE1_LEN],
        work: Option<Arc<Work>>,
        now: Now,
    ) -> Self {
        Self {
            payouts,
            rules: Rules {
                spec,
                extra_nonce1,
                version_mask: 0,
            },
            stage: Stage::New,
            agent: String::new(),
            vardiff: Vardiff::new(now.uptime),
            sent: None,
            jobs: Jobs::default(),
            work,
            began: now.uptime,
            heard: now.uptime,
            refusals: 0,
        }
    }

    /// Returns the names of the authorized workers.
    pub(super) fn names(&self) -> &[Arc<str>] {
        match &self.stage {
            Stage::New | Stage::Subscribed => &[],
            Stage::Authorized(account) | Stage::Mining(account) => &account.names,
        }
    }

    /// Handles one line from the miner.
    pub(super) fn on_line(&mut self, line: &[u8], now: Now) -> Reaction {
        self.heard = now.uptime;
        let mut reaction = Reaction::default();
        let (id, result) = match protocol::parse(line) {
            Ok(None) => return reaction,
            Ok(Some(Request { id, call })) => {
                let result = self.answer(call, &mut reaction, now);
                (id, result)
            }
            Err(malformed) => (malformed.id, Err(malformed.refusal)),
        };
        match result {
            Ok(result) => {
                self.refusals = 0;
                // Miners expect the response before any notifications that the request triggered.
                reaction.lines.insert(0, protocol::answer(&id, &result));
            }
            Err(refusal) => {
                // Stale shares are not the miner's error, so they do not count towards
                // disconnection.
                self.refusals += u32::from(refusal.code != Code::Stale);
                reaction.lines.insert(0, protocol::refuse(&id, &refusal));
                if self.refusals >= MAX_REFUSALS {
                    reaction.close = Some("too many consecutive rejected requests");
                }
            }
        }
        reaction
    }

    /// Handles new work, or its withdrawal (`None`). Jobs already sent stay valid, because their
    /// shares may still solve a block.
    pub(super) fn on_work(&mut self, work: Option<Arc<Work>>, now: Now) -> Reaction {
        if self.work.is_none() {
            // A lack of shares while there was no work says nothing about the miner's hash rate.
            self.vardiff.restart(now.uptime);
        }
        self.work = work;
        let mut reaction = Reaction::default();
        self.send_job(&mut reaction, now);
        reaction
    }

    /// Checks the timeouts and runs vardiff.
    pub(super) fn on_tick(&mut self, now: Now) -> Reaction {
        let mut reaction = Reaction::default();
        let since = |then: Duration| now.uptime.saturating_sub(then);
        match self.stage {
            Stage::Mining(_) if since(self.heard) > IDLE_TIME => {
                reaction.close = Some("idle timeout");
            }
            Stage::Mining(_) => self.adjust(&mut reaction, now),
            Stage::New | Stage::Subscribed | Stage::Authorized(_) => {
                if since(self.began) > UNAUTHORIZED_TIME {
                    reaction.close = Some("subscribe and authorize timeout");
                }
            }
        }
        reaction
    }

    fn answer(&mut self, call: Call, reaction: &mut Reaction, now: Now) -> Result<Value, Refusal> {
        match call {
            Call::Subscribe { agent } => Ok(self.subscribe(agent, reaction, now)),
            Call::Authorize { name, password } => {
                self.authorize(&name, &password, reaction, now)?;
                Ok(json!(true))
            }
            Call::Submit(submission) => {
                self.submit(&submission, reaction, now)?;
                Ok(json!(true))
            }
            Call::Configure(extensions) => Ok(self.configure(extensions, reaction, now)),
            Call::Suggest(difficulty) => {
                self.vardiff.suggest(difficulty, now.uptime);
                self.resend_job(reaction, now);
                Ok(json!(true))
            }
            // A connection's `extranonce1` never changes, so `mining.set_extranonce` is never sent.
            Call::SubscribeExtraNonce => Ok(json!(true)),
            Call::Ping => Ok(json!("pong")),
            Call::GetVersion => Ok(json!(concat!("Quarry/", env!("CARGO_PKG_VERSION")))),
        }
    }

    fn subscribe(&mut self, agent: String, reaction: &mut Reaction, now: Now) -> Value {
        self.agent = agent;
        self.stage = match mem::replace(&mut self.stage, Stage::New) {
            Stage::New | Stage::Subscribed => Stage::Subscribed,
            Stage::Authorized(account) | Stage::Mining(account) => Stage::Mining(account),
        };
        self.send_job(reaction, now);
        let id = hex::encode(self.rules.extra_nonce1);
        json!([
            [["mining.set_difficulty", id], ["mining.notify", id]],
            id,
            EXTRA_NONCE2_LEN,
        ])
    }

    fn authorize(
        &mut self,
        name: &str,
        password: &str,
        reaction: &mut Reaction,
        now: Now,
    ) -> Result<(), Refusal> {
        let unauthorized = |message: String| Refusal::new(Code::Unauthorized, message);
        let payout = self
            .payouts
            .of(name)
            .map_err(|error| unauthorized(error.to_string()))?;
        let is_known = self.names().iter().any(|known| &**known == name);
        if is_known {
            return Ok(());
        }
        let new: Arc<str> = name.into();
        self.stage = match mem::replace(&mut self.stage, Stage::New) {
            Stage::New => Stage::Authorized(Account::new(payout, &new)),
            Stage::Subscribed => Stage::Mining(Account::new(payout, &new)),
            Stage::Authorized(account) => Stage::Authorized(account),
            Stage::Mining(account) => Stage::Mining(account),
        };
        if let Stage::Authorized(account) | Stage::Mining(account) = &mut self.stage {
            account.add(&new, payout).map_err(unauthorized)?;
        }
        if let Some(difficulty) = password_difficulty(password) {
            self.vardiff.keep(difficulty, now.uptime);
        }
        let agent = self.agent.clone();
        reaction.event = Some((new, Event::Joined { payout, agent }));
        self.resend_job(reaction, now);
        Ok(())
    }

    fn configure(
        &mut self,
        extensions: Vec<Extension>,
        reaction: &mut Reaction,
        now: Now,
    ) -> Value {
        let mut result = serde_json::Map::new();
        for extension in extensions {
            match extension {
                Extension::VersionRolling { mask } => {
                    self.rules.version_mask = mask & ROLLABLE;
                    let mask = format!("{:08x}", self.rules.version_mask);
                    result.insert("version-rolling".into(), json!(true));
                    result.insert("version-rolling.mask".into(), json!(mask));
                }
                Extension::MinimumDifficulty(floor) => {
                    self.vardiff.at_least(floor);
                    result.insert("minimum-difficulty".into(), json!(true));
                }
                Extension::SubscribeExtraNonce => {
                    result.insert("subscribe-extranonce".into(), json!(true));
                }
                Extension::Unknown(name) => {
                    result.insert(name, json!(false));
                }
            }
        }
        self.resend_job(reaction, now);
        Value::Object(result)
    }

    fn submit(
        &mut self,
        submission: &Submission,
        reaction: &mut Reaction,
        now: Now,
    ) -> Result<(), Refusal> {
        let account = match &self.stage {
            Stage::New | Stage::Authorized(_) => {
                return Err(Refusal::new(Code::NotSubscribed, "Not subscribed"));
            }
            Stage::Subscribed => {
                return Err(Refusal::new(Code::Unauthorized, "Unauthorized worker"));
            }
            Stage::Mining(account) => account,
        };
        let known = account
            .names
            .iter()
            .find(|known| ***known == *submission.worker);
        let worker = Arc::clone(
            known.ok_or_else(|| Refusal::new(Code::Unauthorized, "Unauthorized worker"))?,
        );
        let judged = self.jobs.judge(&self.rules, submission, now.unix);
        reaction.event = Some((Arc::clone(&worker), event(&judged)));
        let share = judged?;
        reaction.block = share.block.map(|block| Found { block, worker });
        self.vardiff.count(share.difficulty);
        self.adjust(reaction, now);
        Ok(())
    }

    fn adjust(&mut self, reaction: &mut Reaction, now: Now) {
        if let (Some(sent), Some(_)) = (self.sent, &self.work) {
            self.vardiff.adjust(sent, now.uptime);
            self.resend_job(reaction, now);
        }
    }

    /// Sends a job if none was sent yet or the difficulty has changed. A new difficulty takes
    /// effect only with the next job.
    fn resend_job(&mut self, reaction: &mut Reaction, now: Now) {
        if self.sent.is_none() || self.sent != self.difficulty() {
            self.send_job(reaction, now);
        }
    }

    /// Returns the share difficulty for this miner and the current work, or `None` without work.
    fn difficulty(&self) -> Option<Difficulty> {
        let work = self.work.as_ref()?;
        let block = Difficulty::not_above_block(work.template.target());
        Some(self.vardiff.for_block(block))
    }

    fn send_job(&mut self, reaction: &mut Reaction, now: Now) {
        let (Stage::Mining(account), Some(work), Some(difficulty)) =
            (&self.stage, &self.work, self.difficulty())
        else {
            return;
        };
        if self.sent != Some(difficulty) {
            self.sent = Some(difficulty);
            let params = json!([number(difficulty)]);
            let line = protocol::notify("mining.set_difficulty", &params);
            reaction.lines.push(line);
        }
        let params = self
            .jobs
            .add(&self.rules.spec, work, account.payout, difficulty, now.unix);
        reaction
            .lines
            .push(protocol::notify("mining.notify", &params));
    }
}

impl Account {
    fn new(payout: PubkeyHash, name: &Arc<str>) -> Self {
        Self {
            payout,
            names: vec![Arc::clone(name)],
        }
    }

    /// Adds a worker name unless it is already present. Fails if the payout differs or the name
    /// limit is reached.
    fn add(&mut self, name: &Arc<str>, payout: PubkeyHash) -> Result<(), String> {
        if payout != self.payout {
            return Err(
                "this connection already mines to another address; open a separate connection for each address".to_owned(),
            );
        }
        if self.names.contains(name) {
            return Ok(());
        }
        if self.names.len() >= MAX_NAMES {
            return Err(format!(
                "too many workers on this connection (limit {MAX_NAMES}); open another connection"
            ));
        }
        self.names.push(Arc::clone(name));
        Ok(())
    }
}

/// Encodes a difficulty as JSON, using an integer from 1 upwards because some hardware parses only
/// integers.
fn number(difficulty: Difficulty) -> Value {
    let value = difficulty.value();
    match value < 1.0 {
        true => json!(value),
        // The cast is lossless: the value is an integer of at most 10^18.
        false => json!(value as u64),
    }
}

fn event(judged: &Result<Share, Refusal>) -> Event {
    match judged {
        Ok(share) => Event::Accepted {
            difficulty: share.difficulty,
            reached: share.reached,
        },
        Err(refusal) if refusal.code == Code::Stale => Event::Stale,
        Err(_) => Event::Rejected,
    }
}

/// Extracts the difficulty from a `d=N` option in a comma-separated password, such as `d=0.01` or
/// `x,d=0.01`.
fn password_difficulty(password: &str) -> Option<Difficulty> {
    let mut parts = password.split(',').map(str::trim);
    let number = parts.find_map(|part| part.strip_prefix("d="))?;
    Difficulty::new(number.parse().ok()?)
}
