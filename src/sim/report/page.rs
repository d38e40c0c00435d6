//! The parts of `report.html` that a run and a sweep share. A page has no scripts, and loads
//! no other file.

use std::borrow::Cow;

use indexmap::IndexSet;
use maud::{DOCTYPE, Markup, PreEscaped, html};
use quarry_core::util::{build, format};

use super::measurement::{Measurement, TOO_FEW, reorg_rates};
use super::status::Status;
use crate::model::config::BackendKind;
use crate::scenario::Scenario;

const STYLE: &str = concat!(include_str!("plot.css"), include_str!("report.css"));

/// Maximum number of warnings at the top of a page.
const MAX_WARNINGS: usize = 12;

/// Maximum number of external strategies that a page names.
const MAX_EXTERNAL_STRATEGIES: usize = 12;

/// How a report starts, up to its title. `document` must keep producing this text, because the
/// reports of all releases are recognised by it.
const START: &str = "<!DOCTYPE html><html lang=\"en\"><head><meta charset=\"utf-8\">\
    <meta name=\"viewport\" content=\"width=device-width, initial-scale=1\">\
    <meta http-equiv=\"Content-Security-Policy\" \
    content=\"default-src 'none'; style-src 'unsafe-inline'\"><title>";

/// Whether `text` starts as a page from [`document`] does.
pub(super) fn is_report(text: &str) -> bool {
    let title = text.strip_prefix(START).and_then(|rest| rest.split_once("</title>"));
    title.is_some_and(|(title, _)| title.ends_with(" · Quarry"))
}

/// Wraps `body` in a complete page. `facts` are short phrases that are listed below the title.
pub(super) fn document(
    scenario: &Scenario,
    facts: &[String],
    status: Status,
    body: &Markup,
) -> Markup {
    html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                meta http-equiv="Content-Security-Policy"
                    content="default-src 'none'; style-src 'unsafe-inline'";
                title { (scenario.title) " · Quarry" }
                style { (PreEscaped(STYLE)) }
            }
            body { main {
                (page_header(scenario, facts))
                (status_banner(status))
                (input_banners(scenario))
                (body)
                details.card { summary { "The scenario file" } pre { (scenario.source.text) } }
                (page_footer(scenario.config.backend))
            } }
        }
    }
}

fn page_header(scenario: &Scenario, facts: &[String]) -> Markup {
    html! {
        header {
            p.muted {
                "Quarry " (build::describe()) " · scenario " code { (scenario.source.name) }
                @if scenario.config.backend == BackendKind::Simulator { " · simulated" }
            }
            h1 { (scenario.title) }
            @if !scenario.description.is_empty() { p.lead { (scenario.description) } }
            ul.facts { @for fact in facts { li { (fact) } } }
        }
    }
}

fn status_banner(status: Status) -> Markup {
    html! {
        @match status {
            Status::Passed => {},
            Status::Failed => p.banner.bad { strong { "An assertion failed." } },
            Status::Interrupted => p.banner.warn {
                strong { "Interrupted. " } "The results cover the time until then."
            },
            Status::Error => p.banner.bad {
                strong { "Ended by an error. " } "The results cover the time until then."
            },
        }
    }
}

/// Names the inputs that override the scenario's file.
fn input_banners(scenario: &Scenario) -> Markup {
    html! {
        @for role in scenario.attackers.iter().take(MAX_EXTERNAL_STRATEGIES) {
            @if let Some(command) = role.kind.command() {
                p.banner {
                    strong { "External strategy. " }
                    "The moves of " (scenario.config.nodes[role.node - 1].name)
                    " come from " code { (command) } ", whatever the scenario's file says."
                }
            }
        }
        @if let Some(finds) = scenario.given_finds {
            p.banner {
                strong { "Given finds. " }
                "A file gives the time and the miner of " (format::count(finds, "block"))
                ". It replaces the scenario's block time, shares and [end], but the theory assumes \
                 the values of the scenario."
            }
        }
    }
}

fn page_footer(backend: BackendKind) -> Markup {
    let repeatability = match backend {
        BackendKind::Nodes => {
            "The seed fixes a random topology and the random choices of the traffic. It fixes \
             neither the jitter nor the race between real processes, so a second run gives other \
             numbers. "
        }
        BackendKind::Simulator => {
            "These results come from the simulator, and all times are virtual. The same seed gives \
             the same results. "
        }
    };
    html! {
        footer.muted {
            (repeatability)
            "Every interval has the 95 % level, so one correct theory in twenty lies outside by \
             chance. "
            "Within a run, stale rate and revenue take the cycles between moments of agreement as \
             their independent samples."
        }
    }
}

