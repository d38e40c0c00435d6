//! Changes the default network of a data directory, for `up --join` and `chain use`.

use std::path::Path;
use std::{fs, io};

use quarry_core::consensus::ChainSpec;
use quarry_core::os::files::{Readers, write_atomic};
use quarry_node::DataDir;

use crate::cli::context::Context;
use crate::cli::error::{CliError, CliResult, Context as _};

/// The copy of a chain spec in its network's directory.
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

/// The chain spec to which a network's directory belongs, if it can be read.
fn spec_in(datadir: &DataDir, network: &Path) -> Option<ChainSpec> {
    let sources = ["db", SPEC_FILE].map(|name| network.join(name));
    sources.iter().find_map(|source| datadir.chain(Some(source.to_str()?)).ok())
}

/// Makes `spec` the default instead of the selected network, and says how to return.
pub(super) fn replace(context: &Context, spec: &ChainSpec) -> CliResult {
    let datadir = &context.selected;
    let name = &spec.name;
    if built_in().iter().any(|other| other.name == *name && other != spec) {
        return Err(CliError::Failure(format!(
            "the network is named '{name}', but differs from that built-in network; to use it anyway, copy its chain spec, and pass it with --chain FILE and another --datadir"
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

/// Replaces `network.toml`, and keeps a copy of the old one.
fn write(context: &Context, spec: &ChainSpec) -> io::Result<()> {
    let datadir = &context.selected;
    if !built_in().contains(&context.spec) {
        let old = datadir.network(&context.spec);
        old.create()?;
        write_atomic(&old.path().join(SPEC_FILE), &fs::read(datadir.spec_file())?, Readers::Umask)?;
    }

    // Anyone can choose any name for a network, so the directory of that name may belong to another one.
    let named = datadir.network(spec);
    let is_taken = !built_in().contains(spec)
        && named.path().exists()
        && spec_in(datadir, named.path()).as_ref() != Some(spec);
    let network = if is_taken { datadir.network_by_id(spec) } else { named };
    network.create()?;
    datadir.write_spec(spec)
}
