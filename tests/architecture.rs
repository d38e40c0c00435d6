//! Enforces the layers of `docs/dev/architecture.md`: which module may import which, and where
//! each external crate may be used.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

/// Each module of `src/` and the modules that it may import, lowest layer first.
const LAYERS: [(&str, &str); 21] = [
    ("os", ""),
    ("util", ""),
    ("primitives", ""),
    ("keys", "primitives"),
    ("wire", "primitives"),
    ("http", ""),
    ("events", "util primitives"),
    ("consensus", "util primitives keys"),
    ("storage", "util primitives"),
    ("chain", "os util primitives keys events consensus storage"),
    ("mempool", "os primitives events consensus chain"),
    ("wallet", "os util primitives keys consensus storage"),
    (
        "miner",
        "os util primitives keys http events consensus chain mempool",
    ),
    (
        "network",
        "os util primitives wire events consensus chain mempool",
    ),
    (
        "wallet_service",
        "os util primitives keys events consensus storage chain mempool wallet",
    ),
    (
        "snapshot",
        "os util primitives consensus storage chain wallet",
    ),
    (
        "rpc",
        "os util primitives keys http events consensus chain mempool wallet miner network wallet_service snapshot",
    ),
    (
        "explorer",
        "util primitives keys http events consensus storage chain mempool miner network",
    ),
    (
        "node",
        "os util primitives http events consensus storage chain mempool wallet miner network wallet_service snapshot rpc explorer",
    ),
    (
        "lab",
        "os util primitives keys http consensus miner network rpc explorer node",
    ),
    (
        "cli",
        "os util primitives keys consensus chain wallet miner network snapshot rpc node lab",
    ),
];

/// Each module of `src/lab/` and the modules of the lab that it may import, lowest layer first.
const LAB_LAYERS: [(&str, &str); 13] = [
    ("error", ""),
    ("statistics", ""),
    ("model", "error statistics"),
    ("directory", "error"),
    ("nodes", "error model directory"),
    ("simulator", "error model"),
    ("scenario", "error statistics model"),
    ("program", "error model scenario"),
    ("report", "error statistics model scenario"),
    ("class", "error model directory nodes"),
    ("dashboard", "error model directory class"),
    (
        "experiment",
        "error statistics model directory nodes simulator scenario report dashboard",
    ),
    (
        "session",
        "error model directory nodes simulator scenario report class dashboard",
    ),
];

/// External crates that only one module may use.
const CONFINED: [(&str, &str); 6] = [
    ("bitcoin", "wallet"),
    ("rocksdb", "storage"),
    ("bincode", "storage"),
    ("k256", "keys"),
    ("prost", "wire"),
    ("libp2p", "network"),
];

