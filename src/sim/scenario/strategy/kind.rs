//! The strategies that a node can have, with their parameters.

use std::sync::Arc;

use super::external::Program;
use super::moves::{Choice, Situation};
use super::rules::{self, Rule};
use super::selfish;

/// A mining strategy with its parameters. A node that has one is called an attacker.
#[derive(Debug, Clone, strum::IntoStaticStr)]
#[strum(serialize_all = "kebab-case")]
pub enum Kind {
    /// Tries again and again to reverse `confirmations` blocks, and abandons an attempt when it is
    /// `give_up` blocks behind.
    Race { confirmations: u32, give_up: u32 },
    /// Eyal and Sirer's selfish mining.
    Selfish,
    /// Selfish mining that risks a tie when its lead has shrunk to one block.
    LeadStubborn,
    /// Like `LeadStubborn`, but also withholds the block that would decide a tie.
    EqualForkStubborn,
    /// Abandons its chain when it is `give_up` blocks behind.
    TrailStubborn { give_up: u32 },
    /// The strategy with the highest revenue for an attacker that has `share` of the hash rate, and
    /// on whose block the fraction `gamma` of the honest hash rate mines in a tie.
    Optimal { share: f64, gamma: f64 },
    /// A table from the scenario file, in which the first matching rule decides.
    Rules(Arc<[Rule]>),
    /// A program that the user has named with `--strategy`.
    External(Arc<dyn Program>),
}

impl Kind {
    /// The strategy's name in a scenario file.
    pub fn name(&self) -> &'static str {
        self.into()
    }

    /// The command of an external strategy.
    pub fn command(&self) -> Option<&str> {
        match self {
            Self::External(program) => Some(program.command()),
            _ => None,
        }
    }

    pub(crate) const fn is_race(&self) -> bool {
        matches!(self, Self::Race { .. })
    }

    /// Returns the choice of a strategy that depends on the situation alone. Returns `None` for the
    /// race, the optimal strategy and external programs, which `Strategy` runs with their own
    /// state.
    pub(crate) fn choose(&self, situation: Situation) -> Option<Choice> {
        match self {
            Self::Selfish => Some(selfish::selfish(situation)),
            Self::LeadStubborn => Some(selfish::lead_stubborn(situation)),
            Self::EqualForkStubborn => Some(selfish::equal_fork_stubborn(situation)),
            Self::TrailStubborn { give_up } => Some(selfish::trail_stubborn(situation, *give_up)),
            Self::Rules(rules) => {
                rules::first_match(rules, situation).map(|index| rules[index].choice)
            }
            Self::Race { .. } | Self::Optimal { .. } | Self::External(_) => None,
        }
    }
}
