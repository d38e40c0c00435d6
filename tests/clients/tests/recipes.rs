//! Runs the recipes of `docs/development.md` as printed. The Python and Bash code is read from the page.
//! The Rust code is compiled from `recipes/bdk.rs`, which must equal the page's code.

#[path = "../recipes/bdk.rs"]
mod bdk;

use std::path::Path;
use std::process::Command;
use std::sync::LazyLock;
use std::{env, fs};

use bitcoincore_rpc::{Auth, Client};
use quarry_clients::harness::{binary, free_ports, output_of, remove_settings, text_of};
use quarry_clients::{Node, python, skipped};
use tempfile::TempDir;
use test_support::namespace;

const PAGE_PATH: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/development.md");
static PAGE: LazyLock<String> = LazyLock::new(|| fs::read_to_string(PAGE_PATH).unwrap());
/// The argument of `timeout` that ends a recipe which waits for a state that never comes.
const TIME_LIMIT: &str = "15m";

/// Returns the page's code blocks in `language`.
fn code_blocks<const COUNT: usize>(language: &str) -> [&'static str; COUNT] {
    let fenced = PAGE.split("```").skip(1).step_by(2);
    let blocks = fenced.filter_map(|block| block.strip_prefix(language)?.strip_prefix('\n'));
    let blocks: Vec<_> = blocks.collect();
    blocks
        .try_into()
        .unwrap_or_else(|_| panic!("expected {COUNT} blocks of {language} in docs/development.md"))
}

fn directory_with(files: &[(&str, &str)]) -> TempDir {
    let directory = tempfile::tempdir().expect("a temporary directory can be created");
    for (name, text) in files {
        fs::write(directory.path().join(name), text).expect("the directory is writable");
    }
    directory
}

/// Returns a command that runs its arguments in `directory`, with the tested `quarry` on the `PATH`.
/// Where the system permits it, loopback is the command's only network interface.
fn command_in(directory: &Path) -> Command {
    let mut command = namespace::command("ip link set lo up").unwrap_or_else(|| {
        skipped("the recipe's network namespace", "it cannot be created");
        Command::new("env")
    });
    remove_settings(&mut command);
    let inherited = env::var_os("PATH").unwrap_or_default();
    let binaries = Path::new(binary()).parent().map(Path::to_path_buf);
    let path = env::join_paths(binaries.into_iter().chain(env::split_paths(&inherited)));
    command
        .args(["timeout", TIME_LIMIT])
        .env("PATH", path.expect("no directory's name has a colon"))
        .env("no_proxy", "*")
        .current_dir(directory);
    command
}

/// Returns whether the command succeeded, and all that it printed.
fn run(command: &mut Command) -> (bool, String) {
    let output = output_of(command).expect("the command starts");
    (output.status.success(), text_of(&output))
}

/// Runs the page's example and `scripts/test_fixture.py` on each of two workers, at the same time.
fn pytest(conftest: &str) -> (bool, String) {
    let [_, example, _, _, _] = code_blocks("python");
    let directory = directory_with(&[
        ("conftest.py", conftest),
        ("test_example.py", example),
        ("test_fixture.py", include_str!("../scripts/test_fixture.py")),
    ]);
    run(command_in(directory.path())
        .arg(python())
        .args("-m pytest -n 2 --dist each --basetemp temporary".split(' ')))
}

/// Inserts `addition` before `anchor`, which must occur exactly once.
fn insert_before(code: &str, anchor: &str, addition: &str) -> String {
    assert_eq!(code.matches(anchor).count(), 1, "{anchor}");
    code.replace(anchor, &format!("{addition}{anchor}"))
}

#[test]
fn pytest_recipe_isolates_tests_with_the_faucet_and_with_funded_accounts() {
    let [printed, _, _, _, _] = code_blocks("python");
    let (passed, output) = pytest(printed);
    assert!(passed && output.contains(" 14 passed"), "{output}");

    // `--fund` loads a second wallet, so a call without a wallet path is ambiguous.
    let funded = insert_before(printed, r#""--automine""#, r#""--fund", "1", "#);
    let (passed, output) = pytest(&funded);
    assert!(!passed, "{output}");
    assert!(output.contains("getnewaddress: {'code': -19"), "{output}");

    let remedy = r#"call("unloadwallet", "")"#;
    assert!(PAGE.contains(remedy), "the page names the remedy");
    let unloaded = insert_before(&funded, r#"call("createwallet""#, &format!("{remedy}; "));
    let (passed, output) = pytest(&unloaded);
    assert!(passed && output.contains(" 14 passed"), "{output}");
}

#[test]
fn partition_recipe_reverses_a_payment() {
    let [_, _, fixture, recipe, _] = code_blocks("python");
    let directory = directory_with(&[("conftest.py", fixture), ("test_partition.py", recipe)]);
    let (passed, output) = run(command_in(directory.path())
        .arg(python())
        .args("-m pytest --basetemp temporary".split(' ')));
    assert!(passed && output.contains(" 1 passed"), "{output}");
}

#[test]
fn bdk_recipe_follows_a_reorg() {
    assert_eq!(code_blocks("rust"), [include_str!("../recipes/bdk.rs")]);
    let node = Node::start();
    let url = format!("http://{}", node.address());
    let rpc = Client::new(&url, Auth::CookieFile(node.cookie_file())).expect("a cookie");
    bdk::follow_a_reorg(&rpc, &node.esplora_url()).expect("the recipe succeeds");
}

#[test]
#[ignore = "needs Electrum and ElectrumX, which `make test-electrum` installs"]
fn electrum_recipe_receives_sends_and_follows_reorgs_and_a_restore() {
    let [recipe, restore] = code_blocks("bash");
    let directory = directory_with(&[("recipe.sh", recipe), ("restore.sh", restore)]);
    // Without a namespace, the recipe's default port could belong to another server.
    let [port] = free_ports();
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("scripts/electrum_wallet.sh");
    let (passed, output) =
        run(command_in(directory.path()).arg(script).env("ELECTRUMX_PORT", port.to_string()));
    let log = fs::read_to_string(directory.path().join("electrumx.log")).unwrap_or_default();
    assert!(passed, "{output}\nElectrumX's log:\n{log}");
}
