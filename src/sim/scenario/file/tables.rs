//! The tables of a scenario file, as serde reads them.
//!
//! The doc comments of the tables and their fields are the descriptions in the JSON Schema, which
//! editors show to the author of a scenario.

use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::Deserialize;
use serde::de::IgnoredAny;

use super::values::{Bounds, Fraction, Limited, OneOrList, Quantity, Size, Time, Weight, Whole};
use crate::model::action::LinkChange;
use crate::model::caption::Panel;
use crate::model::chain::Retargeting;
use crate::model::config::{NODES, Relay, TieRule};
use crate::model::limits::MAX_SIMULATED_NODES;
use crate::model::topology::Topology;
use crate::model::values::{
    Bandwidth, Coins, Delay, LinkSettings, NodeRef, NumberOrString, TrafficRate,
};
use crate::scenario::condition::Metric;
use crate::scenario::observations::MAX_BLOCKS;
use crate::scenario::strategy::{Cause, Choice};

const DEFAULT_SEED: u64 = 1;

/// The greatest height or number of blocks that a simulated run can wait for.
const MAX_SIMULATED_COUNT: i64 = 1_000_000_000;

/// More choices of a question do not fit on the projector.
pub(super) const MAX_CHOICES: usize = 6;

type NodeCount = Limited<1, { *NODES.end() as i64 }, { MAX_SIMULATED_NODES as i64 }>;
/// A number of blocks in a race. Its maximum bounds the depth of the race's reorgs.
type Depth = Whole<u32, 1, 100>;
/// A limit of `[end]`. On real nodes, a run may then still find as many blocks again.
type Limit = Limited<1, { MAX_BLOCKS as i64 / 2 }, MAX_SIMULATED_COUNT>;

/// A Quarry scenario: a lab, what happens in the lab, and what must be true at the end.
#[derive(Debug, Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[schemars(title = "Quarry scenario")]
pub(super) struct File {
    /// The title of the report. The default is the name of the file.
    pub(super) title: Option<String>,
    /// What the scenario shows, for the report and the dashboard.
    pub(super) description: Option<String>,
    /// Values that `--set` can change. Write `"$name"` wherever such a value belongs.
    // `parameters::resolve` has read them before serde runs.
    #[serde(rename = "parameters")]
    #[schemars(schema_with = "parameters_schema")]
    _parameters: IgnoredAny,
    /// The nodes and their links.
    pub(super) network: NetworkTable,
    /// The consensus rules.
    pub(super) chain: ChainTable,
    /// The properties of simulated nodes.
    pub(super) model: ModelTable,
    /// Each table describes one node or one group of nodes, in the order of the nodes' numbers.
    pub(super) node: Vec<NodeTable>,
    /// Each table changes one region of `[network] regions`.
    pub(super) region: Vec<RegionTable>,
    /// Each table changes one link before the scenario starts. If `a` or `b` is a group or a range, it
    /// changes all links between the two.
    pub(super) link: Vec<LinkChange>,
    /// What happens, in the order of the file.
    // The dry run reads each with `step::read`, because an earlier step can add the node that it
    // names.
    #[serde(rename = "step")]
    #[schemars(with = "Vec<StepTable>")]
    _steps: Vec<IgnoredAny>,
    /// When the run ends. Without this table, it ends after its last step.
    pub(super) end: EndTable,
    /// Conditions that must be true at the end of the run.
    pub(super) assert: Vec<ConditionTable>,
}

fn parameters_schema(_: &mut SchemaGenerator) -> Schema {
    json_schema!({
        "type": "object",
        "additionalProperties": { "type": ["string", "number", "boolean"] },
    })
}

