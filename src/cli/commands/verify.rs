//! The `verify-chain` command.
//!
//! It compares three summaries of the UTXO set: the one that the database has "recorded", one of
//! the "stored" entries, and one that is "recomputed" from the blocks.

use quarry_chain::{Audit, Revalidation};
use quarry_core::primitives::{Amount, CoinStats};
use quarry_node::OfflineChain;
use serde_json::{Value, json};

use crate::cli::backend::{Backend, IfMissing};
use crate::cli::context::Context;
use crate::cli::error::{CliError, CliResult, Context as _};
use crate::cli::term::progress;

/// The results of the checks.
struct Report {
    audit: Audit,
    /// Present with `--full`.
    revalidation: Option<Revalidation>,
}

/// Compares the stored UTXO set and indexes with values recomputed from the blocks. With `full`,
/// also revalidates every block.
pub(super) fn run(context: &Context, full: bool) -> CliResult {
    context.require_stopped()?;
    let Backend::Offline(chain) = Backend::find(context, IfMissing::Fail)? else {
        return Err(CliError::failure("a node has just started; stop it first"));
    };
    let report = run_checks(context, &chain, full)?;
    context.out.show(|| report.to_json(), || report.to_text())?;
    chain.close().or_fail()?;
    if report.is_consistent() {
        Ok(())
    } else {
        Err(CliError::Failure(format!(
            "the database is inconsistent with its blocks; to rebuild it, run\n  {}",
            context.command("reindex")
        )))
    }
}

fn run_checks(context: &Context, chain: &OfflineChain, full: bool) -> CliResult<Report> {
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
    Ok(Report { audit, revalidation })
}

impl Report {
    fn is_consistent(&self) -> bool {
        self.audit.is_consistent()
            && self.revalidation.as_ref().is_none_or(Revalidation::is_consistent)
    }

    fn to_json(&self) -> Value {
        let audit = &self.audit;
        let mut columns = serde_json::Map::new();
        for column in &audit.columns {
            let comparison = json!({
                "sound": column.is_consistent(),
                "stored": column.stored.entries(),
                "recomputed": column.recomputed.entries(),
            });
            columns.insert(column.column.to_owned(), comparison);
        }
        json!({
            "sound": self.is_consistent(),
            "height": audit.recorded.height,
            "tip": audit.recorded.tip,
            "recorded": stats_json(&audit.recorded),
            "stored": stats_json(&audit.stored),
            "recomputed": stats_json(&audit.recomputed),
            "columns": columns,
            "faults": audit.faults,
            "fault_count": audit.fault_count,
            "full": self.revalidation.as_ref().map(revalidation_json),
        })
    }

    fn to_text(&self) -> String {
        let audit = &self.audit;
        let summary = if self.is_consistent() {
            "The database is consistent"
        } else {
            "THE DATABASE IS CORRUPT"
        };
        let mut lines = vec![
            format!("{summary} at height {}, block {}", audit.recorded.height, audit.recorded.tip),
            stats_line("recorded", &audit.recorded),
            stats_line("stored", &audit.stored),
            stats_line("recomputed", &audit.recomputed),
        ];
        for column in &audit.columns {
            let name = column.column;
            let stored = column.stored.entries();
            let recomputed = column.recomputed.entries();
            lines.push(if column.is_consistent() {
                format!("{name:<15} {stored} entries, ok")
            } else {
                format!(
                    "{name:<15} MISMATCH: {stored} entries stored, {recomputed} expected \
                     from the blocks; their contents differ"
                )
            });
        }
        lines.extend(format_list(&audit.faults, audit.fault_count));
        if let Some(revalidation) = &self.revalidation {
            lines.extend(revalidation_lines(revalidation));
        }
        lines.join("\n")
    }
}

fn stats_json(stats: &CoinStats) -> Value {
    json!({
        "coins": stats.coins,
        "total_units": stats.total,
        "digest": stats.accumulator.to_hex(),
    })
}

fn stats_line(name: &str, stats: &CoinStats) -> String {
    let total = match Amount::from_units(stats.total) {
        Ok(amount) => amount.to_string(),
        Err(_) => format!("{} satoshis", stats.total),
    };
    let digest = stats.accumulator.to_hex();
    format!("{name:<11} {} UTXOs, total value {total}, digest {digest}", stats.coins)
}

fn revalidation_json(revalidation: &Revalidation) -> Value {
    let rows: Vec<_> = revalidation
        .differences
        .iter()
        .map(|entry| json!({ "column": entry.column, "key": entry.key, "what": entry.what }))
        .collect();
    json!({
        "sound": revalidation.is_consistent(),
        "height": revalidation.validated.height,
        "invalid_blocks": revalidation.invalid,
        "missing_blocks": revalidation.missing,
        "differences": revalidation.difference_count,
        "rows": rows,
    })
}

fn revalidation_lines(revalidation: &Revalidation) -> Vec<String> {
    let Revalidation { validated, invalid, missing, differences, difference_count, .. } =
        revalidation;
    let height = validated.height;
    let summary = if revalidation.is_consistent() {
        format!("All blocks up to height {height} are valid")
    } else {
        format!(
            "VALID UP TO HEIGHT {height} ONLY: {invalid} blocks are invalid, {missing} are missing or \
             descend from a missing block, {difference_count} entries differ"
        )
    };
    let differences: Vec<_> = differences
        .iter()
        .map(|entry| format!("{}/{} {}", entry.column, entry.key, entry.what))
        .collect();

    let mut lines = vec![summary];
    lines.extend(format_list(&differences, *difference_count));
    lines
}

/// Formats the listed inconsistencies, one per line, and notes how many of the `count` found are
/// not listed.
fn format_list(listed: &[String], count: u64) -> Vec<String> {
    let mut lines: Vec<_> = listed.iter().map(|text| format!("  {text}")).collect();
    let left_out = count.saturating_sub(listed.len() as u64);
    if left_out > 0 {
        lines.push(format!("  and {left_out} more"));
    }
    lines
}

/// Logs progress once per whole percent, because the progress bar is shown only on a terminal.
/// `last` is the percentage that was logged last, and `done` and `total` count blocks.
pub(super) fn log_percent(last: &mut u64, done: u64, total: u64) {
    let percent = done.saturating_mul(100) / total.max(1);
    if percent > *last {
        *last = percent;
        tracing::info!(percent, blocks = done, of = total, "validating");
    }
}
