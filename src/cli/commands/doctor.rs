//! The `doctor` command: checks the data directory and the settings for whatever would keep `up`
//! from starting a node, and prints each problem with its fix.

use quarry_node::{DataDir, DoctorReport, Level, NodeSettings, PlannedStart};
use quarry_wallet::{resolve_wallet_name, wallet_file};
use serde_json::{Map, Value, json};

use super::up::{Plan, check_flags};
use crate::cli::args::{DoctorArgs, GlobalArgs};
use crate::cli::context::{
    Context, datadir_of, merge_settings, quarry_command, read_settings, selected_chain,
    selection_flags,
};
use crate::cli::error::{CliError, CliResult, Context as _};
use crate::cli::occupant::{lab_hint, network_hint};
use crate::cli::term::output::Output;
use crate::cli::term::progress;

/// Diagnoses the data directory. It must work with an invalid configuration file or chain spec, so
/// it is not given a `Context`.
pub(super) fn run(global: &GlobalArgs, args: &DoctorArgs) -> CliResult {
    let out = Output::new(global.json);
    let datadir = datadir_of(global)?;
    let mut start = PlannedStart::default();
    let file = read_settings(global, &datadir).unwrap_or_else(|error| {
        start.settings_error = Some(error.to_string());
        valid_settings(global, &datadir)
    });
    let settings = merge_settings(global, args.settings.clone(), file);
    let chain = selected_chain(global).or(settings.chain.clone());
    let flags = selection_flags(global);
    let command = |words: &str| quarry_command(&datadir, &flags, words);
    let wallet = global.wallet.as_deref().map(|name| resolve_wallet_name(datadir.path(), name));
    // An invalid wallet name is a usage error, not a finding.
    wallet_file(datadir.path(), wallet.unwrap_or_default()).or_bad("--wallet")?;

    let spinner = progress::spinner("Checking");
    match plan(global, &datadir, settings, args.ephemeral) {
        Ok(plan) => {
            start.wallet_refusal = plan.payout.err().map(|error| error.to_string());
            start.config = Some(plan.config);
        }
        Err(error) => start.refusal = Some(error.to_string()),
    }
    let mut report =
        quarry_node::examine(&datadir, chain.as_deref(), wallet, &start, &command, &mut |step| {
            spinner.set_message(step.to_owned())
        });
    spinner.finish_and_clear();

    // If the node that the user means may be running elsewhere (in the local network of
    // `quarry network`, or on another chain), the report says how to reach it.
    let other_network = || network_hint(&datadir, None).filter(|_| !report.is_used);
    if let Some(hint) = lab_hint(&datadir).or_else(other_network) {
        report.facts.push(("Elsewhere", hint));
        // A user who has named no network probably means the running one. Findings whose fix is to
        // run `up` are dropped, because that would start a second network.
        if chain.is_none() {
            let up = Some(command("up"));
            report.findings.retain(|finding| finding.fix != up);
        }
    }
    let verify = command("verify-chain --full");
    out.show(|| as_json(&report, &verify), || format_text(&report, &verify))?;
    if report.is_healthy() { Ok(()) } else { Err(CliError::Reported) }
}

/// Returns the valid lines of an invalid configuration file, which may select the network. If there
/// are none, the defaults apply; the caller reports the file's error either way.
fn valid_settings(global: &GlobalArgs, datadir: &DataDir) -> NodeSettings {
    let file = global.config.clone().unwrap_or_else(|| datadir.settings_file());
    NodeSettings::read_valid_lines(&file).unwrap_or_default()
}

/// Runs the checks of `up` on the stored data.
fn plan(
    global: &GlobalArgs,
    datadir: &DataDir,
    settings: NodeSettings,
    has_ephemeral_flag: bool,
) -> CliResult<Plan> {
    let selects_ephemeral_data = false;
    let mut context =
        Context::with_settings(global, datadir.clone(), settings, selects_ephemeral_data)?;
    // Some settings are valid only for an ephemeral node.
    check_flags(&context, has_ephemeral_flag || context.is_ephemeral())?;
    context.use_stored_data()?;
    Plan::new(&context)
}

/// Formats the report for `--json`. `verify` is the `verify-chain` command to suggest next.
fn as_json(report: &DoctorReport, verify: &str) -> Value {
    let facts: Map<_, _> = report
        .facts
        .iter()
        .map(|(name, value)| (name.to_lowercase().replace(' ', "_"), json!(value)))
        .collect();
    let findings: Vec<_> = report
        .findings
        .iter()
        .map(|finding| {
            json!({
                "level": level_name(finding.level),
                "what": finding.what,
                "why": finding.why,
                "mend": finding.fix,
            })
        })
        .collect();
    let can_verify = report.is_healthy() && report.has_chain && !report.is_used;
    json!({
        "sound": report.is_healthy(),
        "facts": facts,
        "findings": findings,
        "next": can_verify.then_some(verify),
    })
}

const fn level_name(level: Level) -> &'static str {
    match level {
        Level::Problem => "problem",
        Level::Note => "note",
    }
}

fn format_text(report: &DoctorReport, verify: &str) -> String {
    let mut lines: Vec<_> = report
        .facts
        .iter()
        .map(|(name, value)| {
            let label = if *name == quarry_node::DATADIR_FACT { "Data dir" } else { *name };
            format!("{label:<12} {value}")
        })
        .collect();
    for finding in &report.findings {
        lines.push(String::new());
        lines.push(format!("{}: {}", level_name(finding.level).to_uppercase(), finding.what));
        lines.push(format!("  why   {}", finding.why));
        if let Some(fix) = &finding.fix {
            lines.push(format!("  fix   {fix}"));
        }
    }

    if !report.is_healthy() {
        lines.push(String::new());
        lines.push("Apply the fixes, then run doctor again.".to_owned());
    } else if report.has_chain {
        let stop_first = if report.is_used { "stop the node and " } else { "" };
        lines.push(String::new());
        lines.push(format!(
            "No problems found. To revalidate every block, {stop_first}run:\n  {verify}"
        ));
    }
    lines.join("\n")
}
