//! Changes the default network of a data directory, for `up --join` and `chain use`.
//!
//! The default network is the one that commands use without `--chain`. Its chain spec is
//! `network.toml` at the top of the data directory, and each network has a subdirectory.

use std::path::Path;
use std::{fs, io};

use quarry_core::consensus::ChainSpec;
use quarry_core::os::files::{Readers, write_atomic};
use quarry_node::DataDir;

use crate::cli::context::Context;
use crate::cli::error::{CliError, CliResult, Context as _};

/// The file in a network's own directory that keeps its chain spec once it is no longer the
/// default.
const SPEC_FILE: &str = "network.toml";

fn built_in() -> [ChainSpec; 2] {
    [ChainSpec::dev(), ChainSpec::regtest()]
}

/// Returns the selected, the built-in and the stored networks, possibly more than once.
pub(super) fn known(context: &Context) -> impl Iterator<Item = ChainSpec> {
    let datadir = &context.selected;
    let stored = datadir.networks().filter_map(|network| spec_in(datadir, network.path()));
    [context.spec.clone()].into_iter().chain(built_in()).chain(stored)
}

/// The name of a network's directory, which is unique within the data directory.
pub(super) fn local_name(context: &Context, spec: &ChainSpec) -> String {
    let network = context.selected.network(spec);
    network.path().file_name().unwrap_or_default().display().to_string()
}

/// Reads the chain spec of the directory `network` from its database or else from `SPEC_FILE`.
/// Returns `None` if neither can be read.
fn spec_in(datadir: &DataDir, network: &Path) -> Option<ChainSpec> {
    let sources = ["db", SPEC_FILE].map(|name| network.join(name));
    sources.iter().find_map(|source| datadir.chain(Some(source.to_str()?)).ok())
}

/// Makes `spec` the default instead of the selected network, and prints the command that switches
/// back.
pub(super) fn replace(context: &Context, spec: &ChainSpec) -> CliResult {
    let datadir = &context.selected;
    let name = &spec.name;
    if built_in().iter().any(|other| other.name == *name && other != spec) {
        return Err(CliError::Failure(format!(
            "the network is named '{name}', but differs from that built-in network; to use it \
             anyway, copy its chain spec, and pass it with --chain FILE and another --datadir"
        )));
    }
    write(context, spec).or_fail_to(format!("write to {}", datadir.path().display()))?;
    if datadir.network(&context.spec).path().exists() {
        let previous = local_name(context, &context.spec);
        context.out.note(format_args!(
            "note: the chain and the coins of '{previous}' are kept; to return to them, run `{}`",
            context.command(&format!("chain use {previous}"))
        ));
    }
    Ok(())
}

/// Says that `spec` is the default.
pub(super) fn describe(context: &Context, spec: &ChainSpec) -> String {
    let name = local_name(context, spec);
    let datadir = context.selected.path().display();
    format!("'{name}' is now the default network of {datadir}")
}

/// Writes `spec` to the data directory's `network.toml`, and creates its network's directory. The
/// previous default's spec is first copied to its own directory, so that `chain use` can find it.
fn write(context: &Context, spec: &ChainSpec) -> io::Result<()> {
    let datadir = &context.selected;
    if !built_in().contains(&context.spec) {
        let old = datadir.network(&context.spec);
        old.create()?;
        write_atomic(&old.path().join(SPEC_FILE), &fs::read(datadir.spec_file())?, Readers::Umask)?;
    }

    // Names of networks are not unique. If the directory of this name belongs to another chain, the
    // new network gets a directory that is identified by its chain ID.
    let named = datadir.network(spec);
    let is_taken = !built_in().contains(spec)
        && named.path().exists()
        && spec_in(datadir, named.path()).as_ref() != Some(spec);
    let network = if is_taken { datadir.network_by_id(spec) } else { named };
    network.create()?;
    datadir.write_spec(spec)
}
