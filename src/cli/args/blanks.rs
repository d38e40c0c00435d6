//! Removes the stray characters around each argument, such as the carriage return that a script or a
//! CSV file from Windows leaves at the end of a line.

use std::ffi::OsString;
use std::path::Path;

use quarry_core::util::input::{expand_home, trim};

use super::network::NetworkCommand;
use super::{Args, Command};

/// Splits `--flag=value` after the equals sign. Any other argument is all value.
fn split(argument: &str) -> (&str, &str) {
    let equals = argument.find('=').filter(|_| argument.starts_with("--"));
    argument.split_at(equals.map_or(0, |at| at + 1))
}

/// Trims each argument, unless it is the path of an existing file, or a value that would become a flag.
fn trimmed(arguments: &[OsString]) -> Vec<OsString> {
    let exists = |value: &str| expand_home(Path::new(value), Path::new("")).exists();
    let becomes_flag = |text: &str| !text.starts_with('-') && trim(text).starts_with('-');
    let trim_one = |argument: &OsString| match argument.to_str().map(split) {
        Some(("", value)) if becomes_flag(value) => argument.clone(),
        Some((flag, value)) if trim(value) != value && !exists(value) => {
            [flag, trim(value)].concat().into()
        }
        _ => argument.clone(),
    };
    arguments.iter().map(trim_one).collect()
}

/// The values in which blanks may count. Their users know what is stored, and trim them if that is
/// right.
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

/// Calls `parse` with the arguments trimmed, apart from those that are [`exact_values`].
pub(super) fn parse_trimmed(
    typed: &[OsString],
    parse: fn(Vec<OsString>) -> Result<Args, clap::Error>,
) -> Result<Args, clap::Error> {
    let mut arguments = trimmed(typed);
    let mut args = parse(arguments.clone())?;
    // Only the parser knows which value an argument is, so each changed one is tried as typed.
    for (at, original) in typed.iter().enumerate() {
        if arguments[at] == *original {
            continue;
        }
        let plain = std::mem::replace(&mut arguments[at], original.clone());
        match parse(arguments.clone()) {
            Ok(exact) if exact_values(&exact) != exact_values(&args) => args = exact,
            _ => arguments[at] = plain,
        }
    }
    // They end the command line, and the command that gets them trims them.
    if let Command::Network(network) = &mut args.command
        && let Some(NetworkCommand::Exec { words, .. }) = &mut network.command
    {
        *words = typed[typed.len() - words.len()..].to_vec();
    }
    Ok(args)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(words: &[&str]) -> Args {
        Args::read(["quarry"].iter().chain(words).map(OsString::from)).unwrap()
    }

    #[test]
    fn commands_names_numbers_and_new_paths_lose_their_stray_characters() {
        let stray = read(&[
            "--datadir=\u{feff}new\r",
            "logs\r",
            "--tail",
            " 5\r\n",
            "-f\r",
        ]);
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
            (
                "send --to A --id=\u{feff}1 --amount 1\r --wait 1",
                &["\u{feff}1"],
            ),
            ("--wallet 7 send --to A --amount 7 --id 7\r", &["7", "7\r"]),
            (
                "rpc echo\r 7\r 7 --wallet 7\t --wait=7",
                &["7\t", "7\r", "7"],
            ),
        ] {
            let args = read(&line.split(' ').collect::<Vec<_>>());
            assert_eq!(exact_values(&args), expected, "{line:?}");
        }
    }

    #[test]
    fn rpc_parameters_reach_the_node_as_typed() {
        let args = read(&["rpc", "walletpassphrasechange\r", "p ", " -p", "--wait\r"]);
        let Command::Rpc(rpc) = args.command else {
            panic!("rpc")
        };
        assert_eq!(rpc.method, "walletpassphrasechange");
        assert_eq!(rpc.params, ["p ", " -p"]);
    }
}
