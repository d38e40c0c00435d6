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
        let text =
            format!("{}~{} {latency} {bandwidth}", desired.names[a - 1], desired.names[b - 1]);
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
        "src,dst,ignore_min,latency_ms,bandwidth\n0,1,9,12.5,8mbit\n1,2,9,NULL,\n",
        "Unnamed: 0,Node 1,Node 2,latency_ms,bandwidth,Remarks\n0,0,1,12.5,8mbit,2nd try\n1,1,2,,,ok\n",
        "Graph 1\nsource target latency_ms bandwidth\n0 1 12,5 8mbit\n1  2 - -\n",
        "source,target,latency_s,bandwidth_mbit\n0,1,.0125,08\n1,2\n",
        "# source target latency_ms bandwidth\n0 1 12.5 8mbit\n1 2 nan nan\n",
        "source,target,latencyMs,bandwidthMbps\n0,1,12.5,8\n1,2\n",
        "u,v,Latency in μs,BANDWIDTH (MBIT/S),distance_km,rtt_ms\n0,1,12500,8,4000,25\n1,2\n",
        "Links,,,\na;b;latency;bandwidth\n;;seconds;kbit/s\n0;1;0,0125;8000\n1;2\n",
        "```csv\nleft\tright\tLatency [ms]\tbandwidth\n0\t1\t12.5\t8mbit\n1\t2\n```\n",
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
        ("network.nodes = 3", "701,13\n13,7018", "n13~n701, n13~n7018"),
        ("", "701,13\n13,7018", "n13~n701, n13~n7018"),
        ("", "\"(0, 0)\",\"(0, 1)\"", "(0 0)~(0 1)"),
        ("", "10.200.100.100,'=x", "=x~10.200.100.100"),
        (named, "0,2\n2,1", "x~y-2, y-1~y-2"),
        (named, "1,3\n3,2", "x~y-2, y-1~y-2"),
        (named, "X,y-2\ny-2,y-1", "x~y-2, y-1~y-2"),
        ("network.nodes = 3\nnode = [{ name = 'n2' }]", "0,1\n1,2", "n2~n1, n0~n1"),
    ] {
        assert_eq!(links(text, &format!("source,target\n{rows}"), ""), expected);
    }
}

