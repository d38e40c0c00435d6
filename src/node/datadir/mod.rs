//! The data directory, which has one subdirectory per network.
//!
//! ```text
//! quarry.toml             configuration, written by the user
//! network.toml            chain spec of the default network, from `init-blockchain` or `up --join`
//! wallet.json             default wallet, shared by all networks
//! wallets/                named wallets
//! startup-wallets.json    named wallets to load at startup
//! <network>.ephemeral/    data directory of `up --ephemeral`, until it stops normally
//! <network>.ephemeral.log log of the last ephemeral node that failed
//! <network>/db            chain database; `reindex` lists its temporary siblings
//! <network>/joined.toml   the peer and the network key of `up --join`
//! <network>/network.toml  chain spec of a network that `up --join` has replaced as the default
//! <network>/snapshots     named snapshots
//! <network>/wallet-index  confirmed transactions of large wallets, which can be deleted
//! <network>/.cookie       RPC credentials, regenerated at each start
//! <network>/node.json     process ID and addresses of the running node
//! <network>/node.key      libp2p identity key
//! <network>/node.log      log of `up --detach`
//! <network>/peers.json    address book and bans
//! <network>/mempool.dat   mempool, saved at shutdown
//! <network>/fees.dat      fee estimator state, saved at shutdown
//! ```

pub(super) mod ephemeral;
mod erase;
pub(super) mod lock;
pub(super) mod offline;
pub(super) mod offline_wallets;
pub(super) mod open;
pub(super) mod reindex;
mod reset;
mod restore;

use std::fs::{self, DirEntry};
use std::io;
use std::path::{Path, PathBuf};

use itertools::Itertools;
use lock::lock_holder;
use quarry_chain::storage::{network_path, path_by_id};
use quarry_chain::stored_spec;
use quarry_core::consensus::{ChainSpec, SpecError};
use quarry_core::os::files::{Readers, check_links, create_private_dir_all, write_atomic};
use quarry_core::util::input;
use quarry_wallet::snapshot::Snapshots;

use crate::config::small_file::read_small_file;

/// A data directory, which holds the configuration, wallets and chains.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DataDir(PathBuf);

/// The selected chain spec cannot be loaded.
#[derive(Debug, thiserror::Error)]
pub enum ChainChoiceError {
    /// The value is neither a built-in network nor an existing file.
    #[error("unknown network '{0}': it is neither dev nor regtest, and no such file exists")]
    Unknown(String),
    /// The spec file cannot be read.
    #[error("cannot read chain spec {}: {source}", .path.display())]
    Unreadable {
        /// The spec file.
        path: PathBuf,
        /// The I/O error.
        source: io::Error,
    },
    /// The file does not contain a valid chain spec.
    #[error("chain spec {} is invalid: {source}", .path.display())]
    Damaged {
        /// The spec file.
        path: PathBuf,
        /// The parse or validation error.
        source: SpecError,
    },
}

impl DataDir {
    /// Refers to the data directory at `path`, which need not exist.
    pub fn new(path: impl Into<PathBuf>) -> Self {
        Self(path.into())
    }

    /// Returns the platform's default data directory, such as `~/.local/share/quarry`, or `None` if
    /// the user has no home directory.
    pub fn platform_default() -> Option<Self> {
        let dirs = directories::ProjectDirs::from("", "", "quarry")?;
        Some(Self(dirs.data_dir().to_owned()))
    }

    /// Returns the directory's path.
    pub fn path(&self) -> &Path {
        &self.0
    }

    /// Returns the path of the default wallet.
    pub fn wallet_file(&self) -> PathBuf {
        self.0.join("wallet.json")
    }

    /// Returns the path of the default configuration file.
    pub fn settings_file(&self) -> PathBuf {
        self.0.join("quarry.toml")
    }

    /// Returns the path of the chain spec that is used when `--chain` is omitted.
    pub fn spec_file(&self) -> PathBuf {
        self.0.join("network.toml")
    }

    /// Returns the path of the log of a node that a lab runs in this directory.
    pub fn lab_log_file(&self) -> PathBuf {
        self.0.join("node.log")
    }

