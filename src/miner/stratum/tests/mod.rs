//! Session tests, driven by the independent Stratum client in `rig`.

mod job_source;
pub(super) mod rig;

use std::sync::Arc;
use std::time::Duration;

use quarry_core::consensus::{ChainSpec, ParentContext, check_block_context_free};
use quarry_core::keys::Address;
use quarry_core::primitives::{Block, BlockHash, CompactTarget, Script};
use serde_json::{Value, json};

use self::rig::{MINER, NODE, Rig, Share, parent, work_on};
use super::difficulty::Difficulty;
use super::jobs::Work;
use super::limits::{HANDSHAKE_TIMEOUT, IDLE_TIMEOUT, MAX_JOBS, MAX_NAMES, MAX_REJECTIONS};
use super::session::{Event, SessionOutput};
use crate::external_fee_interval;
use crate::template::Template;

fn block_of(output: &mut SessionOutput) -> Block {
    Block::clone(output.block.take().expect("a block").block.block())
}

#[test]
fn share_meeting_block_target_yields_valid_block() {
    let spec = ChainSpec::regtest();
    let mut rig = Rig::new(&work_on(&spec, parent(&spec), true), &spec);
    let name = format!("{}.shed", Address::new(MINER, spec.address_version));
    rig.join(&name);
    assert!(rig.job().clean);
    let share = rig.good();
    let expected = rig.job().hash(&rig.extra_nonce, &share);
    let response = rig.send_to(&name, &rig.job().id, share);
    assert_eq!(response["result"], true);
    let (who, event) = rig.last.event.take().expect("an event");
    assert!(matches!(event, Event::Accepted { .. }) && *who == *name);
    let block = block_of(&mut rig.last);
    assert_eq!(block.hash().to_bytes(), expected);
    assert_eq!(block.transactions[0].outputs[0].script_pubkey, Script::p2pkh(&MINER));
    check_block_context_free(&spec, Arc::new(block)).expect("the block is valid");
}

#[test]
fn probing_for_an_extension_is_no_login_error() {
    let spec = ChainSpec::regtest();
    let mut rig = Rig::new(&work_on(&spec, parent(&spec), true), &spec);
    assert!(!rig.request("mining.capabilities", json!([]))["error"].is_null());
    assert_eq!(rig.last.login_error, None);
    rig.request("mining.authorize", json!(["", ""]));
    assert!(rig.last.login_error.is_some());
}

#[test]
fn non_address_name_pays_the_node() {
    let mut rig = Rig::mining();
    let share = rig.good();
    rig.send(share);
    let block = block_of(&mut rig.last);
    let paid = &block.transactions[0].outputs[0].script_pubkey;
    assert_eq!(*paid, Script::p2pkh(&NODE));
}

#[test]
fn out_of_order_requests_get_standard_error_codes() {
    let spec = ChainSpec::regtest();
    let mut rig = Rig::new(&work_on(&spec, parent(&spec), true), &spec);
    let share = Share { extra_nonce2: 0, time: 0, nonce: 0, version_bits: 0 };
    let code = |response: &Value| response["error"][0].as_u64();
    assert_eq!(code(&rig.send_to("worker", "0", share)), Some(25));
    rig.ok("mining.authorize", json!(["worker", ""]));
    assert_eq!(code(&rig.send_to("worker", "0", share)), Some(25));
    assert!(rig.jobs.is_empty());
    rig.ok("mining.subscribe", json!([]));
    assert_eq!(rig.jobs.len(), 1);
    assert_eq!(code(&rig.send_to("another", "0", share)), Some(24));
    let mut other = Rig::new(&work_on(&spec, parent(&spec), true), &spec);
    other.ok("mining.subscribe", json!([]));
    assert_eq!(code(&other.send_to("worker", "0", share)), Some(24));
    assert!(other.jobs.is_empty());
    let foreign = Address::new(MINER, 0).to_string();
    let rejected = other.request("mining.authorize", json!([foreign, "x"]));
    assert_eq!(code(&rejected), Some(24));
    assert!(rejected["error"][1].to_string().contains("another network"));
}