/// The nodes and their links.
#[derive(Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct NetworkTable {
    /// The number of nodes, or the path of a CSV file that lists them. The default is the number that
    /// the `[[node]]` tables describe. Without such tables, it is the nodes of `links`, or else 3.
    #[schemars(with = "Option<NumberOrString>", extend("minimum" = 1, "maximum" = MAX_SIMULATED_NODES))]
    pub(super) nodes: Option<NodeCount>,
    /// The name of a topology, or a list of links such as `[[1, 2], [2, 3]]`. The default is
    /// `"mesh"`, or `"random:8"` above 16 nodes.
    pub(super) topology: Option<OneOrList<Topology, Vec<NodeRef>>>,
    /// The path of a CSV file with the columns `source` and `target`, relative to this file. It takes
    /// the place of `topology`.
    pub(super) links: Option<String>,
    /// The latencies between regions: `"internet-2019"`, `"internet-2015"`, `"simblock-2019"`,
    /// `"simblock-2015"`, or the path of a CSV matrix, relative to this file. The default is none, or
    /// `"internet-2019"` if the file names a region.
    pub(super) regions: Option<String>,
    /// The one-way delay of every link, in addition to that between its regions. The default is 0.
    pub(super) latency: Option<Delay>,
    /// How much that delay varies at random, in either direction, up to the latency of each link.
    /// The default is 0.
    pub(super) jitter: Option<Delay>,
    /// The rate at which each link carries data. The default is `"unlimited"`.
    pub(super) bandwidth: Option<Bandwidth>,
    /// The mean time between blocks, including stale blocks. The default is `"1s"`.
    pub(super) block_time: Option<Time>,
    /// Whether the nodes mine continuously, which is the default. With `false`, blocks come only
    /// from steps.
    pub(super) mining: Option<bool>,
    /// The number of background payments per second. The default is 0.
    pub(super) traffic: Option<TrafficRate>,
    /// The seed of the background payments, and of everything random in the simulator. The default is 1.
    pub(super) seed: Option<Whole<u64, 0, { i64::MAX }>>,
    /// The seed of a random topology and of the nodes' regions. With it, all repeats have the same
    /// network. The default is the run's seed.
    pub(super) topology_seed: Option<Whole<u64, 0, { i64::MAX }>>,
}

impl NetworkTable {
    pub(super) fn seed(&self) -> u64 {
        self.seed.map_or(DEFAULT_SEED, |Whole(seed)| seed)
    }

    pub(super) fn topology_seed(&self) -> u64 {
        self.topology_seed.map_or(self.seed(), |Whole(seed)| seed)
    }

    /// The values of each link that has none of its own.
    pub(super) fn link_defaults(&self) -> LinkSettings {
        LinkSettings {
            latency: self.latency,
            jitter: self.jitter,
            bandwidth: self.bandwidth,
            up: None,
        }
    }
}

/// The consensus rules.
#[derive(Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct ChainTable {
    /// The number of new coins that a block creates.
    pub(super) subsidy: Option<Coins>,
    /// The number of blocks after which the subsidy halves.
    pub(super) halving_interval: Option<Whole<u32, 1, { u32::MAX as i64 }>>,
    /// The number of confirmations that a block reward needs before it can be spent.
    pub(super) maturity: Option<Whole<u32, 0, { u32::MAX as i64 }>>,
    /// The size limit of a block.
    pub(super) max_block_size: Option<Size>,
    /// How the difficulty follows the hash rate. The default is `"none"`.
    pub(super) retarget: Option<Retargeting>,
    /// For `"quarry"` in the simulator: the difficulty halves when the chain falls behind by this time,
    /// such as `"2d"`. The default is 12 block times.
    pub(super) half_life: Option<Time>,
}

/// The properties of simulated nodes. Real nodes ignore the three delays, and refuse the other keys.
#[derive(Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct ModelTable {
    /// The time that each hop adds to the delay of its link.
    pub(super) hop_delay: Option<Time>,
    /// The time from a block's arrival until the node mines on that block.
    pub(super) validation_delay: Option<Time>,
    /// The time from an attacker's decision until the other node has the block.
    pub(super) reaction_delay: Option<Time>,
    /// The fraction of the honest hash rate that mines on an attacker's block in a tie. By default,
    /// it follows from `ties` and the delays.
    pub(super) gamma: Option<Fraction>,
    /// How an honest node chooses between tips with the same work. The default is `"first-seen"`.
    pub(super) ties: Option<TieRule>,
    /// How nodes pass blocks on. The default is `"flood"`.
    pub(super) relay: Option<Relay>,
    /// The size of every block, whatever `max_block_size` says. By default, it follows from `traffic`.
    pub(super) block_size: Option<Size>,
    /// For `"compact"`: the fraction of the compact blocks for which the receiver lacks transactions.
    /// The default is 0.
    pub(super) miss_rate: Option<Fraction>,
    /// For `"compact"`: the fraction of the block that such a receiver requests. The default is 0.1.
    pub(super) miss_size: Option<Fraction>,
    /// The rate at which each node sends, over all its links. The default is that of its region, or
    /// `"unlimited"`.
    pub(super) upload: Option<Bandwidth>,
    /// The same for receiving.
    pub(super) download: Option<Bandwidth>,
}

