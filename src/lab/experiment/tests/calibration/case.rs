//! A random scenario with two equal miners, `a` and `b`, and its runs.

use quarry_sim::error::LabError;
use quarry_sim::model::backend::Backend;
use quarry_sim::model::config::BackendKind;
use quarry_sim::model::event::Record;
use quarry_sim::model::random::Random;
use quarry_sim::report::analysis::Analysis;
use quarry_sim::report::measurement::Measurement;
use quarry_sim::report::traffic::TrafficPeriods;
use quarry_sim::scenario::observations::Observations;
use quarry_sim::scenario::player::{Mode, Recorder, play};
use quarry_sim::scenario::{Scenario, Source};
use quarry_sim::simulator::{Options, Shortcuts, Simulator};
use tokio_util::sync::CancellationToken;

pub(super) struct Case {
    /// The scenario without its end.
    pub(super) text: String,
    pub(super) end: String,
    /// About this many blocks are found until then.
    pub(super) blocks: u64,
    /// The blocks after which the start of a run no longer matters.
    pub(super) warm_up: u64,
    /// Whether all runs get the network of the first seed, for which the interval of one run holds.
    keeps_network: bool,
    has_random_network: bool,
}

fn pick<T: Copy>(random: &mut Random, choices: &[T]) -> T {
    choices[random.below(choices.len())]
}

/// The keys of a `[[node]]` with a strategy.
fn attacker(random: &mut Random, shares: &[f64]) -> String {
    let strategy = match random.below(14) {
        0..4 | 12.. => format!(
            "'race', confirmations = {}, give_up = {}",
            pick(random, &[1, 2, 4]),
            pick(random, &[2, 6, 12])
        ),
        4..8 => "'selfish'".to_owned(),
        8 => "'lead-stubborn'".to_owned(),
        9 => "'equal-fork-stubborn'".to_owned(),
        10 => "'trail-stubborn'".to_owned(),
        _ => "'optimal'".to_owned(),
    };
    format!("share = {}, strategy = {strategy}", pick(random, shares))
}

/// The list of the nodes. `a` and `b` have equivalent positions in the topology.
fn nodes(random: &mut Random, topology: &str) -> String {
    let (twin, third) = match random.below(10) {
        0..3 => (format!("share = {}", pick(random, &[0.15, 0.3, 0.45])), None),
        3 => (attacker(random, &[0.15, 0.24, 0.33]), None),
        _ => ("share = 0.2".to_owned(), Some(attacker(random, &[0.2, 0.3, 0.4]))),
    };
    let others = match topology {
        "random:2" | "random:3" => pick(random, &[5, 6]),
        _ => pick(random, &[1, 2, 3]),
    };
    let mut nodes = vec![format!("name = 'a', {twin}"), format!("name = 'b', {twin}")];
    nodes.insert(usize::from(topology != "star"), format!("name = 'others', count = {others}"));
    if let Some(keys) = third {
        nodes.insert(random.below(4), format!("name = 'attacker', {keys}"));
    }
    format!("node = [{{ {} }}]", nodes.join(" }, { "))
}

/// Further keys of `[network]` and `[model]`. Each kind of delay is about `delay` seconds.
fn features(random: &mut Random, delay: f64, is_plain: bool) -> String {
    let (size, mut lines) = ((delay * 1e6).max(200.0), Vec::new());
    let contents = match random.below(3) {
        0 => "network.traffic = 3.7".to_owned(),
        _ => format!("model.block_size = {size:.0}"),
    };
    lines.extend([format!("network.latency = '{delay}s'"), contents]);
    for (is_simple, chance, line) in [
        (true, 0.2, format!("model.validation_delay = '{delay}s'")),
        (true, 0.1, format!("model.hop_delay = '{delay}s'")),
        (true, 0.1, format!("model.reaction_delay = '{delay}s'")),
        (true, 0.5, format!("model.gamma = {}", pick(random, &[0.25, 0.5, 0.9]))),
        (false, 0.2, format!("network.jitter = '{delay}s'")),
        (false, 0.2, "network.bandwidth = '8mbit'".to_owned()),
        (false, 0.3, format!("network.regions = 'internet-{}'", pick(random, &[2015, 2019]))),
        (false, 0.4, "model.upload = '4mbit'".to_owned()),
        (false, 0.2, "model.download = '8mbit'".to_owned()),
        (false, 0.5, format!("model.relay = '{}'", pick(random, &["announce", "compact"]))),
        (false, 0.5, "model.miss_rate = 0.3".to_owned()),
    ] {
        lines.extend((random.fraction() < chance && (is_simple || !is_plain)).then_some(line));
    }
    lines.join("\n")
}

