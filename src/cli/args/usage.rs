//! The usage line in error messages.
//!
//! In errors, clap lists the supplied arguments as if they were required, including those set by
//! environment variables: `--datadir` appears whenever `QUARRY_DATADIR` is set. To avoid that,
//! errors reuse the usage line of the help.

use clap::Command;

/// Makes `command` and all its subcommands use the same usage line in help and in errors.
pub(super) fn fixed(command: Command) -> Command {
    // Subcommands get their full names and the global flags only when the command is built.
    let mut built = command.clone();
    built.build();
    fix(command, &mut built)
}

fn fix(command: Command, built: &mut Command) -> Command {
    let line = built.render_usage().ansi().to_string();
    let command =
        command.mut_subcommands(|below| match built.find_subcommand_mut(below.get_name()) {
            Some(built) => fix(below, built),
            None => below,
        });
    // Drop the "Usage:" heading, which clap adds again.
    match line.split_once(' ') {
        Some((_, usage)) => command.override_usage(usage.to_owned()),
        None => command,
    }
}
