//! Builds the command line of a node process, and spawns it.
//!
//! Each node's standard input is a pipe from the lab, and the node shuts down when that pipe
//! closes. So no node outlives the lab, even if the lab is killed.

use std::env;
use std::fs::File;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::thread::sleep;
use std::time::{Duration, Instant};

use quarry_core::consensus::ChainSpec;
use quarry_core::os::locks::holder_uncached;
use quarry_core::os::process::own_program;
use quarry_core::os::signals::spawn_in_own_group;
use quarry_core::os::threads::{BACKGROUND_NICENESS, lower_child_priority};
use quarry_node::{DataDir, NetworkDir, read_small_file};
use quarry_sim::error::LabError;
use quarry_sim::model::chain::{CLASS_CHAIN, SCENARIO_CHAIN};
use quarry_sim::model::config::LabConfig;

use super::datadirs::{self, node_dirs};
use crate::directory::Lab;

/// Difference between the port offsets of consecutive nodes.
const PORT_STRIDE: usize = 10;
/// How long to wait for the nodes' databases to be unlocked. The nodes of a lab that was just
/// killed need a moment to exit.
const UNLOCK_TIMEOUT: Duration = Duration::from_secs(5);
/// Polling interval while waiting for a lock.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Settings that the lab must control, and that a node's own `quarry.toml` therefore cannot set.
const CONTROLLED: [&str; 5] = ["allow-peer", "link", "hash-rate", "peer", "bootnode"];
/// In a lab with more nodes, each node process runs at the background priority that its chain
/// thread has anyway. Otherwise the network threads of all nodes would delay block validation, and
/// the lab itself.
const MAX_FOREGROUND_NODES: usize = 64;
/// Environment variables that reduce the memory of a small node.
const ALLOCATOR_OPTIONS: [(&str, &str); 3] = [
    // glibc keeps one arena instead of one per thread.
    ("MALLOC_ARENA_MAX", "1"),
    // mimalloc releases the free pages of a thread that exits.
    ("MIMALLOC_ABANDONED_PAGE_PURGE", "1"),
    // mimalloc releases other pages at once, because a delayed release waits for a later
    // allocation, which an idle thread never makes.
    ("MIMALLOC_PURGE_DELAY", "0"),
];

/// What `--fresh` deletes. A class and the other labs of a data directory have separate chains in
/// the same `node-N` directories.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reset {
    /// Everything except the class.
    Lab,
    /// The chain of the class, and the students' nodes.
    Class,
}

/// How a lab runs its nodes.
#[derive(Debug, Clone, Default)]
pub struct ProcessOptions {
    /// Lets the OS choose the ports, instead of adding ten to the default ports for each node.
    pub free_ports: bool,
    /// The stored data to delete first.
    pub reset: Option<Reset>,
    /// The `--log-level` of the nodes.
    pub log_level: Option<String>,
}

/// The owner of a node. The node's directory is named after the owner, so it stays the same when
/// students come and go and the node gets another number.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Owner {
    /// The node is the lab's own, and this is its number among those.
    Lab(usize),
    /// The node belongs to the student with this ID.
    Student(usize),
}

/// Starts the nodes of one lab, whose lock it holds.
#[derive(Clone)]
pub(crate) struct Launcher {
    lab: Lab,
    /// The directory that contains the nodes' data directories.
    root: PathBuf,
    spec: ChainSpec,
    /// Whether the lab's own nodes mine continuously.
    has_miners: bool,
    /// Whether the lab has more than `MAX_FOREGROUND_NODES` nodes.
    is_large: bool,
    options: ProcessOptions,
    lock: Arc<File>,
}

impl Launcher {
    /// Locks the lab, and deletes the data that `options` or a scenario asks to delete.
    pub(crate) fn new(
        lab: &Lab,
        config: &LabConfig,
        options: &ProcessOptions,
    ) -> Result<Self, LabError> {
        Self::with_lock(lab, Arc::new(lab.lock()?), config, options)
    }

