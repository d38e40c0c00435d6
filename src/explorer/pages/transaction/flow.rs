//! The flow of value from a transaction's inputs to its outputs and its fee.

use maud::{Markup, html};
use quarry_core::primitives::{TxOut, UncheckedAmount};

use super::lookup::{Found, Spend};
use super::{LISTED, rest};
use crate::format::readable;
use crate::pages::layout::{address_link, tx_link, value};
use crate::site::Site;

/// Distance between the rows of inputs and outputs, in pixels. `style.css` has the same.
const ROW_PITCH: usize = 66;
/// The middle of the first row.
const ROW_MIDDLE: f64 = 29.0;
/// Width of the diagram between the rows.
const WIDTH: f64 = 160.0;
/// Thickness of the band that carries the whole value.
const TRUNK: f64 = 36.0;
/// Minimum thickness of a band, so that a small fee stays visible.
const THINNEST: f64 = 1.5;

pub(super) fn render(site: &Site, found: &Found, spends: &[Spend]) -> Markup {
    let tx = &found.tx;
    let satoshis = |output: &TxOut| output.value.0 as f64;
    let paid: f64 = tx.outputs.iter().map(satoshis).sum();
    let fee = found.fee().map(|fee| fee as f64);
    let total = (paid + fee.unwrap_or(0.0)).max(1.0);
    // A coinbase, or an input of unknown value, gets an equal part.
    let equal_part = total / tx.inputs.len() as f64;
    let inputs = found.spent.iter().take(LISTED);
    let inputs: Vec<f64> =
        inputs.map(|spent| spent.as_ref().map_or(equal_part, satoshis)).collect();
    let outputs: Vec<f64> = tx.outputs.iter().take(LISTED).map(satoshis).chain(fee).collect();
    let coin = |output: &TxOut| {
        html! {
            div.pair {
                @match output.script_pubkey.as_p2pkh() {
                    Some(hash) => (address_link(site, hash)),
                    None => span.muted { "non-P2PKH script" },
                }
                strong.amount { (value(output.value)) }
            }
        }
    };
    html! {
        div.flow {
            div.inputs {
                @for (input, spent) in tx.inputs.iter().zip(&found.spent).take(LISTED) {
                    div.coin {
                        @if tx.is_coinbase() {
                            div.pair { span { "Coinbase: subsidy and fees" } }
                            div.muted.mono { (readable(input.script_sig.as_bytes())) }
                        } @else {
                            @match spent {
                                Some(spent) => (coin(spent)),
                                None => div.muted { "unknown coin" },
                            }
                            div.muted {
                                "output " (input.previous_output.vout) " of "
                                (tx_link(&input.previous_output.txid))
                            }
                        }
                    }
                }
                (rest(tx.inputs.len()))
            }
            (diagram(&inputs, &outputs, total, fee.is_some()))
            div.outputs {
                @for (index, (output, spend)) in tx.outputs.iter().zip(spends).enumerate() {
                    div.coin {
                        (coin(output)) div.muted { "output " (index) ": " (describe(spend)) }
                    }
                }
                @if let Some(fee) = found.fee() {
                    div.coin.fee {
                        div.pair { span { "Fee" } strong.amount { (value(UncheckedAmount(fee))) } }
                        div.muted { "inputs minus outputs, paid to the miner" }
                    }
                }
                (rest(tx.outputs.len()))
            }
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

/// Draws a band from each input row to the middle, and from there to each output row. Its thickness
/// is its share of `total`. With `has_fee`, the last output is the fee.
fn diagram(inputs: &[f64], outputs: &[f64], total: f64, has_fee: bool) -> Markup {
    let shorter_rows = inputs.len().min(outputs.len());
    let centre = ROW_MIDDLE + (shorter_rows.saturating_sub(1) * ROW_PITCH) as f64 / 2.0;
    let bands = |values: &[f64], edge: f64, has_fee: bool| {
        let (middle, mut top) = (WIDTH / 2.0, centre - TRUNK / 2.0);
        let bend = middle.midpoint(edge);
        let paths = values.iter().enumerate().map(|(row, value)| {
            let share = (value / total).min(1.0) * TRUNK;
            let thickness = share.max(THINNEST);
            let outer = (row * ROW_PITCH) as f64 + ROW_MIDDLE - thickness / 2.0;
            let inner = top.min(centre + TRUNK / 2.0 - thickness);
            top += share;
            let (outer_end, inner_end) = (outer + thickness, inner + thickness);
            let path = format!(
                "M{edge} {outer:.1}C{bend} {outer:.1} {bend} {inner:.1} {middle} {inner:.1}\
                 V{inner_end:.1}\
                 C{bend} {inner_end:.1} {bend} {outer_end:.1} {edge} {outer_end:.1}Z"
            );
            html! { path.fee[has_fee && row + 1 == values.len()] d=(path) {} }
        });
        html! { @for path in paths { (path) } }
    };
    let height = inputs.len().max(outputs.len()) * ROW_PITCH;
    html! {
        svg width=(WIDTH) height=(height) aria-hidden="true" {
            (bands(inputs, 0.0, false))
            (bands(outputs, WIDTH, has_fee))
        }
    }
}
