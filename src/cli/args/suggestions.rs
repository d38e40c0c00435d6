//! Suggestions for a mistyped, misplaced or missing command.

use std::ffi::OsString;

use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{ArgMatches, Command, Error};

/// The name of the subcommand `network heal`. If a user omits `network`, clap would take it for a
/// prefix of `health`.
const HEAL: &str = "heal";

/// Adds a hidden top-level `heal` command, so that `quarry heal` does not run `health`.
pub(super) fn add_hidden_heal(command: Command) -> Command {
    let about = "Use `quarry network heal` to reconnect the nodes of a local network";
    command.subcommand(Command::new(HEAL).about(about).hide(true))
}

/// Returns an "unknown command" error if the arguments name the hidden command that
/// [`add_hidden_heal`] adds.
pub(super) fn reject_hidden_heal(matches: &ArgMatches, command: &mut Command) -> Option<Error> {
    let word = matches.subcommand_name().filter(|name| *name == HEAL)?;
    let mut error = Error::new(ErrorKind::InvalidSubcommand).with_cmd(command);
    error.insert(ContextKind::InvalidSubcommand, ContextValue::String(word.to_owned()));
    error.insert(ContextKind::Usage, ContextValue::StyledStr(command.render_usage()));
    Some(improve(error, command))
}

/// Returns the help if the arguments lack a required subcommand and contain no flag, as in `quarry`
/// or `quarry wallet`. clap does this itself only if no variable such as `QUARRY_DATADIR` is set,
/// because it counts variables as arguments.
pub(super) fn help_if_no_command(
    error: &Error,
    arguments: &[OsString],
    command: &mut Command,
) -> Option<Error> {
    let is_flag = |word: &OsString| word.as_encoded_bytes().starts_with(b"-");
    if error.kind() != ErrorKind::MissingSubcommand || arguments.iter().any(is_flag) {
        return None;
    }
    let help_request = [arguments, &["-h".into()]].concat();
    let help = command.try_get_matches_from_mut(help_request).err()?.render();
    // Unrequested help is a usage error (standard error, status 2). Only clap's parser can
    // construct that kind of error.
    Command::new("quarry")
        .arg_required_else_help(true)
        .override_help(help)
        .try_get_matches_from(["quarry"])
        .err()
}

/// Improves the suggestions in `error`: removes aliases (single letters and prefixes), and points
/// to `quarry network` or `quarry rpc` if the unknown word belongs there.
pub(super) fn improve(mut error: Error, command: &Command) -> Error {
    // After a flag without a command, clap would list every command with all its aliases.
    error.remove(ContextKind::ValidSubcommand);
    if error.kind() != ErrorKind::InvalidSubcommand {
        return error;
    }
    if let Some(ContextValue::Strings(mut names)) = error.remove(ContextKind::SuggestedSubcommand) {
        names.retain(|name| is_visible_subcommand(command, name));
        if !names.is_empty() {
            error.insert(ContextKind::SuggestedSubcommand, ContextValue::Strings(names));
        }
    }
    let Some(ContextValue::String(word)) = error.get(ContextKind::InvalidSubcommand) else {
        return error;
    };
    let intended = match word.as_str() {
        "cut" | HEAL => Some(format!("network {word}")),
        "start" => Some("up".to_owned()),
        // The tip below puts quotes around the whole text, which gives 'down', and then 'up'.
        "restart" => Some("down', and then 'up".to_owned()),
        word if quarry_rpc::is_method(word) => Some(format!("rpc {word}")),
        _ => None,
    };
    if let Some(line) = intended {
        error.remove(ContextKind::SuggestedSubcommand);
        let tip = format!("did you mean '{line}'?").into();
        error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![tip]));
    }
    error
}

/// Returns true if `name` is the full name of a visible subcommand at any depth.
fn is_visible_subcommand(command: &Command, name: &str) -> bool {
    command
        .get_subcommands()
        .filter(|subcommand| !subcommand.is_hide_set())
        .any(|subcommand| subcommand.get_name() == name || is_visible_subcommand(subcommand, name))
}
