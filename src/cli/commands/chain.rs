//! The `chain` command: prints the chain spec, or selects the data directory's default network.

use itertools::Itertools;
use quarry_core::consensus::ChainSpec;
use quarry_core::util::input::clean;
use serde_json::json;

use super::default_network::{self, local_name};
use crate::cli::args::ChainCommand;
use crate::cli::context::Context;
use crate::cli::error::{CliError, CliResult};
use crate::cli::term::output::escape_json;

pub(super) fn run(context: &Context, command: &ChainCommand) -> CliResult {
    match command {
        ChainCommand::Show => show(context),
        ChainCommand::Use { name } => make_default(context, clean(name)),
    }
}

/// Runs `chain use`. `name` is the name of a built-in or stored network's directory.
fn make_default(context: &Context, name: &str) -> CliResult {
    if let Some(chain) = &context.settings.chain {
        return Err(CliError::Usage(format!(
            "'{chain}' is selected by --chain, QUARRY_CHAIN or quarry.toml, which overrides the \
             default network; remove that setting"
        )));
    }
    let known: Vec<_> = default_network::known(context).collect();
    let Some(spec) = known.iter().find(|spec| local_name(context, spec) == name) else {
        let names = known.iter().map(|spec| local_name(context, spec)).sorted().dedup().join(", ");
        return Err(CliError::Usage(format!("unknown network '{name}': expected one of {names}")));
    };
    if *spec != context.spec {
        context.require_stopped()?;
        default_network::replace(context, spec)?;
    }
    context.out.show(
        || json!({ "name": spec.name, "chain_id": spec.chain_id().to_string() }),
        || default_network::describe(context, spec),
    )
}

/// Prints the chain spec as TOML that `--chain` accepts. Derived values are printed as comments.
fn show(context: &Context) -> CliResult {
    let spec = &context.spec;
    let id = spec.chain_id();
    let genesis = spec.genesis_block().hash();
    let magic = hex::encode(spec.magic());
    // At this rate, the difficulty stays that of the genesis block.
    let rate = spec.initial_work() / f64::from(spec.target_spacing);
    context.out.show(
        || {
            json!({
                "name": spec.name,
                "chain_id": id.to_string(),
                "genesis": genesis,
                "magic": magic,
                "hash_rate": rate,
                "spec": spec.to_toml(),
            })
        },
        || {
            let toml = printable_toml(spec.clone());
            format!(
                "# chain id: {id}\n# genesis block: {genesis}\n# block file magic: {magic}\n{}",
                toml.trim_end()
            )
        },
    )
}

/// Formats `spec` as TOML that is safe to print on a terminal.
///
/// The genesis message may come from another node and contain control characters, some of which the
/// `toml` crate does not escape. So the spec is formatted with an empty message, and that line is
/// replaced by one with an escaped JSON string, which is also valid TOML.
fn printable_toml(mut spec: ChainSpec) -> String {
    let message = json!(std::mem::take(&mut spec.genesis.message));
    let line = format!("message = {message}");
    spec.to_toml().replace(r#"message = """#, &escape_json(&line))
}
