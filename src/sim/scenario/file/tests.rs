//! The limits of the two back ends, `[model]`, groups of nodes, strategies and regions.

use std::ops::RangeInclusive;
use std::time::Duration;

use crate::model::action::Action;
use crate::model::config::BackendKind::{self, Nodes, Simulator};
use crate::model::config::{LabNodeConfig, Model, remaining_group};
use crate::model::desired::DesiredState;
use crate::model::names::default_name;
use crate::model::values::NodeRef;
use crate::scenario::condition::Metric;
use crate::scenario::{Scenario, Source};

/// Nodes 1 to 3 are `pool`, 4 is `solo`, and 5 and 6 are `group3`.
const GROUPS: &str = "[[node]]\nname = 'pool'\ncount = 3\nshare = 0.6\n\
                      [[node]]\nname = 'solo'\n[[node]]\ncount = 2\n";

/// Loads `text`, followed by a step that does nothing.
fn load(text: &str, set: &[(&str, &str)], backend: BackendKind) -> Result<Scenario, String> {
    let source = Source { name: "test.toml".to_owned(), text: format!("{text}\n[[step]]").into() };
    let owned = |(key, value): &(&str, &str)| ((*key).to_owned(), (*value).to_owned());
    Scenario::from_source(&source, &Vec::from_iter(set.iter().map(owned)), &[], backend)
        .map_err(|error| error.to_string())
}

/// Returns the message for a text in which `^` marks the position that the error must name.
fn message(marked: &str, backend: BackendKind) -> String {
    let (before, _) = marked.split_once('^').unwrap();
    let line = before.split('\n').count();
    let column = before.rsplit('\n').next().unwrap().len() + 1;
    let error = load(&marked.replace('^', ""), &[], backend).err();
    let error = error.unwrap_or_else(|| panic!("{marked:?} is accepted"));
    let message = error.strip_prefix(&format!("test.toml, line {line}, column {column}: "));
    let message = message.unwrap_or_else(|| panic!("{marked:?}: {error}"));
    message.to_owned()
}

fn groups(scenario: &Scenario) -> Vec<(&str, RangeInclusive<usize>)> {
    let groups = scenario.config.groups.iter();
    Vec::from_iter(groups.map(|group| (&*group.name, group.nodes.clone())))
}

fn rounded(numbers: impl Iterator<Item = f64>) -> Vec<f64> {
    Vec::from_iter(numbers.map(|number| (number * 1e4).round() / 1e4))
}

#[test]
fn real_nodes_name_the_simulator_for_what_only_it_can_honour() {
    let link = "[[step]]\naction = 'link'\na = 1\nb = 2";
    for (marked, limit) in [
        ("[network]\nnodes = ^513", "from 1 to 512, not 513"),
        ("[[node]]\ncount = ^513", "from 1 to 512, not 513"),
        ("[[node]]\ncount = 500\n[[node]]\ncount = ^13", "1 to 512 nodes, not 513"),
        ("[network]\nnodes = 72\ntopology = ^'mesh'", "2556 links, and the limit is 2500"),
        ("[network]\nblock_time = ^'1ms'", "from 20ms to 3600s, not 1ms"),
        ("[network]\nblock_time = ^'8760h'", "from 20ms to 3600s"),
        ("[network]\nlatency = ^'8760h'", "at most 2s"),
        ("[network]\njitter = ^'3s'", "at most 2s"),
        ("^[network]\nlatency = '2s'\njitter = '1s'", "add up to at most 2s"),
        ("[network]\nbandwidth = ^'300bit'", "at least 10kbit"),
        ("[network]\ntraffic = ^1001", "from 0 to 1000"),
        ("[[link]]\na = 1\nb = 2\nlatency = ^'3s'", "at most 2s"),
        (&format!("{link}\nbandwidth = ^'1bit'"), "at least 10kbit"),
        ("[[step]]\naction = 'traffic'\nrate = ^1e6", "from 0 to 1000"),
        ("[[step]]\nheight = ^1e9", "from 0 to 200000"),
        ("[end]\nblocks = ^100001", "from 1 to 100000"),
        ("[end]\nheight = ^1e9", "from 1 to 100000"),
    ] {
        let message = message(marked, Nodes);
        assert!(message.contains(limit), "{message}");
        assert!(message.ends_with("--simulate"), "{message}");
        load(&marked.replace('^', ""), &[], Simulator).unwrap();
    }
}

