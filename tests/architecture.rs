//! Enforces what Cargo cannot of `docs/dev/architecture.md`: the layers within each crate, and
//! where each external crate may be used.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

/// The crates that make up a node. Cargo enforces their order.
const NODE_CRATES: [&str; 9] =
    ["chain", "http", "mempool", "network", "miner", "wallet", "rpc", "explorer", "node"];

/// Each module of the other crates, and the modules of its own crate that it may import, lowest layer first.
const LAYERS: &[(&str, &str)] = &[
    ("core/util", ""),
    ("core/os", "util"),
    ("core/sha256", ""),
    ("core/primitives", "util sha256"),
    ("core/keys", "util primitives"),
    ("core/consensus", "util primitives keys"),
    ("core/sha256d", "sha256 primitives consensus"),
    ("sim/error", ""),
    ("sim/statistics", ""),
    ("sim/model", "error statistics"),
    ("sim/simulator", "error model"),
    ("sim/scenario", "error statistics model"),
    ("sim/program", "error model scenario"),
    ("sim/report", "error statistics model scenario"),
    ("sim/live", "error model simulator scenario report"),
    ("lab/directory", ""),
    ("lab/nodes", "directory"),
    ("lab/class", "directory nodes"),
    ("lab/dashboard", "directory class"),
    ("lab/experiment", "directory nodes dashboard"),
    ("lab/session", "directory nodes class dashboard"),
];

/// External crates and the only modules that may use them.
const CONFINED: [(&str, &str); 6] = [
    ("bitcoin", "wallet rpc/json/script_asm explorer/format"),
    ("rocksdb", "chain/storage"),
    ("bincode", "chain/storage"),
    ("k256", "core/keys"),
    ("prost", "network/wire"),
    ("libp2p", "network"),
];

/// The only files with `unsafe`: the SIMD kernels.
const UNSAFE: [&str; 5] = [
    "core/sha256/avx2.rs",
    "core/sha256d/armv8.rs",
    "core/sha256d/avx2.rs",
    "core/sha256d/avx512.rs",
    "core/sha256d/sha_ni.rs",
];

fn sources(dir: &Path) -> Vec<PathBuf> {
    let mut files = Vec::new();
    for entry in fs::read_dir(dir).expect("src can be listed") {
        let path = entry.expect("src can be listed").path();
        if path.is_dir() {
            files.extend(sources(&path));
        } else if path.extension().is_some_and(|ending| ending == "rs") {
            files.push(path);
        }
    }
    files
}

/// Returns a file's code without comments and without its test module. Tests and build scripts
/// have none.
fn product_code(path: &Path) -> String {
    let is_test = path.components().any(|part| {
        matches!(
            part.as_os_str().to_str(),
            Some("tests" | "tests.rs" | "testing.rs" | "testing" | "build.rs")
        )
    });
    if is_test {
        return String::new();
    }
    let text = fs::read_to_string(path).expect("a source is readable");
    let code = text.split("#[cfg(test)]\nmod tests {").next().unwrap_or_default();
    code.lines().filter(|line| !line.trim_start().starts_with("//")).collect::<Vec<_>>().join("\n")
}

/// Returns the name of a file's module, such as `lab/nodes/client`.
fn module_of(path: &Path) -> String {
    let relative = path.strip_prefix(root().join("src")).expect("it is in src");
    let name = relative.with_extension("").to_string_lossy().into_owned();
    let name = name.trim_end_matches("/mod");
    name.trim_end_matches("/lib").to_owned()
}

/// Returns whether `module` is `parent` or lies below it.
fn is_in(module: &str, parent: &str) -> bool {
    Path::new(module).starts_with(parent)
}

fn is_of_the_node(module: &str) -> bool {
    NODE_CRATES.iter().any(|name| is_in(module, name))
}

/// Returns a module's row of [`LAYERS`], such as `lab/nodes`.
fn layer_of(module: &str) -> String {
    module.split('/').take(2).collect::<Vec<_>>().join("/")
}

fn root() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR"))
}

