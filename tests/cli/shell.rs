//! Shell completions and man pages.

use std::fs;

use test_support::cli::DataDir;

#[test]
fn bash_completes_commands_and_flags() {
    let datadir = DataDir::new();
    let script = datadir.run(&["completions", "bash"]).ok();
    let complete = |previous: &str, word: &str| {
        let words = if previous == "quarry" { "" } else { previous };
        let driver = format!(
            "{script}\nCOMP_WORDS=(quarry {words} {word}); COMP_CWORD=$((${{#COMP_WORDS[@]}} - 1))\n\
             _quarry quarry {word} {previous}; echo \"${{COMPREPLY[*]}}\""
        );
        fs::write(datadir.file("driver"), driver).unwrap();
        datadir.shell("bash \"$QUARRY_DATADIR/driver\"").ok()
    };
    assert_eq!(complete("quarry", "get-b"), "get-balance");
    assert_eq!(complete("send", "--am"), "--amount");
}

#[test]
fn completions_need_a_known_shell_but_no_valid_settings() {
    let datadir = DataDir::new();
    fs::write(datadir.file("quarry.toml"), "not TOML").unwrap();
    for shell in ["zsh", "fish"] {
        let script = datadir.run(&["completions", shell]).ok();
        assert!(script.contains("init-blockchain"), "{shell}");
    }
    datadir.run(&["completions", "csh"]).fails(2, &["'csh'", "bash", "zsh"]);
}

#[test]
fn man_writes_a_page_for_each_command() {
    let datadir = DataDir::new();
    let pages = datadir.file("man/man1");
    datadir.run(&["man", pages.to_str().unwrap()]).ok();
    let page = |name: &str| fs::read_to_string(pages.join(name)).unwrap();
    assert!(page("quarry.1").contains(r"quarry\-send(1)"));
    assert!(page("quarry-send.1").contains(r"\-\-amount"));
    let file = pages.join("quarry.1");
    datadir.run(&["man", file.to_str().unwrap()]).fails(1, &["cannot write man pages", "quarry.1"]);
}
