//! Command-line syntax of a class: the flags of `network`, and `network class`.
//!
//! A class is a local network in which each student who joins from a browser gets a node. A
//! student's seat is the right to use that node and its coins.

use std::path::PathBuf;

use clap::Subcommand;
use clap::builder::RangedU64ValueParser;
use quarry_lab::class::{MAX_SIZE, PublicUrl};
use quarry_lab::directory::ClassName;
use quarry_sim::model::values::NodeRef;

/// The heading of these flags in the help.
const CLASS: &str = "A class";

#[derive(Debug, clap::Args)]
#[command(group(clap::ArgGroup::new("a_class").multiple(true)))]
pub(crate) struct ClassArgs {
    /// Listen on the LAN, and give each student who joins from a browser a node
    #[arg(long, help_heading = CLASS, conflicts_with = "simulate", group = "a_class")]
    pub(crate) class: bool,
    /// Start or continue the class of this name, which has its own students, code and chain; it
    /// implies --class [default: default]
    #[arg(long, help_heading = CLASS, conflicts_with = "simulate", group = "a_class", value_name = "NAME")]
    pub(crate) class_name: Option<ClassName>,
    /// Greatest number of students, at most 200 [default: 80]
    #[arg(long, help_heading = CLASS, requires = "a_class", value_name = "N",
        value_parser = RangedU64ValueParser::<usize>::new().range(1..=MAX_SIZE as u64))]
    pub(crate) class_size: Option<usize>,
    /// URL at which students reach the dashboard, if it runs in a container or behind a proxy
    #[arg(long, help_heading = CLASS, requires = "a_class", value_name = "URL")]
    pub(crate) class_url: Option<PublicUrl>,
    /// Greatest number of students from one IP address [default: 4; no limit with --class-url]
    #[arg(long, help_heading = CLASS, requires = "a_class", value_name = "N",
        value_parser = RangedU64ValueParser::<usize>::new().range(1..=MAX_SIZE as u64))]
    pub(crate) class_per_address: Option<usize>,
}

/// A student, by name or by the number of the node.
#[derive(Debug, clap::Args)]
pub(crate) struct StudentArg {
    /// The student's name, or the number of the student's node
    pub(crate) student: NodeRef,
}

/// Subcommands of `network class`.
#[derive(Debug, Subcommand)]
pub(crate) enum ClassCommand {
    /// List the stored classes
    List,
    /// Print the teacher's URL of the dashboard, whose token enables the controls
    Dashboard,
    /// Let the students take their seats from a new browser or at a new address, for ten minutes
    Readmit {
        /// End that time now
        #[arg(long)]
        end: bool,
    },
    /// Let any number of students share one IP address
    LiftAddressLimit,
    /// Admit no new student
    Lock,
    /// Admit new students again
    Unlock,
    /// Stop the students' payments and all mining
    Pause,
    /// Let the students go on
    Resume,
    /// Let students spend a coin twice and leave the network
    AllowAttacks,
    /// Forbid attacks, and return those who have left
    ForbidAttacks,
    /// Change a student's name
    Rename {
        #[command(flatten)]
        student: StudentArg,
        /// The new name
        name: String,
    },
    /// Stop a student's node, and free the name
    Remove(StudentArg),
    /// Let the next one who joins with a student's name take over the node and its coins
    Release(StudentArg),
    /// Reject a student's blocks
    StopMining(StudentArg),
    /// Accept a student's blocks again
    AllowMining(StudentArg),
    /// Write each student's blocks, payments, balance and completed tasks as CSV
    Export {
        /// The file to write [default: standard output]
        file: Option<PathBuf>,
    },
}
