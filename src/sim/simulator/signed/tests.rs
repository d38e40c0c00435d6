use std::sync::Arc;

use quarry_core::consensus::{
    ConnectContext, check_block_context_free, check_block_contextual, check_header_context_free,
    connect_block,
};
use quarry_core::primitives::COIN;
use serde_json::{Value, json};
use tokio_util::sync::CancellationToken;

use super::super::actions::balance;
use super::super::{Options, Shortcuts, Simulator};
use crate::model::action::Outcome;
use crate::model::backend::Backend;
use crate::model::config::BackendKind;
use crate::scenario::Scenario;

/// The network of the lesson on fees, in which node 1 has one block reward.
fn network() -> Simulator {
    let scenario = Scenario::load("fees", &[], &[], BackendKind::Simulator).unwrap();
    let options = Options {
        expected_blocks: 10,
        sampled_arrivals: 0,
        max_blocks: u64::MAX,
        attackers: Vec::new(),
        writes_records: false,
        shortcuts: Shortcuts::ALL,
        finds: None,
        stop: CancellationToken::new(),
    };
    let mut simulator = Simulator::new(&scenario.config, options).unwrap();
    mine(&mut simulator, 1);
    simulator
}

fn act(simulator: &mut Simulator, action: &Value) -> Outcome {
    let outcome = simulator.apply(&serde_json::from_str(&action.to_string()).unwrap()).unwrap();
    let later = simulator.now() + 1.0;
    while simulator.now() < later {
        simulator.next(later).unwrap();
    }
    outcome
}

/// Mines a block, checks it by the consensus rules, and returns the number of its payments.
fn mine(simulator: &mut Simulator, node: usize) -> usize {
    let parent = simulator.world.tip(node - 1);
    let outcome = act(simulator, &json!({ "action": "mine", "node": node }));
    let ledger = simulator.world.ledger.as_ref().unwrap();
    let (spec, block) = (&ledger.spec, ledger.blocks.last().unwrap());
    assert_eq!(json!(outcome)["blocks"], json!([block.hash()]));
    check_header_context_free(spec, &block.header, &block.hash()).unwrap();
    let checked = check_block_context_free(spec, Arc::new(block.clone())).unwrap();
    let context =
        ConnectContext { height: parent.height + 1, median_time_past: 0, median_time_at: &|_| 0 };
    check_block_contextual(&checked, context.height, 0).unwrap();
    let coins = ledger.coins_after(&simulator.world.network.blocks.tree, parent.block);
    let effect = connect_block(spec, &checked, &context, &coins, &|_| false).unwrap();
    effect.script_checks.iter().for_each(|(_, scripts)| scripts.verify().unwrap());
    effect.script_checks.len()
}

/// Pays a coin from node 1 to node 2. The label is the fee.
fn pay(simulator: &mut Simulator, fee: &str, rival: Option<&str>) -> Outcome {
    let mut action = json!({ "action": "pay", "from": 1, "to": 2, "amount": 1 });
    (action["fee"], action["label"], action["double_spend"]) =
        (json!(fee), json!(fee), json!(rival));
    act(simulator, &action)
}

fn balances(simulator: &Simulator) -> [u64; 3] {
    [0, 1, 2].map(|node| balance(&simulator.world, node) / COIN)
}

#[test]
fn parents_come_first_and_the_miner_gets_the_fees() {
    let simulator = &mut network();
    for fee in ["1", "2", "3", "4"] {
        pay(simulator, fee, None);
    }
    assert_eq!((mine(simulator, 3), balances(simulator)), (3, [36, 3, 56]));
}

#[test]
fn child_pays_for_its_parent() {
    let simulator = &mut network();
    mine(simulator, 2);
    let other = json!({ "action": "pay", "from": 2, "to": 2, "amount": 1, "fee": "2" });
    for _ in 0..3 {
        act(simulator, &other);
    }
    pay(simulator, "1", None);
    pay(simulator, "9", None);
    assert_eq!((mine(simulator, 3), balances(simulator)[2]), (3, 62));
}

#[test]
fn replacement_evicts_the_descendants_of_its_rival() {
    let simulator = &mut network();
    pay(simulator, "1", None);
    pay(simulator, "2", None);
    pay(simulator, "5", Some("1"));
    assert_eq!((mine(simulator, 3), balances(simulator)), (1, [44, 1, 55]));
    assert!(simulator.world.network.payments.are_mempools_empty());
}

#[test]
fn payment_from_a_stale_reward_enters_no_block() {
    let simulator = &mut network();
    act(simulator, &json!({ "action": "cut", "groups": [[2]] }));
    act(simulator, &json!({ "action": "pay", "from": 2, "to": 1, "amount": 1 }));
    mine(simulator, 3);
    mine(simulator, 3);
    act(simulator, &json!({ "action": "heal" }));
    assert_eq!((mine(simulator, 3), balances(simulator)), (0, [50, 0, 150]));
}

#[test]
fn lost_payment_can_be_sent_again() {
    let simulator = &mut network();
    act(simulator, &json!({ "action": "cut", "groups": [[1]] }));
    let first = pay(simulator, "1", None);
    act(simulator, &json!({ "action": "kill", "node": 1 }));
    act(simulator, &json!({ "action": "start", "node": 1 }));
    assert_eq!(pay(simulator, "1", None).txid, first.txid);
    assert_eq!((mine(simulator, 1), balances(simulator)), (1, [99, 0, 0]));
}

#[test]
fn falsified_copies_get_the_reasons_of_a_real_node() {
    let simulator = &mut network();
    let check = |simulator: &mut Simulator, what, reason| {
        let action =
            json!({ "action": "tamper", "payment": "1", "what": what, "amount": 9, "via": 3 });
        let done = act(simulator, &action).done;
        assert!(done.contains(reason), "{done}");
    };
    pay(simulator, "1", None);
    check(simulator, "amount", "flag-failed, invalid signature");
    check(simulator, "key", "flag-failed, the public key of input 0");
    mine(simulator, 3);
    check(simulator, "key", "bad-txns-inputs-missingorspent");
    check(simulator, "block", "high-hash");
    check(simulator, "mined_block", "side branch");
}
