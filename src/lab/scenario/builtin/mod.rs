//! The scenarios that are compiled into the program.

/// The name and text of each built-in scenario.
pub(crate) const BUILT_IN: [(&str, &str); 6] = [
    ("partition", include_str!("partition.toml")),
    ("double-spend", include_str!("double-spend.toml")),
    ("stale-rate", include_str!("stale-rate.toml")),
    ("race-attack", include_str!("race-attack.toml")),
    ("selfish-mining", include_str!("selfish-mining.toml")),
    ("eclipse", include_str!("eclipse.toml")),
];

/// The names of the built-in scenarios, separated by commas.
pub(crate) fn built_in_names() -> String {
    BUILT_IN.map(|(name, _)| name).join(", ")
}