#[test]
fn value_that_no_back_end_can_honour_does_not_name_the_simulator() {
    let endless = format!("[network]\nlatency = ^'{0}s'\njitter = '{0}s'", u64::MAX / 3 * 2);
    for (marked, limit) in [
        ("[network]\nnodes = ^100001", "from 1 to 100000"),
        ("[[node]]\ncount = ^0", "from 1 to 100000"),
        ("[network]\nblock_time = ^'999us'", "from 1ms to 31536000s"),
        ("[network]\nblock_time = ^'8761h'", "from 1ms to 31536000s"),
        (&endless, "at most 31536000s"),
        ("[network]\ntraffic = ^1000001", "from 0 to 1000000"),
        ("[end]\nblocks = ^1000000001", "from 1 to 1000000000"),
        ("[end]\nblocks = ^1.5e0", "a whole number"),
        ("[end]\nblocks = ^inf", "a whole number"),
        ("[network]\nseed = ^1e17", "a whole number"),
        ("[model]\nhop_delay = ^'8761h'", "at most 31536000s"),
        ("[model]\nhop_delay = ^2", "a duration with its unit"),
        ("[model]\n^beta = 0.5", "unknown key `beta`"),
    ] {
        let simulated = message(marked, Simulator);
        assert!(simulated.contains(limit), "{simulated}");
        assert!(!(simulated + &message(marked, Nodes)).contains("--simulate"), "{marked}");
    }
}

/// These links would fill 80 GB.
#[test]
fn too_many_links_are_rejected_before_they_are_built() {
    let attacker = "[[node]]\nstrategy = 'selfish'";
    for (topology, nodes, links) in [
        ("mesh", "", 4_999_950_000_u64),
        ("random:99998", "", 4_999_900_000),
        ("mesh", attacker, 4_999_850_001),
    ] {
        let marked = format!("[network]\nnodes = 1e5\ntopology = ^'{topology}'\n{nodes}");
        let message = message(&marked, Simulator);
        let expected = format!("{links} links, and the limit is 2000000");
        assert!(message.contains(&expected), "{message}");
    }
}

#[test]
fn disconnected_large_network_gets_a_short_message() {
    assert_eq!(
        message("[network]\nnodes = 1000\ntopology = ^[[1, 2]]", Simulator),
        "the topology is disconnected: it falls into nodes 1-2 | 3 | 4 | 5 | 6 | 994 more groups; \
         no links lead from Slate to Granite; Slate has no link at all, so give it one or correct \
         its name, and use a `cut` step for a partition"
    );
}

