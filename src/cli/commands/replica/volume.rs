//! The volume that all replicas of a Compose network share.
//!
//! | path | contents |
//! |---|---|
//! | `node-N` | the data directory of node N |
//! | `node-N.lock`, `node-N.host`, `container-N.lock` | which containers run, and which node each serves |
//! | `own.toml` | the chain spec of the volume's own network |
//! | `network.toml` | the default network of all nodes and of the lab |
//! | `credentials` | the RPC password and the dashboard's token |
//!
//! A replica is a container that runs one node. The lab is the service that controls the nodes and
//! serves the dashboard.

use std::fs::{self, File, TryLockError};
use std::io::{self, Read};
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use quarry_core::consensus::ChainSpec;
use quarry_core::os::files::{Readers, create_private_dir_all, sync_dir, write_atomic};
use quarry_core::primitives::{PubkeyHash, unix_now};
use quarry_miner::mine_genesis;
use quarry_rpc::RpcUser;

const OWN_SPEC: &str = "own.toml";
const DEFAULT_SPEC: &str = "network.toml";
const CREDENTIALS: &str = "credentials";
const RPC_AUTH: &str = "rpc-auth";
const TOKEN: &str = "dashboard-token";

/// The path of the shared volume, from which the paths of its files are derived.
#[derive(Debug, Clone)]
pub(super) struct Volume(PathBuf);

impl Volume {
    pub(super) const fn new(path: PathBuf) -> Self {
        Self(path)
    }

    pub(super) fn node_dir(&self, node: u32) -> PathBuf {
        self.0.join(format!("node-{node}"))
    }

    /// Returns the file that a replica locks to claim `node`.
    pub(super) fn node_lock(&self, node: u32) -> PathBuf {
        self.0.join(format!("node-{node}.lock"))
    }

    /// Returns the file with the host name of the container that serves `node`, which keeps it
    /// locked.
    ///
    /// Other processes test this lock to see whether the node is served. Testing takes a lock for
    /// an instant, which on `node_lock` could make a replica's claim fail.
    pub(super) fn host_file(&self, node: u32) -> PathBuf {
        self.0.join(format!("node-{node}.host"))
    }

    /// Returns the file that is locked while the container with this number runs.
    pub(super) fn container_lock(&self, container: u32) -> PathBuf {
        self.0.join(format!("container-{container}.lock"))
    }

    /// Returns the path of the chain spec that was created for this volume.
    pub(super) fn own_spec(&self) -> PathBuf {
        self.0.join(OWN_SPEC)
    }

    /// Returns the paths of everything at the top of the volume.
    pub(super) fn entries(&self) -> io::Result<Vec<PathBuf>> {
        fs::read_dir(&self.0)?.map(|entry| Ok(entry?.path())).collect()
    }

    /// Returns the value of `--rpc-auth` for the user `lab`.
    pub(super) fn rpc_auth(&self) -> io::Result<String> {
        let text = fs::read_to_string(self.0.join(CREDENTIALS).join(RPC_AUTH))?;
        Ok(text.trim().to_owned())
    }

    /// Returns true while a lab runs, because `deploy/dashboard` locks the token.
    pub(super) fn has_lab(&self) -> bool {
        is_locked(&self.0.join(CREDENTIALS).join(TOKEN))
    }

    /// Creates the network and the credentials, unless the volume has them. `block_time` is in
    /// seconds.
    pub(super) fn prepare(&self, block_time: Option<u32>) -> io::Result<()> {
        let _lock = self.lock()?;
        self.create_missing(block_time)
    }

    /// Like `prepare`, for a check of the settings. If the volume is new, this returns a guard that
    /// removes everything again, so that the user can still choose another block time or restore a
    /// backup into the volume.
    pub(super) fn prepare_for_trial(&self, block_time: Option<u32>) -> io::Result<Option<Trial>> {
        let lock = self.lock()?;
        let mut trial = None;
        if !self.0.join(CREDENTIALS).exists() {
            trial =
                Some(Trial { volume: self.clone(), earlier_entries: self.entries()?, _lock: lock });
        }
        self.create_missing(block_time)?;
        Ok(trial)
    }

    /// Waits until no other container prepares the volume.
    fn lock(&self) -> io::Result<File> {
        let file = File::create(self.0.join("credentials.lock"))?;
        file.lock()?;
        Ok(file)
    }

