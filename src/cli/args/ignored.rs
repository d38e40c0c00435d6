//! Rejects flags that would be ignored, because they belong to a command whose subcommand runs
//! instead.

use clap::parser::ValueSource;
use clap::{ArgMatches, Command};

/// Returns an error message for the first flag that would have no effect because a subcommand
/// follows it, such as `--nodes` in `quarry network --nodes 5 status`.
pub(super) fn find(mut command: &Command, mut matches: &ArgMatches) -> Option<String> {
    while let Some((name, sub_matches)) = matches.subcommand()
        && let Some(subcommand) = command.find_subcommand(name)
    {
        let parent = command.get_name();
        for arg in command.get_arguments() {
            let id = arg.get_id().as_str();
            let flag = arg.get_long().unwrap_or(id);
            let is_given = matches.value_source(id) == Some(ValueSource::CommandLine);
            if !is_given || arg.is_global_set() || is_read_by(name, flag) {
                continue;
            }
            let remedy = if subcommand.get_arguments().any(|arg| arg.get_long() == Some(flag)) {
                format!("write it after the word '{name}'")
            } else if name == "run" {
                "change a scenario with --set KEY=VALUE".to_owned()
            } else {
                format!("it applies only to `{parent}` without a command")
            };
            return Some(format!("--{flag} has no effect before '{name}'; {remedy}"));
        }
        // `network run` uses the global `--chain` only to describe nodes that it attaches to.
        if name == "run"
            && sub_matches.value_source("chain") == Some(ValueSource::CommandLine)
            && !sub_matches.contains_id("attach")
        {
            return Some(
                "--chain has no effect, because a scenario has its own chain; change that \
                with --set KEY=VALUE"
                    .to_owned(),
            );
        }
        command = subcommand;
        matches = sub_matches;
    }
    None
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
                assert_ne!(is_rejected, is_read_by(name, &flag[2..]), "{flag} {name}");
                pairs += 1;
            }
            pairs += check(subcommand);
        }
        pairs
    }

    #[test]
    fn every_flag_before_a_subcommand_is_read_or_rejected() {
        assert!(check(&Args::command()) > 400);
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
