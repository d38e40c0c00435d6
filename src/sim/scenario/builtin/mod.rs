//! The scenarios that are compiled into the program.

/// The name and text of each built-in scenario.
pub const BUILT_IN: [(&str, &str); 18] = [
    ("partition", include_str!("partition.toml")),
    ("double-spend", include_str!("double-spend.toml")),
    ("stale-rate", include_str!("stale-rate.toml")),
    ("race-attack", include_str!("race-attack.toml")),
    ("selfish-mining", include_str!("selfish-mining.toml")),
    ("eclipse", include_str!("eclipse.toml")),
    ("stubborn-mining", include_str!("stubborn-mining.toml")),
    ("optimal-mining", include_str!("optimal-mining.toml")),
    ("two-selfish-miners", include_str!("two-selfish-miners.toml")),
    ("time-to-profit", include_str!("time-to-profit.toml")),
    ("hash-rate-shock", include_str!("hash-rate-shock.toml")),
    ("block-size", include_str!("block-size.toml")),
    ("miner-advantage", include_str!("miner-advantage.toml")),
    ("hashing", include_str!("hashing.toml")),
    ("signatures", include_str!("signatures.toml")),
    ("fees", include_str!("fees.toml")),
    ("difficulty", include_str!("difficulty.toml")),
    ("selfish", include_str!("selfish.toml")),
];

/// The names of the lessons among them, in the order of a course.
pub const LESSONS: [&str; 8] = [
    "hashing",
    "signatures",
    "fees",
    "difficulty",
    "partition",
    "double-spend",
    "eclipse",
    "selfish",
];

/// The names of the built-in scenarios, separated by commas.
pub fn built_in_names() -> String {
    BUILT_IN.map(|(name, _)| name).join(", ")
}
