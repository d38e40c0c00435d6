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
pub(super) fn trimmed(arguments: &[OsString]) -> Vec<OsString> {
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

/// Puts the typed text back into the values in which blanks may count. Their users know what is stored,
/// and trim them if that is right.
pub(super) fn restore(args: &mut Args, typed: &[OsString]) {
    let restore = |values: &mut dyn DoubleEndedIterator<Item = &mut String>| {
        let mut typed = typed.iter().rev().filter_map(|it| it.to_str());
        for value in values.rev() {
            let mut candidates = typed.by_ref().flat_map(|it| [it, split(it).1]);
            if let Some(text) = candidates.find(|it| trim(it) == trim(value)) {
                text.clone_into(value);
            }
        }
    };
    restore(&mut args.global.wallet.iter_mut());
    match &mut args.command {
        Command::InitBlockchain(init) => restore(&mut init.message.iter_mut()),
        Command::Rpc(rpc) => restore(&mut rpc.params.iter_mut()),
        Command::Send(send) => restore(&mut send.id.iter_mut()),
        Command::Up(up) => restore(&mut up.settings.rpc_password.iter_mut()),
        Command::Network(network) => {
            // They end the command line, and the command that gets them trims them.
            if let Some(NetworkCommand::Exec { words, .. }) = &mut network.command {
                *words = typed[typed.len() - words.len()..].to_vec();
            }
        }
        _ => {}
    }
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
    fn rpc_parameters_reach_the_node_as_typed() {
        let args = read(&["rpc", "walletpassphrasechange\r", "p ", " -p", "--wait\r"]);
        let Command::Rpc(rpc) = args.command else {
            panic!("rpc")
        };
        assert_eq!(rpc.method, "walletpassphrasechange");
        assert_eq!(rpc.params, ["p ", " -p"]);
    }
}
