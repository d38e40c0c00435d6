//! `network run`, which runs a scenario without a dashboard, and `network scenarios`, which lists
//! the built-in ones. A scenario is a file that describes a network, its events and assertions on
//! the result.

use std::num::NonZeroUsize;
use std::path::Path;
use std::thread::available_parallelism;

use itertools::Itertools;
use quarry_core::util::input::expand_home;
use quarry_lab::experiment::{Conclusion, Experiment, Request, Settings, Shard};
use quarry_lab::nodes::ScenarioLock;
use quarry_sim::model::config::BackendKind;
use quarry_sim::report::status::Status;
use quarry_sim::scenario;
use quarry_sim::scenario::{Scenario, Source};
use quarry_sim::simulator::{SAMPLED_ARRIVALS, Shortcuts};
use serde_json::{Value, json};
use tokio::task::spawn_blocking;

use super::attach;
use super::progress::Display;
use crate::cli::args::network_run::RunArgs;
use crate::cli::context::Context;
use crate::cli::error::{CliError, CliResult, Context as _};
use crate::cli::foreground::run_until_stopped;
use crate::cli::term::output::Output;

/// The width of the column with the names in the list of scenarios.
const NAME_WIDTH: usize = 20;

/// Runs a scenario and writes its results. Fails if one of its assertions fails. `seed` is the
/// value of `--seed`, which is a flag of the parent command `network`.
pub(super) fn run(context: Context, args: &RunArgs, seed: Option<u64>) -> CliResult {
    let backend = if args.simulate { BackendKind::Simulator } else { BackendKind::Nodes };
    let values = parameter_values(args, seed)?;
    let cores = || available_parallelism().map_or(1, NonZeroUsize::get);
    let request = Request {
        scenario: args.scenario.clone(),
        values,
        programs: args.strategies.programs(),
        reuses_runs: args.reuse,
        repeat: args.repeat,
        backend,
        record: args.record,
        writes_graph: args.write_graph,
        finds: args.finds.as_deref().map(|path| expand_home(path, Path::new("."))),
        jobs: args.jobs.unwrap_or_else(cores),
        shard: args.shard,
    };
    let mut experiment = Experiment::load(request).map_err(CliError::usage)?;
    experiment.check_output(&args.out, args.overwrite).map_err(CliError::usage)?;
    let (attachment, _lock) = if args.attach.is_empty() {
        (None, None)
    } else {
        experiment.attach(&context.spec).map_err(CliError::usage)?;
        let attachment = attach::for_scenario(&args.attach, &args.credentials)?;
        (Some(attachment), Some(ScenarioLock::acquire(&context.lab()).or_fail()?))
    };

    context.start_logs()?;
    let out = context.out;
    run_until_stopped(|stop| async move {
        let settings = Settings {
            out: args.out.clone(),
            overwrite: args.overwrite,
            record: experiment.record(),
            writes_graph: args.write_graph,
            shortcuts: Shortcuts { skip_propagation: !args.propagate_all, ..Shortcuts::ALL },
            sampled_arrivals: SAMPLED_ARRIVALS,
            finds: None,
            log_level: context.settings.log_level.clone(),
            attachment,
            stop,
        };
        let json_stop = args.json_progress.then(|| settings.stop.clone());
        let work = move || experiment.run(&settings, &mut Display::new(out, backend, json_stop));
        let conclusion = spawn_blocking(work).await.or_fail_to("run the scenario")?;
        conclude(out, conclusion.or_fail()?, args.shard)
    })
}