#[test]
fn duplicate_stale_and_low_difficulty_shares_are_rejected() {
    let mut rig = Rig::mining();
    let share = rig.good();
    assert_eq!(rig.code(share), 0);
    assert_eq!(rig.code(share), 22);
    assert!(matches!(rig.last.event, Some((_, Event::Rejected))));
    let low = rig.find(|hash| hash.to_bytes()[31] > 0x7f);
    assert_eq!(rig.code(low), 23);
    assert_eq!(rig.send_to("worker", "99", share)["error"][0], 21);
    assert_eq!(rig.send_to("worker", "no number", share)["error"][0], 21);

    let spec = ChainSpec::regtest();
    let next = ParentContext { hash: BlockHash::from_bytes([9; 32]), height: 1, ..parent(&spec) };
    let old = rig.job().id;
    rig.work(Some(work_on(&spec, next, true)));
    assert!(rig.job().clean && rig.job().id != old);
    assert_eq!(rig.send_to("worker", &old, low)["error"][0], 21);
    assert!(matches!(rig.last.event, Some((_, Event::Stale))));
    assert_eq!(rig.code(rig.good()), 0);
}

// The second of two sibling blocks must be submitted too, or no fork would ever be visible.
#[test]
fn block_on_previous_tip_is_submitted() {
    let spec = ChainSpec::regtest();
    let on = |tip: u8| {
        let hash = BlockHash::from_bytes([tip; 32]);
        let parent = parent(&spec);
        Some(work_on(&spec, ParentContext { hash, ..parent }, true))
    };
    let mut rig = Rig::mining();
    let (first, share) = (rig.job(), rig.good());
    rig.work(on(1));
    assert_eq!(rig.send_to("worker", &first.id, share)["result"], true);
    let block = block_of(&mut rig.last);
    assert_eq!(block.header.prev_block, parent(&spec).hash);
    assert_eq!(rig.send_to("worker", &first.id, share)["error"][0], 22);
    let (second, share) = (rig.job(), rig.good());
    rig.work(on(2));
    rig.work(on(3));
    assert_eq!(rig.send_to("worker", &second.id, share)["error"][0], 21);
}

// A difficulty change resends the same work under a new job ID. A share must not be credited under
// both IDs.
#[test]
fn duplicate_share_is_detected_across_jobs() {
    let mut rig = Rig::mining();
    let (first, share) = (rig.job(), rig.good());
    assert_eq!(rig.code(share), 0);
    rig.now.unix += 5;
    let floor = json!([["minimum-difficulty"], { "minimum-difficulty.value": 1 }]);
    rig.ok("mining.configure", floor);
    let again = rig.job();
    assert_ne!(again.id, first.id);
    assert!(!again.clean, "the previous job stays valid");
    assert_eq!(again.time, first.time + 5, "another header");
    // The miner can roll `ntime` back to the earlier job's value.
    for job in [&again, &first] {
        assert_eq!(rig.send_to("worker", &job.id, share)["error"][0], 22);
        assert!(rig.last.block.is_none());
    }
    let other = rig.good();
    assert_eq!(rig.send_to("worker", &first.id, other)["result"], true);
    assert_eq!(rig.send_to("worker", &again.id, other)["error"][0], 22);
}

#[test]
fn pause_sends_no_jobs_but_accepts_earlier_shares() {
    let mut rig = Rig::mining();
    let share = rig.good();
    rig.work(None);
    assert!(rig.last.lines.is_empty());
    rig.ok("mining.suggest_difficulty", json!([1e-9]));
    rig.pass(Duration::from_secs(61));
    assert_eq!(rig.jobs.len(), 1);
    assert_eq!(rig.code(share), 0);
    block_of(&mut rig.last);
    let spec = ChainSpec::regtest();
    rig.work(Some(work_on(&spec, parent(&spec), true)));
    assert!(rig.jobs.len() == 2 && rig.job().clean);
}

