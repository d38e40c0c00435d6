//! What a replica adds to the settings of its `up`, and which settings it rejects.
//!
//! A replica is a Docker Compose container that runs one node of a shared volume. The entrance is
//! the service that forwards the published ports to the first node.

use std::path::Path;
use std::process::Command;

use quarry_core::consensus::ChainSpec;
use quarry_node::{NodeSettings, check_start};

use super::container::FIRST_NODE;
use super::volume::Volume;
use crate::cli::args::{GlobalArgs, ReplicaArgs, UpArgs};
use crate::cli::commands::up::{Plan, check_flags};
use crate::cli::context::Context;
use crate::cli::error::{CliError, CliResult, Context as _};

/// A chain spec that ships with Quarry, and that anyone can therefore mine on.
const LAB_SPEC: &str = include_str!("../../../../deploy/lab.toml");
/// The most coins that the faucet pays per request.
const DEFAULT_FAUCET: &str = "10";

/// The settings of one node of the volume.
pub(super) struct Settings<'a> {
    args: &'a ReplicaArgs,
    /// The flags and variables of `up`, without the node's `quarry.toml`.
    given: &'a NodeSettings,
    pub(super) context: Context,
}

impl<'a> Settings<'a> {
    /// Reads the settings of the node in `dir`, and fails if they would endanger its chain.
    pub(super) fn read(
        args: &'a ReplicaArgs,
        global: &mut GlobalArgs,
        up: &'a UpArgs,
        dir: &Path,
    ) -> CliResult<Self> {
        global.datadir = Some(dir.to_owned());
        let context = Context::new(global, up.clone())?;
        if args.lan_address.is_some() && is_public(&context.spec) {
            return Err(CliError::Usage(format!(
                "on {}, any colleague who has mined alone could replace this network's chain: unset \
                 QUARRY_LAN_ADDRESS, or move to a network of your own with QUARRY_CHAIN=/data/own.toml",
                context.spec.name
            )));
        }
        Ok(Self { args, given: &up.settings, context })
    }

    /// Whether the node mines. On regtest it does not by default, because one thread would find
    /// thousands of blocks a second, and halve the rewards away.
    pub(super) fn mines(&self) -> bool {
        let is_regtest = self.context.spec.is_regtest();
        !self.given.no_mine.unwrap_or(is_regtest)
    }

    /// Whether the node gets a share of the chain's hash rate.
    pub(super) fn shares_hash_rate(&self) -> bool {
        self.given.hash_rate.is_none() && !self.context.spec.is_regtest()
    }

    /// Whether the mining address is dropped, because nothing mines. It comes from the host's
    /// shell, and may belong to another network.
    fn ignores_mining_address(&self) -> bool {
        !self.mines() && self.given.stratum_listen.is_none()
    }

    /// Returns the address of the entrance's P2P port on the LAN.
    fn external_address(&self) -> Option<String> {
        let address = self.args.lan_address.as_ref()?;
        // The published P2P port is the prefix followed by 7, such as 7657.
        Some(format!("{address}:{}7", self.args.port_prefix))
    }

    /// Says why the requested block time is not that of the chain, if it is not.
    pub(super) fn block_time_conflict(&self) -> Option<String> {
        let spec = &self.context.spec;
        let requested = self.args.block_time?;
        (requested != spec.target_spacing).then(|| {
            format!(
                "QUARRY_BLOCK_TIME is {requested}s, but it applies only to a new network, and the chain \
                 '{}' has a block every {}s: unset it, or start a new network with another \
                 COMPOSE_PROJECT_NAME and without QUARRY_CHAIN",
                spec.name, spec.target_spacing
            )
        })
    }

    /// Sets the variables of the command that runs `node`.
    pub(super) fn apply(&self, command: &mut Command, volume: &Volume, node: u32) -> CliResult {
        let mut users = vec![volume.rpc_auth().or_fail_to("read the RPC credentials")?];
        users.extend(self.given.rpc_auth.iter().flatten().cloned());
        command.env("QUARRY_RPC_AUTH", users.join(","));
        command.env("QUARRY_REPLICA", node.to_string());
        if self.given.node_name.is_none() {
            command.env("QUARRY_NODE_NAME", format!("node-{node}"));
        }
        if !self.mines() {
            command.env("QUARRY_NO_MINE", "true");
        }
        if self.ignores_mining_address() {
            command.env_remove("QUARRY_MINING_ADDRESS");
        }
        if node != FIRST_NODE {
            return Ok(());
        }
        if let Some(address) = self.external_address() {
            command.env("QUARRY_EXTERNAL_ADDRESS", address);
        }
        // The faucet is on by default only on the chain that was created for this volume. On any
        // other chain, the default wallet can hold coins that were never meant to be given away.
        let volume_spec = self.spec_at(&volume.own_spec());
        if self.given.faucet.is_none() && volume_spec.as_ref() == Some(&self.context.spec) {
            command.env("QUARRY_FAUCET", DEFAULT_FAUCET);
        }
        Ok(())
    }

    /// Fails if the node would reject or ignore a setting. The node may be running meanwhile.
    pub(super) fn check(mut self) -> CliResult {
        if let Some(conflict) = self.block_time_conflict() {
            return Err(CliError::Usage(conflict));
        }
        let spec = &self.context.spec;
        if let Some(stored) = self.spec_at(&self.context.network().database())
            && stored != *spec
        {
            return Err(CliError::Usage(format!(
                "the volume has another chain named '{}'; differing fields (stored / requested):\n  {}\n\
                 give the new chain spec another name",
                spec.name,
                stored.differences(spec).join("\n  ")
            )));
        }

        if self.ignores_mining_address() {
            self.context.settings.mining_address = None;
        }
        if let Some(address) = self.external_address() {
            self.context.settings.external_address = Some(vec![address]);
        }
        self.context.settings.no_mine = Some(!self.mines());
        check_flags(&self.context, self.context.is_ephemeral())?;
        let plan = Plan::new(&self.context)?;
        plan.payout?;
        check_start(&plan.config).or_fail()
    }

    /// Reads the chain spec of a file or of a database.
    fn spec_at(&self, path: &Path) -> Option<ChainSpec> {
        self.context.selected.chain(Some(path.to_str()?)).ok()
    }
}

/// Whether `spec` ships with Quarry, so that anyone may already have mined a chain with more work
/// on it.
fn is_public(spec: &ChainSpec) -> bool {
    let lab = ChainSpec::from_toml(LAB_SPEC).expect("the lab's chain spec is valid");
    [ChainSpec::dev(), ChainSpec::regtest(), lab].contains(spec)
}
