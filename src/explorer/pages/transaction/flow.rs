//! The flow of value from a transaction's inputs to its outputs and its fee.

use maud::{Markup, html};
use quarry_core::primitives::{TxOut, UncheckedAmount};

use super::lookup::{Spend, TxDetails};
use super::{MAX_LISTED, unlisted_note};
use crate::format::readable;
use crate::pages::layout::{address_link, format_value, tx_link};
use crate::site::Site;

/// Distance between the rows of inputs and outputs, in pixels. Must match `style.css`.
const ROW_PITCH: usize = 66;
/// Distance from the top to the middle of the first row.
const ROW_MIDDLE: f64 = 29.0;
/// Width of the diagram between the rows.
const WIDTH: f64 = 160.0;
/// Thickness of the band that carries the whole value.
const TRUNK_THICKNESS: f64 = 36.0;
/// Minimum thickness of a band, so that a small fee stays visible.
const MIN_THICKNESS: f64 = 1.5;

/// One half of the diagram.
#[derive(Clone, Copy)]
enum Side {
    Inputs,
    /// With `has_fee`, the last row is the fee.
    Outputs {
        has_fee: bool,
    },
}

/// Renders the inputs and the outputs, with a Sankey diagram between them: bands from the inputs
/// merge into a trunk, which splits into the outputs. `spends` has the status of each listed
/// output.
pub(super) fn render(site: &Site, details: &TxDetails, spends: &[Spend]) -> Markup {
    html! {
        div.flow {
            div.inputs { (input_rows(site, details)) }
            (diagram(details))
            div.outputs { (output_rows(site, details, spends)) }
        }
    }
}

fn input_rows(site: &Site, details: &TxDetails) -> Markup {
    let tx = &details.tx;
    html! {
        @for (input, spent) in tx.inputs.iter().zip(&details.spent).take(MAX_LISTED) {
            div.coin {
                @if tx.is_coinbase() {
                    div.pair { span { "Coinbase: subsidy and fees" } }
                    div.muted.mono { (readable(input.script_sig.as_bytes())) }
                } @else {
                    @match spent {
                        Some(spent) => (coin(site, spent)),
                        None => div.muted { "unknown coin" },
                    }
                    div.muted {
                        "output " (input.previous_output.vout) " of "
                        (tx_link(&input.previous_output.txid))
                    }
                }
            }
        }
        (unlisted_note(tx.inputs.len()))
    }
}

fn output_rows(site: &Site, details: &TxDetails, spends: &[Spend]) -> Markup {
    let tx = &details.tx;
    html! {
        @for (index, (output, spend)) in tx.outputs.iter().zip(spends).enumerate() {
            div.coin {
                (coin(site, output)) div.muted { "output " (index) ": " (describe(spend)) }
            }
        }
        @if let Some(fee) = details.fee() {
            div.coin.fee {
                div.pair { span { "Fee" } strong.amount { (format_value(UncheckedAmount(fee))) } }
                div.muted { "inputs minus outputs, paid to the miner" }
            }
        }
        (unlisted_note(tx.outputs.len()))
    }
}

/// Renders an output's address and value.
fn coin(site: &Site, output: &TxOut) -> Markup {
    html! {
        div.pair {
            @match output.script_pubkey.as_p2pkh() {
                Some(hash) => (address_link(site, hash)),
                None => span.muted { "non-P2PKH script" },
            }
            strong.amount { (format_value(output.value)) }
        }
    }
}

fn describe(spend: &Spend) -> Markup {
    html! {
        @match spend {
            Spend::Unspent => "unspent",
            Spend::Void => "not in the active chain",
            Spend::Unspendable => "unspendable",
            Spend::Confirmed(None) => "spent",
            Spend::Confirmed(Some(txid)) => { "spent by " (tx_link(txid)) },
            Spend::Unconfirmed(txid) => { "being spent by " (tx_link(txid)) },
        }
    }
}

/// Draws a band from each input row to the middle, and from there to each output row.
fn diagram(details: &TxDetails) -> Markup {
    let tx = &details.tx;
    let satoshis = |output: &TxOut| output.value.0 as f64;
    let paid: f64 = tx.outputs.iter().map(satoshis).sum();
    let fee = details.fee().map(|fee| fee as f64);
    // The lower limit of one satoshi avoids a division by zero.
    let total = (paid + fee.unwrap_or(0.0)).max(1.0);

    // A coinbase, or an input of unknown value, gets an equal part.
    let equal_part = total / tx.inputs.len() as f64;
    let inputs: Vec<f64> = details
        .spent
        .iter()
        .take(MAX_LISTED)
        .map(|spent| spent.as_ref().map_or(equal_part, satoshis))
        .collect();
    let outputs: Vec<f64> = tx.outputs.iter().take(MAX_LISTED).map(satoshis).chain(fee).collect();

    // The trunk is level with the middle of the shorter column.
    let shorter_rows = inputs.len().min(outputs.len());
    let centre = ROW_MIDDLE + (shorter_rows.saturating_sub(1) * ROW_PITCH) as f64 / 2.0;
    let height = inputs.len().max(outputs.len()) * ROW_PITCH;
    html! {
        svg width=(WIDTH) height=(height) aria-hidden="true" {
            (bands(Side::Inputs, &inputs, total, centre))
            (bands(Side::Outputs { has_fee: fee.is_some() }, &outputs, total, centre))
        }
    }
}

/// Draws a band from each row of one side to the trunk, whose middle is at the height `centre`. The
/// thickness of a band is its value's share of `total`.
fn bands(side: Side, values: &[f64], total: f64, centre: f64) -> Markup {
    let (edge, has_fee) = match side {
        Side::Inputs => (0.0, false),
        Side::Outputs { has_fee } => (WIDTH, has_fee),
    };
    let middle = WIDTH / 2.0;
    let bend = middle.midpoint(edge);
    let trunk_bottom = centre + TRUNK_THICKNESS / 2.0;

    let mut next_top = centre - TRUNK_THICKNESS / 2.0;
    let mut paths = Vec::with_capacity(values.len());
    for (row, value) in values.iter().enumerate() {
        let share = (value / total).min(1.0) * TRUNK_THICKNESS;
        let thickness = share.max(MIN_THICKNESS);
        // The band's upper border is at `outer` beside its row, and at `inner` in the trunk.
        let outer = (row * ROW_PITCH) as f64 + ROW_MIDDLE - thickness / 2.0;
        let inner = next_top.min(trunk_bottom - thickness);
        let outer_end = outer + thickness;
        let inner_end = inner + thickness;
        next_top += share;

        let outline = format!(
            "M{edge} {outer:.1}C{bend} {outer:.1} {bend} {inner:.1} {middle} {inner:.1}\
             V{inner_end:.1}\
             C{bend} {inner_end:.1} {bend} {outer_end:.1} {edge} {outer_end:.1}Z"
        );
        let is_fee = has_fee && row + 1 == values.len();
        paths.push(html! { path.fee[is_fee] d=(outline) {} });
    }
    html! { @for path in paths { (path) } }
}