    /// Returns the launcher of the network that follows this one in the same lab.
    pub(crate) fn successor(&self, config: &LabConfig) -> Result<Self, LabError> {
        let options = ProcessOptions { reset: None, ..self.options.clone() };
        Self::with_lock(&self.lab, Arc::clone(&self.lock), config, &options)
    }

    /// Creates a launcher for a lab that is locked already. Deletes old data as `prepare`
    /// describes, and fails if a node would overwrite a file that Quarry did not write.
    fn with_lock(
        lab: &Lab,
        lock: Arc<File>,
        config: &LabConfig,
        options: &ProcessOptions,
    ) -> Result<Self, LabError> {
        let is_scenario = config.chain.name == SCENARIO_CHAIN;
        let scenario_root = lab.path().join(SCENARIO_CHAIN);
        let launcher = Self {
            lock,
            lab: lab.clone(),
            root: if is_scenario { scenario_root } else { lab.home() },
            spec: config.chain.clone(),
            has_miners: config.interval().is_some(),
            is_large: config.nodes.len() > MAX_FOREGROUND_NODES,
            options: options.clone(),
        };
        launcher.prepare(options.reset)?;
        for number in 1..=config.nodes.len() {
            datadirs::check_node(&launcher.datadir(Owner::Lab(number)))?;
        }
        Ok(launcher)
    }

    /// Deletes what `reset` names. A reset or a new scenario also deletes the last scenario's nodes.
    fn prepare(&self, reset: Option<Reset>) -> Result<(), LabError> {
        let scenario_root = self.lab.path().join(SCENARIO_CHAIN);
        let lab_dirs = node_dirs(&self.lab.home());
        let scenario_dirs = node_dirs(&scenario_root);
        let student_dirs = node_dirs(&self.lab.students_dir());
        let begin = Instant::now();
        for (number, dir) in lab_dirs.iter().chain(&student_dirs).chain(&scenario_dirs) {
            self.wait_until_unlocked(*number, dir, begin)?;
        }

        let groups = match reset {
            Some(Reset::Class) => vec![&scenario_dirs, &lab_dirs, &student_dirs],
            Some(Reset::Lab) => vec![&scenario_dirs, &lab_dirs],
            None if self.root == scenario_root => vec![&scenario_dirs],
            None => return Ok(()),
        };
        let nodes: Vec<_> = groups.into_iter().flatten().map(|(_, dir)| dir).collect();
        let has_class = !student_dirs.is_empty() || self.lab.roster_file().exists();
        datadirs::erase_nodes(&self.lab, &nodes, |chain| {
            let is_class_chain = chain.path().ends_with(CLASS_CHAIN);
            match reset {
                Some(Reset::Class) => is_class_chain || chain.path().starts_with(&scenario_root),
                // Without a class, a chain of that name may come from the user's own spec.
                Some(Reset::Lab) => !is_class_chain || !has_class,
                None => true,
            }
        })
    }

    /// Returns the data directory of a node. In a scenario, the students' nodes are in the
    /// scenario's directory too.
    pub(super) fn datadir(&self, owner: Owner) -> DataDir {
        DataDir::new(match owner {
            Owner::Lab(number) => self.root.join(format!("node-{number}")),
            Owner::Student(id) if self.root == self.lab.home() => self.lab.student_dir(id),
            Owner::Student(id) => self.root.join(format!("student-{id}")),
        })
    }

    /// Returns the directory of a node's chain.
    pub(super) fn network_dir(&self, owner: Owner) -> NetworkDir {
        self.datadir(owner).network(&self.spec)
    }

    /// Waits until no process holds the database of node `number`. Fails `UNLOCK_TIMEOUT` after
    /// `begin`.
    fn wait_until_unlocked(
        &self,
        number: usize,
        dir: &DataDir,
        begin: Instant,
    ) -> Result<(), LabError> {
        // The directory stores the spec of the chain on which it ran last.
        let Ok(spec) = dir.chain(None) else {
            return Ok(());
        };
        while let Some(pid) = holder_uncached(&dir.network(&spec).database().join("LOCK")) {
            if begin.elapsed() > UNLOCK_TIMEOUT {
                let datadir = self.lab.datadir().to_owned();
                return Err(LabError::NodeInUse { datadir, number, pid });
            }
            sleep(POLL_INTERVAL);
        }
        Ok(())
    }

