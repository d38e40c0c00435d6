//! The names of the files that `network run` writes, and the columns of the CSV files.

pub(super) const ARRIVALS: &str = "arrivals.csv";
pub(super) const BLOCKS: &str = "blocks.csv";
pub(super) const EVENTS: &str = "events.jsonl";
pub(super) const GRAPH_LINKS: &str = "graph-links.csv";
pub(super) const GRAPH_NODES: &str = "graph-nodes.csv";
pub(super) const REORGS: &str = "reorgs.csv";
pub(super) const REPLAY: &str = "replay.html";
pub const REPORT: &str = "report.html";
pub(super) const RESULTS: &str = "results.csv";
pub(super) const RUNS: &str = "runs.csv";
pub const STATE: &str = "quarry-state.json";
pub(super) const SUMMARY: &str = "summary.json";
pub(super) const TIPS: &str = "tips.csv";
pub(super) const TRAFFIC: &str = "traffic.csv";
pub(super) const TRIALS: &str = "trials.csv";
/// The files that one run can write, apart from its plots and its state.
pub(super) const RUN_FILES: [&str; 12] = [
    SUMMARY,
    REPORT,
    BLOCKS,
    ARRIVALS,
    EVENTS,
    TIPS,
    REORGS,
    TRIALS,
    TRAFFIC,
    REPLAY,
    GRAPH_LINKS,
    GRAPH_NODES,
];
/// The files that cover all runs of a sweep, apart from its plots and its state.
pub(super) const SWEEP_FILES: [&str; 4] = [SUMMARY, REPORT, RESULTS, RUNS];

pub(super) const ARRIVAL_COLUMNS: &str = "hash,node,seen_at";
pub(super) const BLOCK_COLUMNS: &str =
    "hash,parent,height,miner,found_at,stale,transactions,size,cycle,difficulty,mining_started";
pub(super) const LINK_COLUMNS: &str = "source,target,latency_ms,jitter_ms,bandwidth_mbit";
pub(super) const NODE_COLUMNS: &str = "name,group,share,region,upload_mbit,download_mbit";
pub(super) const REORG_COLUMNS: &str = "node,reorged_at,fork_height,disconnected,connected";
pub(super) const TIP_COLUMNS: &str = "hash,node,became_tip_at";
pub(super) const TRAFFIC_COLUMNS: &str = "started_at,ended_at,rate_set,payments_sent";
pub(super) const TRIAL_COLUMNS: &str = "trial,ended_at,won";
/// The columns of a sweep's files that follow `run` and the swept keys.
pub(super) const RESULT_COLUMNS: &str = "run_seed,status,overloaded,measurement,value,\
    low_95,high_95,samples,theory,too_few_samples,warnings,theory_caveat";
pub(super) const RUN_COLUMNS: &str = "run_seed,status,overloaded,blocks_found,stale_blocks,\
    best_height,reorgs,deepest_reorg,median_delay,p95_delay,largest_block,warnings,adjusted_theory";
/// The last columns of `runs.csv`, after those of the measured factors.
pub(super) const LAST_RUN_COLUMNS: &str = "difficulty,mean_delay,p90_delay,p99_delay";

/// Whether a sweep's files have a column `name` besides those of the swept keys.
pub fn is_sweep_column(name: &str) -> bool {
    let lists = ["run", RESULT_COLUMNS, RUN_COLUMNS, LAST_RUN_COLUMNS];
    lists.join(",").split(',').any(|column| column == name)
}
