//! Scenarios whose network comes from files.

use std::fs;

use crate::model::config::BackendKind;
use crate::model::desired::DesiredState;
use crate::model::values::{Bandwidth, Delay};
use crate::scenario::Scenario;

const TRIANGLE: &str = "source,target\na,b\nb,c\nc,a\n";

/// An empty text stands for no file.
fn load(text: &str, links: &str, nodes: &str) -> Result<Scenario, String> {
    let directory = tempfile::tempdir().unwrap();
    let mut keys = "end.blocks = 1\n".to_owned();
    for (key, content) in [("links", links), ("nodes", nodes)] {
        if !content.is_empty() {
            fs::write(directory.path().join(format!("{key}.csv")), content).unwrap();
            keys += &format!("network.{key} = '{key}.csv'\n");
        }
    }
    let path = directory.path().join("test.toml");
    fs::write(&path, keys + text).unwrap();
    Scenario::load(path.to_str().unwrap(), &[], &[], BackendKind::Simulator)
        .map_err(|error| error.to_string())
}

fn links(text: &str, file: &str, nodes: &str) -> String {
    let desired = DesiredState::initial(&load(text, file, nodes).unwrap().config).unwrap();
    let links = desired.open_links().map(|((a, b), shape)| {
        let (latency, bandwidth) = (Delay(shape.latency), Bandwidth(shape.bandwidth));
        let text = format!(
            "{}~{} {latency} {bandwidth}",
            desired.names[a - 1],
            desired.names[b - 1]
        );
        text.replace(" unlimited", "").replace(" 0ms", "")
    });
    links.collect::<Vec<_>>().join(", ")
}

#[test]
fn every_form_of_a_file_gives_the_same_links() {
    for file in [
        "source,target,latency,bandwidth\n0,1,12.5ms,8mbit\n1,2,,\n",
        ",source,target,latency_ms,bandwidth_mbps\n0,2.0,1.0,NaN,inf\n1,0.0,1.0,12.5,8.0\n",
        "\u{feff}My graph\r\n\r\nTarget;Source;Latency (s);Bandwidth [MB/s]\r\n1;0;0,0125;1\r\n2;1\r\n",
        "source\ttarget\tlatency_s\tbandwidth\n0\t1\t1.25e-2\t8 Mbps\n# 0\t2\n1\t2\n2\t1\n",
        "source,target,latency,bandwidth_kbit\n0,1,0 days 00:00:00.012500,8000\n1,2,NaT,-\n",
        "\"\",\"from\",\"to\",latency_ms,bandwidth\n\"1\",0,1,12.5,8mbit\n\"2\",1,2,<NA>,N/A\n",
        "\"from\" \"to\" \"latency_ms\" \"bandwidth\"\n\"1\" 0 1 12.5 \"8mbit\"\n\"2\" 1 2 NA NA\n",
        "0 1 {'latency_ms': np.float64(12.5), 'bandwidth': '8 Mbps'}\n1 2 {}\n",
        "src,dst,latency_min,latency_ms,bandwidth\n0,1,9,12.5,8mbit\n1,2,9,NULL,\n",
    ] {
        assert_eq!(
            links("network.latency = '1s'", file, ""),
            "n0~n1 12.5ms 8mbit, n1~n2 1s",
            "{file}"
        );
    }
}

#[test]
fn labels_are_names_or_positions() {
    let named = "node = [{ name = 'x' }, { name = 'y', count = 2 }]";
    for (text, rows, expected) in [
        (
            "network.nodes = 3",
            "701,13\n13,7018",
            "n13~n701, n13~n7018",
        ),
        ("", "701,13\n13,7018", "n13~n701, n13~n7018"),
        ("", "\"(0, 0)\",\"(0, 1)\"", "(0 0)~(0 1)"),
        ("", "10.200.100.100,'=x", "=x~10.200.100.100"),
        (named, "0,2\n2,1", "x~y-2, y-1~y-2"),
        (named, "1,3\n3,2", "x~y-2, y-1~y-2"),
        (named, "X,y-2\ny-2,y-1", "x~y-2, y-1~y-2"),
        (
            "network.nodes = 3\nnode = [{ name = 'n2' }]",
            "0,1\n1,2",
            "n2~n1, n0~n1",
        ),
    ] {
        assert_eq!(links(text, &format!("source,target\n{rows}"), ""), expected);
    }
}

