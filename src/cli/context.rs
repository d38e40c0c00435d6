//! The environment shared by all commands: data directory, settings and chain spec.
//!
//! An ephemeral node (`up --ephemeral`) has a temporary data directory. While that directory
//! exists, commands for the node's network use it in place of the one that the user has selected.
//!
//! A command for a remote node (`--connect`) has no data directory, and gets the chain spec from
//! that node.

use std::fs::File;
use std::io::{self, IsTerminal};
use std::path::{self, Path, PathBuf};
use std::sync::{Arc, Weak};

use quarry_core::consensus::ChainSpec;
use quarry_core::keys::Address;
use quarry_core::primitives::PubkeyHash;
use quarry_core::util::{input, progress};
use quarry_lab::Lab;
use quarry_node::{ChainChoiceError, DataDir, Ephemeral, NetworkDir, NodeSettings, shell_word};
use quarry_wallet::{resolve_wallet_name, wallet_file};
use tracing_subscriber::fmt::writer::{BoxMakeWriter, MakeWriterExt, OptionalWriter};

use super::args::{GlobalArgs, UpArgs, check_utf8};
use super::error::{CliError, CliResult, Context as _};
use super::occupant;
use super::remote::RemoteNode;
use super::term::output::{LogWriter, Output};
use super::term::passphrase::PassphraseSource;
use super::term::stream::STDERR;

/// Default log level of commands that do not run a node.
const DEFAULT_LOG_LEVEL: &str = "warn";

/// Stands in for the data directory of a remote node. No file can exist below this path, so the
/// command cannot read or create a local wallet by mistake.
const NO_DATADIR: &str = "/dev/null";

/// The resolved global options of a command.
#[derive(Debug)]
pub(crate) struct Context {
    /// The data directory in use. It is `selected`, unless the network has an ephemeral node. A
    /// node that has died still counts, until `stop` or `up` has deleted its data.
    pub(crate) datadir: DataDir,
    /// The data directory that the user selected.
    pub(crate) selected: DataDir,
    /// The node of `--connect`. Both data directories are then `NO_DATADIR`.
    pub(crate) remote: Option<RemoteNode>,
    /// Settings merged from flags, environment and configuration file, in decreasing priority.
    pub(crate) settings: NodeSettings,
    /// The chain spec of the selected network.
    pub(crate) spec: ChainSpec,
    /// The user's `--config` and `--chain` flags, to be repeated in suggested commands.
    selection_flags: String,
    /// The output mode: text or JSON.
    pub(crate) out: Output,
    pub(crate) passphrase: PassphraseSource,
    /// Whether the passphrase file is a pipe or a terminal, so that reading it may wait for input.
    pub(crate) is_passphrase_streamed: bool,
    /// The value of `--wallet`, if given. An empty name selects the default wallet.
    pub(crate) wallet: Option<String>,
    /// The file of the selected wallet.
    pub(crate) wallet_file: PathBuf,
}

impl Context {
    /// Loads the configuration file and the chain spec. `up` holds the node's flags, if the command
    /// runs one.
    pub(crate) fn new(global: &GlobalArgs, up: UpArgs) -> CliResult<Self> {
        let (selected, settings) = datadir_and_settings(global, up.settings)?;
        Self::with_settings(global, selected, settings, up.ephemeral)
    }

    /// Like [`Self::new`], with `settings` that already include the configuration file.
    pub(crate) fn with_settings(
        global: &GlobalArgs,
        selected: DataDir,
        settings: NodeSettings,
        is_ephemeral: bool,
    ) -> CliResult<Self> {
        let spec = load_spec(&selected, settings.chain.as_deref())?;
        let datadir =
            if is_ephemeral { selected.ephemeral(&spec) } else { selected.in_use_for(&spec) };
        Self::with_spec(global, selected, datadir, settings, spec)
    }

    /// Creates the context of a command for a remote node. It reads no configuration file. Fails if
    /// `--chain` names another network than the node's.
    pub(crate) fn of_remote(global: &GlobalArgs, node: RemoteNode) -> CliResult<Self> {
        let datadir = DataDir::new(NO_DATADIR);
        let spec = node.spec()?;
        if let Some(chain) = &global.chain
            && load_spec(&datadir, Some(chain))? != spec
        {
            return Err(CliError::Failure(format!(
                "the node at {} is on network '{}', which is not the one that --chain or \
                 QUARRY_CHAIN selects, '{chain}'",
                node.login.host, spec.name
            )));
        }
        let settings = merge_settings(global, NodeSettings::default(), NodeSettings::default());
        let context = Self::with_spec(global, datadir.clone(), datadir, settings, spec)?;
        Ok(Self { remote: Some(node), ..context })
    }