    /// Atomically writes `spec` to [`Self::spec_file`].
    ///
    /// # Errors
    /// Any I/O error.
    pub fn write_spec(&self, spec: &ChainSpec) -> io::Result<()> {
        write_atomic(&self.spec_file(), spec.to_toml().as_bytes(), Readers::Umask)
    }

    /// Returns the subdirectory of the network `spec`.
    pub fn network(&self, spec: &ChainSpec) -> NetworkDir {
        NetworkDir(network_path(&self.0, spec))
    }

    /// Returns a subdirectory whose name includes the chain ID, for a network that shares its name
    /// with another. Once that directory exists, `network` returns it too.
    pub fn network_by_id(&self, spec: &ChainSpec) -> NetworkDir {
        NetworkDir(path_by_id(&self.0, spec))
    }

    /// Returns the subdirectories that hold a chain of a custom (not built-in) network, sorted by
    /// name.
    pub(crate) fn custom_networks(&self) -> Vec<NetworkDir> {
        let is_built_in = |path: &Path| path.ends_with("dev") || path.ends_with("regtest");
        // The network directory of an ephemeral node is one level deeper.
        let is_custom = |path: &Path| path.parent() == Some(self.path()) && !is_built_in(path);
        self.networks()
            .filter(|network| is_custom(network.path()) && network.has_chain())
            .sorted_by(|left, right| left.path().cmp(right.path()))
            .collect()
    }

    /// Loads the chain spec selected by `choice`: `dev`, `regtest`, a spec file or a database
    /// directory. Without a choice, uses `network.toml` if it exists and `dev` otherwise.
    ///
    /// # Errors
    /// [`ChainChoiceError`] if the choice is unknown, or its file is unreadable or invalid.
    pub fn chain(&self, choice: Option<&str>) -> Result<ChainSpec, ChainChoiceError> {
        match choice {
            Some("dev") => Ok(ChainSpec::dev()),
            Some("regtest") => Ok(ChainSpec::regtest()),
            Some(file) if Path::new(file).exists() => read_spec(Path::new(file)),
            Some(other) => Err(ChainChoiceError::Unknown(other.to_owned())),
            None => self.default_chain(),
        }
    }

    /// Loads `network.toml` if it exists, and returns the spec of `dev` otherwise.
    fn default_chain(&self) -> Result<ChainSpec, ChainChoiceError> {
        let file = self.spec_file();
        if file.exists() { read_spec(&file) } else { Ok(ChainSpec::dev()) }
    }
}

/// Iterates over a directory, and ignores all errors. An unreadable directory has no entries.
pub(crate) fn readable_entries(dir: &Path) -> impl Iterator<Item = DirEntry> + use<> {
    let entries = fs::read_dir(dir).into_iter().flatten();
    entries.filter_map(Result::ok)
}

/// Normalises a `--chain` value as the user typed it. The name of a built-in network is converted
/// to lower case, and `~` in a path is expanded. If `typed` names an existing file relative to
/// `base`, it is returned unchanged.
pub fn chain_choice(typed: &str, base: &Path) -> String {
    if base.join(typed).is_file() {
        return typed.to_owned();
    }
    let text = input::clean(typed);
    match text.to_ascii_lowercase().as_str() {
        name @ ("dev" | "regtest") => name.to_owned(),
        _ => input::expand_home(Path::new(text), base).to_string_lossy().into_owned(),
    }
}

/// Reads a chain spec from a TOML file, or from a RocksDB directory (which has a `CURRENT` file).
fn read_spec(path: &Path) -> Result<ChainSpec, ChainChoiceError> {
    // A database stores the spec with which it was created.
    let text = if path.join("CURRENT").exists() {
        stored_spec(path).map_err(io::Error::other)
    } else {
        read_small_file(path)
    };
    let text =
        text.map_err(|source| ChainChoiceError::Unreadable { path: path.to_owned(), source })?;
    ChainSpec::from_own_toml(&text)
        .map_err(|source| ChainChoiceError::Damaged { path: path.to_owned(), source })
}