/// A change to one region.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct RegionTable {
    /// The name of the region in its table.
    pub(super) name: String,
    /// The nodes without a `region` are divided in proportion to the weights. A built-in table has
    /// weights that add up to 1, and each region of a matrix has the weight 1.
    pub(super) weight: Option<Weight>,
    /// The rate at which each simulated node of the region sends, over all its links.
    pub(super) upload: Option<Bandwidth>,
    /// The same for receiving.
    pub(super) download: Option<Bandwidth>,
}

/// One node, or a group of equal nodes.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct NodeTable {
    /// The name of the node or the group in steps, in the dashboard and in the results.
    pub(super) name: Option<String>,
    /// Makes the table a group of this many equal nodes, named `NAME-1`, `NAME-2` and so on.
    pub(super) count: Option<NodeCount>,
    /// The fraction of the hash rate that the node or the whole group has. The nodes without a share
    /// divide the rest equally.
    pub(super) share: Option<Fraction>,
    /// The node's region in `[network] regions`, such as `"europe"`.
    pub(super) region: Option<String>,
    /// The rate at which a simulated node sends, over all its links.
    pub(super) upload: Option<Bandwidth>,
    /// The same for receiving.
    pub(super) download: Option<Bandwidth>,
    /// How the node mines. Each node of a group follows the strategy by itself.
    pub(super) strategy: Option<StrategyName>,
    /// The honest nodes, groups or ranges such as `"1-50"` with which an attacker exchanges blocks.
    /// The default is all honest nodes.
    pub(super) peers: Option<Vec<NodeRef>>,
    /// With `true`, a simulated attacker has links, a region and a bandwidth like any other node,
    /// instead of `peers`. The default is `false`.
    pub(super) linked: Option<bool>,
    /// For `"race"`, which requires it: the number of confirmations that the merchant waits for.
    pub(super) confirmations: Option<Depth>,
    /// The attacker abandons its chain when it is this many blocks behind. The default is 10 for
    /// `"race"`, and 2 for `"trail-stubborn"`.
    pub(super) give_up: Option<Depth>,
    /// For `"rules"`, which requires it: the first rule whose conditions all hold decides.
    pub(super) rules: Option<Vec<RuleTable>>,
}

/// One rule of a strategy. A condition that is omitted always holds.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct RuleTable {
    /// What has just happened.
    pub(super) event: Option<Cause>,
    /// The length of the attacker's chain since the fork.
    pub(super) private: Option<Bounds>,
    /// The length of the public chain since the fork.
    pub(super) public: Option<Bounds>,
    /// `private` minus `public`.
    pub(super) lead: Option<Bounds>,
    /// Whether the attacker has matched the public tip, and no public block has followed yet.
    pub(super) tie: Option<bool>,
    /// The move.
    pub(super) r#do: Choice,
}

/// A mining strategy.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub(super) enum StrategyName {
    /// Publishes each block at once.
    Honest,
    /// Tries again and again to reverse a payment that has its confirmations.
    Race,
    /// Withholds blocks to make honest blocks stale.
    Selfish,
    /// Like `"selfish"`, but only matches when its lead has shrunk to one block.
    LeadStubborn,
    /// Like `"lead-stubborn"`, but also withholds the block that would decide a tie.
    EqualForkStubborn,
    /// Like `"selfish"`, but goes on mining on its own blocks until it is `give_up` blocks behind.
    TrailStubborn,
    /// The strategy with the highest revenue for the node's share and `[model] gamma`.
    Optimal,
    /// Follows the table in `rules`.
    Rules,
    /// Follows the program that `--strategy NODE=COMMAND` names.
    External,
}

