//! The `reset` command: deletes the selected network's chain.
//!
//! A payment ID is the idempotency key of `send --id`. The wallets keep these by default, so that a
//! repeated order does not pay twice.

use std::io::{self, IsTerminal, Write};

use quarry_core::util::input::escape_controls;
use serde_json::json;

use super::default_network::local_name;
use crate::cli::context::Context;
use crate::cli::error::{CliError, CliResult, Context as _};
use crate::cli::occupant::note_hint;

const IDS_KEPT: &str = "The wallets keep their keys and their payment IDs, but abandon their \
                        payments on this chain. Any peer that has the chain will bring it back.";
const IDS_FORGOTTEN: &str = "The wallets keep their keys, but forget their payments on this chain. \
                             A repeated order pays again, even if its first payment returns.";

/// Deletes the chain, after a prompt unless `is_confirmed` (`--yes`). With `forget_ids`, it also
/// deletes the wallets' payments on this chain and their IDs.
pub(super) fn run(context: &Context, is_confirmed: bool, forget_ids: bool) -> CliResult {
    context.require_stopped()?;
    note_hint(context);
    let name = local_name(context, &context.spec);
    let chain = format!("chain of network '{name}' in {}", context.datadir.path().display());
    context.network().check_links().or_fail()?;
    let has_chain = context.network().has_chain();
    let consequences = if forget_ids { IDS_FORGOTTEN } else { IDS_KEPT };
    // The wallets have their IDs even if the chain was deleted by hand.
    let is_needed = has_chain || (forget_ids && context.datadir.path().exists());
    if is_needed {
        if !is_confirmed {
            confirm(&chain, consequences)?;
        }
        context.datadir.reset_chain(&context.spec, forget_ids).or_fail_to("reset the chain")?;
    }
    context.out.show(
        || json!({ "network": context.spec.name, "deleted": has_chain, "ids_kept": !forget_ids }),
        || {
            if is_needed {
                format!("Deleted the {chain}.\n{consequences}")
            } else {
                format!("There is no {chain}.")
            }
        },
    )
}

/// Asks the user whether to delete `chain`, and fails unless the response is yes.
fn confirm(chain: &str, consequences: &str) -> CliResult {
    if !io::stdin().is_terminal() {
        return Err(CliError::Usage(format!(
            "cannot prompt without a terminal; to delete the {chain}, add --yes"
        )));
    }
    let question = format!("{consequences}\nDelete the {chain}, with all its coins? [y/N] ");
    let mut response = String::new();
    write!(io::stderr(), "{}", escape_controls(&question))
        .and_then(|()| io::stdin().read_line(&mut response))
        .or_fail_to("prompt")?;
    match response.trim().to_ascii_lowercase().as_str() {
        "y" | "yes" => Ok(()),
        _ => Err(CliError::failure("nothing was deleted")),
    }
}