#[test]
fn mistake_is_rejected_with_its_line() {
    let attacker = "network.nodes = 3\nnode = [{ name = 'c', strategy = 'selfish' }]";
    for (text, rows, expected) in [
        (
            "",
            "a,b,50",
            "links.csv, line 2: the latency \"50\" has no unit",
        ),
        ("", "a,b,0\nb,c,-1ms", "line 3: invalid latency"),
        ("", "a,b,\"1,500ms\"", "line 2: \"1,500\" can have decimals"),
        (
            "",
            "a,b,1ms\nb,a,2ms",
            "line 3: line 2 gives this link other values",
        ),
        ("", "a,A", "line 2: every row links a node to itself"),
        ("", "#1,a\na,b", "line 2: expected a node"),
        ("", "a,#N/A", "line 2: expected a node"),
        ("", "a,b\nb,c\nd,e", "no links lead from d to a"),
        ("", "", "line 1: there are no rows"),
        (
            "network.nodes = 3",
            "1,2\n2,7\n2,3\n3,1",
            "line 3: unknown node 7",
        ),
        (
            "network.nodes = 3",
            "a,b\nbb,c\nc,a\nb,c",
            "line 3: unknown node \"bb\"",
        ),
        ("network.topology = 'ring'", "a,b", "give only one of them"),
        (
            attacker,
            "a,b\nb,c",
            "line 3: a node with a strategy has no links",
        ),
    ] {
        let error = load(text, &format!("source,target,latency\n{rows}"), "").unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
    for (nodes, expected) in [
        ("name\na\nb", "links.csv, line 3: unknown node \"c\""),
        (
            "name\na\nb\nA",
            "nodes.csv, line 4: line 2 has the node \"A\" too",
        ),
        ("name,share\na,30", "line 2: invalid share"),
        ("name,share\na,0.5\nb,0.3\nc,0.1", "add up to 0.9"),
        (
            "name,region\na,mars\nb\nc",
            "line 2: unknown region \"mars\"",
        ),
    ] {
        let error = load("", TRIANGLE, nodes).unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn missing_latency_or_unknown_column_causes_a_warning() {
    let scenario = load("", "source,target,latency_ms\na,b,1\nb,c,NaN", "").unwrap();
    assert!(scenario.inputs.warnings[0].contains("no latency for 1 link"));
    let scenario = load("", ",source,target,delay,latency_max\n0,a,b,1,2", "").unwrap();
    assert!(scenario.inputs.warnings[0].ends_with("no effect: \"delay\", \"latency_max\""));
}

#[test]
fn setting_that_a_graph_leaves_out_causes_a_warning() {
    for (text, expected) in [
        ("network.latency = '1s'", "replaces that of [network]"),
        (
            "network.regions = 'internet-2019'",
            "replaces that of the regions",
        ),
        (
            "network.nodes = 3\nnode = [{ strategy = 'selfish' }]",
            "outside the graph",
        ),
    ] {
        let scenario = load(text, "source,target,latency_ms\na,b,1", "").unwrap();
        assert!(scenario.inputs.warnings[0].contains(expected), "{text}");
    }
}

#[test]
fn shares_of_a_file_divide_what_the_tables_leave() {
    let shares = |text, nodes| -> Vec<_> {
        let nodes = load(text, TRIANGLE, nodes).unwrap().config.nodes;
        nodes
            .iter()
            .map(|node| format!("{} {:.3}", node.name, node.share))
            .collect()
    };
    assert_eq!(
        shares("", "id,share\nc\nb,0.5\na"),
        ["c 0.250", "b 0.500", "a 0.250"]
    );
    let (table, all) = (
        "node = [{ name = 'c', share = 0.6 }]",
        "name,share (%)\na,60\nb,20\nc,20",
    );
    assert_eq!(shares(table, all), ["c 0.600", "a 0.300", "b 0.100"]);
}

#[test]
fn link_table_takes_the_groups_of_a_file() {
    let (nodes, line) = (
        "name,group\na,x\nb,y\nc,x\nd,y",
        "source,target\na,b\nb,c\nc,d",
    );
    let with = |keys| {
        links(
            &format!("link = [{{ latency = '5ms', {keys} }}]"),
            line,
            nodes,
        )
    };
    assert_eq!(
        with("a = 'x', b = 'x', up = true"),
        "a~c 5ms, a~b, c~b, c~d"
    );
    assert_eq!(with("a = 'y', b = 'c'"), "a~b, c~b 5ms, c~d 5ms");
    let error = load("link = [{ a = 'x', b = 'x' }]", line, nodes).unwrap_err();
    assert!(error.contains("add `up = true`"), "{error}");
}

#[test]
fn edge_lists_of_other_tools_give_their_links() {
    for file in [
        "# Links from May to June\n# FromNodeId\tToNodeId\n1\t2\n2\t1\n2\t3\n",
        "% sym positive\n% 2 3 3\n1\t2 5\n 2   3 0,5 # note\n",
        "%%MatrixMarket matrix coordinate pattern symmetric\n3 3 2\n2 1\n3 2\n",
        "1,2\n2,3\n9,9\n3,3.0\n",
        "1 2e+00\n2 3\n",
        "from,to,source\n1,2,dns\n2,3,dns\n",
        "1|2|-1\n2|3|0\n",
        "n1 n2\nn2 n3\n",
        ",0,1\n0,1,2\n1,2,3\n",
        "Source,Target,Type,Id,Label\n1,2,Undirected,0,\n2,3,Undirected,1,\n",
        "channel,node1_pub,node2_pub\n7,1,2\n8,2,3\n9,2,3\n",
        "edge1,edge2,node1,node2\n4,5,1,2\n6,7,2,3\n",
        "peer;neighbor;seen\n1;2;x\n2;3;y\n",
    ] {
        assert_eq!(links("", file, ""), "n1~n2, n2~n3", "{file}");
    }
    let key = "02ab".repeat(32);
    for (file, expected) in [
        ("(0, 0) (0, 1) {}", "(0 0)~(0 1)"),
        ("New York\tSt. John's", "New York~St. John's"),
        ("[::1]:1 10.0.0.1:2", "[::1]:1~10.0.0.1:2"),
        ("-1 116374117927631468606", "n-1~n116374117927631468606"),
        (&format!("{key}a {key}b"), &format!("{key}a~{key}b")),
    ] {
        assert_eq!(links("", file, ""), expected);
    }
}

#[test]
fn edge_list_that_cannot_be_used_gets_a_cause_and_a_remedy() {
    for (file, expected) in [
        (
            "# adjacency\n1 2 3\n2 3\n3\n",
            "line 3: the row has 2 cells, and line 2 has 3",
        ),
        ("id,x,y\n7,a,b\n8,b,c\n", "line 1: the header does not say"),
        (
            "1 2\n2 3\n4 5\n",
            "2 components, and the largest has 3 of its 5 nodes",
        ),
        (
            "1 2 {'latency_s': 1}\n\n1 2 {}",
            "line 3: line 1 gives this link other values",
        ),
        ("1,2\n#N/A,2", "line 2: expected a node"),
        ("Mr Hi Actor 2 {}", "has a space"),
        ("# nothing", "there are no rows"),
    ] {
        let error = load("", file, "").unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn input_that_can_be_read_in_two_ways_causes_a_warning() {
    let link = "link = [{ a = 1, b = 2, latency = '1s' }]";
    for (text, file, nodes, expected) in [
        ("", "1 2\n2 2", "", "in 1 row, first on line 2"),
        ("", "1 2\n1 2", "", "parallel links"),
        ("", "1 2\n2 1", "", ""),
        ("", "from,to,latency_ms\na,b,NA", "", "without any value"),
        ("", "0,1\n1,2\n2,3", "", "starts with 0,1"),
        ("", "0,1,2\n1,2,3\n2,3,1", "", "row numbers"),
        ("", "7 1\n007 2", "", "read as one node"),
        (
            "network.bandwidth = '1mbit'",
            "a b {'bandwidth': inf}",
            "",
            "a bandwidth, which replaces",
        ),
        (
            "step = [{ action = 'add' }]",
            "a b {'latency_s': 1}",
            "",
            "that the scenario adds",
        ),
        (
            "network.nodes = 2\nnode = [{ name = 'n2' }]",
            "0 1",
            "",
            "took the place of 0",
        ),
        (
            "network.nodes = 3\nnode = [{ strategy = 'selfish', linked = false }]",
            "0 1",
            "",
            "",
        ),
        (
            "network.nodes = 3\nnode = [{ name = 'b', strategy = 'selfish', linked = true }]",
            "a b\nb c",
            "",
            "through an attacker",
        ),
        ("", "1 2 50", "", "column 3"),
        ("", "x y\na b", "", "read as their headings"),
        ("", "a b\nb c\nc A", "", "read as one node"),
        ("", "from,to\na,NA", "", "missing value"),
        ("", "from,to,latency_min\na,b,12", "", "read as minutes"),
        ("", "a b", "id,group\na,x\nb,NA", "missing value"),
        ("", "a b", "id,region\na,europe\nb,NA", "North America"),
        (link, "0 1\n1 2", "", "in the graph's files"),
        (link, "1 2\n2 3", "", ""),
    ] {
        let found = load(text, file, nodes).unwrap().inputs.warnings.concat();
        assert!(
            found.contains(expected) && found.is_empty() == expected.is_empty(),
            "{file}: {found}"
        );
    }
}

#[test]
fn links_from_a_flag_give_a_built_in_scenario_their_nodes() {
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, "1 2\n1 3\n1 5\n1 8\n1 13").unwrap();
    let flags = [("links", file.path().to_str().unwrap()), ("nodes", "5")]
        .map(|(key, value)| (key.to_owned(), value.to_owned()));
    let load = |flags| Scenario::load("stale-rate", flags, &[], BackendKind::Simulator);
    assert_eq!(load(&flags[..1]).unwrap().config.nodes[5].name, "n13");
    assert_eq!(load(&flags[..1]).unwrap().parameters["nodes"], 6);
    assert!(load(&flags).unwrap_err().to_string().contains("nodes = 6"));
}

#[test]
fn file_that_can_be_another_graph_needs_a_header() {
    for (file, expected) in [
        (
            "id,channel,a,b\n0,0,7,8\n1,0,8,7\n2,1,8,9\n3,1,9,8",
            "columns 3 and 4",
        ),
        (
            "0,1,2\n1,2,3\n2,3,1\n3,2,1",
            "row numbers, and columns 2 and 3",
        ),
        ("peer,neighbor,fee1,fee2\na,b,1,2\nb,c,2,3", "does not say"),
        ("peer,neighbor,fee1,fee2\n1,2,7,8\n2,3,8,9", "does not say"),
        (
            "id,channel,a,b\n1,0,7,8\n2,0,8,7\n3,1,8,9\n4,1,9,8",
            "columns 3 and 4",
        ),
        ("a b 0,5\nb c 1,5", "the delimiter can be ',' or ' '"),
        ("Al Bo\nbo cy", "a heading or a node"),
    ] {
        let error = load("", file, "").unwrap_err();
        assert!(
            error.contains(expected) && error.contains("header"),
            "{error}"
        );
    }
}

#[test]
fn file_with_one_likely_reading_loads() {
    for (file, nodes) in [
        (
            "id,channel,source,target\n0,0,7,8\n1,0,8,7\n2,1,8,9\n3,1,9,8",
            3,
        ),
        (
            "id,channel,node1,node2\n0,0,7,8\n1,0,8,7\n2,1,8,9\n3,1,9,8",
            3,
        ),
        ("0 1 2\n1 2 1\n2 3 1\n3 0 2", 4),
        ("1 2 1\n1 3 1\n2 4 1", 4),
        ("1 2 7 7\n1 3 8 8", 3),
        ("a,hub,10,5\nb,hub,20,10\nc,hub,30,5", 4),
        (
            "id,channel,peer1,peer2\n0,0,a,b\n1,0,b,a\n2,1,b,c\n3,1,c,b",
            3,
        ),
        ("child,parent,cost\n2,1,5\n3,1,2\n4,2,1\n5,2,3", 5),
        ("0 1 2\n1 2 3\n2 3 1", 4),
        ("1,2,2\n1,3,2\n2,4,1", 4),
        ("child,parent,cost,hops\nb,a,1,1\nc,b,1,2\nd,b,2,2", 4),
        ("child,parent,latency_ms,jitter_ms\nb,a,1,2\nc,b,2,1", 3),
        ("source target weight\na b 0,5\nb c 1,5", 3),
        ("New York,San Jose\nSan Jose,Los Angeles", 3),
    ] {
        assert_eq!(
            load("", file, "").unwrap().config.nodes.len(),
            nodes,
            "{file}"
        );
    }
}

#[test]
fn markdown_fence_is_not_a_node() {
    for (file, nodes) in [
        ("", "```csv\nname\na\nb\n```\n"),
        ("", "name\na\nb\n~~~\n"),
        ("source,target\na,b\nb,c```", ""),
        ("a b\nb c```", ""),
    ] {
        let error = load("", file, nodes).unwrap_err();
        assert!(error.contains("Markdown fence"), "{error}");
    }
    assert_eq!(links("", "a Hawai`i", ""), "a~Hawai`i");
}

#[test]
fn oversized_row_is_rejected_with_or_without_a_header() {
    for first in ["source,target,note", "b,a,x"] {
        let file = |bytes: usize| format!("{first}\na,b,{}\n", "x".repeat(bytes));
        assert_eq!(links("", &file(100_000), ""), "a~b");
        let error = load("", &file(9_000_000), "").unwrap_err();
        assert!(error.contains("line 2: the row has more than"), "{error}");
    }
}
