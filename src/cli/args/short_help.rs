//! `-h` of the three commands whose whole help is too long for a beginner.

use clap::{Arg, ArgAction, Command};

/// The subcommands and the flags that a page shows, in its order.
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
    let command = command.mut_subcommands(|below| {
        let (page, usage) = match below.get_name() {
            "up" => (UP, "quarry up [OPTIONS]"),
            "network" => {
                (NETWORK, "quarry network [up] [OPTIONS]\n       quarry network <COMMAND>")
            }
            _ => return below,
        };
        let whole = built.find_subcommand(below.get_name()).expect("it is a clone");
        below.override_help(page.of(whole, usage).render_help())
    });
    command.override_help(TOP.of(&built, "quarry [OPTIONS] <COMMAND>").render_help())
}

impl Page {
    /// Returns a command with only this page's part of `whole`, which has each description.
    fn of(&self, whole: &Command, usage: &'static str) -> Command {
        let about = |command: &Command| command.get_about().cloned().unwrap_or_default();
        let commands = self.commands.split_whitespace().map(|name| {
            let found = whole.find_subcommand(name).expect("a test renders each page");
            Command::new(name).about(about(found))
        });
        let flags = self.flags.split_whitespace().map(|name| {
            let found = whole.get_arguments().find(|it| it.get_long() == Some(name));
            let found = found.expect("a test renders each page");
            let flag = Arg::new(name).long(name).short(found.get_short());
            let flag = flag.help(found.get_help().cloned().unwrap_or_default());
            match found.get_value_names() {
                Some(names) if found.get_num_args().is_some_and(|it| it.min_values() > 0) => {
                    flag.value_names(names)
                }
                _ => flag.action(ArgAction::SetTrue),
            }
        });
        let more = Arg::new("help").long("help").action(ArgAction::SetTrue);
        let after = whole.get_after_help().map(ToString::to_string).unwrap_or_default();
        Command::new("quarry")
            .about(about(whole))
            .override_usage(usage)
            .subcommands(commands)
            .args(flags)
            .arg(more.help("Show all commands and options"))
            .after_help(after.split("\n\n").next().unwrap_or_default().to_owned())
            .disable_help_flag(true)
            .disable_help_subcommand(true)
            .max_term_width(100)
    }
}