/// A tick with the text `good`, or a cross with the text `bad`.
pub(super) fn check_mark(is_good: bool, good: &str, bad: &str) -> Markup {
    html! { @if is_good { span.good { "✓ " (good) } } @else { span.bad { "✗ " (bad) } } }
}

/// Whether the theory lies in the interval, followed by `suffix`, or that the sample cannot say.
pub(super) fn agreement(measurement: &Measurement, suffix: &str) -> Markup {
    html! {
        @if let Some(agrees) = measurement.agrees() {
            (check_mark(agrees, &format!("inside{suffix}"), &format!("outside{suffix}")))
        } @else if measurement.too_few_samples().is_some() {
            span.warn { (TOO_FEW) }
        } @else { "–" }
    }
}

/// A banner with the first warnings, or nothing if there are none.
pub(super) fn warnings(texts: &[String]) -> Markup {
    html! {
        @if !texts.is_empty() {
            .banner.warn {
                @for text in texts.iter().take(MAX_WARNINGS) { p { strong { "Warning: " } (text) } }
                @if texts.len() > MAX_WARNINGS {
                    p.muted { "summary.json lists all " (texts.len()) " warnings." }
                }
            }
        }
    }
}

/// A section that lists the limits of the model, or nothing if none applies.
pub(super) fn limits(texts: &[Cow<'_, str>]) -> Markup {
    html! {
        @if !texts.is_empty() { section.card {
            h2 { "Limits of these results" }
            ul { @for text in texts { li { (text) } } }
        } }
    }
}

/// The head of a table.
pub(super) fn table_head(columns: &[&str]) -> Markup {
    html! { thead { tr { @for column in columns { th { (column) } } } } }
}

/// Adds a footnote unless `notes` has it, and returns the reference to it.
fn footnote(notes: &mut IndexSet<String>, text: Option<String>) -> Markup {
    let Some(text) = text else {
        return html! {};
    };
    let (index, _) = notes.insert_full(text);
    html! { sup { " [" (index + 1) "]" } }
}

/// A table of measurements, each with the text of its first column.
pub(super) fn measurement_table<'a>(
    heading: &str,
    first_column: &str,
    rows: impl Iterator<Item = (String, &'a Measurement)>,
) -> Markup {
    let mut notes = IndexSet::new();
    let columns =
        [first_column, "Measured", "95 % interval", "Sample", "Theory", "Theory in the interval?"];
    html! {
        section.card {
            h2 { (heading) }
            .scroll { table {
                (table_head(&columns))
                tbody { @for (name, measurement) in rows { tr {
                    th scope="row" { (name) }
                    td { strong { (measurement.value()) } }
                    td { (measurement.interval()) }
                    td { (measurement.size()) }
                    td {
                        (measurement.format(measurement.theory))
                        (footnote(&mut notes, measurement.caveat_sentence()))
                    }
                    td {
                        (agreement(measurement, ""))
                        (footnote(&mut notes, measurement.too_few_samples().map(str::to_owned)))
                    }
                } } }
            } }
            @for (index, text) in notes.iter().enumerate() { p.muted { "[" (index + 1) "] " (text) } }
        }
    }
}

/// A table of the rates of reorg events, if there were any.
pub(super) fn reorg_events(measurements: &[Measurement]) -> Markup {
    html! {
        @if reorg_rates(measurements).count() > 1 { section.card {
            h2 { "Reorg events" }
            .scroll { table {
                (table_head(&["Depth", "Events", "Per main-chain block", "95 % interval", ""]))
                tbody { @for (depth, measurement) in reorg_rates(measurements) { tr {
                    @let [events, _] = measurement.sample.totals();
                    th scope="row" { (depth) " or more" }
                    td { (events) }
                    td { strong { (measurement.value()) } }
                    td { (measurement.interval()) }
                    td.warn { @if measurement.too_few_samples().is_some() { (TOO_FEW) } }
                } } }
            } }
            p.muted {
                "All reorgs of honest nodes from one fork height are one event. The deepest of them \
                 gives its depth."
            }
        } }
    }
}
