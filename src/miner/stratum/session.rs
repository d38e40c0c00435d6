//! The protocol state machine of one Stratum connection. Performs no I/O; the time is an argument.
//!
//! A miner subscribes (receiving its `extranonce1`) and authorizes a worker (selecting the payout
//! address), in either order, and then receives jobs. The first worker fixes the connection's
//! payout address. Further workers, as authorized by proxies, must use the same address.

use std::mem;
use std::sync::Arc;
use std::time::Duration;

use quarry_chain::PreparedBlock;
use quarry_core::consensus::ChainSpec;
use quarry_core::primitives::PubkeyHash;
use serde_json::{Value, json};

use super::difficulty::Difficulty;
use super::jobs::{EXTRA_NONCE1_LEN, Jobs, Share, ShareRules, Work};
use super::limits::{HANDSHAKE_TIMEOUT, IDLE_TIMEOUT, MAX_NAMES, MAX_REJECTIONS};
use super::payout::Payouts;
use super::protocol::{
    self, Call, Code, EXTRA_NONCE2_LEN, Extension, Rejection, Request, Submission,
};
use super::vardiff::Vardiff;

/// Version bits that miners may roll (BIP320).
const ROLLABLE_VERSION_BITS: u32 = 0x1fff_e000;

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

impl Account {
    fn new(payout: PubkeyHash, name: &Arc<str>) -> Self {
        Self { payout, names: vec![Arc::clone(name)] }
    }

