//! The `reindex` command.

use quarry_chain::Reindexed;
use quarry_core::util::format;
use quarry_node::{RebuildError, Rebuilt, shell_word};
use serde_json::{Value, json};

use super::verify::log_percent;
use crate::cli::backend::missing_chain_hint;
use crate::cli::context::Context;
use crate::cli::error::{CliError, CliResult};
use crate::cli::term::progress;

/// Rebuilds the database from its stored blocks. Fails if a node is running. With `salvage`, it
/// also recovers what is readable of a database that no longer opens.
pub(super) fn run(context: &Context, salvage: bool) -> CliResult {
    let network = context.network();
    context.require_stopped()?;
    network.check_links().map_err(CliError::failure)?;
    let bar = progress::blocks("Reindexing", 0);
    let mut percent = 0;
    let result = quarry_node::reindex(&network, &context.spec, salvage, &mut |done, total| {
        bar.set_length(total);
        bar.set_position(done);
        log_percent(&mut percent, done, total);
        // The reindex is never cancelled.
        true
    });
    bar.finish_and_clear();
    match result {
        Ok(rebuilt) => show(context, &rebuilt),
        Err(error) => Err(explain(context, error, salvage)),
    }
}

fn show(context: &Context, rebuilt: &Rebuilt) -> CliResult {
    let json = || {
        let reindexed = rebuilt.reindexed.as_ref().map(as_json);
        json!({ "reindexed": reindexed, "kept": rebuilt.old_database })
    };
    let text = || {
        let mut lines = match &rebuilt.reindexed {
            Some(reindexed) => describe(context, reindexed),
            None => vec![
                "Completed an interrupted reindex. The rebuilt database is now in use.".to_owned(),
            ],
        };
        if let Some(old_database) = &rebuilt.old_database {
            lines.push(format!(
                "The old database was kept. Once you no longer need it, run: rm -r {}",
                shell_word(old_database)
            ));
        }
        lines.join("\n")
    };
    context.out.show(json, text)
}

fn as_json(reindexed: &Reindexed) -> Value {
    json!({
        "height": reindexed.stats.height,
        "tip": reindexed.stats.tip,
        "old_height": reindexed.old_height,
        "blocks": reindexed.blocks,
        "damaged": reindexed.damaged,
        "invalid": reindexed.invalid,
        "above_gap": reindexed.above_gap,
        "unreadable": reindexed.unreadable,
        "coins": reindexed.stats.coins,
        "total_units": reindexed.stats.total,
        "digest": reindexed.stats.accumulator.to_hex(),
    })
}

fn describe(context: &Context, reindexed: &Reindexed) -> Vec<String> {
    let blocks_were = |count| match count {
        1 => "1 block was".to_owned(),
        count => format!("{count} blocks were"),
    };
    let mut lines = vec![format!(
        "Rebuilt the database from {}. The tip is {} at height {}.",
        format::count(reindexed.blocks, "block"),
        reindexed.stats.tip,
        reindexed.stats.height
    )];
    if reindexed.damaged + reindexed.above_gap > 0 {
        lines.push(format!(
            "{} missing or corrupt; {} more had to be skipped as a result.",
            blocks_were(reindexed.damaged),
            reindexed.above_gap
        ));
        lines.push(format!(
            "To download the remaining blocks from peers, run: {}",
            context.command("up")
        ));
    }
    if reindexed.invalid > 0 {
        lines.push(format!(
            "{} found to violate a consensus rule and marked invalid.",
            blocks_were(reindexed.invalid)
        ));
    }
    lines
}

/// Converts the error of a reindex, and appends the state of the database and the remedy.
fn explain(context: &Context, error: RebuildError, salvage: bool) -> CliError {
    let network = context.network();
    let again = context.command(if salvage { "reindex --salvage" } else { "reindex" });
    let remedy = match &error {
        RebuildError::Unopenable(_) => {
            format!("to recover the readable data, run\n  {}", context.command("reindex --salvage"))
        }
        RebuildError::NothingLeft(_) => format!(
            "move the database aside and download the blocks from peers:\n  mv {} {} && {}",
            shell_word(&network.database()),
            shell_word(&network.next_backup_path()),
            context.command("up")
        ),
        RebuildError::Fixed(_) => "nothing was changed".to_owned(),
        RebuildError::NoChain(_) => missing_chain_hint(context),
        // A partial new database exists, and the next run resumes from it.
        RebuildError::Target(_) | RebuildError::Io { .. } if network.has_unfinished_reindex() => {
            format!(
                "the old database is unchanged, but the chain is unusable until the reindex \
                 finishes; to resume it, run\n  {again}"
            )
        }
        RebuildError::InUse { .. }
        | RebuildError::NoSpace { .. }
        | RebuildError::Source(_)
        | RebuildError::Target(_)
        | RebuildError::Io { .. } => {
            format!("nothing was changed; fix the problem, then run\n  {again}")
        }
    };
    CliError::failure(error).map_message(|text| format!("{text}\n{remedy}"))
}