    /// Starts a node with no peers and a paused miner. Also returns the keys of its `quarry.toml`
    /// that have no effect.
    pub(super) fn spawn(
        &self,
        number: usize,
        owner: Owner,
        name: &str,
    ) -> Result<(Child, Vec<&'static str>), LabError> {
        let datadir = self.datadir(owner);
        self.prepare_datadir(&datadir)?;
        let log_path = datadir.lab_log_file();
        let log = File::create(&log_path).map_err(LabError::file("write", &log_path))?;

        let mut command = own_program().map_err(LabError::io("find the quarry executable"))?;
        set_environment(&mut command);
        self.add_fixed_flags(&mut command, owner, &datadir);
        // The node itself reports a settings file that is invalid.
        let settings = read_small_file(&datadir.settings_file()).unwrap_or_default();
        let settings: toml::Table = settings.parse().unwrap_or_default();
        for (key, value) in self.default_settings(number, owner, name) {
            // A flag would override the node's own file.
            if !settings.contains_key(key) {
                command.arg(format!("--{key}={value}"));
            }
        }
        command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(log);

        // Ctrl-C must not reach the node. The lab stops it instead.
        let child = spawn_in_own_group(&mut command)
            .map_err(LabError::io(format!("start node {number}")))?;
        if self.is_large {
            lower_child_priority(&child, BACKGROUND_NICENESS);
        }
        let ignored_keys =
            CONTROLLED.into_iter().filter(|key| settings.contains_key(*key)).collect();
        Ok((child, ignored_keys))
    }

    fn prepare_datadir(&self, datadir: &DataDir) -> Result<(), LabError> {
        datadirs::check_node(datadir)?;
        datadir
            .network(&self.spec)
            .create()
            .map_err(LabError::file("create directory", datadir.path()))?;
        // With the spec stored there, commands for this data directory need no --chain.
        datadir.write_spec(&self.spec).map_err(LabError::file("write", &datadir.spec_file()))?;
        Ok(())
    }

    /// Adds the arguments that apply whatever the node's `quarry.toml` says.
    fn add_fixed_flags(&self, command: &mut Command, owner: Owner, datadir: &DataDir) {
        command.args(["network", "node", "--no-mdns", "--allow-peer", "none"]);
        command.arg("--datadir").arg(datadir.path());
        match owner {
            Owner::Lab(_) if self.has_miners => command.args(["--hash-rate", "0"]),
            Owner::Lab(_) => command.arg("--no-mine"),
            Owner::Student(_) => command.args(["--no-mine", "--small-caches"]),
        };
        if let Some(level) = &self.options.log_level {
            command.args(["--log-level", level]);
        }
    }

    /// Returns the settings that the node's `quarry.toml` can override.
    fn default_settings(
        &self,
        number: usize,
        owner: Owner,
        name: &str,
    ) -> [(&'static str, String); 6] {
        let name = match owner {
            Owner::Lab(_) => name.to_owned(),
            // A student's name can change, and the node would show the old one in its explorer.
            Owner::Student(id) => format!("student-{id}"),
        };
        let uses_free_ports = self.options.free_ports || matches!(owner, Owner::Student(_));
        let listen = if uses_free_ports { "127.0.0.1:0" } else { "127.0.0.1" };
        [
            ("listen", listen.to_owned()),
            ("rpc-listen", listen.to_owned()),
            ("explorer-listen", listen.to_owned()),
            ("port-offset", (PORT_STRIDE * number).to_string()),
            ("threads", "1".to_owned()),
            ("node-name", name),
        ]
    }
}

/// Adds the allocator's options, and removes the `QUARRY_*` variables, because they may hold settings
/// meant for a single node.
fn set_environment(command: &mut Command) {
    for (name, _) in env::vars_os() {
        if name.as_encoded_bytes().starts_with(b"QUARRY_") {
            command.env_remove(name);
        }
    }
    for (name, value) in ALLOCATOR_OPTIONS {
        command.env(name, env::var_os(name).unwrap_or_else(|| value.into()));
    }
}
