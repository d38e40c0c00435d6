//! The simulator's event loop. It orders finds (a miner finds a block) and message arrivals in
//! time, and reports them to the player, which is the code that plays a scenario.
//!
//! The player sees one instant at a time: all arrivals of one microsecond, or one find. A find is
//! announced only after the player has seen it and lets time pass. The scenario can therefore react
//! to a new block, for example with a partition, before that block spreads.

use std::time::Duration;

use quarry_core::primitives::BlockHash;
use quarry_core::util::build;
use tokio_util::sync::CancellationToken;

use super::actions;
use super::blocks::GENESIS;
use super::finds::Finds;
use super::network::Network;
use super::options::Options;
use super::output::Output;
use super::time::{LATEST, Micros, NEVER, not_before, seconds};
use super::world::World;
use crate::error::LabError;
use crate::model::action::{Action, Outcome};
use crate::model::backend::{Backend, Operation, Update};
use crate::model::chain::{BLOCK_WORK, EMPTY_BLOCK_SIZE, Retargeting};
use crate::model::config::LabConfig;
use crate::model::desired::DesiredState;
use crate::model::event::Event;

/// The number of instants between two checks of whether the user has stopped the run.
const STOP_INTERVAL: u32 = 1_024;

/// What an operation waits for.
#[derive(Debug)]
enum Goal {
    Nothing,
    /// Every node has reached the work that the best one had.
    CaughtUp,
    /// Everything that was sent has arrived.
    Quiet,
    Failed(LabError),
}

/// The coins of one node, in satoshis.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Balance {
    confirmed: u64,
    pending: u64,
}

/// A simulated network.
pub struct Simulator {
    pub(super) world: World,
    /// Set while an operation runs.
    goal: Option<Goal>,
    /// Whether the player needs the exact time of each block's arrival at each node. Propagation
    /// cannot be skipped then.
    follows_arrivals: bool,
    /// The last reported balance of each node, which is `None` before its first report. The whole
    /// field is `None` until the player calls `follow_balances`.
    balances: Option<Vec<Option<Balance>>>,
    stop: CancellationToken,
    /// Counts the instants, and wraps around.
    instants: u32,
}

/// Records the lab's parameters and the genesis block, with which every log begins.
fn report_lab(config: &LabConfig, output: &mut Output) {
    output.record(Event::Lab {
        chain: config.chain.name.clone(),
        block_time: config.interval().map(|interval| interval.as_secs_f64()),
        seed: config.seed,
        topology: config.topology.to_string(),
        started_at: 0.0,
        version: build::VERSION,
        attached: false,
    });
    output.record(Event::Block {
        hash: output.hash(GENESIS),
        parent: BlockHash::ZERO,
        height: 0,
        transactions: 1,
        size: EMPTY_BLOCK_SIZE as usize,
        payments: Vec::new(),
        chain_work: BLOCK_WORK,
    });
}

/// Records the nodes with their tips, and the desired state.
fn report_initial_state(world: &mut World) {
    for node in 0..world.network.nodes.len() {
        world.report_node(node);
        let output = &mut world.network.output;
        output.record(Event::Tip { node: node + 1, hash: output.hash(GENESIS), height: 0 });
    }
    for event in world.desired.events_since(None) {
        match event {
            Event::Link { .. } => world.network.output.detail(|_| event),
            _ => world.network.output.record(event),
        }
    }
}

impl Simulator {
    /// Validates the configuration, and starts its nodes and their miners at time 0.
    pub fn new(config: &LabConfig, mut options: Options) -> Result<Self, LabError> {
        let mut desired = DesiredState::initial(config)?;
        desired.mining = config.mining;
        options.writes_records |= config.model.signs_payments;
        let mut output = Output::new(config.seed, options.writes_records);
        if config.model.signs_payments {
            options.shortcuts.drop_final_blocks = false;
            output.hashes.push(config.chain.genesis_block().hash());
        }
        report_lab(config, &mut output);

        let network = Network::new(desired.names.len(), &config.model, &options, output);
        let block_time = config.interval().unwrap_or(Duration::MAX);
        let finds = Finds::new(options.finds.clone(), config.seed, block_time);
        let mut world = World::new(config, desired, network, finds, &options);
        report_initial_state(&mut world);

        world.follow_desired();
        world.set_traffic(config.traffic);
        if config.retargeting != Retargeting::None {
            world.network.output.record(Event::Difficulty { work: BLOCK_WORK });
        }
        world.network.output.record(Event::Started);
        Ok(Self {
            world,
            goal: None,
            follows_arrivals: false,
            balances: None,
            stop: options.stop,
            instants: 0,
        })
    }

    /// Applies an action at the current time. Its consequences, such as a reorg, take time.
    pub fn apply(&mut self, action: &Action) -> Result<Outcome, LabError> {
        self.world.resume_nodes();
        actions::apply(&mut self.world, action)
    }

