//! Geographic regions for simulated nodes: the latencies between them, and the region of each node.
//! A "table" is a list of regions with their latencies and bandwidths. The built-in tables come
//! from the SimBlock simulator.

use std::sync::Arc;
use std::time::Duration;

use super::random::Random;
use super::topology::Edge;
use super::values::NodeBandwidth;

/// The table that is used if a scenario puts nodes into regions without choosing a table.
pub(crate) const DEFAULT_TABLE: &str = "internet-2019";

const NAMES: [&str; 6] =
    ["north-america", "europe", "south-america", "asia-pacific", "japan", "australia"];

/// The names of the built-in tables, formatted for a message. The `internet` tables take half of a
/// round-trip time as the one-way latency. The `simblock` tables take all of it, as SimBlock does.
pub(crate) const TABLES: &str =
    r#""internet-2019", "internet-2015", "simblock-2019", "simblock-2015""#;

/// The Internet of one year. Each array is in the order of [`NAMES`].
struct Internet {
    year: &'static str,
    round_trip_ms: [[u64; 6]; 6],
    upload_kbit: [u64; 6],
    download_kbit: [u64; 6],
    /// The fraction of Bitcoin's nodes in each region.
    nodes: [f64; 6],
}

/// The figures are those of SimBlock (dsg-titech/simblock, commit 5fc7f9f,
/// `NetworkConfiguration.java`).
const INTERNETS: [Internet; 2] = [
    Internet {
        year: "2015",
        round_trip_ms: [
            [36, 119, 255, 310, 154, 208],
            [119, 12, 221, 242, 266, 350],
            [255, 221, 137, 347, 256, 269],
            [310, 242, 347, 99, 172, 278],
            [154, 266, 256, 172, 9, 163],
            [208, 350, 269, 278, 163, 22],
        ],
        upload_kbit: [4_700, 8_100, 1_800, 5_300, 3_400, 5_200],
        download_kbit: [25_000, 24_000, 6_500, 10_000, 17_500, 14_000],
        nodes: [0.3869, 0.5159, 0.0113, 0.0574, 0.0119, 0.0166],
    },
    Internet {
        year: "2019",
        round_trip_ms: [
            [32, 124, 184, 198, 151, 189],
            [124, 11, 227, 237, 252, 294],
            [184, 227, 88, 325, 301, 322],
            [198, 237, 325, 85, 58, 198],
            [151, 252, 301, 58, 12, 126],
            [189, 294, 322, 198, 126, 16],
        ],
        upload_kbit: [19_200, 20_700, 5_800, 15_700, 10_200, 11_300],
        download_kbit: [52_000, 40_000, 18_000, 22_800, 22_800, 29_900],
        nodes: [0.3316, 0.4998, 0.0090, 0.1177, 0.0224, 0.0195],
    },
];

/// One region of a table.
#[derive(Debug, Clone, PartialEq)]
pub struct Region {
    pub name: String,
    /// The one-way latency to each region, which is the same in both directions.
    pub latencies: Vec<Duration>,
    pub bandwidth: NodeBandwidth,
    /// The nodes without a region are divided among the regions in proportion to their weights.
    pub(crate) weight: f64,
}

/// Whether the name of a built-in table asks for SimBlock's own latencies.
pub(crate) fn is_simblock(name: &str) -> bool {
    name.trim().to_ascii_lowercase().starts_with("simblock-")
}

/// Whether the built-in tables have a region.
pub(crate) fn is_built_in(region: &str) -> bool {
    NAMES.iter().any(|name| is_same_name(name, region))
}

/// Returns the regions of the built-in table with this name, if there is one.
pub(crate) fn built_in(name: &str) -> Option<Vec<Region>> {
    let name = name.trim().to_ascii_lowercase();
    let (year, divisor) = match name.split_once('-')? {
        ("internet", year) => (year, 2),
        ("simblock", year) => (year, 1),
        _ => return None,
    };
    let table = INTERNETS.iter().find(|table| table.year == year)?;
    let region = |index: usize| Region {
        name: NAMES[index].to_owned(),
        latencies: table.round_trip_ms[index]
            .map(|millis| Duration::from_millis(millis) / divisor)
            .into(),
        bandwidth: NodeBandwidth {
            upload: Some(table.upload_kbit[index] * 1_000),
            download: Some(table.download_kbit[index] * 1_000),
        },
        weight: table.nodes[index],
    };
    Some((0..NAMES.len()).map(region).collect())
}

/// Whether two names mean the same region. Case does not matter, nor does what separates words.
pub(crate) fn is_same_name(a: &str, b: &str) -> bool {
    let plain = |name: &str| name.trim().to_lowercase().replace([' ', '_'], "-");
    plain(a) == plain(b)
}