    fn with_spec(
        global: &GlobalArgs,
        selected: DataDir,
        datadir: DataDir,
        settings: NodeSettings,
        spec: ChainSpec,
    ) -> CliResult<Self> {
        let wallet = global
            .wallet
            .as_deref()
            .map(|name| resolve_wallet_name(datadir.path(), name).to_owned());
        let wallet_name = wallet.as_deref().unwrap_or_default();
        let wallet_file = wallet_file(datadir.path(), wallet_name).or_bad("--wallet")?;
        let is_stream = |file: &Path| file.exists() && !file.is_file() && !file.is_dir();
        Ok(Self {
            wallet,
            wallet_file,
            datadir,
            selected,
            remote: None,
            settings,
            spec,
            selection_flags: selection_flags(global),
            out: Output::new(global.json),
            passphrase: PassphraseSource::new(global.passphrase_file.clone())?,
            is_passphrase_streamed: global.passphrase_file.as_deref().is_some_and(is_stream),
        })
    }

    /// Initializes logging to standard error, for a command that does not run a node.
    pub(crate) fn start_logs(&self) -> CliResult {
        let colours = io::stderr().is_terminal();
        let no_caller = Weak::new();
        self.log_to(DEFAULT_LOG_LEVEL, colours, no_caller, |line| {
            let _ = STDERR.write(line.as_bytes());
        })
    }

    /// Initializes logging. `print` gets each event, with its control characters escaped.
    ///
    /// `caller` is the standard error of the process that waits for `--detach`, while it waits.
    /// Progress events are copied there, because its user does not see the log.
    pub(crate) fn log_to(
        &self,
        default_level: &str,
        colours: bool,
        caller: Weak<File>,
        print: impl Fn(&str) + Send + Sync + 'static,
    ) -> CliResult {
        let level = self.settings.log_level.as_deref().unwrap_or(default_level);
        let format = self.settings.log_format.unwrap_or_default();
        let caller_writer = move || OptionalWriter::from(caller.upgrade());
        let to_caller = caller_writer.with_filter(|event| event.target() == progress::TARGET);
        let writer = BoxMakeWriter::new(Arc::new(LogWriter(print)).and(to_caller));
        quarry_node::init_telemetry(level, format, colours, writer).or_bad("--log-level")
    }

    /// Returns the selected network's subdirectory of the data directory.
    pub(crate) fn network(&self) -> NetworkDir {
        self.datadir.network(&self.spec)
    }

    /// Returns true if the data directory in use is that of an ephemeral node.
    pub(crate) fn is_ephemeral(&self) -> bool {
        self.datadir != self.selected
    }

    /// Switches from the data of an ephemeral node to the stored data.
    pub(crate) fn use_stored_data(&mut self) -> CliResult {
        self.use_datadir(self.selected.clone())
    }

    /// Selects another network.
    pub(crate) fn switch_to(&mut self, spec: ChainSpec) -> CliResult {
        self.spec = spec;
        self.use_datadir(self.selected.in_use_for(&self.spec))
    }

    fn use_datadir(&mut self, datadir: DataDir) -> CliResult {
        self.datadir = datadir;
        let name = self.wallet.as_deref().unwrap_or_default();
        self.wallet_file = wallet_file(self.datadir.path(), name).or_bad("--wallet")?;
        Ok(())
    }

    /// Fails if the network's ephemeral node has died. A script that started one must not go on
    /// with the stored chain and wallets.
    pub(crate) fn check_ephemeral(&self) -> CliResult {
        let Some(death) = self.selected.ephemeral_death(&self.spec) else {
            return Ok(());
        };
        Err(CliError::Failure(format!(
            "{death}\nstart a new one with `{}`, or return to the stored chain and wallets with \
             `{}`, which reports the death a last time",
            self.command("up --ephemeral"),
            self.command("stop")
        )))
    }

    /// Deletes the data of a dead ephemeral node, and returns a description of what was done.
    /// Fails if the node is running.
    pub(crate) fn clear_ephemeral(&self) -> CliResult<String> {
        let datadir = self.selected.ephemeral(&self.spec);
        let saved_log = Ephemeral::clear(&self.selected, &self.spec)
            .or_fail_to(format_args!("delete {}", datadir.path().display()))?;
        let log_note = match saved_log {
            Some(path) => format!(", and its log is now {}", path.display()),
            None => String::new(),
        };
        Ok(format!("the ephemeral node had died; its data is deleted{log_note}"))
    }