/// Returns the values of `--set`, together with that of `--seed`.
fn parameter_values(args: &RunArgs, seed: Option<u64>) -> CliResult<Vec<(String, Vec<String>)>> {
    if let Some(key) = args.set.iter().map(|(key, _)| key).duplicates().next() {
        let remedy = format!("to sweep it, write --set {key}=V1,V2");
        return Err(CliError::usage(format!("--set {key} is given twice; {remedy}")));
    }
    let mut values = args.set.clone();
    if let Some(seed) = seed {
        // A scenario's values are TOML, whose integers are signed.
        let seed =
            i64::try_from(seed).map_err(|_| CliError::usage("--seed must be less than 2^63"))?;
        let seed = vec![seed.to_string()];
        match values.iter().find(|(key, _)| key == "seed" || key == "network.seed") {
            None => values.push(("network.seed".to_owned(), seed)),
            Some((_, seeds)) if *seeds == seed => {}
            Some(_) => {
                return Err(CliError::usage(
                    "--seed and --set both give the seed, and they differ",
                ));
            }
        }
    }
    Ok(values)
}

/// Prints the result of an experiment, and fails unless it has passed.
fn conclude(out: Output, conclusion: Conclusion, shard: Option<Shard>) -> CliResult {
    let Conclusion { status, error, report, mut lines, runs } = conclusion;
    if let Some((_, path)) = &report {
        lines.push(format!("report: {}", path.display()));
    }
    let object = || match &report {
        Some((summary, _)) => json!(summary),
        None => {
            let shard = shard.map(|shard| shard.to_string());
            json!({ "shard": shard, "status": status, "runs": runs })
        }
    };
    match out.show(object, || lines.join("\n")) {
        // The exit code must show a failed assertion even if nobody reads the output.
        Ok(()) | Err(CliError::PipeClosed) => {}
        Err(error) => return Err(error),
    }

    let message = match status {
        Status::Passed => return Ok(()),
        Status::Failed => "an assertion failed".to_owned(),
        Status::Interrupted => {
            error.unwrap_or_else(|| "interrupted; the results cover the time until then".to_owned())
        }
        Status::Error => error.unwrap_or_default(),
    };
    Err(CliError::Failure(message))
}

/// Lists the built-in scenarios, or prints the file of one.
pub(super) fn list(context: &Context, name: Option<&str>) -> CliResult {
    if let Some(name) = name {
        return print_built_in(context, name);
    }
    // Some scenarios load only for the simulator, so that is tried if real nodes are rejected.
    let load = |name: &str, backend| Scenario::load(name, &[], &[], backend);
    let scenarios = scenario::BUILT_IN
        .iter()
        .map(|(name, _)| {
            load(name, BackendKind::Nodes).or_else(|_| load(name, BackendKind::Simulator))
        })
        .collect::<Result<Vec<_>, _>>()
        .or_fail()?;
    context.out.show(
        || scenarios.iter().map(as_json).collect(),
        || scenarios.iter().map(describe).join("\n"),
    )
}

fn print_built_in(context: &Context, name: &str) -> CliResult {
    let Some(source) = Source::built_in(name) else {
        let names = scenario::built_in_names();
        return Err(CliError::usage(format!(
            "there is no built-in scenario '{name}'; expected one of: {names}"
        )));
    };
    context.out.show(
        || json!({ "name": name, "file": &*source.text }),
        || source.text.trim_end().to_owned(),
    )
}

fn needs_simulator(scenario: &Scenario) -> bool {
    scenario.config.backend == BackendKind::Simulator
}

fn as_json(scenario: &Scenario) -> Value {
    json!({
        "name": scenario.source.name,
        "title": scenario.title,
        "description": scenario.description,
        "parameters": scenario.parameters,
        "needs_simulator": needs_simulator(scenario),
    })
}

fn describe(scenario: &Scenario) -> String {
    let mut text = format!("{:NAME_WIDTH$}{}", scenario.source.name, scenario.description);
    if needs_simulator(scenario) {
        text += " Needs --simulate.";
    }
    let parameters = scenario.parameter_list();
    if !parameters.is_empty() {
        text += &format!("\n{:NAME_WIDTH$}parameters: {}", "", parameters.join(" "));
    }
    text
}
