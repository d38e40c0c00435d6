//! The strategies that a node can have, with their parameters.

use std::sync::Arc;

use super::external::Program;
use super::moves::{Choice, Situation};
use super::rules::{self, Rule};
use super::selfish;

#[derive(Debug, Clone, strum::IntoStaticStr)]
#[strum(serialize_all = "kebab-case")]
pub enum Kind {
    /// Tries again and again to reverse `confirmations` blocks, and abandons an attempt when it is
    /// `give_up` blocks behind.
    Race {
        confirmations: u32,
        give_up: u32,
    },
    Selfish,
    LeadStubborn,
    EqualForkStubborn,
    /// Abandons its chain when it is `give_up` blocks behind.
    TrailStubborn {
        give_up: u32,
    },
    /// Plays the solution for this share and γ.
    Optimal {
        share: f64,
        gamma: f64,
    },
    Rules(Arc<[Rule]>),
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

    /// Returns the choice of a strategy that needs neither a state nor a solution.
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
