//! Every consensus rule has a mutation that violates only that rule, and all implementations agree
//! on it.

use std::collections::BTreeSet;

use quarry::consensus::RuleError;
use quarry_oracle::generator::Generator;
use quarry_oracle::mutations::{self, Core};

#[test]
fn every_rule_is_reached_by_a_fault() {
    let mut chain = Generator::ready(3);
    let mut reached = BTreeSet::new();
    for fault in mutations::all() {
        fault
            .try_on(&mut chain)
            .unwrap_or_else(|divergence| panic!("{divergence}"));
        reached.insert(fault.rule);
        if fault.core == Core::Takes {
            chain.grow(2).expect("two blocks lead the kernel back");
        }
    }
    chain
        .trial
        .compare_all()
        .expect("a rejected block changes nothing");
    let all: BTreeSet<&str> = RuleError::NAMES.iter().copied().collect();
    assert_eq!(
        reached, all,
        "some rule has no mutation, or some mutation names no rule"
    );
}

/// Every rule that Quarry enforces and Bitcoin Core does not is a documented restriction.
#[test]
fn every_restriction_is_written_down() {
    let document = include_str!("../../../docs/consensus.md");
    let (_, restrictions) = document
        .split_once("\n## Deliberate restrictions\n")
        .expect("there is a section");
    let (restrictions, _) = restrictions.split_once("\n## ").expect("others follow");
    for fault in mutations::all() {
        if fault.core == Core::Takes {
            let rule = format!("`{}`", fault.rule);
            assert!(restrictions.contains(&rule), "{rule} is missing");
        }
    }
}

// A block that fails only on connection is also detected on a side branch, and the old tip is
// restored.
#[test]
fn late_faults_are_found_when_their_branch_wins() {
    for fault in mutations::all() {
        let mutations::How::Block(mutations::Stage::Connected, _) = fault.how else {
            continue;
        };
        let mut chain = Generator::ready(4);
        chain
            .late_fault_on_a_branch(&fault)
            .unwrap_or_else(|divergence| panic!("{}: {divergence}", fault.name));
        if fault.core == Core::Takes {
            continue;
        }
        chain
            .trial
            .compare_all()
            .expect("the old chain is back whole");
    }
}