/// Divides `nodes` nodes among the regions, so that any number of them follows the weights as closely as
/// possible (the Sainte-Laguë method). Returns a region's index for each. The seed breaks ties.
fn apportion(regions: &[Region], nodes: usize, seed: u64) -> Vec<usize> {
    let mut ties = Random::new(seed, "order of regions");
    let mut order: Vec<usize> = (0..regions.len()).collect();
    order.sort_by_cached_key(|_| ties.fraction().to_bits());

    let mut counts = vec![0_u32; regions.len()];
    let mut assignments = Vec::with_capacity(nodes);
    for _ in 0..nodes {
        let quotient = |region: usize| regions[region].weight / f64::from(2 * counts[region] + 1);
        let region = order
            .iter()
            .copied()
            .max_by(|a, b| quotient(*a).total_cmp(&quotient(*b)))
            .expect("a table has a region");
        counts[region] += 1;
        assignments.push(region);
    }
    assignments
}

/// The region of each node.
#[derive(Debug, Clone, PartialEq)]
pub struct Placement {
    pub regions: Arc<[Region]>,
    /// An index into `regions` for each node.
    of_node: Arc<[usize]>,
    /// Whether another seed would give some node another region.
    pub(crate) is_random: bool,
}

impl Placement {
    /// Assigns a region to each node for which none is `given`. The seed decides which node gets which.
    pub(crate) fn new(regions: Vec<Region>, given: &[Option<usize>], seed: u64) -> Self {
        let unplaced = given.iter().filter(|region| region.is_none()).count();
        let mut assignments = apportion(&regions, unplaced, seed);
        // If several regions weigh at least as much as the lightest one in use, the seed matters:
        // it either distributes the nodes among them, or breaks a tie between them.
        let lightest_used =
            assignments.iter().map(|region| regions[*region].weight).fold(f64::INFINITY, f64::min);
        let is_random = regions.iter().filter(|region| region.weight >= lightest_used).count() > 1;

        let mut random = Random::new(seed, "regions");
        let of_node = given
            .iter()
            .map(|region| {
                region.unwrap_or_else(|| assignments.swap_remove(random.below(assignments.len())))
            })
            .collect();
        Self { regions: regions.into(), of_node, is_random }
    }

    /// The index of the region of a node, whose number counts from 1. Nodes that were added after
    /// the start repeat the regions of the first nodes.
    pub fn index(&self, node: usize) -> usize {
        self.of_node[(node - 1) % self.of_node.len()]
    }

    pub(crate) fn region(&self, node: usize) -> &Region {
        &self.regions[self.index(node)]
    }

    pub(crate) fn latency(&self, (a, b): Edge) -> Duration {
        self.region(a).latencies[self.index(b)]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nodes_without_a_region_follow_the_weights() {
        let mut given = vec![None; 10_001];
        given[0] = Some(5);
        let placement = Placement::new(built_in("Internet-2015").unwrap(), &given, 1);
        let count = |region| (2..=10_001).filter(|node| placement.index(*node) == region).count();
        assert_eq!([0, 1, 2, 3, 4, 5].map(count), [3869, 5159, 113, 574, 119, 166]);
        let in_europe = (2..).find(|node| placement.region(*node).name == "europe");
        let latency = placement.latency((1, in_europe.unwrap()));
        assert_eq!(latency, Duration::from_millis(175));
    }

    #[test]
    fn latency_is_half_a_round_trip_unless_the_name_asks_for_simblock() {
        let across_the_atlantic = |name: &str| {
            let name = name.trim_matches('"');
            (built_in(name).unwrap()[0].latencies[1].as_micros(), is_simblock(name))
        };
        assert_eq!(
            TABLES.split(", ").map(across_the_atlantic).collect::<Vec<_>>(),
            [(62_000, false), (59_500, false), (124_000, true), (119_000, true)]
        );
    }

    #[test]
    fn first_node_gets_each_region_as_often_as_any_other_node() {
        let place = |seed| Placement::new(built_in(DEFAULT_TABLE).unwrap(), &[None; 2], seed);
        let in_europe = (0..1_000).filter(|seed| place(*seed).index(1) == 1).count();
        assert!((450..550).contains(&in_europe), "{in_europe}");
    }

    #[test]
    fn regions_of_equal_weight_are_used_equally_often() {
        let mut regions = built_in(DEFAULT_TABLE).unwrap();
        regions.iter_mut().for_each(|region| region.weight = 1.0);
        let mut counts = [0; 6];
        for seed in 0..1_200 {
            let placement = Placement::new(regions.clone(), &[None], seed);
            assert!(placement.is_random);
            counts[placement.index(1)] += 1;
        }
        assert!(counts.iter().all(|it| (150..250).contains(it)), "{counts:?}");
    }

    #[test]
    fn built_in_latencies_are_the_same_in_both_directions() {
        for table in &INTERNETS {
            for (a, b) in (0..6).flat_map(|a| (0..6).map(move |b| (a, b))) {
                assert_eq!(table.round_trip_ms[a][b], table.round_trip_ms[b][a]);
            }
        }
    }
}