// Without `clean_jobs`, some miners stay on a job for a minute.
#[test]
fn job_stays_valid_through_a_minute_of_fee_updates() {
    let spec = ChainSpec::regtest();
    let mut rig = Rig::mining();
    let (first, share) = (rig.job().id, rig.good());
    for _ in 0..60 / external_fee_interval(&ChainSpec::dev()).as_secs() {
        rig.work(Some(work_on(&spec, parent(&spec), false)));
    }
    assert_eq!(rig.send_to("worker", &first, share)["result"], true);
}

#[test]
fn older_jobs_stay_valid_up_to_max_jobs() {
    let spec = ChainSpec::regtest();
    let mut rig = Rig::mining();
    let (first, share) = (rig.job().id, rig.good());
    for _ in 1..MAX_JOBS {
        rig.work(Some(work_on(&spec, parent(&spec), false)));
        assert!(!rig.job().clean);
    }
    assert_eq!(rig.send_to("worker", &first, share)["result"], true);
    rig.work(Some(work_on(&spec, parent(&spec), false)));
    assert_eq!(rig.send_to("worker", &first, share)["error"][0], 21);
}

#[test]
fn only_the_agreed_bits_of_the_version_are_rolled() {
    let mut rig = Rig::mining();
    let rolled = Share { version_bits: 0x0000_2000, ..rig.good() };
    assert_eq!(rig.code(rolled), 20, "version rolling was not negotiated");
    let asked = json!([["version-rolling"], { "version-rolling.mask": "1fffffff" }]);
    let agreed = rig.ok("mining.configure", asked);
    assert_eq!(agreed["version-rolling"], true);
    assert_eq!(agreed["version-rolling.mask"], "1fffe000");
    let outside = Share { version_bits: 1, ..rolled };
    assert_eq!(rig.code(outside), 20);
    let job = rig.job();
    let good = (0..1000)
        .map(|nonce| Share { nonce, ..rolled })
        .find(|share| job.hash(&rig.extra_nonce, share)[31] < 0x7f)
        .expect("half of all hashes solve a block");
    assert_eq!(rig.code(good), 0);
    assert_eq!(block_of(&mut rig.last).header.version, 0x2000_2000);
}

// With an emergency difficulty adjustment the target depends on `ntime`. A timestamp that requires
// a different target is rejected.
#[test]
fn ntime_rolling_is_limited_to_same_target() {
    let spec = ChainSpec::dev();
    let hard = ParentContext { base: CompactTarget(0x1d00_ffff), ..parent(&spec) };
    let mut rig = Rig::new(&work_on(&spec, hard, true), &spec);
    rig.join("worker");
    let genesis = spec.genesis.time;
    let mut at = |time: u32, unix: u32| {
        rig.now.unix = unix.into();
        let share = Share { extra_nonce2: 0, time, nonce: 0, version_bits: 0 };
        rig.code(share)
    };
    // Error 23 (low difficulty) means that the timestamp was accepted.
    assert_eq!(at(genesis + 1, genesis + 10), 23);
    assert_eq!(at(genesis, genesis + 10), 20, "not after the median time past");
    assert_eq!(at(genesis + 70, genesis + 10), 23, "at the future time limit");
    assert_eq!(at(genesis + 71, genesis + 10), 20);
    assert_eq!(at(genesis + 129, genesis + 130), 23);
    assert_eq!(at(genesis + 130, genesis + 130), 20, "an easier target");
}

/// Returns a retargeting chain, and a parent whose child block has difficulty 65536.
fn hard_chain() -> (ChainSpec, ParentContext) {
    let spec = ChainSpec { pow_limit: CompactTarget(0x1d00_ffff), ..ChainSpec::dev() };
    let hard = ParentContext { base: CompactTarget(0x1b00_ffff), ..parent(&spec) };
    (spec, hard)
}

