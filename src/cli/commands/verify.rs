//! The `verify-chain` command.

use quarry_core::primitives::{Amount, CoinStats};
use quarry_node::OfflineChain;
use serde_json::{Value, json};

use crate::cli::backend::{Backend, IfMissing};
use crate::cli::context::Context;
use crate::cli::error::{CliError, CliResult, Context as _};
use crate::cli::term::progress;

/// Compares the stored UTXO set and indexes with values recomputed from the blocks. With `full`,
/// also revalidates every block.
pub(super) fn run(context: &Context, full: bool) -> CliResult {
    context.require_stopped()?;
    let Backend::Offline(chain) = Backend::find(context, IfMissing::Fail)? else {
        return Err(CliError::failure("a node has just started; stop it first"));
    };
    let consistent = compare(context, &chain, full)?;
    chain.close().or_fail()?;
    if consistent {
        Ok(())
    } else {
        Err(CliError::Failure(format!(
            "the database is inconsistent with its blocks; to rebuild it, run\n  {}",
            context.command("reindex")
        )))
    }
}

/// Runs the checks and prints the report. Returns true if the database is consistent.
fn compare(context: &Context, chain: &OfflineChain, full: bool) -> CliResult<bool> {
    let blocks = u64::from(chain.tip().height) + 1;
    let bar = progress::blocks("Comparing", blocks);
    let audit = chain.audit(&mut |height| bar.set_position(u64::from(height) + 1)).or_fail();
    bar.finish_and_clear();
    let audit = audit?;
    let revalidation = if full {
        let bar = progress::blocks("Validating", blocks);
        let mut percent = 0;
        let result = chain.revalidate(&context.network(), &mut |done, total| {
            bar.set_position(done + 1);
            log_percent(&mut percent, done, total);
        });
        bar.finish_and_clear();
        Some(result.or_fail()?)
    } else {
        None
    };
    let consistent =
        audit.is_consistent() && revalidation.as_ref().is_none_or(|it| it.is_consistent());
    let json = || {
        let columns: serde_json::Map<_, _> = audit
            .columns
            .iter()
            .map(|it| {
                let account = json!({
                    "sound": it.is_consistent(),
                    "stored": it.stored.entries(),
                    "recomputed": it.recomputed.entries(),
                });
                (it.column.to_owned(), account)
            })
            .collect();
        let full = revalidation.as_ref().map(|it| {
            let rows = it
                .differences
                .iter()
                .map(|row| json!({ "column": row.column, "key": row.key, "what": row.what }));
            json!({
                "sound": it.is_consistent(),
                "height": it.validated.height,
                "invalid_blocks": it.invalid,
                "missing_blocks": it.missing,
                "differences": it.difference_count,
                "rows": rows.collect::<Vec<_>>(),
            })
        });
        json!({
            "sound": consistent,
            "height": audit.recorded.height,
            "tip": audit.recorded.tip,
            "recorded": stats(&audit.recorded),
            "stored": stats(&audit.stored),
            "recomputed": stats(&audit.recomputed),
            "columns": columns,
            "faults": audit.faults,
            "fault_count": audit.fault_count,
            "full": full,
        })
    };
    let text = || {
        let account = |name: &str, it: &CoinStats| {
            let total = Amount::from_units(it.total)
                .map_or_else(|_| format!("{} satoshis", it.total), |it| it.to_string());
            format!(
                "{name:<11} {} UTXOs, total value {total}, digest {}",
                it.coins,
                it.accumulator.to_hex()
            )
        };
        let summary =
            if consistent { "The database is consistent" } else { "THE DATABASE IS CORRUPT" };
        let mut lines = vec![
            format!("{summary} at height {}, block {}", audit.recorded.height, audit.recorded.tip),
            account("recorded", &audit.recorded),
            account("stored", &audit.stored),
            account("recomputed", &audit.recomputed),
        ];
        lines.extend(audit.columns.iter().map(|it| {
            let (name, stored, recomputed) =
                (it.column, it.stored.entries(), it.recomputed.entries());
            if it.is_consistent() {
                format!("{name:<15} {stored} entries, ok")
            } else {
                format!(
                    "{name:<15} MISMATCH: {stored} entries stored, {recomputed} expected \
                     from the blocks; their contents differ"
                )
            }
        }));
        lines.extend(format_list(&audit.faults, audit.fault_count));
        if let Some(full) = &revalidation {
            lines.push(if full.is_consistent() {
                format!("All blocks up to height {} are valid", full.validated.height)
            } else {
                format!(
                    "VALID UP TO HEIGHT {} ONLY: {} blocks are invalid, {} are missing or \
                     descend from a missing block, {} entries differ",
                    full.validated.height, full.invalid, full.missing, full.difference_count
                )
            });
            let rows: Vec<_> = full
                .differences
                .iter()
                .map(|row| format!("{}/{} {}", row.column, row.key, row.what))
                .collect();
            lines.extend(format_list(&rows, full.difference_count));
        }
        lines.join("\n")
    };
    context.out.show(json, text)?;
    Ok(consistent)
}

/// Formats the listed inconsistencies, one per line, and notes how many of the `count` found are
/// not listed.
fn format_list(faults: &[String], count: u64) -> Vec<String> {
    let mut lines: Vec<_> = faults.iter().map(|fault| format!("  {fault}")).collect();
    let left_out = count.saturating_sub(faults.len() as u64);
    if left_out > 0 {
        lines.push(format!("  and {left_out} more"));
    }
    lines
}

/// Logs progress once per whole percent, because the progress bar is shown only on a terminal.
pub(super) fn log_percent(last: &mut u64, done: u64, total: u64) {
    let percent = done.saturating_mul(100) / total.max(1);
    if percent > *last {
        *last = percent;
        tracing::info!(percent, blocks = done, of = total, "validating");
    }
}

fn stats(stats: &CoinStats) -> Value {
    json!({
        "coins": stats.coins,
        "total_units": stats.total,
        "digest": stats.accumulator.to_hex(),
    })
}