impl Case {
    pub(super) fn draw(number: u64) -> Self {
        let random = &mut Random::new(number, "calibration");
        // Most theories apply only to a plain network.
        let is_plain = random.below(4) == 0;
        let topologies = ["mesh", "ring", "line", "star", "random:2", "random:3"];
        let topology = if is_plain { "mesh" } else { pick(random, &topologies) };
        let (nodes, block_time) = (nodes(random, topology), pick(random, &[10, 60, 600]));
        let delays = if nodes.contains("strategy") {
            [0.0, 0.1, 2.0, 10.0]
        } else {
            [8.0, 15.0, 30.0, 50.0]
        };
        let delay = pick(random, &delays) * block_time as f64 / 1e3;
        let retarget = match random.below(12) {
            0 => "bitcoin",
            1 | 2 => "quarry",
            _ => "none",
        };
        let (blocks, warm_up) = match retarget {
            "bitcoin" => (pick(random, &[1_500, 3_500, 6_000]), 7_000),
            _ => (pick(random, &[150, 600, 1_500, 3_000]), 400),
        };
        let end = match random.below(if nodes.contains("race") { 6 } else { 4 }) {
            0 => format!("end.blocks = {blocks}"),
            1 => format!("end.height = {blocks}"),
            2 => format!("end.time = '{}s'", blocks * block_time),
            3 => format!("step = [{{ at = '{}s' }}]", blocks * block_time),
            _ => format!("end.trials = {}", blocks / 10),
        };
        let mut text = format!(
            "{nodes}\nnetwork.seed = {}\nnetwork.topology = '{topology}'\n\
             network.block_time = '{block_time}s'\nchain.retarget = '{retarget}'\n{}\n",
            number * 1_000,
            features(random, delay, is_plain)
        );
        let keeps_network = random.below(4) == 0;
        if !text.contains("gamma") && random.below(3) == 0 {
            text += "model.ties = 'uniform'\n";
        }
        // Elsewhere, an attacker's place in the list would make the positions of `a` and `b` differ.
        if !is_plain && ["mesh", "random:3"].contains(&topology) && random.below(3) > 0 {
            text = text.replace("strategy =", "linked = true, strategy =");
        }
        if !is_plain && random.below(6) == 0 && !nodes.contains("count = 1") {
            text += "link = [{ a = 'others', b = 'others', latency = 0, up = true }]\n";
        }
        if retarget == "quarry" && random.below(2) == 0 {
            text += &format!("chain.half_life = '{}s'\n", pick(random, &[6, 48]) * block_time);
        }
        let has_random_network = load(&text, &end, 0).has_random_network;
        if keeps_network {
            text += &format!("network.topology_seed = {}\n", number * 1_000);
        }
        Self { has_random_network, keeps_network, text, end, blocks, warm_up }
    }

    /// Whether its runs differ in their networks, and so in their long-run values.
    pub(super) const fn varies_network(&self) -> bool {
        self.has_random_network && !self.keeps_network
    }

    /// Whether `a` and `b` differ only in their place in the file.
    pub(super) const fn is_symmetric(&self) -> bool {
        !(self.has_random_network && self.keeps_network)
    }

    /// The measurements of one repeat, with this end.
    pub(super) fn run(&self, end: &str, repeat: u64) -> Vec<Measurement> {
        measure(&load(&self.text, end, repeat))
    }
}

pub(super) fn load(text: &str, end: &str, repeat: u64) -> Scenario {
    let source = Source { name: "calibration".to_owned(), text: format!("{text}{end}").into() };
    let scenario = Scenario::for_repeat(&source, &[], &[], BackendKind::Simulator, repeat);
    scenario.unwrap_or_else(|error| panic!("{error}\n{text}{end}"))
}

#[derive(Default)]
struct Traffic(TrafficPeriods);

impl Recorder for Traffic {
    fn record(&mut self, record: &Record, _: &Observations) -> Result<(), LabError> {
        self.0.apply(record, self.0.due_at(record.t));
        Ok(())
    }

    fn wants_progress(&mut self) -> bool {
        false
    }
}

/// Runs a scenario without writing any file.
pub(super) fn measure(scenario: &Scenario) -> Vec<Measurement> {
    let options = Options {
        expected_blocks: scenario.expected_blocks(),
        sampled_arrivals: 0,
        max_blocks: scenario.max_simulated_blocks(),
        attackers: scenario.attacker_nodes(),
        writes_records: false,
        shortcuts: Shortcuts::ALL,
        finds: None,
        stop: CancellationToken::new(),
    };
    let mut simulator = Simulator::new(&scenario.config, options).unwrap();
    let mut traffic = Traffic::default();
    let played = play(scenario, &mut simulator, Mode::Headless(&mut traffic));
    played.result.unwrap_or_else(|error| panic!("{error}\n{}", scenario.source.text));
    traffic.0.end_period(simulator.now(), traffic.0.due_at(simulator.now()));
    let analysis = Analysis::new(scenario, &played.seen);
    analysis.with_traffic(&traffic.0, BackendKind::Simulator).measurements
}