    /// Fails if a node of the selected network is running.
    pub(crate) fn require_stopped(&self) -> CliResult {
        occupant::require_stopped(&self.network(), &self.command("stop"))
    }

    /// On an ephemeral node, warns that new keys will be deleted with the node.
    pub(crate) fn note_if_ephemeral(&self) {
        if self.is_ephemeral() {
            self.out.note(
                "note: this wallet belongs to the ephemeral node, and is deleted when the node \
                 stops",
            );
        }
    }

    /// Returns the lab that `quarry network` runs inside this data directory.
    pub(crate) fn lab(&self) -> Lab {
        Lab::new(self.selected.clone())
    }

    /// Formats a `quarry` command line to suggest to the user, with the flags that select the
    /// current data directory and network, or the remote node.
    pub(crate) fn command(&self, words: &str) -> String {
        match &self.remote {
            Some(node) => node.login.command(words),
            None => quarry_command(&self.selected, &self.selection_flags, words),
        }
    }

    /// Like [`Self::command`], but also selects the current wallet.
    pub(crate) fn wallet_command(&self, words: &str) -> String {
        match self.named_wallet() {
            Some(name) => {
                let name = shell_word(Path::new(name));
                self.command(&format!("--wallet {name} {words}"))
            }
            None => self.command(words),
        }
    }

    /// Returns the name of the selected wallet, or `None` for the default wallet.
    pub(crate) fn named_wallet(&self) -> Option<&str> {
        self.wallet.as_deref().filter(|name| !name.is_empty())
    }

    /// Parses `text` as an address of this network. An error is reported as a bad value of `flag`.
    pub(crate) fn address(&self, flag: &str, text: &str) -> CliResult<Address> {
        Address::parse(&input::address(text), self.spec.address_version).or_bad(flag)
    }

    /// Like [`Self::address`], for a flag that may be absent.
    pub(crate) fn optional_address(
        &self,
        flag: &str,
        text: Option<&str>,
    ) -> CliResult<Option<Address>> {
        text.map(|text| self.address(flag, text)).transpose()
    }

    /// Returns the address of a public key hash on this network.
    pub(crate) const fn address_of(&self, hash: PubkeyHash) -> Address {
        Address::new(hash, self.spec.address_version)
    }
}

/// Returns the name of the remote node's wallet that `--wallet` selects, if it is given.
pub(crate) fn remote_wallet(global: &GlobalArgs) -> CliResult<Option<&str>> {
    let Some(typed) = &global.wallet else {
        return Ok(None);
    };
    let datadir = Path::new(NO_DATADIR);
    let name = resolve_wallet_name(datadir, typed);
    wallet_file(datadir, name).or_bad("--wallet")?;
    Ok(Some(name))
}

/// Loads the chain spec that `chain`, the value of `--chain`, selects in `datadir`.
fn load_spec(datadir: &DataDir, chain: Option<&str>) -> CliResult<ChainSpec> {
    datadir.chain(chain).map_err(|error| match &error {
        ChainChoiceError::Unknown(name) => {
            let database = datadir.path().join(name).join("db");
            let hint = if database.is_dir() {
                format!("; for the stored chain, use {}", shell_word(&database))
            } else {
                String::new()
            };
            CliError::Usage(format!("--chain: {error}{hint}"))
        }
        ChainChoiceError::Unreadable { .. } | ChainChoiceError::Damaged { .. } => {
            CliError::failure(error)
        }
    })
}

/// Formats a runnable `quarry` command line that selects `datadir`, but no network.
pub(crate) fn datadir_command(datadir: &DataDir, words: &str) -> String {
    quarry_command(datadir, "", words)
}

/// Formats a runnable `quarry` command line for a data directory. `flags` is the result of
/// [`selection_flags`].
pub(crate) fn quarry_command(datadir: &DataDir, flags: &str, words: &str) -> String {
    let mut line = "quarry".to_owned();
    if DataDir::platform_default().as_ref() != Some(datadir) {
        line += &format!(" --datadir {}", shell_word(datadir.path()));
    }
    format!("{line}{flags} {words}")
}

