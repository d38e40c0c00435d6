//! Negative control: with any one consensus rule disabled, the oracle detects every mutation that
//! violates it.
//!
//! The rule switch is process-wide, so this must be the only test in its binary.

use quarry::consensus::{RuleError, rule_switch};
use quarry_oracle::generator::Generator;
use quarry_oracle::mutations;

#[test]
fn every_rule_that_is_switched_off_is_missed() {
    let mut unnoticed = Vec::new();
    for name in RuleError::NAMES {
        for fault in mutations::all().iter().filter(|fault| fault.rule == *name) {
            let mut chain = Generator::ready(9);
            rule_switch::switch_off(Some(name));
            let outcome = fault.try_on(&mut chain);
            rule_switch::switch_off(None);
            match outcome {
                Err(divergence) => println!("{name}: {}: {divergence}", fault.name),
                Ok(()) => unnoticed.push((name, fault.name)),
            }
        }
    }
    assert!(unnoticed.is_empty(), "not noticed: {unnoticed:?}");
    // With all rules enabled again, the implementations agree.
    Generator::ready(9).grow(1).expect("the judges agree");
}