/// The only files with `unsafe`: the SIMD kernels.
const UNSAFE: [&str; 4] = [
    "miner/sha256d/armv8.rs",
    "miner/sha256d/avx2.rs",
    "miner/sha256d/avx512.rs",
    "miner/sha256d/sha_ni.rs",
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

/// Returns a file's code without comments and without its test module. A test file has none.
fn product_code(path: &Path) -> String {
    let is_test = path.components().any(|part| {
        matches!(
            part.as_os_str().to_str(),
            Some("tests" | "tests.rs" | "testing.rs" | "testing")
        )
    });
    if is_test {
        return String::new();
    }
    let text = fs::read_to_string(path).expect("a source is readable");
    let code = text
        .split("#[cfg(test)]\nmod tests {")
        .next()
        .unwrap_or_default();
    code.lines()
        .filter(|line| !line.trim_start().starts_with("//"))
        .collect::<Vec<_>>()
        .join("\n")
}

/// Returns the top-level module of a file, or `None` for `lib.rs` and `main.rs`.
fn module_of(path: &Path) -> Option<String> {
    let relative = path.strip_prefix(root().join("src")).ok()?;
    let mut parts = relative.components();
    let first = parts.next()?.as_os_str().to_str()?.to_owned();
    parts.next().map(|_| first)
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
fn modules_import_only_what_their_row_lists() {
    let mut wrong = Vec::new();
    for path in sources(&root().join("src")) {
        let Some(module) = module_of(&path) else {
            continue;
        };
        let (_, allowed) = LAYERS
            .iter()
            .find(|(name, _)| *name == module)
            .unwrap_or_else(|| panic!("src/{module} is not in the table"));
        let code = product_code(&path);
        // A grouped import would hide its modules from the search below.
        if code.contains("use crate::{") {
            wrong.push(format!("{} has a grouped `crate` import", path.display()));
        }
        for (other, _) in LAYERS {
            let used = names(&code, &format!("crate::{other}"));
            if used && other != module && !names(allowed, other) {
                wrong.push(format!("{} imports {other}", path.display()));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn layers_import_only_lower_layers() {
    for layers in [&LAYERS[..], &LAB_LAYERS] {
        for (row, (module, allowed)) in layers.iter().enumerate() {
            for import in allowed.split_whitespace() {
                let is_lower = layers[..row].iter().any(|(lower, _)| *lower == import);
                assert!(is_lower, "{module} may not import {import}");
            }
        }
    }
}

/// Returns the paths that start with `self::`, `super::` or `crate::` in `code`, with groups expanded.
fn relative_paths(code: &str) -> Vec<String> {
    let is_path = |c: char| c.is_alphanumeric() || matches!(c, '_' | ':');
    let mut paths = Vec::new();
    for start in ["self::", "super::", "crate::"] {
        for (at, _) in code.match_indices(start) {
            if code[..at].ends_with(is_path) || code[..at].ends_with("pub(in ") {
                continue;
            }
            let rest = code[at..].trim_start_matches(is_path);
            let path = &code[at..code.len() - rest.len()];
            match rest.strip_prefix('{').and_then(|rest| rest.split_once('}')) {
                Some((group, _)) => {
                    let items = group
                        .split(',')
                        .filter_map(|item| item.split_whitespace().next());
                    paths.extend(items.map(|item| format!("{path}{item}")));
                }
                None => paths.push(path.to_owned()),
            }
        }
    }
    paths
}

/// Maps each file of the lab, named as `lab::nodes::client`, to the files of the lab that it imports.
fn lab_imports() -> BTreeMap<String, BTreeSet<String>> {
    let src = root().join("src");
    let module = |path: &Path| {
        let relative = path.strip_prefix(&src).expect("it is in src");
        let name = relative.with_extension("").to_string_lossy().into_owned();
        name.trim_end_matches("/mod").replace('/', "::")
    };
    let files = sources(&src.join("lab")).into_iter();
    let code: BTreeMap<_, _> = files
        .map(|path| (module(&path), product_code(&path)))
        .filter(|(_, code)| !code.is_empty())
        .collect();
    let imports_of = |file: &String| {
        // A `mod.rs` re-exports from its children without `self::`.
        let paths = relative_paths(&code[file].replace("use ", "use self::")).into_iter();
        let resolve = |path: String| {
            let mut parts = Vec::from_iter(file.split("::"));
            for part in path.split("::") {
                match part {
                    "self" => {}
                    "crate" => parts.clear(),
                    "super" => drop(parts.pop()),
                    name => parts.push(name),
                }
            }
            let mut prefixes = (1..=parts.len()).rev().map(|len| parts[..len].join("::"));
            prefixes.find(|prefix| code.contains_key(prefix))
        };
        paths
            .filter_map(resolve)
            .filter(|other| other != file)
            .collect()
    };
    code.keys()
        .map(|file| (file.clone(), imports_of(file)))
        .collect()
}

#[test]
fn lab_modules_import_only_what_their_row_lists() {
    let layer = |file: &str| file.split("::").nth(1).unwrap_or("lab").to_owned();
    let mut wrong = Vec::new();
    for (file, imports) in lab_imports().iter().filter(|(file, _)| *file != "lab") {
        let own = layer(file);
        let row = LAB_LAYERS.iter().find(|(name, _)| *name == own);
        let (_, allowed) = row.unwrap_or_else(|| panic!("src/lab/{own} is not in the table"));
        for import in imports {
            if layer(import) != own && !names(allowed, &layer(import)) {
                wrong.push(format!("{file} imports {import}"));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn lab_files_have_no_import_cycle() {
    let mut left = lab_imports();
    assert!(left["lab::nodes::driver"].contains("lab::nodes::controller"));
    assert!(left["lab::nodes"].contains("lab::nodes::driver"));
    // Removing the files that import nothing, or that nothing imports, leaves only the cycles.
    for _ in 0..left.len() {
        let all = left.clone();
        left.retain(|file, imports| {
            imports.retain(|import| all.contains_key(import));
            !imports.is_empty() && all.values().any(|others| others.contains(file))
        });
    }
    assert!(left.is_empty(), "{left:#?}");
}

/// A scenario takes its time and its blocks from the back end, so that a simulator can play it.
#[test]
fn scenarios_use_no_rpc_no_wall_clock_and_no_thread() {
    for path in sources(&root().join("src/lab/scenario")) {
        let code = product_code(&path);
        for word in ["rpc", "Instant", "SystemTime", "Log", "thread", "tokio"] {
            assert!(!names(&code, word), "{} names {word}", path.display());
        }
    }
}

/// A simulated run follows from its seed alone, and gives the same bytes on every platform.
#[test]
fn simulator_uses_no_clock_no_thread_no_hash_map_and_no_system_mathematics() {
    for path in sources(&root().join("src/lab/simulator")) {
        let code = product_code(&path);
        for word in [
            "rpc",
            "Instant",
            "SystemTime",
            "thread",
            "HashMap",
            "HashSet",
            "getrandom",
        ] {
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
        let module = module_of(&path).unwrap_or_default();
        let code = product_code(&path);
        for (krate, home) in CONFINED {
            let used =
                names(&code, &format!("{krate}::")) || code.contains(&format!("use {krate}"));
            if used && module != home {
                wrong.push(format!(
                    "{} names {krate}, which belongs to {home}",
                    path.display()
                ));
            }
        }
        if module != "cli" && (names(&code, "println!") || names(&code, "eprintln!")) {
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
        "network/compact",
        "network/req_resp/budget",
        "network/gossip/outbox.rs",
        "network/gossip/recent.rs",
        "util/token_bucket.rs",
    ];
    for path in pure {
        assert!(src.join(path).exists(), "src/{path} was moved");
    }
    for path in sources(&src) {
        let relative = path.strip_prefix(&src).expect("it is in src");
        if !pure.iter().any(|pure| relative.starts_with(pure)) {
            continue;
        }
        let code = product_code(&path);
        for word in [
            "libp2p",
            "Instant",
            "SystemTime",
            "unix_now",
            "tokio",
            "async",
        ] {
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