/// A step waits, performs its action, checks its assertion and shows its caption. Each part is
/// optional.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct StepTable {
    /// Waits until this much time has passed since the start.
    pub(super) at: Option<Time>,
    /// Waits until this much time has passed since the previous step.
    pub(super) after: Option<Time>,
    /// Waits until some node has reached this height.
    pub(super) height: Option<Limited<0, { MAX_BLOCKS as i64 }, MAX_SIMULATED_COUNT>>,
    /// Waits until this condition is true.
    pub(super) until: Option<ConditionTable>,
    /// With `false`, only a run without an audience waits at this step. The default is `true`.
    pub(super) audience: Option<bool>,
    /// The action to perform. Its arguments are further keys of the step.
    // `step::read` reads it with its arguments.
    #[serde(rename = "action", default)]
    #[schemars(with = "String")]
    _action: IgnoredAny,
    /// A condition that must be true after the action. If it is false, the run fails.
    pub(super) assert: Option<ConditionTable>,
    /// The heading of the caption.
    pub(super) title: Option<String>,
    /// The text of the caption.
    pub(super) text: Option<String>,
    /// The label of a payment, which the dashboard opens beside the caption.
    pub(super) focus: Option<String>,
    /// A condition, or a list of conditions, that must be true for the caption to be correct.
    pub(super) holds: Option<OneOrList<ConditionTable>>,
    /// The picture that illustrates the caption. The default is `"branches"`.
    pub(super) show: Option<Panel>,
    /// A question, which the students answer on their phones.
    pub(super) question: Option<String>,
    /// For a question: two to six answers from which they choose.
    pub(super) choices: Option<Vec<String>>,
    /// For a question: the number of the right choice, from 1, which the next caption reveals. Without
    /// it, the question asks for an opinion.
    pub(super) answer: Option<Whole<u32, 1, { MAX_CHOICES as i64 }>>,
    /// Makes the caption a task: a condition, or a list of conditions, that the learner must bring
    /// about one after the other. A run without an audience skips it.
    pub(super) task: Option<OneOrList<ConditionTable>>,
    /// For a task: a name for each of its conditions.
    pub(super) goals: Option<Vec<String>>,
    /// For a task: the buttons of the lesson view. Each is a table with a `text`, an `action` and the
    /// keys of that action.
    // `step::read_button` reads each.
    #[serde(rename = "buttons", default)]
    #[schemars(with = "Vec<serde_json::Map<String, serde_json::Value>>")]
    _buttons: Vec<IgnoredAny>,
    /// For a task: the help that the learner can ask for.
    pub(super) hint: Option<String>,
    /// For a task: the node that the learner controls. In a class, each student gets a node that takes
    /// its place in the conditions.
    pub(super) learner: Option<NodeRef>,
    /// For a task with a `learner`: the coins that each student is paid at the start.
    pub(super) coins: Option<Coins>,
    /// For a task with a `learner`: whether students may spend a coin twice and leave the network.
    pub(super) attacks: Option<bool>,
}

/// The run ends at the first of these limits that is reached.
#[derive(Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct EndTable {
    /// Ends the run when this much time has passed.
    pub(super) time: Option<Time>,
    /// Ends the run when the chain has reached this height.
    pub(super) height: Option<Limit>,
    /// Ends the run when this many blocks have been found, including stale blocks.
    pub(super) blocks: Option<Limit>,
    /// Ends the run when the `"race"` strategy has finished this many attempts.
    pub(super) trials: Option<Limit>,
}

/// Bounds on a metric. Give `min`, `max` or both, or else `equals`.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct ConditionTable {
    /// What to measure.
    pub(super) metric: Metric,
    /// The node at which to measure.
    pub(super) node: Option<NodeRef>,
    /// For `"reachable"`, `"paid"`, `"paid_confirmed"` and `"reversed"`: the only node that counts. For
    /// `"branch_blocks"`: the node whose chain is compared.
    pub(super) peer: Option<NodeRef>,
    /// For `"confirmations"` and `"seen"`: the label of an earlier payment.
    pub(super) payment: Option<String>,
    /// The least value for which the condition is true.
    pub(super) min: Option<Quantity>,
    /// The greatest value for which the condition is true.
    pub(super) max: Option<Quantity>,
    /// The only value for which the condition is true.
    pub(super) equals: Option<Quantity>,
}

/// Returns the keys of a table, in the order of its fields.
pub(super) fn keys_of<T: JsonSchema>() -> Vec<String> {
    keys_in(T::json_schema(&mut SchemaGenerator::default()).as_value())
}

/// Returns the keys of the table that a JSON Schema describes.
pub(super) fn keys_in(schema: &serde_json::Value) -> Vec<String> {
    let properties = schema["properties"].as_object().into_iter().flatten();
    properties.map(|(key, _)| key.clone()).collect()
}
