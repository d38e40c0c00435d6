//! What an attacker would have achieved with a run's sequence of finds, if every block arrived at once.
//! This has the run's luck and none of its delays, so the difference measures the effect of the delays.

/// Eyal and Sirer's state machine of a selfish miner.
#[derive(Debug, Clone, Default)]
pub(crate) struct IdealSelfish {
    lead: u32,
    is_tie: bool,
    /// The blocks of the main chain, without the attacker's lead.
    blocks: u64,
    /// Those that are the attacker's for certain, and those that are with probability γ.
    own: u64,
    tied: u64,
}

impl IdealSelfish {
    pub(super) const fn add(&mut self, is_attacker: bool) {
        let (own, blocks);
        self.tied += (!is_attacker && self.is_tie) as u64;
        (self.lead, self.is_tie, own, blocks) = match (is_attacker, self.is_tie, self.lead) {
            (true, true, _) | (false, false, 2) => (0, false, 2, 2),
            (true, false, lead) => (lead + 1, false, 0, 0),
            (false, true, _) => (0, false, 0, 2),
            (false, false, 0) => (0, false, 0, 1),
            (false, false, 1) => (0, true, 0, 0),
            (false, false, lead) => (lead - 1, false, 1, 1),
        };
        self.own += own;
        self.blocks += blocks;
    }

    /// The attacker's fraction of the main chain, if it wins the fraction `gamma` of the ties.
    pub(crate) fn revenue(&self, gamma: f64) -> Option<f64> {
        let lead = u64::from(self.lead);
        let own = (self.own + lead) as f64 + gamma * self.tied as f64;
        (self.blocks + lead > 0).then(|| own / (self.blocks + lead) as f64)
    }
}

/// The trials of the race attack.
#[derive(Debug, Clone, Default)]
pub(crate) struct IdealRace {
    confirmations: u32,
    give_up: u32,
    /// The blocks of the current trial. There is none until the attacker has one block.
    own: u32,
    honest: u32,
    trials: usize,
    won: usize,
}

impl IdealRace {
    pub(super) fn new(confirmations: u32, give_up: u32) -> Self {
        Self { confirmations, give_up, ..Self::default() }
    }

    pub(super) fn add(&mut self, is_attacker: bool) {
        self.own += u32::from(is_attacker);
        self.honest += u32::from(!is_attacker && self.own > 0);
        let is_won = self.own > self.honest;
        if self.honest >= self.confirmations && (is_won || self.honest - self.own >= self.give_up) {
            self.trials += 1;
            self.won += usize::from(is_won);
            (self.own, self.honest) = (0, 0);
        }
    }

    pub(crate) fn success_rate(&self) -> Option<f64> {
        (self.trials > 0).then(|| self.won as f64 / self.trials as f64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn selfish_miner_earns_the_blocks_that_stay() {
        let revenue = |finders: &str, gamma| {
            let mut miner = IdealSelfish::default();
            finders.chars().for_each(|finder| miner.add(finder == 'A'));
            miner.revenue(gamma)
        };
        assert_eq!(revenue("", 0.0), None);
        assert_eq!(revenue("AHH", 0.0), Some(0.0));
        assert_eq!(revenue("AHH", 0.5), Some(0.25));
        assert_eq!(revenue("AHAHH", 0.0), Some(0.5));
        assert_eq!(revenue("AAAHHH", 0.0), Some(0.75));
    }

    #[test]
    fn race_ends_only_after_the_confirmations() {
        let success = |finders: &str| {
            let mut race = IdealRace::new(2, 2);
            finders.chars().for_each(|finder| race.add(finder == 'A'));
            race.success_rate()
        };
        assert_eq!(success("HHAAAH"), None);
        assert_eq!(success("HHAAAHH"), Some(1.0));
        assert_eq!(success("AHHAAAHHH"), Some(0.5));
    }
}