#[test]
fn difficulty_precedes_job_and_is_capped_at_block_difficulty() {
    let (spec, hard) = hard_chain();
    let mut rig = Rig::new(&work_on(&spec, hard, true), &spec);
    rig.join("worker");
    assert_eq!(rig.difficulty, Some(Difficulty::START.value()));
    let lines = rig.last.lines.clone();
    assert!(lines[0].contains("\"result\":true") && lines[1].contains("set_difficulty"));
    assert!(lines[2].contains("mining.notify"));
    rig.ok("mining.suggest_difficulty", json!([100]));
    assert_eq!((rig.difficulty, rig.jobs.len()), (Some(100.0), 2));
    assert!(rig.last.lines[1].contains("[100]"), "a whole number");
    rig.ok("mining.suggest_target", json!(["00000000ffff".to_owned() + &"00".repeat(26)]));
    assert_eq!(rig.difficulty, Some(1.0));
    rig.ok("mining.suggest_difficulty", json!([1e12]));
    assert_eq!(rig.difficulty, Some(65535.0), "just below the block's 65536");
    let floor = json!([["minimum-difficulty"], { "minimum-difficulty.value": 70000 }]);
    rig.ok("mining.configure", floor);
    assert_eq!(rig.difficulty, Some(70000.0), "the miner's minimum overrides the block difficulty");
    let mut other = Rig::new(&work_on(&spec, hard, true), &spec);
    other.ok("mining.subscribe", json!([]));
    other.ok("mining.authorize", json!(["worker", "x,d=2.5"]));
    assert_eq!(other.difficulty, Some(2.0));
    other.ok("mining.suggest_difficulty", json!([1]));
    assert_eq!(other.difficulty, Some(2.0), "the password overrides suggestions");
    // After a minute without shares, vardiff lowers the difficulty unless the password fixed it.
    let mut eased = Rig::new(&work_on(&spec, hard, true), &spec);
    eased.join("worker");
    eased.pass(Duration::from_secs(61));
    assert_eq!(eased.difficulty, Some(Difficulty::START.value() / 4.0));
    assert_eq!(eased.jobs.len(), 2);
    other.pass(Duration::from_secs(61));
    assert_eq!(other.difficulty, Some(2.0));
}

// Otherwise the difficulty would drop fourfold per minute of initial block download, causing a
// flood of shares afterwards.
#[test]
fn a_miner_that_has_no_work_keeps_its_difficulty() {
    let (spec, hard) = hard_chain();
    let work = work_on(&spec, hard, true);
    let mut rig = Rig::new(&work, &spec);
    rig.join("worker");
    rig.work(None);
    for _ in 0..10 {
        rig.pass(Duration::from_secs(61));
    }
    rig.work(Some(work));
    rig.pass(Duration::from_secs(5));
    assert_eq!(rig.difficulty, Some(Difficulty::START.value()));
}

#[test]
fn a_proxy_has_many_workers_of_one_address() {
    let mut rig = Rig::mining();
    for number in 1..MAX_NAMES {
        rig.ok("mining.authorize", json!([format!("w{number}"), "x"]));
    }
    rig.ok("mining.authorize", json!(["w1", "x"]));
    let more = rig.request("mining.authorize", json!(["one more", "x"]));
    assert_eq!(more["error"][0], 24);
    let address = Address::new(MINER, ChainSpec::regtest().address_version);
    let other = rig.request("mining.authorize", json!([address.to_string(), "x"]));
    assert!(other["error"][1].to_string().contains("another address"));
    let share = rig.good();
    assert_eq!(rig.send_to("w3", &rig.job().id, share)["result"], true);
    assert_eq!(rig.session.names().len(), MAX_NAMES);
}