#[test]
fn mistake_is_rejected_with_its_line() {
    let attacker = "network.nodes = 3\nnode = [{ name = 'c', strategy = 'selfish' }]";
    for (text, rows, expected) in [
        ("", "a,b,50", "links.csv, line 2: the latency \"50\" has no unit"),
        ("", "a,b,0\nb,c,-1ms", "line 3: invalid latency"),
        ("", "a,b,\"1,500ms\"", "line 2: \"1,500\" can have decimals"),
        ("", "a,b,1ms\nb,a,2ms", "line 3: line 2 gives this link other values"),
        ("", "a,A", "line 2: every row links a node to itself"),
        ("", "#1,a\na,b", "line 2: expected a node"),
        ("", "a,#N/A", "line 2: expected a node"),
        ("", "a,b\nb,c\nd,e", "no links lead from d to a"),
        ("", "", "line 1: there are no rows"),
        ("network.nodes = 3", "1,2\n2,7\n2,3\n3,1", "line 3: unknown node 7"),
        ("network.nodes = 3", "a,b\nbb,c\nc,a\nb,c", "line 3: unknown node \"bb\""),
        ("network.topology = 'ring'", "a,b", "give only one of them"),
        (attacker, "a,b\nb,c", "line 3: a node with a strategy has no links"),
    ] {
        let has_third = rows.lines().any(|row| row.matches(',').count() > 1);
        let third = if has_third { ",latency" } else { "" };
        let error = load(text, &format!("source,target{third}\n{rows}"), "").unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
    for (nodes, expected) in [
        ("name\na\nb", "links.csv, line 3: unknown node \"c\""),
        ("name\na\nb\nA", "nodes.csv, line 4: line 2 has the node \"A\" too"),
        ("name,share\na,30", "line 2: invalid share"),
        ("name,share\na,0.5\nb,0.3\nc,0.1", "add up to 0.9"),
        ("name,region\na,mars\nb\nc", "line 2: unknown region \"mars\""),
    ] {
        let error = load("", TRIANGLE, nodes).unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn shares_of_a_file_divide_what_the_tables_leave() {
    let shares = |text, nodes| -> Vec<_> {
        let nodes = load(text, TRIANGLE, nodes).unwrap().config.nodes;
        nodes.iter().map(|node| format!("{} {:.3}", node.name, node.share)).collect()
    };
    assert_eq!(shares("", "id,share\nc\nb,0.5\na"), ["c 0.250", "b 0.500", "a 0.250"]);
    let (table, all) = ("node = [{ name = 'c', share = 0.6 }]", "name,share (%)\na,60\nb,20\nc,20");
    assert_eq!(shares(table, all), ["c 0.600", "a 0.300", "b 0.100"]);
}

#[test]
fn link_table_takes_the_groups_of_a_file() {
    let (nodes, line) = ("name,group\na,x\nb,y\nc,x\nd,y", "source,target\na,b\nb,c\nc,d");
    let with = |keys| links(&format!("link = [{{ latency = '5ms', {keys} }}]"), line, nodes);
    assert_eq!(with("a = 'x', b = 'x', up = true"), "a~c 5ms, a~b, c~b, c~d");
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
        "1,2\n2,3\n9,9\n3,3.0\n1,2\n",
        "# FromNodeId\tToNodeId\n1 2\n2\t3 # note\n",
        "id,channel_id,to_node_id,from_node_id\n0,0,1,2\n1,0,2,1\n2,1,2,3\n",
        "1;2;\n;;\n2;3;\n",
        "1 2e+00\n2 3\n",
        "1 2 {'weight': 4}\n2 3 {'colour': 'red'}\n",
        "from,to,source\n1,2,dns\n2,3,dns\n",
        "1|2|-1\n2|3|0\n",
        ",0,1\n0,1,2\n1,2,3\n",
        "\"V1\" \"V2\"\n\"7\" 1 2\n\"8\" 2 3\n",
        "\"\";\"V1\";\"V2\"\n\"1\";1;2\n\"2\";2;3\n",
        "n1 n2\nN2 n3\n",
        "Source,Target,Type,Id,Label,Weight\n1,2,Undirected,0,,1.0\n2,3,Undirected,1,,2.0\n",
        "channel_id,node1_pub,node2_pub\n7,1,2\n8,2,3\n9,2,3\n",
        "u,v\n1,2\n2,3\n",
        "Report,\n,\nchild,parent\n1,2\n3,2\n",
        "i j\n1 2\n2 3\n",
        "2 1 40\n2 3 0.5\n",
        "2,1,40\n2,3,7\n",
        "source,target,cost,latency_ms\n1,2,7,\n2,3,9,\n",
        "```\n1 2\n2 3\n```\n",
        "Crawl, 1\npeer;neighbor;seen\n1;2;x\n2;3;y\n",
    ] {
        assert_eq!(links("network.latency = 0", file, ""), "n1~n2, n2~n3", "{file}");
    }
    let key = "02ab".repeat(32);
    for (file, expected) in [
        ("(0, 0) (0, 1) {}", "(0 0)~(0 1)"),
        ("New York\tSt. John's", "New York~St. John's"),
        ("New York,San Jose\nSan Jose,Reno", "Reno~San Jose, New York~San Jose"),
        ("node1 node2\nnode2 node3", "node1~node2, node2~node3"),
        ("node1,node3\nnode1,node2", "node1~node2, node1~node3"),
        ("0 1\n1 2", "n0~n1, n1~n2"),
        ("0,1\n0,1\n1,2", "n0~n1, n1~n2"),
        ("u,v\nalice,bob", "bob~alice"),
        ("u,v\nv,w", "u~v, v~w"),
        ("a,b,latency_ms\nx,y,80", "x~y 80ms"),
        ("source,target\ns,d", "d~s"),
        ("é b\nc e\u{301}", "b~é, c~é"),
        ("0,1,{}\n1,2,{}", "n0~n1, n1~n2"),
        ("[::1]:1 10.0.0.1:2", "[::1]:1~10.0.0.1:2"),
        ("-1 116374117927631468606", "n-1~n116374117927631468606"),
        (&format!("{key}a {key}b"), &format!("{key}a~{key}b")),
    ] {
        assert_eq!(links("", file, ""), expected);
    }
}

#[test]
fn edge_list_that_cannot_be_used_gets_its_cause() {
    for (file, expected) in [
        ("# adjacency\n1 2\n2 3 4\n3\n", "line 3: the row has 3 cells, not 2"),
        ("1 2\n2 3\n4 5\n", "2 components, and the largest has 3 of its 5 nodes"),
        ("1 2 {'latency_s': 1}\n\n1 2 {}", "line 3: line 1 gives this link other values"),
        ("1,2\n#N/A,2", "line 2: expected a node"),
        ("Mr Hi Actor 2 {}", "has a space"),
        ("0,1\n1,2", "the header of pandas"),
        ("0,1,1\n1,0,1\n1,1,0", "more than two cells"),
        ("0 5 6\n1 6 7", "more than two cells"),
        ("child,parent,cost\nb,a,7", "more than two cells"),
        ("a b 0,5\nb c 1,5", "a space in the row"),
        ("alice,bbo\nbob,carol\ncarol,dave", "a link, a title or a header"),
        ("Graph 1\n1;2", "a link, a title or a header"),
        ("# nothing", "there are no rows"),
    ] {
        let error = load("", file, "").unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn scenario_that_does_not_fit_its_graph_is_noted() {
    let timed = "a b {'latency_s': 1}";
    let link = "link = [{ a = 1, b = 2, latency = '1s' }]";
    let attacker = |keys| format!("network.nodes = 3\nnode = [{{ strategy = 'selfish', {keys} }}]");
    for (text, file, expected) in [
        ("", "from,to,latency_ms\na,b,1\nb,c,NaN", "no latency for 1 link"),
        ("step = [{ action = 'add' }]", timed, "that the scenario adds"),
        ("network.latency = '1s'", timed, "`latency`"),
        ("network.regions = 'internet-2019'", timed, "`regions`"),
        ("network.bandwidth = '1mbit'", "a b {'bandwidth': inf}", "`bandwidth`"),
        (&attacker("share = 0.3"), timed, "outside the network's graph"),
        (&attacker("linked = false"), "0 1", ""),
        (&attacker("name = 'b', linked = true"), "a b\nb c", "through an attacker"),
        (link, "0 1\n1 2", "in the graph's files"),
        (link, "1 2\n2 3", ""),
        ("", "from,to,latency_ms,loss\na,b,5,0.1", "values in the unknown column \"loss\""),
        ("", "from,to,latency_ms,rtt_ms,distance_km,note\na,b,5,10,400,ok", ""),
        ("", "0 1 {'weight': 4}", "a weight is not a latency"),
        ("network.latency = '1s'", "0 1 {'weight': 4}", ""),
        ("", "0 1 {'weight': 1.0, 'customer': 7}", ""),
    ] {
        let found = load(text, file, "").unwrap().inputs.notes().concat();
        assert!(
            found.contains(expected) && found.is_empty() == expected.is_empty(),
            "{text}: {found}"
        );
    }
}

#[test]
fn input_that_would_be_ignored_or_guessed_is_rejected() {
    let named = "network.nodes = 2\nnode = [{ name = 'n2' }]";
    for (text, file, nodes, expected) in [
        ("", "from,to,latency_ms\na,b,NA", "", "has no value"),
        ("", "a b 50\nb c 50", "", "\"50\" in the unnamed column 3"),
        ("", "from,to,Dauer\na,b,50", "", "unknown column \"Dauer\""),
        ("network.latency = 0", "from,to,weight\na,b,40ms", "", "unknown column \"weight\""),
        ("", ",0,1,2\n0,1,2,50", "", "more than two cells"),
        ("", ",target,latency_ms\n0,1,50", "", "more than two cells"),
        ("", "from,to,delay\na,b,400-500ms", "", "unknown column"),
        ("", "from,to,delay\na,b,00:00:00.500", "", "unknown column"),
        ("", "from,to,capacity\na,b,\"1,000,000\"", "", "unknown column"),
        ("", "7 1\n007 2", "", "line 2: \"7\" and \"007\" can be one"),
        ("", "a b\nb c\nc a.", "", "can be one node or two"),
        ("", "a b\nb c\nc Ａ", "", "can be one node or two"),
        ("", "7 1\nn7 2", "", "can be one node or two"),
        ("", "1,2\nsource,target\n2,3", "", "line 1: the row can be a link"),
        ("", "from,to\na,NA", "", "write 'NA for a node"),
        ("", "a b", "id,group\na,x\nb,NA", "write 'NA for a name"),
        ("", "a b", "id,region\na,NA\nb,NA", "unknown region \"NA\""),
        ("", "", "id,upload_mbit\na,1\nb,2\nTotal,3", "line 4: the row can be a node"),
        (named, "0 1", "", "would take the place of 0"),
    ] {
        let error = load(text, file, nodes).unwrap_err();
        assert!(error.contains(expected), "{file}: {error}");
    }
    for (text, file, nodes) in [
        ("", "from,to,weight\na,b,1.0", ""),
        ("", "from,to\na,'NA", ""),
        ("", "a b", "name;\na;\nb;"),
        ("", "from,to,length_m\na,b,500", "id,lat,lon,group\na,52.5,13.4,NaN\nb,6.5,3.4,x"),
        ("", "a b", "id,Share in %,is_miner,uptime\na,100,True,7\nb,0,False,9"),
        ("", "from,to,hash,host,mac\na,b,02ab1d,gw-k8s,00:1a:2b", ""),
        ("", "from,to,ip,seen\na,b,192.0.2.1,2024-01-05 12:30", ""),
        ("", "from,to\na,NA", "id,group,region\na,'None,-\nNA,,europe"),
    ] {
        load(text, file, nodes).expect(file);
    }
}

#[test]
fn jitter_is_capped_at_the_latency_of_each_link() {
    let file = "source,target,latency_ms\na,b,4\nb,c,80";
    let scenario = load("network.jitter = '10ms'", file, "").unwrap();
    let desired = DesiredState::initial(&scenario.config).unwrap();
    let jitters: Vec<_> = desired.open_links().map(|(_, shape)| shape.jitter.as_millis()).collect();
    assert_eq!(jitters, [4, 10]);
    assert_eq!(scenario.validity_warning(), None);
}

#[test]
fn written_files_can_have_any_name() {
    let file = "source,target,latency_ms,jitter_ms,bandwidth_mbit\nNA,total,5,0,inf\n";
    let nodes = "name,group,share,region,upload_mbit,download_mbit\nNA,,0.5,,inf,inf\n\
                 total,None,0.5,,inf,inf\n";
    for nodes in ["", nodes] {
        assert_eq!(links("", file, nodes), "NA~total 5ms");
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
    // The scenario's default latency does not say that the third column is no latency.
    fs::write(&file, "a b 500").unwrap();
    assert!(load(&flags[..1]).unwrap_err().to_string().contains("have no latency"));
    let stated = [flags[0].clone(), ("latency".to_owned(), "50ms".to_owned())];
    load(&stated).unwrap();
    fs::write(&file, "source,target,latency_ms\n1,2,500\n2,3,").unwrap();
    let doubt = load(&flags[..1]).unwrap().validity_warning().unwrap();
    assert!(doubt.contains("no latency for 1 link"), "{doubt}");
    assert_eq!(load(&stated).unwrap().validity_warning(), None);
}

#[test]
fn unknown_column_that_can_be_a_setting_is_rejected_beside_a_default() {
    let error = |links, nodes| load("network.latency = '1s'", links, nodes).unwrap_err();
    for (heading, cell) in [
        ("delay", "40"),
        ("rtt_ms", "40"),
        ("latency_min", "12"),
        ("latncy_ms", "40"),
        ("latncy", "40"),
        ("latency_m", "5"),
        ("delayMs", "40"),
        ("bandwith", "1000"),
        ("Speed (Mbps)", "8"),
        ("limit", "8 Mbps"),
        ("up", "false"),
        ("active", "0"),
    ] {
        let file = format!("from,to,{heading}\na,b,{cell}");
        let error = load("network.latency = '1s'", &file, "").unwrap_err();
        assert!(error.contains(&format!("unknown column {heading:?}")), "{error}");
        let ignored = file.replace(heading, &format!("ignore_{heading}"));
        assert_eq!(links("network.latency = '1s'", &ignored, ""), "a~b 1s");
    }
    assert!(error("from,to,latency_ms,jiter_ms\na,b,5,1", "").contains("unknown column"));
    for nodes in [
        "name,hashrate\na,30 TH/s",
        "name,location\na,Europe",
        "name,strategy\na,selfish",
        "name,is_miner\na,x",
        "name,share,is_miner\na,0.5,True\nb,,True\nc,,False",
        "name,share,up\na,1,20",
        "name,role\na,miner",
        "name,validates\na,True",
        "name,validates\na,1",
        "name,weight\na,0.3",
    ] {
        assert!(error("", nodes).contains("unknown column"), "{nodes}");
    }
    load("", "", "name,shape,color\na,circle,red\nb,box,red").unwrap();
}

#[test]
fn markdown_fence_is_not_a_node() {
    for nodes in ["```csv\nname\na\nb\n```\n", "name\na\nb\n~~~\n"] {
        assert_eq!(links("", "", nodes), "a~b");
    }
    for (file, nodes) in [("source,target\na,b\nb,c```", ""), ("a b\nb c```", "")] {
        let error = load("", file, nodes).unwrap_err();
        assert!(error.contains("Markdown fence"), "{error}");
    }
    assert_eq!(links("", "a Hawai`i", ""), "a~Hawai`i");
}

#[test]
fn oversized_row_is_rejected_with_or_without_a_header() {
    for (first, start) in [("source,target,note", "a,b,"), ("b a", "a b # ")] {
        let file = |bytes: usize| format!("{first}\n{start}{}\n", "x".repeat(bytes));
        assert_eq!(links("", &file(100_000), ""), "a~b");
        let error = load("", &file(9_000_000), "").unwrap_err();
        assert!(error.contains("line 2: the row has more than"), "{error}");
    }
}
