//! Every consensus rule has a mutation that violates only that rule, and all implementations agree
//! on it.

use std::collections::BTreeSet;

use quarry_core::consensus::RuleError;
use quarry_oracle::generator::Generator;
use quarry_oracle::mutations::{self, Core};

#[test]
fn every_rule_has_a_mutation() {
    let mut chain = Generator::ready(3);
    let mut reached = BTreeSet::new();
    for mutation in mutations::all() {
        mutation.try_on(&mut chain).unwrap_or_else(|divergence| panic!("{divergence}"));
        reached.insert(mutation.rule);
        if mutation.core == Core::Accepts {
            chain.grow(2).expect("two blocks reorg Bitcoin Core back to the common chain");
        }
    }
    chain.harness.compare_all().expect("a rejected block changes nothing");
    let all: BTreeSet<&str> = RuleError::NAMES.iter().copied().collect();
    assert_eq!(reached, all, "some rule has no mutation, or some mutation names no rule");
}

/// Every rule that Quarry enforces and Bitcoin Core does not is a documented restriction.
#[test]
fn every_restriction_is_documented() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/reference/consensus.md");
    let document = std::fs::read_to_string(path).unwrap();
    let (_, restrictions) =
        document.split_once("\n## Deliberate restrictions\n").expect("there is a section");
    let (restrictions, _) = restrictions.split_once("\n## ").expect("others follow");
    for mutation in mutations::all() {
        if mutation.core == Core::Accepts {
            let rule = format!("`{}`", mutation.rule);
            assert!(restrictions.contains(&rule), "{rule} is missing");
        }
    }
}

// A block that fails only on connection is also detected on a side branch, and the old tip is
// restored.
#[test]
fn invalid_side_branch_is_detected_on_reorg() {
    for mutation in mutations::all() {
        let mutations::How::Block(mutations::Stage::Connected, _) = mutation.how else {
            continue;
        };
        let mut chain = Generator::ready(4);
        chain
            .mutate_side_branch(&mutation)
            .unwrap_or_else(|divergence| panic!("{}: {divergence}", mutation.name));
        if mutation.core == Core::Accepts {
            continue;
        }
        chain.harness.compare_all().expect("the old chain is fully restored");
    }
}
