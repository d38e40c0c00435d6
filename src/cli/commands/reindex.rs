//! The `reindex` command.

use itertools::Itertools;
use quarry_core::util::format;
use quarry_node::{RebuildError, Rebuilt, shell_word};
use serde_json::json;

use super::verify::log_percent;
use crate::cli::backend::missing_chain_hint;
use crate::cli::context::Context;
use crate::cli::error::{CliError, CliResult};
use crate::cli::term::progress;

/// Rebuilds the database from its stored blocks. Fails if a node is running.
pub(super) fn run(context: &Context, salvage: bool) -> CliResult {
    let datadir = context.network();
    context.require_stopped()?;
    datadir.check_links().map_err(CliError::failure)?;
    let bar = progress::blocks("Reindexing", 0);
    let mut percent = 0;
    let result = quarry_node::reindex(&datadir, &context.spec, salvage, &mut |done, total| {
        bar.set_length(total);
        bar.set_position(done);
        log_percent(&mut percent, done, total);
        true
    });
    bar.finish_and_clear();
    match result {
        Ok(rebuilt) => show(context, &rebuilt),
        Err(error) => Err(explain(context, error, salvage)),
    }
}

fn show(context: &Context, rebuilt: &Rebuilt) -> CliResult {
    let kept = rebuilt.kept.as_ref().map(|kept| {
        format!(
            "The old database was kept. Once you no longer need it, run: rm -r {}",
            shell_word(kept)
        )
    });
    let Some(done) = &rebuilt.reindexed else {
        let said = "Completed an interrupted reindex. The rebuilt database is now in use.";
        return context.out.show(
            || json!({ "reindexed": null, "kept": rebuilt.kept }),
            || [said].into_iter().chain(kept.as_deref()).join("\n"),
        );
    };
    let json = || {
        json!({
            "reindexed": {
                "height": done.stats.height,
                "tip": done.stats.tip,
                "old_height": done.old_height,
                "blocks": done.blocks,
                "damaged": done.damaged,
                "invalid": done.invalid,
                "above_gap": done.above_gap,
                "unreadable": done.unreadable,
                "coins": done.stats.coins,
                "total_units": done.stats.total,
                "digest": done.stats.accumulator.to_hex(),
            },
            "kept": rebuilt.kept,
        })
    };
    let format_text = || {
        let were = |blocks| match blocks {
            1 => "1 block was".to_owned(),
            blocks => format!("{blocks} blocks were"),
        };
        let mut lines = vec![format!(
            "Rebuilt the database from {}. The tip is {} at height {}.",
            format::count(done.blocks, "block"),
            done.stats.tip,
            done.stats.height
        )];
        if done.damaged + done.above_gap > 0 {
            lines.push(format!(
                "{} missing or corrupt; {} more had to be skipped as a result.",
                were(done.damaged),
                done.above_gap
            ));
            lines.push(format!(
                "To download the remaining blocks from peers, run: {}",
                context.command("up")
            ));
        }
        if done.invalid > 0 {
            lines.push(format!(
                "{} found to violate a consensus rule and marked invalid.",
                were(done.invalid)
            ));
        }
        lines.extend(kept.clone());
        lines.join("\n")
    };
    context.out.show(json, format_text)
}

fn explain(context: &Context, error: RebuildError, salvage: bool) -> CliError {
    let datadir = context.network();
    let again = context.command(if salvage { "reindex --salvage" } else { "reindex" });
    let then = match &error {
        RebuildError::Unopenable(_) => {
            format!("to recover the readable data, run\n  {}", context.command("reindex --salvage"))
        }
        RebuildError::NothingLeft(_) => format!(
            "move the database aside and download the blocks from peers:\n  mv {} {} && {}",
            shell_word(&datadir.database()),
            shell_word(&datadir.next_backup_path()),
            context.command("up")
        ),
        RebuildError::Fixed(_) => "nothing was changed".to_owned(),
        RebuildError::NoChain(_) => missing_chain_hint(context),
        // A partial new database exists, and the next run resumes from it.
        RebuildError::Target(_) | RebuildError::Io { .. } if datadir.has_unfinished_reindex() => {
            format!(
                "the old database is unchanged, but the chain is unusable until the reindex finishes; to resume it, run\n  {again}"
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
    CliError::failure(error).map_message(|text| format!("{text}\n{then}"))
}