#[test]
fn whole_numbers_can_have_an_exponent() {
    let text = "[parameters]\nblocks = 1e7\nshare = 1.0\n[[node]]\nshare = '$share'\n\
                [end]\nblocks = '$blocks'\nheight = '2.5E3'\n\
                [[step]]\naction = 'mine'\nnode = 1\ncount = 1e2";
    let scenario = load(text, &[("nodes", "1e1")], Simulator).unwrap();
    let counts = [(Metric::Height, 2_500), (Metric::Blocks, 10_000_000)];
    assert_eq!(scenario.end.counts, counts);
    assert_eq!(scenario.config.nodes.len(), 10);
    let mine = serde_json::from_str(r#"{"action":"mine","node":1,"count":100}"#).unwrap();
    assert_eq!(scenario.steps[0].action, Some(mine));
    let reported = ["blocks=10000000", "share=1.0", "nodes=10"];
    assert_eq!(scenario.parameter_list(), reported);
}

#[test]
fn model_delays_come_from_the_file_and_from_set_on_both_back_ends() {
    for backend in [Nodes, Simulator] {
        let set = [("hop_delay", "0"), ("model.reaction_delay", "1us")];
        let text = "[model]\nhop_delay = '5ms'\nvalidation_delay = '250us'";
        let expected = Model {
            hop: Duration::ZERO,
            validation: Duration::from_micros(250),
            reaction: Duration::from_micros(1),
            ..Model::default()
        };
        assert_eq!(load(text, &set, backend).unwrap().config.model, expected);
        let default = load("", &[], backend).unwrap().config.model;
        assert_eq!(default, Model::default());
    }
}

#[test]
fn members_split_the_share_of_their_group() {
    let scenario = load(GROUPS, &[("nodes", "7")], Nodes).unwrap();
    let nodes = &scenario.config.nodes;
    assert_eq!(
        Vec::from_iter(nodes.iter().map(|node| &*node.name)).join(" "),
        "pool-1 pool-2 pool-3 solo group3-1 group3-2 Jade"
    );
    let shares = rounded(nodes.iter().map(|node| node.share));
    assert_eq!(shares, [0.2, 0.2, 0.2, 0.1, 0.1, 0.1, 0.1]);
    assert_eq!(groups(&scenario), [("pool", 1..=3), ("group3", 5..=6)]);
}

#[test]
fn count_of_one_is_a_group_that_can_stand_for_its_node() {
    let text = "[parameters]\nn = 5\n[[node]]\nname = 'a'\ncount = '$n'\n\
                [[step]]\naction = 'mine'\nnode = 'a'";
    let scenario = load(text, &[("n", "1")], Nodes).unwrap();
    assert_eq!(groups(&scenario), [("a", 1..=1)]);
    assert_eq!(scenario.config.nodes[0].name, "a-1");
}

#[test]
fn undescribed_nodes_of_a_large_network_form_a_group() {
    let of =
        |text, nodes| load(text, &[("nodes", nodes), ("topology", "ring")], Simulator).unwrap();
    assert_eq!(groups(&of("", "256")), []);
    assert_eq!(groups(&of("", "100000")), [("nodes", 1..=100_000)]);
    assert_eq!(groups(&of(GROUPS, "257"))[2..], [("others", 7..=257)]);
    assert_eq!(groups(&of("[[node]]\nname = 'Others'", "300")), [("others2", 2..=300)]);
    assert_eq!(groups(&of("[[node]]\ncount = 300", "300")), [("group1", 1..=300)]);
}

#[test]
fn remaining_group_has_only_equal_nodes() {
    let node = |number| LabNodeConfig {
        name: default_name(number),
        share: if number == 2 { 0.5 } else { 0.5 / 299.0 },
    };
    let nodes = Vec::from_iter((1..=300).map(node));
    assert_eq!(remaining_group(&nodes, &[], 0).unwrap().nodes, 3..=300);
}

#[test]
fn cut_takes_groups_and_ranges_in_a_step_and_in_a_live_lab() {
    let text = format!("{GROUPS}[[step]]\naction = 'cut'\ngroups = [['Pool', 6], ['4-5']]");
    let scenario = load(&text, &[], Nodes).unwrap();
    let sides = |sides: &[&[&str]]| {
        let side = |side: &&[&str]| Vec::from_iter(side.iter().map(|node| NodeRef((*node).into())));
        Vec::from_iter(sides.iter().map(side))
    };
    let (groups, fund) = (sides(&[&["1-3", "6"], &["4-5"]]), None);
    assert_eq!(scenario.steps[0].action, Some(Action::Cut { groups, fund }));
    let mut desired = DesiredState::initial(&scenario.config).unwrap();
    desired.cut(&sides(&[&["group3", "1-2"]])).unwrap();
    assert_eq!(desired.groups, [vec![1, 2, 5, 6], vec![3, 4]]);
}

#[test]
fn peers_of_an_attacker_can_be_groups_and_ranges() {
    let text = format!("{GROUPS}[[node]]\nstrategy = 'selfish'\npeers = ['group3', '2-5']");
    let attacker = load(&text, &[], Nodes).unwrap().attackers.remove(0);
    assert_eq!((attacker.node, attacker.peers.to_vec()), (7, vec![5, 6, 2, 3, 4]));
}

#[test]
fn shares_step_takes_one_share_for_each_node_or_each_group() {
    for given in ["[30, 20, 50]", "[10, 10, 10, 20, 25, 25]"] {
        let text = format!("{GROUPS}[[step]]\naction = 'shares'\nshares = {given}");
        let scenario = load(&text, &[], Nodes).unwrap();
        let Some(Action::Shares { shares }) = &scenario.steps[0].action else {
            panic!("the step has another action");
        };
        let shares = rounded(shares.iter().map(|share| share.0));
        assert_eq!(shares, [10.0, 10.0, 10.0, 20.0, 25.0, 25.0]);
    }
}

#[test]
fn steps_cannot_fill_the_memory_with_the_shares_of_members() {
    let step = |mark| format!("[[step]]\naction = {mark}'shares'\nshares = [100]\n");
    let steps = step("").repeat(100) + &step("^");
    let marked = format!("[network]\nnodes = 1e5\ntopology = 'ring'\n{steps}");
    assert!(message(&marked, Simulator).contains("at most 10000000 shares"));
}

#[test]
fn misused_group_is_rejected_at_its_position() {
    let one = "'pool' is a group of 3 nodes, but one node is needed here, such as pool-1";
    let cut = "[[step]]\naction = 'cut'\ngroups =";
    for (marked, expected) in [
        ("[[step]]\naction = 'mine'\nnode = ^'pool'", one),
        ("[[step]]\naction = 'link'\na = ^'pool'\nb = 4", one),
        ("[[assert]]\nmetric = 'share'\nnode = ^'pool'\nmin = 0", one),
        (&format!("{cut} ^[['pool'], [2]]"), "node 2 is listed twice"),
        (&format!("{cut} [[^'5-7']]"), "two numbers from 1 to 6"),
        (&format!("{cut} [[^'3-2']]"), "the lower one first"),
        (&format!("{cut} [[^'pol']]"), "(pool, group3, pool-1,"),
        (
            "[[step]]\naction = 'shares'\nshares = ^[50, 50]",
            "6 nodes, or 3 with one for each group",
        ),
        ("[[node]]\nstrategy = 'selfish'\npeers = [^'6-7']", "has no links"),
        ("[[node]]\nname = ^'POOL'", "used twice"),
        ("[[node]]\nname = ^'pool-2'", "used twice"),
        ("[[node]]\nname = ^'solo'\ncount = 2", "used twice"),
        ("[[node]]\nname = ^'12'\ncount = 2", "read as node numbers"),
        ("[network]\nnodes = ^5", "describe 6 nodes, which is more than 5"),
    ] {
        let message = message(&format!("{GROUPS}{marked}"), Nodes);
        assert!(message.contains(expected), "{message}");
    }
}

#[test]
fn broken_strategy_is_rejected_at_its_position() {
    let rules = |rules: &str| format!("strategy = 'rules'\nrules = {rules}");
    for (marked, expected) in [
        (rules("^[]"), "no rule applies when event = \"public\", private = 0, public = 1"),
        (rules("^[{ lead = '<0', do = 'adopt' }]"), "private = 1, public = 0"),
        (
            rules("[\n{ lead = '<0', do = 'adopt' },\n{ do = ^'override' }]"),
            "rule 2 also applies when event = \"public\", private = 1, public = 1",
        ),
        (
            rules("[{ lead = '<=0', do = ^'adopt' }, { do = 'wait' }]"),
            "needs a longer public chain",
        ),
        (rules("[{ do = 'wait' }, ^{ lead = 1, do = 'override' }]"), "rule 2 never applies"),
        (rules("[^{ lead = '3..1', do = 'wait' }, { do = 'wait' }]"), "rule 1 never applies"),
        (
            rules("[{ private = 40, public = '<=41', do = ^'override' }, { do = 'wait' }]"),
            "private = 40, public = 40",
        ),
        (rules("[{ lead = ^'=>1', do = 'wait' }]"), "a condition such as"),
        (rules("[{ lead = ^101, do = 'wait' }]"), "from -100 to 100"),
        (rules("[{ ^led = 1, do = 'wait' }]"), "unknown key `led`"),
        (rules("[{ do = ^'publish' }]"), "wait, adopt, match, override"),
        (rules("[^{ lead = 1 }]"), "`do` is missing"),
        ("strategy = 'selfish'\n^rules = []".into(), "needs strategy = \"rules\""),
        ("strategy = 'optimal'\n^give_up = 2".into(), "\"trail-stubborn\""),
        ("strategy = 'optimal'\nshare = ^0.5".into(), "less than half"),
        ("name = 'x'\nstrategy = ^'external'".into(), "--strategy 'x=COMMAND'"),
        (
            "strategy = 'selfish'\nshare = ^0.5\n[[node]]\nstrategy = 'selfish'\nshare = 0.5"
                .into(),
            "both need",
        ),
    ] {
        let message = message(&format!("[[node]]\n[[node]]\n[[node]]\n{marked}"), Nodes);
        assert!(message.contains(expected), "{message}");
    }
}

#[test]
fn each_node_of_a_group_follows_the_strategy_by_itself() {
    let text = format!("{GROUPS}[[node]]\nstrategy = 'lead-stubborn'\ncount = 2");
    let scenario = load(&text, &[], Nodes).unwrap();
    assert_eq!(scenario.attacker_nodes(), [7, 8]);
    assert_eq!(*scenario.attackers[1].peers, [1, 2, 3, 4, 5, 6]);
}

#[test]
fn keys_that_real_nodes_cannot_honour_name_the_simulator() {
    for marked in [
        "[model]\ngamma = ^0.5",
        "[model]\nrelay = ^'compact'",
        "[model]\nblock_size = ^'1MB'",
        "[model]\nupload = ^'1mbit'",
        "[[node]]\ndownload = ^'1mbit'",
        "[[region]]\nname = 'japan'\nupload = ^'1mbit'",
        "[chain]\nretarget = ^'bitcoin'",
        "[[step]]\naction = 'hash_rate'\nfactor = ^500",
    ] {
        assert!(message(marked, Nodes).contains("add --simulate"), "{marked}");
        load(&marked.replace('^', ""), &[], Simulator).unwrap();
    }
    let real = load("[[node]]\nregion = 'japan'\n[model]\nrelay = 'flood'", &[], Nodes).unwrap();
    assert!(real.config.model.bandwidths.is_empty());
}

#[test]
fn wrong_region_or_model_is_rejected_at_its_position() {
    for (marked, expected) in [
        ("[[node]]\nregion = ^'mars'", "one of north-america, europe"),
        ("[network]\nregions = ^'internet-2030'", "\"simblock-2015\" or a CSV file"),
        ("[[region]]\nname = 'japan'\n[[region]]\nname = ^'Japan'", "an earlier"),
        ("[model]\nblock_size = ^100", "at least 177 bytes"),
        ("[network]\ntraffic = 1\n[model]\nblock_size = ^1000", "only one of them"),
        ("[network]\nblock_time = '1500ms'\n[chain]\nretarget = ^'quarry'", "whole seconds"),
        ("[[step]]\naction = 'hash_rate'\nfactor = ^0", "must stay from 0.01"),
    ] {
        let message = message(marked, Simulator);
        assert!(message.contains(expected), "{message}");
    }
}
