//! Negative control: with any one consensus rule disabled, the oracle detects every mutation that
//! violates it.
//!
//! The rule switch is process-wide, so this must be the only test in its binary.

use quarry_core::consensus::{RuleError, rule_switch};
use quarry_oracle::generator::Generator;
use quarry_oracle::mutations;

#[test]
fn disabling_any_rule_is_detected() {
    let mut unnoticed = Vec::new();
    for name in RuleError::NAMES {
        for mutation in mutations::all().iter().filter(|mutation| mutation.rule == *name) {
            let mut chain = Generator::ready(9);
            rule_switch::switch_off(Some(name));
            let outcome = mutation.try_on(&mut chain);
            rule_switch::switch_off(None);
            match outcome {
                Err(divergence) => println!("{name}: {}: {divergence}", mutation.name),
                Ok(()) => unnoticed.push((name, mutation.name)),
            }
        }
    }
    assert!(unnoticed.is_empty(), "not noticed: {unnoticed:?}");
    // With all rules enabled again, the implementations agree.
    Generator::ready(9).grow(1).expect("the implementations agree");
}