    fn create_missing(&self, block_time: Option<u32>) -> io::Result<()> {
        if !self.own_spec().exists() {
            let spec = new_network(block_time)?;
            write_atomic(&self.own_spec(), spec.to_toml().as_bytes(), Readers::Owner)?;
        }
        // Without `network.toml`, nodes use the `dev` network. If one has a `dev` chain already,
        // the link is not created, because it would move the nodes to a new, empty chain.
        let is_on_dev = self.entries()?.iter().any(|dir| dir.join("dev").is_dir());
        if !is_on_dev {
            link_if_missing(OWN_SPEC, &self.0.join(DEFAULT_SPEC))?;
        }
        if !self.0.join(CREDENTIALS).exists() {
            self.create_credentials()?;
        }
        Ok(())
    }

    /// Writes the credentials to a temporary directory and renames it, so that they appear
    /// atomically.
    fn create_credentials(&self) -> io::Result<()> {
        let (user, password) = RpcUser::generate("lab").map_err(io::Error::other)?;
        let new = self.0.join("credentials.new");
        create_private_dir_all(&new)?;
        let write = |name: &str, text: &str| {
            let line = format!("{text}\n");
            write_atomic(&new.join(name), line.as_bytes(), Readers::Owner)
        };
        write(RPC_AUTH, &user.to_string())?;
        write("rpc-password", &password)?;
        write(TOKEN, &random_hex()?)?;
        fs::rename(&new, self.0.join(CREDENTIALS))?;
        sync_dir(&self.0)
    }

    /// Creates the node's data directory if necessary, and returns it.
    pub(super) fn prepare_node(&self, node: u32) -> io::Result<PathBuf> {
        let dir = self.node_dir(node);
        fs::create_dir_all(&dir)?;
        link_if_missing("../network.toml", &dir.join(DEFAULT_SPEC))?;
        Ok(dir)
    }

    /// Makes `spec` the default network of all nodes.
    pub(super) fn set_default_network(&self, spec: &ChainSpec) -> io::Result<()> {
        // `network.toml` may be a link to `own.toml`, which a direct write could overwrite.
        // Renaming replaces the link itself.
        let new = self.0.join("network.toml.new");
        write_atomic(&new, spec.to_toml().as_bytes(), Readers::Umask)?;
        fs::rename(new, self.0.join(DEFAULT_SPEC))
    }
}

/// Removes on drop what has been added to a new volume. Its lock keeps all replicas from starting
/// meanwhile.
pub(super) struct Trial {
    volume: Volume,
    earlier_entries: Vec<PathBuf>,
    _lock: File,
}

impl Drop for Trial {
    fn drop(&mut self) {
        for path in self.volume.entries().unwrap_or_default() {
            if !self.earlier_entries.contains(&path) {
                // A failure is harmless, because whatever remains is part of a valid volume.
                let _ = fs::remove_file(&path).or_else(|_| fs::remove_dir_all(&path));
            }
        }
    }
}

/// Returns true if another open file holds the exclusive lock of `path`.
pub(super) fn is_locked(path: &Path) -> bool {
    let attempt = File::open(path).map(|file| file.try_lock_shared());
    matches!(attempt, Ok(Err(TryLockError::WouldBlock)))
}

fn link_if_missing(target: &str, link: &Path) -> io::Result<()> {
    match symlink(target, link) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(()),
        result => result,
    }
}

fn new_network(block_time: Option<u32>) -> io::Result<ChainSpec> {
    let time = u32::try_from(unix_now()).map_err(io::Error::other)?;
    // The genesis reward goes to the zero hash, for which nobody has a key.
    let mut spec = ChainSpec::draft("compose", PubkeyHash::ZERO, time);
    spec.genesis.message = format!("Quarry network {}", random_hex()?);
    if let Some(seconds) = block_time {
        spec.set_target_spacing(seconds);
    }
    spec.check_parameters().map_err(io::Error::other)?;
    Ok(mine_genesis(spec))
}

fn random_hex() -> io::Result<String> {
    let mut bytes = [0; 16];
    File::open("/dev/urandom")?.read_exact(&mut bytes)?;
    Ok(hex::encode(bytes))
}
