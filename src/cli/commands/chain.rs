//! The `chain show` command.

use serde_json::json;

use crate::cli::args::ChainCommand;
use crate::cli::context::Context;
use crate::cli::error::CliResult;

/// Prints the chain spec as TOML that `--chain` accepts. Derived values are printed as comments.
pub(super) fn run(context: &Context, command: ChainCommand) -> CliResult {
    let ChainCommand::Show = command;
    let spec = &context.spec;
    let (id, genesis, magic) = (
        spec.chain_id(),
        spec.genesis_block().hash(),
        hex::encode(spec.magic()),
    );
    context.out.show(
        || {
            json!({
                "name": spec.name,
                "chain_id": id.to_string(),
                "genesis": genesis,
                "magic": magic,
                "spec": spec.to_toml(),
            })
        },
        || {
            let toml = spec.to_toml();
            format!(
                "# chain id: {id}\n# genesis block: {genesis}\n# block file magic: {magic}\n{}",
                toml.trim_end()
            )
        },
    )
}
