//! Rejects flags that belong to a command whose subcommand runs instead, if ignoring them could change
//! the result.

use clap::parser::ValueSource;
use clap::{ArgMatches, Command};

/// Returns an error message for the first flag that would have no effect because a subcommand
/// follows it, such as `--nodes` in `quarry network --nodes 5 status`.
pub(super) fn find(mut command: &Command, mut matches: &ArgMatches) -> Option<String> {
    while let Some((name, sub_matches)) = matches.subcommand()
        && let Some(subcommand) = command.find_subcommand(name)
    {
        for arg in command.get_arguments() {
            let id = arg.get_id().as_str();
            let flag = arg.get_long().unwrap_or(id);
            let is_given = matches.value_source(id) == Some(ValueSource::CommandLine);
            if !is_given || arg.is_global_set() || is_read_by(name, flag) {
                continue;
            }
            let cause = format!("--{flag} has no effect before '{name}'");
            if has_flag(subcommand, flag) {
                return Some(format!("{cause}; write it after the word '{name}'"));
            }
            if !can_be_ignored(name, flag) {
                return Some(cause);
            }
        }
        // `network run` uses the global `--chain` only to describe nodes that it attaches to.
        if name == "run"
            && sub_matches.value_source("chain") == Some(ValueSource::CommandLine)
            && !sub_matches.contains_id("attach")
        {
            return Some("--chain has no effect, because a scenario has its own chain".to_owned());
        }
        command = subcommand;
        matches = sub_matches;
    }
    None
}

fn has_flag(command: &Command, flag: &str) -> bool {
    command.get_arguments().any(|arg| arg.get_long() == Some(flag))
}

/// Whether a subcommand of `network` has the same result without this flag, which starts a lab. A
/// script can then pass the same flags to start a lab, to look at it and to stop it.
fn can_be_ignored(subcommand: &str, flag: &str) -> bool {
    match flag {
        // These do not shape the network.
        "detach" | "open" | "dashboard-listen" | "allow-host" => true,
        // The user expects data to be deleted.
        "fresh" => false,
        _ => matches!(subcommand, "status" | "save" | "scenarios" | "down"),
    }
}

/// Whether a subcommand handles this flag of its parent itself, by using it or by rejecting it.
fn is_read_by(subcommand: &str, flag: &str) -> bool {
    match flag {
        "seed" => subcommand == "run",
        "class-name" => !matches!(subcommand, "run" | "attach" | "scenarios" | "node"),
        _ => matches!(flag, "simulate" | "class" | "lessons"),
    }
}

#[cfg(test)]
mod tests {
    use clap::{Arg, CommandFactory};

    use super::*;
    use crate::cli::args::Args;

    /// Tries every flag of `command` before each of its subcommands, and returns the number of pairs.
    fn check(command: &Command) -> usize {
        let mut pairs = 0;
        for subcommand in command.get_subcommands() {
            let name = subcommand.get_name();
            for arg in command.get_arguments().filter(|arg| !arg.is_global_set()) {
                let flag = format!("--{}", arg.get_long().unwrap());
                let value = arg.get_action().takes_values().then_some("1");
                let any_value = |arg: Arg| match value {
                    Some(_) => arg.value_parser(clap::value_parser!(String)),
                    None => arg,
                };
                let mut lenient =
                    command.clone().ignore_errors(true).mut_arg(arg.get_id(), any_value);
                let words = ["quarry", &flag].into_iter().chain(value).chain([name]);
                let matches = lenient.try_get_matches_from_mut(words).unwrap();
                let is_rejected =
                    find(&lenient, &matches).is_some_and(|text| text.starts_with(&flag));
                let long = &flag[2..];
                let is_harmless = can_be_ignored(name, long) && !has_flag(subcommand, long);
                assert_ne!(is_rejected, is_read_by(name, long) || is_harmless, "{flag} {name}");
                pairs += 1;
            }
            pairs += check(subcommand);
        }
        pairs
    }

    #[test]
    fn every_flag_before_a_subcommand_is_read_harmless_or_rejected() {
        assert!(check(&Args::command()) > 400);
    }

    #[test]
    fn flag_before_a_subcommand_is_rejected_only_if_it_could_change_the_result() {
        let read = |words: &str| {
            Args::read(["quarry", "network"].into_iter().chain(words.split(' ')).map(Into::into))
        };
        for words in ["--nodes 5 --detach status", "--nodes 5 down", "--open cut"] {
            read(words).unwrap();
        }
        for words in ["--nodes 5 add", "--fresh down", "--detach attach", "--latency 1s link 1 2"] {
            read(words).unwrap_err();
        }
    }

    #[test]
    fn global_flags_and_those_of_the_last_command_are_accepted() {
        for line in
            ["quarry --json network --datadir x link 1 2 --latency 1s", "quarry network --seed 7"]
        {
            Args::read(line.split(' ').map(Into::into)).unwrap();
        }
    }
}
