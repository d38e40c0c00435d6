//! Computes what an attacker would have achieved if every block had arrived at once.
//!
//! The models here are given only the order in which the attacker and the honest miners found their
//! blocks in a real run. They thus have the same luck as that run and none of its delays, so the
//! difference between the results measures the effect of the delays.

/// Eyal and Sirer's state machine of a selfish miner.
#[derive(Debug, Clone, Default)]
pub(crate) struct IdealSelfish {
    /// The attacker's private blocks. It is 0 during a tie.
    lead: u32,
    /// Whether a published block of the attacker is competing with an honest block.
    is_tie: bool,
    /// The blocks of the main chain, without the attacker's lead.
    main_blocks: u64,
    /// The main-chain blocks that are the attacker's for certain.
    attacker_blocks: u64,
    /// The ties that an honest block has decided. The attacker's block has won each with
    /// probability γ, the fraction of the honest hash rate that mines on it.
    tied_blocks: u64,
}

impl IdealSelfish {
    /// Advances by one block, which the attacker or an honest miner has found.
    pub(super) const fn add(&mut self, is_attacker: bool) {
        match (is_attacker, self.is_tie) {
            (true, false) => self.lead += 1,
            (true, true) => {
                self.is_tie = false;
                self.win(2);
            }
            (false, false) => self.answer_honest_block(),
            (false, true) => {
                self.is_tie = false;
                self.tied_blocks += 1;
                self.main_blocks += 2;
            }
        }
    }

    /// Publishes private blocks in response to an honest block that is found outside a tie.
    const fn answer_honest_block(&mut self) {
        match self.lead {
            0 => self.main_blocks += 1,
            1 => {
                self.lead = 0;
                self.is_tie = true;
            }
            2 => {
                self.lead = 0;
                self.win(2);
            }
            _ => {
                self.lead -= 1;
                self.win(1);
            }
        }
    }

    /// Adds blocks of the attacker to the main chain.
    const fn win(&mut self, blocks: u64) {
        self.attacker_blocks += blocks;
        self.main_blocks += blocks;
    }

    /// The attacker's fraction of the main chain, if it wins the fraction `gamma` of the ties.
    pub(crate) fn revenue(&self, gamma: f64) -> Option<f64> {
        let lead = u64::from(self.lead);
        let earned = (self.attacker_blocks + lead) as f64 + gamma * self.tied_blocks as f64;
        let total = self.main_blocks + lead;
        (total > 0).then(|| earned / total as f64)
    }
}

/// Repeated double-spend attempts (trials) without delays.
#[derive(Debug, Clone, Default)]
pub(crate) struct IdealRace {
    /// The honest blocks that the merchant waits for. No trial ends before they are found.
    confirmations: u32,
    /// The attacker loses a trial when it is this many blocks behind.
    give_up: u32,
    /// Each side's blocks in the current trial, which begins with the attacker's first block.
    attacker_blocks: u32,
    honest_blocks: u32,
    /// The number of finished trials.
    trials: usize,
    won: usize,
}

impl IdealRace {
    pub(super) fn new(confirmations: u32, give_up: u32) -> Self {
        Self { confirmations, give_up, ..Self::default() }
    }

    /// Advances by one block, which the attacker or an honest miner has found.
    pub(super) fn add(&mut self, is_attacker: bool) {
        self.attacker_blocks += u32::from(is_attacker);
        self.honest_blocks += u32::from(!is_attacker && self.attacker_blocks > 0);
        if self.honest_blocks < self.confirmations {
            return;
        }
        let is_won = self.attacker_blocks > self.honest_blocks;
        if is_won || self.honest_blocks - self.attacker_blocks >= self.give_up {
            self.trials += 1;
            self.won += usize::from(is_won);
            self.attacker_blocks = 0;
            self.honest_blocks = 0;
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