/// Returns whether `code` contains `word` as a whole word.
fn names(code: &str, word: &str) -> bool {
    let boundary = |c: Option<char>| c.is_none_or(|c| !c.is_alphanumeric() && c != '_');
    code.match_indices(word).any(|(at, _)| {
        boundary(code[..at].chars().next_back()) && boundary(code[at + word.len()..].chars().next())
    })
}

#[test]
fn layers_import_only_lower_layers() {
    for (row, (module, allowed)) in LAYERS.iter().enumerate() {
        for import in allowed.split_whitespace() {
            let import = Path::new(module).with_file_name(import);
            let is_lower = LAYERS[..row].iter().any(|(lower, _)| *import == **lower);
            assert!(is_lower, "{module} may not import {import:?}");
        }
    }
}

/// Expands the groups in the tree of a `use` declaration.
fn expand(tree: &str) -> Vec<String> {
    let Some((prefix, group)) = tree.split_once('{') else {
        return vec![tree.trim().to_owned()];
    };
    let mut depth = 0;
    let items = group[..group.rfind('}').unwrap()].split(|c| {
        depth += i32::from(c == '{') - i32::from(c == '}');
        c == ',' && depth == 0
    });
    let paths = items.flat_map(expand).filter(|path| !path.is_empty());
    paths.map(|path| format!("{}{path}", prefix.trim())).collect()
}

/// Returns the paths that `code` imports, and then those that it spells out from `super` or `crate`.
fn paths(code: &str) -> Vec<String> {
    let is_path = |c: char| c.is_alphanumeric() || matches!(c, '_' | ':');
    let mut paths = Vec::new();
    for start in ["use ", "self::", "super::", "crate::"] {
        for (at, _) in code.match_indices(start) {
            let (before, rest) = code.split_at(at);
            let line = before.rsplit('\n').next().unwrap().trim();
            if let Some(tree) = rest.strip_prefix("use ") {
                let tree = tree.split(';').next().unwrap();
                let is_code = tree.chars().all(|c| is_path(c) || "{},* \n".contains(c));
                if is_code && (line.is_empty() || line.starts_with("pub")) {
                    paths.extend(expand(tree));
                }
            } else if !before.ends_with(is_path)
                && !before.ends_with("use ")
                && !before.ends_with("pub(in ")
            {
                paths.push(rest.split(|c| !is_path(c)).next().unwrap().to_owned());
            }
        }
    }
    paths
}

/// Returns the file of this crate that `path` leads to from `file`. With `follows`, that is the file
/// that defines a re-exported item.
fn resolve(
    files: &BTreeMap<String, Vec<String>>,
    file: &str,
    path: &str,
    follows: bool,
) -> Option<String> {
    let mut module = file.to_owned();
    for (index, part) in path.split(" as ").next()?.split("::").enumerate() {
        match part {
            "self" => {}
            "crate" => module.truncate(module.find('/').unwrap_or(module.len())),
            "super" => module.truncate(module.rfind('/')?),
            name if files.contains_key(&format!("{module}/{name}")) => {
                module += &format!("/{name}")
            }
            _ if index == 0 => return None,
            name => {
                let is_named =
                    |it: &&String| *it != path && it.rsplit([':', ' ']).next() == Some(name);
                let source = files.get(&module)?.iter().find(is_named).filter(|_| follows);
                return source.and_then(|it| resolve(files, &module, it, follows)).or(Some(module));
            }
        }
    }
    files.contains_key(&module).then_some(module)
}

/// Maps each file of the libraries to the files of its crate that it imports. See [`resolve`].
fn imports(follows: bool) -> BTreeMap<String, BTreeSet<String>> {
    let files: BTreeMap<_, _> = ["core", "sim", "lab"]
        .into_iter()
        .chain(NODE_CRATES)
        .flat_map(|krate| sources(&root().join("src").join(krate)))
        .filter(|path| !path.ends_with("lib.rs") || is_of_the_node(&module_of(path)))
        .filter(|path| !product_code(path).is_empty())
        .map(|path| (module_of(&path), paths(&product_code(&path))))
        .collect();
    let imports_of = |(file, paths): (&String, &Vec<String>)| {
        let imports = paths.iter().filter_map(|path| resolve(&files, file, path, follows));
        (file.clone(), imports.filter(|other| other != file).collect())
    };
    files.iter().map(imports_of).collect()
}

