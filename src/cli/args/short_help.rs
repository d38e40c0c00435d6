//! The short help that `-h` prints for `quarry`, `quarry up` and `quarry network`, whose whole help
//! is too long for a beginner. Each page is a selection from the whole help.

use clap::{Arg, ArgAction, Command};

/// The column at which a page wraps, even on a wider terminal.
const MAX_WIDTH: usize = 100;

/// The subcommands and the long flags that a page shows, in order. Each list is separated by
/// spaces.
struct Page {
    commands: &'static str,
    flags: &'static str,
}

const TOP: Page = Page {
    commands: "up status logs stop reset create-wallet list-addresses get-balance send wallet mine \
               network peers rpc doctor",
    flags: "datadir chain json",
};
const UP: Page = Page {
    commands: "",
    flags: "detach mining-address no-mine threads join peer no-mdns ephemeral datadir chain",
};
const NETWORK: Page = Page {
    commands: "status cut heal mine pay exec down scenarios run",
    flags: "nodes open detach no-mine block-time fresh scenario class",
};

/// Replaces the help of `quarry`, `up` and `network` with the short pages.
pub(super) fn apply(command: Command) -> Command {
    let mut built = command.clone();
    built.build();
    let command = command.mut_subcommands(|subcommand| {
        let (page, usage) = match subcommand.get_name() {
            "up" => (UP, "quarry up [OPTIONS]"),
            "network" => {
                (NETWORK, "quarry network [up] [OPTIONS]\n       quarry network <COMMAND>")
            }
            _ => return subcommand,
        };
        let full = built.find_subcommand(subcommand.get_name()).expect("it is a clone");
        subcommand.override_help(page.extract(full, usage).render_help())
    });
    command.override_help(TOP.extract(&built, "quarry [OPTIONS] <COMMAND>").render_help())
}

impl Page {
    /// Returns a command with only this page's subcommands and flags, described as in `full`.
    fn extract(&self, full: &Command, usage: &'static str) -> Command {
        let commands = self.commands.split_whitespace().map(|name| copy_subcommand(full, name));
        let flags = self.flags.split_whitespace().map(|name| copy_flag(full, name));
        let help_flag = Arg::new("help")
            .long("help")
            .action(ArgAction::SetTrue)
            .help("Show all commands and options");
        let after_help = full.get_after_help().map(ToString::to_string).unwrap_or_default();
        let first_paragraph = after_help.split("\n\n").next().unwrap_or_default();

        Command::new("quarry")
            .about(full.get_about().cloned().unwrap_or_default())
            .override_usage(usage)
            .subcommands(commands)
            .args(flags)
            .arg(help_flag)
            .after_help(first_paragraph.to_owned())
            .disable_help_flag(true)
            .disable_help_subcommand(true)
            .max_term_width(MAX_WIDTH)
    }
}

/// Copies what the help shows of a subcommand of `full`.
fn copy_subcommand(full: &Command, name: &'static str) -> Command {
    let original = full.find_subcommand(name).expect("a test renders each page");
    Command::new(name).about(original.get_about().cloned().unwrap_or_default())
}

/// Copies what the help shows of a flag of `full`.
fn copy_flag(full: &Command, name: &'static str) -> Arg {
    let original = full
        .get_arguments()
        .find(|arg| arg.get_long() == Some(name))
        .expect("a test renders each page");
    let flag = Arg::new(name)
        .long(name)
        .short(original.get_short())
        .help(original.get_help().cloned().unwrap_or_default());
    let needs_value = original.get_num_args().is_some_and(|range| range.min_values() > 0);
    match original.get_value_names() {
        Some(names) if needs_value => flag.value_names(names),
        _ => flag.action(ArgAction::SetTrue),
    }
}
