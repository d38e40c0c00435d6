//! Tests of command names, aliases, suggestions and value errors.

use std::fs;
use std::path::{Path, PathBuf};

use super::*;

fn name(words: &[&str]) -> String {
    let parsed = Args::try_parse_from(["quarry"].iter().chain(words));
    match parsed {
        Ok(args) => {
            format!("{:?}", args.command).chars().take_while(|c| c.is_alphabetic()).collect()
        }
        Err(error) => error.kind().to_string(),
    }
}

#[test]
fn clap_definitions_are_consistent() {
    Args::command().debug_assert();
}

#[test]
fn commands_match_by_name_prefix_or_letter() {
    for (words, command) in [
        (vec!["create-wallet"], "CreateWallet"),
        (vec!["cr"], "CreateWallet"),
        (vec!["c"], "CreateWallet"),
        (vec!["l"], "ListAddresses"),
        (vec!["i", "--address", "1"], "InitBlockchain"),
        (vec!["p"], "PrintBlockchain"),
        (vec!["g", "--address", "1"], "GetBalance"),
        (vec!["s", "--from", "1", "--to", "2", "--amount", "3"], "Send"),
        (vec!["u"], "Up"),
        (vec!["mi", "5"], "Mine"),
        (vec!["st"], "Status"),
        (vec!["sto"], "Stop"),
        (vec!["im", "file"], "ImportBlocks"),
        (vec!["ch", "show"], "Chain"),
        (vec!["healt"], "Health"),
        (vec!["network"], "Network"),
    ] {
        assert_eq!(name(&words), command, "{words:?}");
    }
    assert_eq!(name(&["network-k", "new"]), "NetworkKey");
    assert!(
        Args::try_parse_from(["quarry", "rest"]).is_ok(),
        "the prefix matches only restore-wallet"
    );
    assert!(
        Args::try_parse_from(["quarry", "r"]).is_err(),
        "the prefix is ambiguous: rpc, reindex or restore-wallet"
    );
}

#[test]
fn hidden_command_does_not_take_the_prefix_of_a_visible_one() {
    let args = Args::read(["quarry", "network", "n"].map(OsString::from)).unwrap();
    let Command::Network(network) = args.command else { panic!("network") };
    assert!(matches!(network.command, Some(NetworkCommand::Next)));
}

#[test]
fn up_after_network_is_ignored_unless_it_is_a_value() {
    let read = |line: &str| format!("{:?}", Args::read(line.split(' ').map(Into::into)).unwrap());
    assert_eq!(
        read("quarry --datadir up network --num-nodes 2 --fresh up -d"),
        read("quarry --datadir up network --num-nodes 2 --fresh -d")
    );
    for line in ["quarry network --scenario up", "quarry network lesson up"] {
        assert!(read(line).contains("Some(\"up\")"), "{line}");
    }
}

/// Suggestions omit aliases such as `st`, and include nested commands and RPC methods.
#[test]
fn mistyped_command_gets_a_suggestion() {
    let error_text = |words: &[&str]| {
        let words = ["quarry"].iter().chain(words).map(Into::into);
        let error = Args::read(words).expect_err("the command is unknown");
        assert_eq!(error.exit_code(), 2);
        error.to_string()
    };
    let mistyped = error_text(&["netwrok"]);
    assert!(mistyped.contains("'network'"), "{mistyped}");
    let mistyped = error_text(&["stp"]);
    assert!(mistyped.contains("'stop'") && !mistyped.contains("'st'"), "{mistyped}");
    let missing = error_text(&["--json"]);
    assert!(missing.contains("'--help'") && !missing.contains(" st,"), "{missing}");
    for (word, line) in [
        ("getblockcount", "'rpc getblockcount'"),
        // A whole command would lack the user's --datadir, and stop another node.
        ("restart", "'down', and then 'up'"),
        ("cut", "'network cut'"),
        // Must not be parsed as a prefix of `health`.
        ("heal", "'network heal'"),
    ] {
        let error_text = error_text(&[word]);
        assert!(error_text.contains(line), "{error_text}");
    }
    let args = Args::read(["quarry", "healt"].map(Into::into)).expect("unambiguous prefix");
    assert!(matches!(args.command, Command::Health));
    assert!(!error_text(&["nonsense"]).contains("did you mean '"));
}

#[test]
fn global_flags_work_before_and_after_the_command() {
    for words in [
        ["quarry", "--json", "rpc", "getblockhash", "-1", "--datadir=x"],
        ["quarry", "rpc", "--datadir=x", "getblockhash", "-1", "--json"],
    ] {
        let args = Args::try_parse_from(words).expect("valid arguments");
        assert!(args.global.json && args.global.datadir == Some("x".into()));
        let Command::Rpc(rpc) = args.command else { panic!("rpc") };
        assert_eq!(rpc.params, ["-1"]);
    }
}