    /// Adds a worker that is not yet authorized. Fails if the payout differs or the name limit is
    /// reached.
    fn add(&mut self, name: &Arc<str>, payout: PubkeyHash) -> Result<(), String> {
        if payout != self.payout {
            return Err(
                "this connection already mines to another address; open a separate connection \
                 for each address"
                    .to_owned(),
            );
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

/// Progress of the subscribe and authorize handshake.
#[derive(Debug)]
enum Stage {
    /// Neither subscribed nor authorized.
    New,
    /// Subscribed, but no worker is authorized yet.
    Subscribed,
    /// A worker is authorized, but the miner has not subscribed yet.
    Authorized(Account),
    /// Both steps are complete, so the miner receives jobs.
    Mining(Account),
}

/// A worker event to record in the statistics.
#[derive(Debug, Clone, PartialEq)]
pub(super) enum Event {
    /// The worker was authorized.
    Joined { payout: PubkeyHash, agent: String },
    /// A share was accepted.
    Accepted { difficulty: Difficulty, reached: Difficulty },
    /// A share was rejected as stale.
    Stale,
    /// A share was rejected for another reason.
    Rejected,
}

/// A solved block to submit to the chain, and the worker that found it.
#[derive(Debug)]
pub(super) struct FoundBlock {
    pub(super) block: PreparedBlock,
    pub(super) worker: Arc<str>,
}

/// The actions that the connection must perform after a session has handled an input.
#[derive(Debug, Default)]
pub(super) struct SessionOutput {
    /// A block to submit to the chain.
    pub(super) block: Option<FoundBlock>,
    /// A worker name and an event to record for that worker.
    pub(super) event: Option<(Arc<str>, Event)>,
    /// Lines to send to the miner.
    pub(super) lines: Vec<String>,
    /// If set, the reason to close the connection after sending the lines.
    pub(super) close: Option<&'static str>,
    /// The error to log, if the miner is not authorized or its line is not a request. Other errors
    /// are routine, because miners probe for extensions.
    pub(super) login_error: Option<String>,
}

impl SessionOutput {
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
    pub(super) fn is_exempt_from_throttle(&self) -> bool {
        match &self.event {
            Some((_, Event::Accepted { difficulty, .. })) => *difficulty >= Difficulty::SLOW_CPU,
            _ => false,
        }
    }
}

/// The state of one Stratum connection.
#[derive(Debug)]
pub(super) struct Session {
    payouts: Payouts,
    rules: ShareRules,
    stage: Stage,
    agent: String,
    vardiff: Vardiff,
    /// The difficulty most recently sent in `mining.set_difficulty`.
    sent_difficulty: Option<Difficulty>,
    jobs: Jobs,
    work: Option<Arc<Work>>,
    connected_at: Duration,
    last_input: Duration,
    /// Number of consecutive rejected requests.
    rejections: u32,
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
            rules: ShareRules { spec, extra_nonce1, version_mask: 0 },
            stage: Stage::New,
            agent: String::new(),
            vardiff: Vardiff::new(now.uptime),
            sent_difficulty: None,
            jobs: Jobs::default(),
            work,
            connected_at: now.uptime,
            last_input: now.uptime,
            rejections: 0,
        }
    }

    /// Returns the names of the authorized workers.
    pub(super) fn names(&self) -> &[Arc<str>] {
        match &self.stage {
            Stage::New | Stage::Subscribed => &[],
            Stage::Authorized(account) | Stage::Mining(account) => &account.names,
        }
    }

    /// Returns the shared name of a worker, if the worker is authorized on this connection.
    fn authorized_worker(&self, name: &str) -> Option<&Arc<str>> {
        self.names().iter().find(|worker| worker.as_ref() == name)
    }

    /// Handles one line from the miner.
    pub(super) fn on_line(&mut self, line: &[u8], now: Now) -> SessionOutput {
        self.last_input = now.uptime;
        let mut output = SessionOutput::default();
        let (id, result) = match protocol::parse(line) {
            Ok(None) => return output,
            Ok(Some(Request { id, call })) => {
                let result = self.handle_call(call, &mut output, now);
                (id, result)
            }
            Err(malformed) => (malformed.id, Err(malformed.rejection)),
        };

        match &result {
            Ok(_) => self.rejections = 0,
            Err(rejection) => {
                // Only a line that is not a request is answered with a null ID.
                let is_request = id != Some(Value::Null);
                if rejection.code == Code::Unauthorized || !is_request {
                    output.login_error = Some(rejection.message.clone());
                }
                // Stale shares are not the miner's error, so they do not count towards disconnection.
                if rejection.code != Code::Stale {
                    self.rejections += 1;
                }
            }
        }
        if self.rejections >= MAX_REJECTIONS {
            output.close = Some("too many consecutive rejected requests");
        }

        if let Some(id) = id {
            let response = match result {
                Ok(result) => protocol::response(&id, &result),
                Err(rejection) => protocol::error_response(&id, &rejection),
            };
            // Miners expect the response before any notifications that the request triggered.
            output.lines.insert(0, response);
        }
        output
    }

    /// Handles new work, or its withdrawal (`None`). Jobs already sent stay valid, because their
    /// shares may still solve a block.
    pub(super) fn on_work(&mut self, work: Option<Arc<Work>>, now: Now) -> SessionOutput {
        if self.work.is_none() {
            // A lack of shares while there was no work says nothing about the miner's hash rate.
            self.vardiff.restart(now.uptime);
        }
        self.work = work;
        let mut output = SessionOutput::default();
        self.send_job(&mut output, now);
        output
    }

    /// Checks the timeouts and runs vardiff.
    pub(super) fn on_tick(&mut self, now: Now) -> SessionOutput {
        let mut output = SessionOutput::default();
        let since = |then: Duration| now.uptime.saturating_sub(then);
        match self.stage {
            Stage::Mining(_) if since(self.last_input) > IDLE_TIMEOUT => {
                output.close = Some("idle timeout");
            }
            Stage::Mining(_) => self.adjust_difficulty(&mut output, now),
            Stage::New | Stage::Subscribed | Stage::Authorized(_) => {
                if since(self.connected_at) > HANDSHAKE_TIMEOUT {
                    output.close = Some("subscribe and authorize timeout");
                }
            }
        }
        output
    }

    fn handle_call(
        &mut self,
        call: Call,
        output: &mut SessionOutput,
        now: Now,
    ) -> Result<Value, Rejection> {
        match call {
            Call::Subscribe { agent } => Ok(self.subscribe(agent, output, now)),
            Call::Authorize { name, password } => {
                self.authorize(&name, &password, output, now)?;
                Ok(json!(true))
            }
            Call::Submit(submission) => {
                self.submit(&submission, output, now)?;
                Ok(json!(true))
            }
            Call::Configure(extensions) => Ok(self.configure(extensions, output, now)),
            Call::Suggest(difficulty) => {
                self.vardiff.suggest(difficulty, now.uptime);
                self.resend_job(output, now);
                Ok(json!(true))
            }
            // A connection's `extranonce1` never changes, so `mining.set_extranonce` is never sent.
            Call::SubscribeExtraNonce => Ok(json!(true)),
            Call::Ping => Ok(json!("pong")),
            Call::GetVersion => Ok(json!(concat!("Quarry/", env!("CARGO_PKG_VERSION")))),
        }
    }

    /// Handles `mining.subscribe`. Returns the subscriptions, `extranonce1` and the length of
    /// `extranonce2`. The `extranonce1` also serves as the subscription ID.
    fn subscribe(&mut self, agent: String, output: &mut SessionOutput, now: Now) -> Value {
        self.agent = agent;
        self.stage = match mem::replace(&mut self.stage, Stage::New) {
            Stage::New | Stage::Subscribed => Stage::Subscribed,
            Stage::Authorized(account) | Stage::Mining(account) => Stage::Mining(account),
        };
        self.send_job(output, now);
        let id = hex::encode(self.rules.extra_nonce1);
        json!([[["mining.set_difficulty", id], ["mining.notify", id]], id, EXTRA_NONCE2_LEN])
    }

    /// Handles `mining.authorize`. The password is not checked; it can only request a difficulty.
    fn authorize(
        &mut self,
        name: &str,
        password: &str,
        output: &mut SessionOutput,
        now: Now,
    ) -> Result<(), Rejection> {
        let unauthorized = |message: String| Rejection::new(Code::Unauthorized, message);
        let payout =
            self.payouts.for_worker(name).map_err(|error| unauthorized(error.to_string()))?;
        if self.authorized_worker(name).is_some() {
            return Ok(());
        }

        let name: Arc<str> = name.into();
        match &mut self.stage {
            Stage::New => self.stage = Stage::Authorized(Account::new(payout, &name)),
            Stage::Subscribed => self.stage = Stage::Mining(Account::new(payout, &name)),
            Stage::Authorized(account) | Stage::Mining(account) => {
                account.add(&name, payout).map_err(unauthorized)?;
            }
        }

        if let Some(difficulty) = password_difficulty(password) {
            self.vardiff.set_fixed(difficulty, now.uptime);
        }
        let agent = self.agent.clone();
        output.event = Some((name, Event::Joined { payout, agent }));
        self.resend_job(output, now);
        Ok(())
    }

    /// Handles `mining.configure` (BIP310), and returns the result for each requested extension.
    fn configure(
        &mut self,
        extensions: Vec<Extension>,
        output: &mut SessionOutput,
        now: Now,
    ) -> Value {
        let mut result = serde_json::Map::new();
        for extension in extensions {
            match extension {
                Extension::VersionRolling { mask } => {
                    self.rules.version_mask = mask & ROLLABLE_VERSION_BITS;
                    let mask = format!("{:08x}", self.rules.version_mask);
                    result.insert("version-rolling".into(), json!(true));
                    result.insert("version-rolling.mask".into(), json!(mask));
                }
                Extension::MinimumDifficulty(minimum) => {
                    self.vardiff.set_minimum(minimum);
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
        self.resend_job(output, now);
        Value::Object(result)
    }

    /// Handles `mining.submit`: validates the share, and passes any solved block to `output`.
    fn submit(
        &mut self,
        submission: &Submission,
        output: &mut SessionOutput,
        now: Now,
    ) -> Result<(), Rejection> {
        if matches!(self.stage, Stage::New | Stage::Authorized(_)) {
            return Err(Rejection::new(Code::NotSubscribed, "Not subscribed"));
        }
        let Some(worker) = self.authorized_worker(&submission.worker).cloned() else {
            return Err(Rejection::new(Code::Unauthorized, "Unauthorized worker"));
        };

        let result = self.jobs.validate(&self.rules, submission, now.unix);
        output.event = Some((Arc::clone(&worker), share_event(&result)));
        let share = result?;
        output.block = share.block.map(|block| FoundBlock { block, worker });
        self.vardiff.record_share(share.difficulty);
        self.adjust_difficulty(output, now);
        Ok(())
    }

    /// Runs vardiff, unless the miner has no work.
    fn adjust_difficulty(&mut self, output: &mut SessionOutput, now: Now) {
        if self.work.is_some()
            && let Some(difficulty) = self.sent_difficulty
        {
            self.vardiff.adjust(difficulty, now.uptime);
            self.resend_job(output, now);
        }
    }

    /// Sends a job if none was sent yet or the difficulty has changed. A new difficulty takes
    /// effect only with the next job.
    fn resend_job(&mut self, output: &mut SessionOutput, now: Now) {
        if self.sent_difficulty.is_none() || self.sent_difficulty != self.difficulty() {
            self.send_job(output, now);
        }
    }

    /// Returns the share difficulty for this miner and the current work, or `None` without work.
    fn difficulty(&self) -> Option<Difficulty> {
        self.work.as_deref().map(|work| self.difficulty_for(work))
    }

    fn difficulty_for(&self, work: &Work) -> Difficulty {
        self.vardiff.for_block(Difficulty::not_above_block(work.template.target()))
    }

    /// Sends a job for the current work, preceded by its difficulty if that has changed. Does nothing
    /// before the handshake is complete, or without work.
    fn send_job(&mut self, output: &mut SessionOutput, now: Now) {
        let (Stage::Mining(account), Some(work)) = (&self.stage, &self.work) else {
            return;
        };
        let difficulty = self.difficulty_for(work);
        if self.sent_difficulty != Some(difficulty) {
            self.sent_difficulty = Some(difficulty);
            let params = json!([difficulty_json(difficulty)]);
            output.lines.push(protocol::notify("mining.set_difficulty", &params));
        }
        let params = self.jobs.add(&self.rules.spec, work, account.payout, difficulty, now.unix);
        output.lines.push(protocol::notify("mining.notify", &params));
    }
}

/// Encodes a difficulty as JSON, using an integer from 1 upwards because some hardware parses only
/// integers.
fn difficulty_json(difficulty: Difficulty) -> Value {
    let value = difficulty.value();
    if value < 1.0 {
        json!(value)
    } else {
        // The cast is lossless: the value is an integer of at most 10^18.
        json!(value as u64)
    }
}

fn share_event(result: &Result<Share, Rejection>) -> Event {
    match result {
        Ok(share) => Event::Accepted { difficulty: share.difficulty, reached: share.reached },
        Err(rejection) if rejection.code == Code::Stale => Event::Stale,
        Err(_) => Event::Rejected,
    }
}

/// Extracts the difficulty from a `d=N` option in a comma-separated password, such as `d=0.01` or
/// `x,d=0.01`.
fn password_difficulty(password: &str) -> Option<Difficulty> {
    let number = password.split(',').find_map(|option| option.trim().strip_prefix("d="))?;
    Difficulty::new(number.parse().ok()?)
}
