//! Cleans the arguments and environment variables of every command before clap parses them, and
//! prints clap's errors without the control characters that such input may contain.

use std::env;
use std::ffi::OsString;
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use clap::builder::{PathBufValueParser, TypedValueParser};
use clap::error::{ContextValue, ErrorKind};
use clap::{Arg, Command, Error, ValueHint};
use quarry_core::util::input::{clean, escape_controls, expand_home};
use quarry_wallet::wallet_file;

/// Makes `command` and its subcommands clean the values of their environment variables, and check
/// the paths that they are given.
pub(super) fn values(command: Command) -> Command {
    command.mut_args(|arg| with_checked_path(with_clean_variable(arg))).mut_subcommands(values)
}

/// Ignores an empty variable, which Docker Compose files often set, and removes the quotation marks
/// and carriage returns that `.env` files leave in a value.
fn with_clean_variable(arg: Arg) -> Arg {
    let Some(value) = arg.get_env().and_then(|name| env::var(name).ok()) else {
        return arg;
    };
    // The value is kept as it is if it names an existing file, or is a valid wallet name.
    let is_name = Path::new(&value).exists()
        || (arg.get_id() == "wallet" && wallet_file(Path::new(""), &value).is_ok());
    match clean(&value) {
        "" => arg.env(None::<&'static str>),
        cleaned if cleaned == value || is_name => arg,
        // clap offers no way to change a variable's value, so the cleaned value becomes the
        // default, which a flag overrides just as it would the variable. clap needs a `'static`
        // string for that, hence the leak.
        cleaned => arg
            .env(None::<&'static str>)
            .default_value(&*cleaned.to_owned().leak())
            .hide_default_value(true),
    }
}

/// Expands `~`, and rejects a path that could not be shown in JSON or in a suggested command.
fn with_checked_path(arg: Arg) -> Arg {
    // clap derives this hint from the type `PathBuf`.
    if arg.get_value_hint() != ValueHint::AnyPath {
        return arg;
    }
    let check = |path: PathBuf| {
        let path = expand_home(&path, Path::new(""));
        check_utf8(&path).map(|()| path)
    };
    arg.value_parser(PathBufValueParser::new().try_map(check))
}

/// Rewrites `bitcoin-cli`'s spellings of the flags of `rpc`, which clap would take for groups of
/// short flags.
pub(super) fn core_spellings(mut arguments: Vec<OsString>) -> Vec<OsString> {
    for word in arguments.iter_mut().take_while(|word| **word != "--") {
        match word.to_str() {
            Some("-named") => *word = "--named".into(),
            Some("-rpcwait") => *word = "--wait".into(),
            _ => {}
        }
    }
    arguments
}

/// Returns the positions of the arguments that are neither flags nor their values. The first of
/// them is the name of a subcommand.
///
/// Only the flags of `command` and of that subcommand are looked up, so the value of a flag of a
/// more deeply nested command counts as an operand.
pub(super) fn operands(arguments: &[OsString], command: &Command) -> Vec<usize> {
    let mut positions: Vec<usize> = Vec::new();
    let mut words = arguments.iter().enumerate().skip(1);
    while let Some((index, word)) = words.next() {
        let word = word.to_string_lossy();
        if word == "--" {
            positions.extend(index + 1..arguments.len());
            break;
        } else if let Some(flag) = word.strip_prefix("--") {
            let subcommand =
                positions.first().and_then(|&first| command.find_subcommand(&arguments[first]));
            let has_value = subcommand
                .into_iter()
                .chain([command])
                .flat_map(Command::get_arguments)
                .any(|arg| takes_next_word(arg, flag));
            if has_value {
                words.next();
            }
        } else if !word.starts_with('-') {
            positions.push(index);
        }
    }
    positions
}

/// Whether `--flag` names `arg`, and the next argument is its value.
fn takes_next_word(arg: &Arg, flag: &str) -> bool {
    let names = arg.get_long_and_visible_aliases().unwrap_or_default();
    names.contains(&flag) && arg.get_action().takes_values() && !arg.is_require_equals_set()
}

/// Removes the `up` from `network up`, which is another spelling of `network`.
pub(super) fn without_network_up(mut arguments: Vec<OsString>, command: &Command) -> Vec<OsString> {
    if let [first, second, ..] = operands(&arguments, command)[..]
        && arguments[first] == "network"
        && arguments[second] == "up"
    {
        arguments.remove(second);
    }
    arguments
}

/// Names the first input that is not UTF-8, which clap's error does not. The value is left out,
/// because it may be a secret.
fn name_of_non_utf8(arguments: &[OsString], variables: &[(OsString, OsString)]) -> Option<String> {
    for (number, word) in arguments.iter().enumerate().skip(1) {
        if word.to_str().is_none() {
            return Some(format!("argument {number}"));
        }
    }
    let (name, _) = variables.iter().find(|(_, value)| value.to_str().is_none())?;
    Some(name.display().to_string())
}

/// Prints help to standard output, or a usage error to standard error.
pub(crate) fn print_error(mut error: Error, arguments: &[OsString]) {
    let variables: Vec<_> = env::vars_os()
        .filter(|(name, _)| name.as_encoded_bytes().starts_with(b"QUARRY_"))
        .collect();
    if error.kind() == ErrorKind::InvalidUtf8
        && let Some(name) = name_of_non_utf8(arguments, &variables)
    {
        let message =
            format!("{name} is not valid UTF-8; convert it, or rename the file it names\n");
        error = Error::raw(ErrorKind::InvalidUtf8, escape_controls(&message));
    }

    let values = variables.iter().map(|(_, value)| value);
    let has_controls = arguments.iter().chain(values).any(|input| {
        let text = input.to_string_lossy();
        escape_controls(&text) != text
    });
    // A failure to print cannot be reported anywhere.
    if !has_controls || !error.use_stderr() {
        let _ = error.print();
        return;
    }

    let escaped_inputs: Vec<_> = error
        .context()
        .filter_map(|(kind, value)| match value {
            ContextValue::String(text) => Some((kind, escape_controls(text))),
            _ => None,
        })
        .collect();
    for (kind, text) in escaped_inputs {
        error.insert(kind, ContextValue::String(text));
    }
    // The user's escape codes cannot be told from clap's colours, so the text is printed plain.
    let _ = write!(io::stderr(), "{}", escape_controls(&error.render().to_string()));
}

/// Fails with the remedy if `path` is not UTF-8.
pub(crate) fn check_utf8(path: &Path) -> Result<(), String> {
    match path.to_str() {
        Some(_) => Ok(()),
        None => Err(format!(
            "the path {} is not valid UTF-8; rename it, or use a symbolic link to it",
            path.display()
        )),
    }
}