#[test]
fn invalid_values_are_rejected_with_the_expected_format() {
    for (words, expected) in [
        (vec!["quarry", "up", "--threads", "0"], "from 1 to 1024; --no-mine"),
        (vec!["quarry", "bench-miner", "--threads", "100000"], "from 1 to 1024"),
        (vec!["quarry", "up", "--cpu-share", "25"], "such as 0.25 for a quarter"),
        (vec!["quarry", "up", "--miner-nice", "20"], "0 (normal priority) to 19"),
        (vec!["quarry", "mine", "0"], "positive whole number"),
        (vec!["quarry", "peers", "ban", "1", "--hours", "0"], "positive whole number"),
        (vec!["quarry", "bench-miner", "--rounds", "0"], "positive whole number"),
        (vec!["quarry", "up", "--bootnode", "a:1,b:0"], "expected 1 to 65535"),
        (vec!["quarry", "up", "--external-address", "a.example"], "the port is missing"),
        (vec!["quarry", "up", "--allow-host", "a b"], "plain host name"),
    ] {
        let error = Args::try_parse_from(words).unwrap_err();
        assert_eq!(error.exit_code(), 2);
        assert!(error.to_string().contains(expected), "{error}");
    }
}

#[test]
fn invalid_amounts_are_rejected_with_the_reason() {
    for (amount, expected) in [
        ("0", "minimum is 0.00000001"),
        ("0.0", "minimum is 0.00000001"),
        ("-5", "negative"),
        ("0.123456789", "8 decimals"),
        ("21000001", "maximum supply of 21000000"),
        ("five", "decimal number"),
    ] {
        let words = ["quarry", "send", "--from", "a", "--to", "b", "--amount", amount];
        let error = Args::try_parse_from(words).unwrap_err();
        assert_eq!(error.exit_code(), 2);
        assert!(error.to_string().contains(expected), "{amount}: {error}");
    }
}

/// Returns the first word of `typed` (a command line without the program name) that is neither a
/// subcommand nor a flag of the preceding command.
fn unknown_word<'a>(root: &clap::Command, typed: &'a str) -> Option<&'a str> {
    let mut command = root;
    let mut words = typed.split_whitespace().peekable();
    while let Some(word) = words.next() {
        if word == "--" {
            // `network exec` runs the rest as a command of its own.
            command = root;
        } else if let Some(flag) = word.strip_prefix("--") {
            let name = flag.split('=').next();
            let mut known = command.get_arguments();
            let Some(argument) = known.find(|argument| {
                let names = argument.get_long_and_visible_aliases().unwrap_or_default();
                name.is_some_and(|name| names.contains(&name))
            }) else {
                return Some(word);
            };
            if argument.get_action().takes_values() && !flag.contains('=') {
                words.next_if(|value| !value.starts_with("--"));
            }
        } else if let Some(letter) = word.strip_prefix('-').filter(|_| command.has_subcommands()) {
            let mut shorts = command.get_arguments().filter_map(clap::Arg::get_short);
            if !shorts.any(|short| letter == short.to_string()) {
                return Some(word);
            }
        } else if command.has_subcommands()
            && (command.get_name(), word) != ("network", "up")
            && word.bytes().all(|c| c.is_ascii_lowercase() || c == b'-')
        {
            match command.find_subcommand(word) {
                Some(below) => command = below,
                None => return Some(word),
            }
        }
    }
    None
}

/// Returns the Markdown files in `dir` and all its subdirectories.
fn markdown_files(dir: &Path) -> Vec<PathBuf> {
    let mut files = Vec::new();
    for entry in fs::read_dir(dir).expect("list the directory") {
        let path = entry.expect("list the directory").path();
        if path.is_dir() {
            files.extend(markdown_files(&path));
        } else if path.extension().is_some_and(|extension| extension == "md") {
            files.push(path);
        }
    }
    files
}

#[test]
fn examples_in_the_help_use_existing_commands_and_flags() {
    let mut command = Args::command();
    command.build();
    for subcommand in Args::command().get_subcommands() {
        let name = subcommand.get_name();
        let examples = subcommand.get_after_help().expect(name).to_string();
        assert!(examples.contains(name), "{name} has no example");
        for line in examples.lines() {
            let typed = line.strip_prefix("  quarry ").unwrap_or_default();
            assert_eq!(unknown_word(&command, typed), None, "{line}");
        }
    }
}

#[test]
fn commands_quoted_in_the_docs_exist() {
    let mut command = Args::command();
    command.build();
    assert_eq!(unknown_word(&command, "network heal --nodes 3"), Some("--nodes"));
    assert_eq!(unknown_word(&command, "--chain dev heal"), Some("heal"));
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    for path in markdown_files(&root.join("docs"))
        .into_iter()
        .chain(["README.md", "CHANGELOG.md"].map(|name| root.join(name)))
    {
        let text = fs::read_to_string(&path).expect("read the document");
        let typed = ["$ quarry ", "`quarry "].map(|start| text.split(start).skip(1));
        for typed in typed.into_iter().flatten() {
            let line = typed.split(['`', '#', '\n']).next().unwrap_or_default();
            let unknown = unknown_word(&command, line);
            assert_eq!(unknown, None, "{}: quarry {line}", path.display());
        }
    }
}