/// Returns the part of a graph that lies on or between cycles.
fn cycles(mut graph: BTreeMap<String, BTreeSet<String>>) -> BTreeMap<String, BTreeSet<String>> {
    loop {
        let imported: BTreeSet<_> = graph.values().flatten().cloned().collect();
        let (before, files) = (graph.clone(), graph.len());
        graph.retain(|file, imports| {
            imports.retain(|import| before.contains_key(import));
            !imports.is_empty() && imported.contains(file)
        });
        if graph.len() == files {
            return graph;
        }
    }
}

#[test]
fn modules_import_only_what_their_row_lists() {
    let mut wrong = Vec::new();
    for (file, imports) in imports(false) {
        if is_of_the_node(&file) {
            continue;
        }
        let layer = layer_of(&file);
        let row = LAYERS.iter().find(|(name, _)| *name == layer);
        let (_, allowed) = row.unwrap_or_else(|| panic!("src/{layer} is not in the table"));
        for import in imports {
            if layer_of(&import) != layer && !names(allowed, import.split('/').nth(1).unwrap()) {
                wrong.push(format!("{file} imports {import}"));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

/// These modules are layers of their own, below or above the rest of their crate.
#[test]
fn formats_import_nothing_else_and_wallet_files_need_no_service() {
    let graph = imports(true);
    for (file, imports) in graph.iter().filter(|(file, _)| file.contains('/')) {
        for import in imports {
            for lowest in ["chain/storage", "chain/events", "network/wire"] {
                let is_allowed = !is_in(file, lowest) || is_in(import, lowest);
                assert!(is_allowed, "{file} imports {import}");
            }
            for highest in ["wallet/service", "wallet/snapshot"] {
                let is_allowed = !is_in(import, highest) || is_in(file, highest);
                assert!(is_allowed, "{file} imports {import}");
            }
        }
    }
    assert!(graph["chain/connect"].contains("chain/storage/batch"));
}

/// Cargo would let the lab use any module of the simulator.
#[test]
fn lab_reaches_the_simulator_through_traits() {
    for path in sources(&root().join("src/lab")) {
        let code = product_code(&path);
        let layer = layer_of(&module_of(&path));
        if !matches!(&*layer, "lab/experiment" | "lab/session") {
            for module in ["simulator", "scenario", "report", "program", "live"] {
                assert!(!names(&code, &format!("quarry_sim::{module}")), "{path:?}");
            }
        }
    }
}

/// Quarry's own calls use `quarry_rpc::requests`, so that the compiler checks them.
#[test]
fn only_the_rpc_command_calls_a_method_by_name() {
    let users: BTreeSet<_> = sources(&root().join("src"))
        .iter()
        .filter(|path| names(&product_code(path), "call_by_name"))
        .map(|path| module_of(path))
        .collect();
    assert_eq!(users, BTreeSet::from(["cli/commands/rpc", "rpc/client"].map(str::to_owned)));
}

/// The default target of `tracing` has the crate's name, which no documented log filter matches.
#[test]
fn lower_crates_log_only_with_a_documented_target() {
    for path in sources(&root().join("src")) {
        let code = product_code(&path);
        let code = code.replace("log::", "log_").replace("!(target:", "");
        for name in ["trace", "debug", "info", "warn", "error", "event", "span"] {
            let calls = [format!("{name}!"), format!("{name}_span!")];
            let is_direct = calls.iter().any(|call| names(&code, call));
            assert!(!is_direct || module_of(&path).starts_with("cli"), "{path:?}: use util::log");
        }
    }
}

#[test]
fn command_line_simulator_lab_and_explorer_have_no_import_cycle() {
    // A subdirectory of the explorer counts as one file.
    let node = |file: &str| {
        if is_in(file, "explorer") { layer_of(file) } else { file.to_owned() }
    };
    let mut left: BTreeMap<_, BTreeSet<_>> = BTreeMap::new();
    for (file, imports) in imports(false) {
        if ["cli/", "sim/", "lab/", "explorer"].iter().any(|it| file.starts_with(it)) {
            let others = imports.iter().map(|it| node(it)).filter(|it| *it != node(&file));
            left.entry(node(&file)).or_default().extend(others);
        }
    }
    assert!(left["lab/nodes/driver"].contains("lab/nodes/controller"));
    assert!(left["lab/nodes"].contains("lab/nodes/driver"));
    assert!(left["explorer/pages"].contains("explorer/site"));
    assert_eq!(cycles(left), BTreeMap::new());
}

#[test]
fn files_of_the_node_have_no_import_cycle_except_with_their_own_children() {
    let mut graph = imports(true);
    graph.retain(|file, _| is_of_the_node(file));
    for (file, imports) in &mut graph {
        imports.retain(|other| !is_in(file, other) && !is_in(other, file));
    }
    // This import goes through two re-exports and a group.
    assert!(graph["network/diagnosis/reporter"].contains("network/sync/progress"));
    assert_eq!(cycles(graph.clone()), BTreeMap::new());
    let context = graph.get_mut("network/context").unwrap();
    context.insert("network/diagnosis/reporter".into());
    assert!(cycles(graph).contains_key("network/context"));
}

/// The directories of `network`, lowest first.
const NETWORK: [&str; 10] = [
    "wire",
    "sync",
    "discovery",
    "transport",
    "relay",
    "req_resp",
    "peers",
    "behaviour",
    "diagnosis",
    "service",
];

/// The logic of all directories lies below their drivers, and each of the two follows [`NETWORK`].
#[test]
fn network_directories_import_only_lower_ones() {
    let rank = |file: &str| {
        let directory = file.strip_prefix("network/")?.split('/').next()?;
        let is_driver = file.contains("/driver") || ["diagnosis", "service"].contains(&directory);
        let position = NETWORK.iter().position(|it| *it == directory);
        let is_file = root().join(format!("src/{file}.rs")).is_file() && file.ends_with(directory);
        assert!(position.is_some() || is_file, "{directory} is not in the list");
        Some((is_driver, position?))
    };
    for (file, imports) in imports(true) {
        // A directory's `mod.rs` may re-export from its driver.
        let others = imports.iter().filter(|it| !Path::new(it).starts_with(&file));
        for (import, limit) in others.filter_map(|it| Some((it, rank(&file)?))) {
            assert!(rank(import) <= Some(limit), "{file} imports {import}");
            assert!(limit.0 || import != "network/context", "{file} is no driver");
        }
    }
}

/// A scenario takes its time and its blocks from the back end, so that a simulator can play it.
#[test]
fn scenarios_use_no_wall_clock_and_no_thread() {
    for path in sources(&root().join("src/sim/scenario")) {
        let code = product_code(&path);
        for word in ["Instant", "SystemTime", "Log", "thread", "tokio"] {
            assert!(!names(&code, word), "{} names {word}", path.display());
        }
    }
}

/// A simulated run follows from its seed alone, and gives the same bytes on every platform.
#[test]
fn simulator_uses_no_clock_no_thread_no_hash_map_and_no_system_mathematics() {
    for path in sources(&root().join("src/sim/simulator")) {
        let code = product_code(&path);
        for word in ["Instant", "SystemTime", "thread", "HashMap", "HashSet", "getrandom"] {
            assert!(!names(&code, word), "{} names {word}", path.display());
        }
        for call in [".ln(", ".exp(", ".powf(", ".powi("] {
            assert!(!code.contains(call), "{} calls {call}", path.display());
        }
    }
}

#[test]
fn external_crates_stay_in_their_module() {
    let mut wrong = Vec::new();
    for path in sources(&root().join("src")) {
        let module = module_of(&path);
        let code = product_code(&path);
        for (krate, home) in CONFINED {
            let used =
                names(&code, &format!("{krate}::")) || code.contains(&format!("use {krate}"));
            let is_home = home.split(' ').any(|home| is_in(&module, home));
            if used && !is_home {
                wrong.push(format!("{} names {krate}, which belongs to {home}", path.display()));
            }
        }
        if !module.starts_with("cli") && (names(&code, "println!") || names(&code, "eprintln!")) {
            let is_main = path.ends_with("src/main.rs");
            assert!(is_main, "{} prints; only cli may", path.display());
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

/// Markers of unsafe code. The bare word would also match a content security policy.
const UNSAFE_WORDS: [&str; 4] = ["unsafe {", "unsafe fn", "unsafe impl", "unsafe_code"];

#[test]
fn unsafe_code_is_only_in_simd_kernels_and_has_safety_notes() {
    let src = root().join("src");
    let mut found = Vec::new();
    for path in sources(&src) {
        let text = fs::read_to_string(&path).expect("a source is readable");
        let code = |line: &&str| !line.trim_start().starts_with("//");
        let uses = text
            .lines()
            .filter(code)
            .filter(|line| UNSAFE_WORDS.iter().any(|word| line.contains(word)))
            .count();
        if uses > 0 {
            let reasons = text.matches("// SAFETY: ").count();
            let blocks = text.matches("unsafe {").count();
            assert_eq!(reasons, blocks, "{}", path.display());
            let relative = path.strip_prefix(&src).expect("it is in src");
            found.push(relative.to_string_lossy().into_owned());
        }
    }
    found.sort();
    assert_eq!(found, UNSAFE, "files with unsafe code");
}

/// The network's state machines use neither libp2p nor a clock, so that a simulation can drive
/// them.
///
/// Covers libp2p pitfall 12.
#[test]
fn network_state_machines_use_no_clock_and_no_libp2p() {
    let src = root().join("src");
    let pure = [
        "network/sync",
        "network/relay/compact",
        "network/relay/mempool_sync.rs",
        "network/req_resp/budget",
        "network/relay/gossip/outbox.rs",
        "network/relay/gossip/recent.rs",
        "core/util/token_bucket.rs",
    ];
    for path in pure {
        assert!(src.join(path).exists(), "src/{path} was moved");
    }
    for path in sources(&src) {
        let relative = path.strip_prefix(&src).expect("it is in src");
        if !pure.iter().any(|pure| relative.starts_with(pure))
            || module_of(&path).contains("/driver")
        {
            continue;
        }
        let code = product_code(&path);
        for word in ["libp2p", "Instant", "SystemTime", "unix_now", "tokio", "async"] {
            assert!(!names(&code, word), "{} names {word}", path.display());
        }
    }
}

#[test]
fn word_search_respects_word_boundaries() {
    assert!(names("use crate::chain::Tip;", "crate::chain"));
    assert!(!names("use crate::chainsaw;", "crate::chain"));
    assert!(!names("my_crate::chain", "crate::chain"));
}

#[test]
fn only_the_os_module_differs_between_linux_and_macos() {
    for path in sources(&root().join("src")) {
        let code = product_code(&path);
        let is_specific =
            ["target_os", "\"/proc", "\"/sys/"].iter().any(|word| code.contains(word));
        assert!(!is_specific || layer_of(&module_of(&path)) == "core/os", "{}", path.display());
    }
}

/// To update the oracle, copy `Cargo.lock` to `tests/oracle`, and run `cargo fetch` there.
#[test]
fn oracle_tests_the_shipped_versions_of_dependencies() {
    let [shipped, oracle] = ["Cargo.lock", "tests/oracle/Cargo.lock"]
        .map(|path| fs::read_to_string(root().join(path)).unwrap());
    for package in oracle.split("[[package]]\n").skip(1) {
        let lines: Vec<_> = package.lines().take(2).collect();
        assert!(!shipped.contains(lines[0]) || shipped.contains(&lines.join("\n")), "{lines:?}");
    }
}