    /// Reports the balances that have changed, and returns the first of those records.
    #[cold]
    fn report_balances(&mut self) -> Option<Update> {
        let reported = self.balances.as_mut()?;
        let world = &mut self.world;
        reported.resize(world.network.nodes.len(), None);
        for (node, last_reported) in reported.iter_mut().enumerate() {
            let balance = Balance {
                confirmed: actions::balance(world, node),
                pending: actions::pending(world, node),
            };
            if *last_reported != Some(balance) {
                *last_reported = Some(balance);
                world.network.output.record(Event::Balance {
                    node: node + 1,
                    confirmed: actions::format_coins(balance.confirmed),
                    pending: actions::format_coins(balance.pending),
                });
            }
        }
        world.network.output.take()
    }

    fn has_reached(&self, goal: &Goal) -> bool {
        let World { network, finds, .. } = &self.world;
        match goal {
            Goal::Nothing | Goal::Failed(_) => true,
            // A network that goes on mining may never be quiet.
            Goal::Quiet if finds.next_time() == NEVER => network.output.now() >= network.quiet_at,
            Goal::Quiet | Goal::CaughtUp => network.has_caught_up(),
        }
    }

    /// Runs the instants before `limit` until there is something to report.
    fn advance(&mut self, limit: Micros) -> Result<(), LabError> {
        let may_skip = !self.follows_arrivals && self.goal.is_none();
        // No propagation ends before time 0, so that limit prevents skipping.
        let skip_until = if may_skip { limit } else { 0 };
        self.world.release_find(skip_until);

        // `release_find` may have queued an update about a skipped propagation. The player is not
        // waiting for that one, so run on until there is a further update.
        let earlier_updates = self.world.network.output.len();
        while self.world.network.output.len() == earlier_updates {
            self.instants = self.instants.wrapping_add(1);
            if self.instants.is_multiple_of(STOP_INTERVAL) && self.stop.is_cancelled() {
                return Err(LabError::Stopping);
            }
            let World { network, finds, .. } = &mut self.world;
            let arrival = network.next_time();
            let find = finds.next_time();
            let limit = match self.goal {
                Some(Goal::Quiet) if find == NEVER => limit.min(network.quiet_at),
                _ => limit,
            };
            let time = arrival.min(find).min(limit);
            if time >= LATEST {
                return Err(LabError::invalid(if time == NEVER {
                    "nothing can happen any more, because no node is mining"
                } else {
                    "the run has passed 146,000 years, which is the limit; give it an earlier [end]"
                }));
            }

            network.output.advance_to(time);
            if time == limit {
                break;
            } else if time == arrival {
                network.run_instant();
            } else {
                self.world.take_find()?;
            }
        }
        Ok(())
    }
}

impl Backend for Simulator {
    fn now(&self) -> f64 {
        self.world.network.output.seconds()
    }

    fn next(&mut self, deadline: f64) -> Result<Update, LabError> {
        if let Some(update) = self.world.network.output.take() {
            return Ok(update);
        }
        if self.balances.is_some()
            && let Some(update) = self.report_balances()
        {
            return Ok(update);
        }
        if self.goal.as_ref().is_some_and(|goal| self.has_reached(goal)) {
            return match self.goal.take() {
                Some(Goal::Failed(error)) => Err(error),
                _ => Ok(Update::Finished),
            };
        }
        if deadline > self.now() {
            self.advance(not_before(deadline))?;
        }
        Ok(self.world.network.output.take().unwrap_or(Update::Idle))
    }

    fn begin(&mut self, operation: Operation) {
        let goal = match &operation {
            Operation::Apply(action) => match self.apply(action) {
                Ok(_) if actions::waits_for_sync(action) => Goal::CaughtUp,
                Ok(_) => Goal::Nothing,
                Err(error) => Goal::Failed(error),
            },
            Operation::Settle => Goal::Quiet,
        };
        if matches!(goal, Goal::CaughtUp | Goal::Quiet) {
            self.begin_catch_up();
        }
        self.goal = Some(goal);
    }

    fn carry(&mut self, block: BlockHash, from: usize, to: usize) -> Result<(), LabError> {
        let network = &mut self.world.network;
        if let Some(down) = [from, to].into_iter().find(|node| !network.nodes[node - 1].is_up) {
            return Err(LabError::NodeDown(down));
        }
        network.carry(network.output.block(&block), to - 1);
        Ok(())
    }

    fn tie(&mut self, block: BlockHash, rival: BlockHash) {
        let [block, rival] = [block, rival].map(|hash| self.world.network.output.block(&hash));
        self.world.add_tie(block, rival);
    }

    fn is_stopping(&self) -> bool {
        self.stop.is_cancelled()
    }

    fn emit(&mut self, event: Event) {
        self.world.network.output.record(event);
    }

    fn follow_arrivals(&mut self, is_wanted: bool) {
        self.follows_arrivals = is_wanted;
    }

    fn follow_balances(&mut self) {
        self.balances.get_or_insert_default();
    }

    fn busy_until(&self) -> f64 {
        seconds(self.world.network.quiet_at.min(LATEST))
    }
}