/// Returns the user's `--config` and `--chain` flags, each preceded by a space. Paths are made
/// absolute, so that the flags work from any working directory.
pub(crate) fn selection_flags(global: &GlobalArgs) -> String {
    let mut flags = String::new();
    if let Some(config) = &global.config {
        let config = path::absolute(config).unwrap_or_else(|_| config.clone());
        flags += &format!(" --config {}", shell_word(&config));
    }
    if let Some(chain) = selected_chain(global) {
        flags += &format!(" --chain {}", shell_word(Path::new(&chain)));
    }
    flags
}

/// Makes a `--chain` value independent of the working directory: a file path becomes absolute.
fn absolute_chain(chain: &str) -> String {
    if !matches!(chain, "dev" | "regtest")
        && let Ok(path) = path::absolute(chain)
        && let Some(text) = path.to_str()
    {
        return text.to_owned();
    }
    chain.to_owned()
}

/// Returns the data directory as an absolute path, because suggested commands may be run from
/// another working directory.
pub(crate) fn datadir_of(global: &GlobalArgs) -> CliResult<DataDir> {
    let default = || DataDir::platform_default().map(|dir| dir.path().to_owned());
    let given = global.datadir.clone().or_else(default).ok_or_else(|| {
        CliError::usage(
            "cannot determine the home directory; specify the data directory with --datadir DIR",
        )
    })?;
    let path = path::absolute(&given).or_bad("--datadir")?;
    // The working directory or the home directory may have contributed to the path.
    check_utf8(&path).or_bad("--datadir")?;
    if given.starts_with("~") {
        Output::new(global.json).note(format_args!(
            "warning: using {}, in a directory that is really named '~'; move it to your home \
             directory to use it from anywhere",
            path.display()
        ));
    }
    Ok(DataDir::new(path))
}

/// Returns the `--chain` value, with a file path made absolute.
pub(crate) fn selected_chain(global: &GlobalArgs) -> Option<String> {
    global.chain.as_deref().map(absolute_chain)
}

/// Returns the data directory, and the flags merged with the configuration file.
pub(crate) fn datadir_and_settings(
    global: &GlobalArgs,
    command_flags: NodeSettings,
) -> CliResult<(DataDir, NodeSettings)> {
    let datadir = datadir_of(global)?;
    let file = read_settings(global, &datadir)?;
    Ok((datadir, merge_settings(global, command_flags, file)))
}

/// Merges the global flags, the command's flags and the configuration `file`.
pub(crate) fn merge_settings(
    global: &GlobalArgs,
    command_flags: NodeSettings,
    file: NodeSettings,
) -> NodeSettings {
    let flags = NodeSettings {
        chain: global.chain.clone(),
        log_level: global.log_level.clone(),
        log_format: global.log_format,
        ..command_flags
    };
    flags.or(file)
}

/// Reads the configuration file. Only the default file may be absent.
pub(crate) fn read_settings(global: &GlobalArgs, datadir: &DataDir) -> CliResult<NodeSettings> {
    let read = |path: &Path| match NodeSettings::read(path) {
        Err(error) if global.skips_invalid_settings && path.is_file() => {
            read_invalid_settings(&error.to_string(), path, datadir, global)
        }
        result => result.or_fail(),
    };
    match &global.config {
        Some(path) => {
            // The paths in the file are resolved against its absolute path.
            check_utf8(&path::absolute(path).or_bad("--config")?).or_bad("--config")?;
            read(path)
        }
        None if datadir.settings_file().exists() => read(&datadir.settings_file()),
        None => Ok(NodeSettings::default()),
    }
}

/// Reads the valid lines of a file that has `error`. An invalid line may be meant to select another
/// node, so this succeeds only if the selected node runs. It must also be the only running node,
/// unless `--chain` names it.
fn read_invalid_settings(
    error: &str,
    file: &Path,
    datadir: &DataDir,
    global: &GlobalArgs,
) -> CliResult<NodeSettings> {
    let failure = || CliError::Failure(error.to_owned());
    let valid = NodeSettings::read_valid_lines(file).ok_or_else(failure)?;
    let chain = global.chain.as_deref().or(valid.chain.as_deref());
    let selected = datadir.chain(chain).ok().map(|spec| datadir.in_use_for(&spec).network(&spec));

    if global.chain.is_none()
        && let Some(hint) = occupant::network_hint(datadir, selected.as_ref())
    {
        return Err(CliError::Failure(format!(
            "{error}\n{hint}; correct the file, or name the network that you mean"
        )));
    }
    if selected.and_then(|network| network.occupant()).is_none() {
        return Err(failure());
    }
    Output::new(global.json).warn(error);
    Ok(valid)
}
