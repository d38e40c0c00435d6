//! Help layout: groups the commands in `quarry --help` under headings, and fixes the usage lines.
//!
//! clap renders a single list of commands. This module rearranges the rendered entries, so that
//! each description is still written only once, on its command.

use clap::Command;
use itertools::Itertools;

/// Help headings and their commands. Every visible command must be in exactly one group.
const GROUPS: [(&str, &[&str]); 6] = [
    (
        "Getting started",
        &["up", "stop", "status", "create-wallet", "get-balance", "send", "network"],
    ),
    (
        "Node",
        &["down", "logs", "peers", "rpc", "rpc-auth", "network-key", "health", "doctor", "replica"],
    ),
    (
        "Chain",
        &[
            "init-blockchain",
            "print-blockchain",
            "mine",
            "bench-miner",
            "chain",
            "import-blocks",
            "export-blocks",
            "verify-chain",
            "reindex",
            "reset",
        ],
    ),
    ("Development", &["faucet", "reorg", "snapshot"]),
    ("Wallet", &["list-addresses", "restore-wallet", "wallet"]),
    ("Shell", &["completions", "man"]),
];

/// clap's help template without the command list. The grouped list is passed as `before-help`.
const TEMPLATE: &str = "{about-with-newline}
{usage-heading} {usage}

{before-help}Options:
{options}{after-help}";

/// Replaces the flat command list in the help of `command` with the grouped list.
pub(super) fn grouped(command: Command) -> Command {
    let list = command.clone().help_template("{subcommands}").render_help().ansi().to_string();
    let entries = entries(&list);
    let names: Vec<&str> = visible(&command).map(Command::get_name).collect();
    let entry_of = |member: &&str| entries.get(names.iter().position(|name| name == member)?);
    let groups = GROUPS.map(|(heading, members)| {
        format!("{heading}:\n{}", members.iter().filter_map(entry_of).join("\n"))
    });
    command.before_help(groups.join("\n\n")).help_template(TEMPLATE)
}

fn visible(command: &Command) -> impl Iterator<Item = &Command> {
    command.get_subcommands().filter(|subcommand| !subcommand.is_hide_set())
}

/// Splits clap's rendered list into entries. Continuation lines are indented more than the first
/// line of an entry.
fn entries(list: &str) -> Vec<String> {
    let mut entries: Vec<String> = Vec::new();
    for line in list.lines() {
        match entries.last_mut() {
            Some(entry) if line.starts_with("   ") => {
                entry.push('\n');
                entry.push_str(line);
            }
            _ => entries.push(line.to_owned()),
        }
    }
    entries
}

/// Makes `command` and all its subcommands use the same usage line in help and in errors.
///
/// In errors, clap lists the supplied arguments as if they were required, including those set by
/// environment variables: `--datadir` appears whenever `QUARRY_DATADIR` is set. To avoid that,
/// errors reuse the usage line of the help.
pub(super) fn with_fixed_usage(command: Command) -> Command {
    // Subcommands get their full names and the global flags only when the command is built.
    let mut built = command.clone();
    built.build();
    copy_usage(command, &mut built)
}

/// Gives `command` and its subcommands the usage lines of `built`, a built copy of `command`.
fn copy_usage(command: Command, built: &mut Command) -> Command {
    let line = built.render_usage().ansi().to_string();
    let command = command.mut_subcommands(|subcommand| {
        match built.find_subcommand_mut(subcommand.get_name()) {
            Some(built) => copy_usage(subcommand, built),
            None => subcommand,
        }
    });
    // Drop the "Usage:" heading, which clap adds again.
    match line.split_once(' ') {
        Some((_, usage)) => command.override_usage(usage.to_owned()),
        None => command,
    }
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::super::Args;
    use super::*;

    #[test]
    fn every_command_appears_once_with_its_description() {
        for width in [40, 80, 200] {
            let mut command = grouped(Args::command().term_width(width));
            let help = command.render_help().to_string();
            let words = |text: &str| text.split_whitespace().collect::<Vec<_>>().join(" ");
            let shown = words(&help);
            for listed in visible(&Args::command()) {
                let about =
                    listed.get_about().expect("every command has a description").to_string();
                let entry = words(&format!("{} {about}", listed.get_name()));
                assert_eq!(shown.matches(&entry).count(), 1, "{entry}\n{help}");
            }
            let grouped: usize = GROUPS.iter().map(|(_, members)| members.len()).sum();
            assert_eq!(grouped, visible(&Args::command()).count());
            assert!(!help.contains("entrance"), "{help}");
        }
    }
}