#[test]
fn idle_and_misbehaving_connections_are_closed() {
    let spec = ChainSpec::regtest();
    let late = HANDSHAKE_TIMEOUT + Duration::from_secs(1);
    let mut silent = Rig::new(&work_on(&spec, parent(&spec), true), &spec);
    assert_eq!(silent.pass(HANDSHAKE_TIMEOUT), None);
    assert!(silent.pass(Duration::from_secs(1)).is_some());
    let mut half = Rig::new(&work_on(&spec, parent(&spec), true), &spec);
    half.ok("mining.subscribe", json!([]));
    assert!(half.pass(late).is_some());
    let mut idle = Rig::mining();
    assert_eq!(idle.pass(late), None);
    assert!(idle.pass(IDLE_TIMEOUT).is_some());
    let mut wrong = Rig::mining();
    let (good, low) = (wrong.good(), wrong.find(|hash| hash.to_bytes()[31] > 0x80));
    for round in 1..2 * MAX_REJECTIONS - 1 {
        assert_eq!(wrong.code(low), 23);
        wrong.send_to("worker", "ff", low);
        assert_eq!(wrong.last.close, None, "stale shares do not count");
        if round == MAX_REJECTIONS - 1 {
            assert_eq!(wrong.code(good), 0, "a valid share resets the count");
        }
    }
    wrong.code(low);
    assert!(wrong.last.close.is_some());
}

#[test]
fn auxiliary_methods_get_responses() {
    let mut rig = Rig::mining();
    assert_eq!(rig.ok("mining.extranonce.subscribe", json!([])), true);
    assert_eq!(rig.ok("mining.ping", json!([])), "pong");
    let version = rig.ok("mining.get_version", json!([]));
    assert!(version.as_str().expect("a string").starts_with("Quarry/"));
    let unknown = rig.request("mining.get_transactions", json!([]));
    assert_eq!(unknown["error"][0], 20);
}

// The genesis block is long overdue, so every timestamp gives the easiest target.
#[test]
fn ntime_can_roll_to_the_future_limit_on_a_fresh_chain() {
    let spec = ChainSpec::dev();
    let now = spec.genesis.time + 1_000_000;
    let template = Template::assemble(&spec, parent(&spec), Vec::new(), NODE, now.into()).unwrap();
    let mut rig = Rig::new(&Arc::new(Work { template, urgent: true }), &spec);
    rig.join("worker");
    for (time, is_in_range) in
        [(now - 15, true), (now + 15, true), (now + 60, true), (now + 61, false)]
    {
        let share = Share { extra_nonce2: 0, time, nonce: 0, version_bits: 0 };
        // Error 23 (low difficulty) means that the timestamp was accepted.
        assert_eq!(rig.code(share), if is_in_range { 23 } else { 20 }, "{time}");
    }
}

#[test]
fn minimum_difficulty_of_zero_removes_the_minimum() {
    let mut rig = Rig::mining();
    let unlimited = rig.difficulty;
    let mut configure = |value: u32| {
        let options = json!({ "minimum-difficulty.value": value });
        let result = rig.ok("mining.configure", json!([["minimum-difficulty"], options]));
        assert_eq!(result, json!({ "minimum-difficulty": true }));
        rig.difficulty
    };
    assert_eq!(configure(2048), Some(2048.0));
    assert_eq!(configure(0), unlimited);
}

#[test]
fn notification_takes_effect_without_a_response() {
    let mut rig = Rig::mining();
    let mut send = |line: Value| {
        let output = rig.session.on_line(line.to_string().as_bytes(), rig.now);
        rig.receive(output)
    };
    let params = json!([["minimum-difficulty"], { "minimum-difficulty.value": 8 }]);
    assert_eq!(send(json!({ "id": null, "method": "mining.configure", "params": params })), None);
    assert_eq!(send(json!({ "method": "mining.unknown" })), None);
    assert_eq!(send(json!("no request")).unwrap()["error"][0], 20);
    assert_eq!(rig.difficulty, Some(8.0));
}