/// The subdirectory of a data directory that holds one network's database and node files.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NetworkDir(PathBuf);

impl NetworkDir {
    /// Returns the directory's path.
    pub fn path(&self) -> &Path {
        &self.0
    }

    /// Returns the path of the RocksDB database.
    pub fn database(&self) -> PathBuf {
        self.0.join("db")
    }

    /// Returns the chain spec with which the database was created.
    ///
    /// # Errors
    /// [`ChainChoiceError`] if the database is missing or corrupt.
    pub(crate) fn stored_spec(&self) -> Result<ChainSpec, ChainChoiceError> {
        read_spec(&self.database())
    }

    /// Returns true if a database exists, even a corrupt or partly built one.
    pub fn has_chain(&self) -> bool {
        // RocksDB writes CURRENT, which names its manifest, when it creates a database.
        self.database().join("CURRENT").exists()
            || self.has_lost_database()
            || self.has_unfinished_reindex()
            || self.snapshots().is_restoring()
    }

    /// Returns the network's snapshots.
    pub fn snapshots(&self) -> Snapshots {
        Snapshots::of(&self.0)
    }

    /// Returns the ID of the process that has the database open, or `None` if there is none or the
    /// OS does not reveal it.
    pub fn lock_holder_pid(&self) -> Option<u32> {
        lock_holder(&self.database())
    }

    /// Returns the database's directory, this directory and the data directory. A link or a mount
    /// may put them on different disks.
    pub fn storage_dirs(&self) -> Vec<PathBuf> {
        self.database().ancestors().take(3).map(Path::to_owned).collect()
    }

    /// Fails if the database is behind a broken link, which would look like a missing chain.
    pub fn check_links(&self) -> io::Result<()> {
        check_links(&self.database())
    }

    /// Returns the path of the RPC cookie.
    pub fn cookie_file(&self) -> PathBuf {
        self.0.join(".cookie")
    }

    /// Returns the path of the settings that `up` remembers for this network.
    pub fn joined_file(&self) -> PathBuf {
        self.0.join("joined.toml")
    }

    /// Returns the path of a detached node's log.
    pub fn log_file(&self) -> PathBuf {
        self.0.join("node.log")
    }

    /// Returns the path of the saved mempool.
    pub fn mempool_file(&self) -> PathBuf {
        self.0.join("mempool.dat")
    }

    /// Returns the path of `node.json`, through which commands find the running node.
    pub(crate) fn node_file(&self) -> PathBuf {
        self.0.join("node.json")
    }

    /// Creates this directory and the data directory, accessible only to their owner where the OS
    /// supports that.
    ///
    /// # Errors
    /// Any I/O error.
    pub fn create(&self) -> io::Result<()> {
        self.check_links()?;
        create_private_dir_all(&self.0)
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use quarry_core::primitives::PubkeyHash;

    use super::*;

    #[test]
    fn chain_flag_overrides_network_toml_which_overrides_dev() {
        let tmp = tempfile::tempdir().expect("create a directory");
        let dir = DataDir::new(tmp.path());
        assert_eq!(dir.chain(None).unwrap().name, "dev");
        let own = ChainSpec::draft("own", PubkeyHash::from_bytes([3; 20]), 1_800_000_000)
            .with_mined_genesis();
        dir.write_spec(&own).unwrap();
        assert_eq!(dir.chain(None).unwrap(), own);
        assert_eq!(dir.chain(Some("regtest")).unwrap().name, "regtest");
        let file = dir.spec_file();
        assert_eq!(dir.chain(file.to_str()).unwrap(), own);
    }

    #[test]
    fn invalid_chain_choice_is_named_in_the_error() {
        let tmp = tempfile::tempdir().expect("create a directory");
        let dir = DataDir::new(tmp.path());
        let error = dir.chain(Some("testnet")).unwrap_err().to_string();
        assert!(error.contains("'testnet'") && error.contains("regtest"), "{error}");
        fs::write(dir.spec_file(), "name = 5").unwrap();
        let error = dir.chain(None).unwrap_err().to_string();
        assert!(error.contains("network.toml is invalid"), "{error}");
    }
}
