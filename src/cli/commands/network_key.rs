//! The `network-key` command: generates the pre-shared key (libp2p `pnet`) of a private network.

use quarry_core::os::files::create_private_dir_all;
use quarry_network::create_network_key;
use serde_json::json;

use crate::cli::args::NetworkKeyCommand;
use crate::cli::context::Context;
use crate::cli::error::{CliResult, Context as _};

/// Writes a new key file and prints its path. The key itself is never printed.
pub(super) fn run(context: &Context, command: &NetworkKeyCommand) -> CliResult {
    let NetworkKeyCommand::New { out } = command;
    let path = match out {
        Some(path) => path.clone(),
        None => {
            let datadir = context.datadir.path();
            create_private_dir_all(datadir)
                .or_fail_to(format_args!("create directory {}", datadir.display()))?;
            datadir.join("network.key")
        }
    };
    create_network_key(&path).or_fail()?;
    context.out.show(|| json!({ "network-key-file": path }), || path.display().to_string())
}
