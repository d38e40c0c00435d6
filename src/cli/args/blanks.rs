//! Removes the stray characters around each argument, such as the carriage return that a script or
//! a CSV file from Windows leaves at the end of a line.

use std::ffi::OsString;
use std::path::Path;

use quarry_core::util::input::{expand_home, trim};

use super::network::NetworkCommand;
use super::{Args, Command, normalise};

/// The flags whose values are not trimmed here, because white space in them may be significant. For
/// example, a stored wallet's name may end in a space. The code that uses such a value decides
/// whether to trim it.
const EXACT_FLAGS: [&str; 4] = ["--id", "--message", "--rpc-password", "--wallet"];

/// Trims an argument, unless it is the path of an existing file, or a value that would become a
/// flag.
fn trim_argument(argument: &str) -> String {
    let exists = |value: &str| expand_home(Path::new(value), Path::new("")).exists();
    match argument.split_once('=') {
        Some((flag, value)) if flag.starts_with("--") => {
            let is_exact = trim(value) == value || EXACT_FLAGS.contains(&flag) || exists(value);
            let value = if is_exact { value } else { trim(value) };
            format!("{flag}={value}")
        }
        _ => {
            let trimmed = trim(argument);
            let becomes_flag = !argument.starts_with('-') && trimmed.starts_with('-');
            let is_exact = trimmed == argument || becomes_flag || exists(argument);
            if is_exact { argument.to_owned() } else { trimmed.to_owned() }
        }
    }
}

/// Trims the `typed` arguments, apart from the values of `EXACT_FLAGS` and the parameters of `rpc`.
/// `command` is the syntax of the whole program, which shows which words are the values of flags.
pub(super) fn trimmed(typed: &[OsString], command: &clap::Command) -> Vec<OsString> {
    let mut arguments: Vec<OsString> = Vec::new();
    for word in typed {
        let follows_exact_flag =
            arguments.last().is_some_and(|last| EXACT_FLAGS.iter().any(|flag| last == flag));
        arguments.push(match word.to_str() {
            Some(text) if !follows_exact_flag => trim_argument(text).into(),
            _ => word.clone(),
        });
    }

    if let [name, _method, params @ ..] = &normalise::operands(&arguments, command)[..]
        && arguments[*name] == "rpc"
    {
        for &index in params {
            arguments[index].clone_from(&typed[index]);
        }
    }
    arguments
}

/// Undoes the trimming of the command that `network exec` runs, whose words end the command line.
/// They are parsed and trimmed by the process that `exec` starts.
pub(super) fn restore_exec_words(args: &mut Args, typed: &[OsString]) {
    if let Command::Network(network) = &mut args.command
        && let Some(NetworkCommand::Exec { words, .. }) = &mut network.command
    {
        *words = typed[typed.len() - words.len()..].to_vec();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(words: &[&str]) -> Args {
        Args::read(["quarry"].iter().chain(words).map(OsString::from)).unwrap()
    }

    fn exact_values(args: &Args) -> Vec<&String> {
        let of_command = match &args.command {
            Command::InitBlockchain(init) => init.message.as_slice(),
            Command::Rpc(rpc) => &rpc.params,
            Command::Send(send) => send.id.as_slice(),
            Command::Up(up) => up.settings.rpc_password.as_slice(),
            _ => &[],
        };
        args.global.wallet.iter().chain(of_command).collect()
    }

    #[test]
    fn commands_names_numbers_and_new_paths_lose_their_stray_characters() {
        let stray = read(&["--datadir=\u{feff}new\r", "logs\r", "--tail", " 5\r\n", "-f\r"]);
        let plain = read(&["--datadir=new", "logs", "--tail", "5", "-f"]);
        assert_eq!(format!("{stray:?}"), format!("{plain:?}"));
    }

    #[test]
    fn existing_path_keeps_its_name() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("data\r");
        std::fs::create_dir(&path).unwrap();
        let args = read(&["--datadir", path.to_str().unwrap(), "status"]);
        assert_eq!(args.global.datadir, Some(path));
    }

    #[test]
    fn exact_value_is_not_taken_from_another_argument_with_its_text() {
        for (line, expected) in [
            ("send --to A --id 7\r --amount 7", &["7\r"][..]),
            ("send --to A --id 7 --amount 7\r", &["7"]),
            ("send --to A --id=\u{feff}1 --amount 1\r --wait 1", &["\u{feff}1"]),
            ("--wallet 7 send --to A --amount 7 --id 7\r", &["7", "7\r"]),
            ("rpc echo\r 7\r 7 --wallet 7\t --wait=7", &["7\t", "7\r", "7"]),
            ("--chain rpc rpc\r --wait echo\r a\t -1\r", &["a\t", "-1"]),
            ("rpc --named\r echo -- --a\t", &["--a\t"]),
            ("up --rpc-password\r -p\t", &["-p\t"]),
            ("init-blockchain --address A --message=m\t", &["m\t"]),
        ] {
            let args = read(&line.split(' ').collect::<Vec<_>>());
            assert_eq!(exact_values(&args), expected, "{line:?}");
        }
    }

    #[test]
    fn exec_passes_its_words_on_as_typed() {
        let args = read(&["network", "exec\r", "1\r", "rpc", "echo", "p "]);
        let Command::Network(network) = args.command else { panic!("network") };
        let Some(NetworkCommand::Exec { words, .. }) = network.command else { panic!("exec") };
        assert_eq!(words, ["rpc", "echo", "p "]);
    }

    #[test]
    fn rpc_parameters_reach_the_node_as_typed() {
        let args = read(&["rpc", "walletpassphrasechange\r", "p ", " -p", "--wait\r"]);
        let Command::Rpc(rpc) = args.command else { panic!("rpc") };
        assert_eq!(rpc.method, "walletpassphrasechange");
        assert_eq!(rpc.params, ["p ", " -p"]);
    }
}
