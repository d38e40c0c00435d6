//! The axes of a plot: their scales and their ticks.

use std::ops::RangeInclusive;

/// The most labels that fit beside each other on the horizontal axis.
const MAX_LABELS: usize = 8;
/// The characters that the names on a categorical axis can have together.
const MAX_CATEGORY_CHARS: usize = 60;
/// The most steps between the ticks of a linear axis.
const MAX_STEPS: f64 = 6.0;
/// A linear axis that reaches this value has labels with exponents. Longer numbers would overlap.
const SCIENTIFIC_FROM: f64 = 1e6;
/// The powers of ten that a logarithmic axis writes out.
const PLAIN_EXPONENTS: RangeInclusive<i32> = -3..=5;
/// Keeps a rounding error from adding a step, a decade or a decimal.
const EPSILON: f64 = 1e-9;

/// Whether the values span two decades, and half of them would crowd into a fifth of a linear axis.
pub(super) fn spans_decades(values: &[f64]) -> bool {
    let mut positive: Vec<_> = values.iter().copied().filter(|value| *value > 0.0).collect();
    positive.sort_by(f64::total_cmp);
    let [least, .., most] = positive[..] else {
        return false;
    };
    let median = positive[(positive.len() - 1) / 2];
    // The factor is just below 100, so that rounding cannot hide a span of exactly two decades.
    most >= 99.9 * least && most >= 5.0 * median
}

/// The smallest of 1, 2 or 5 times a power of ten that reaches `most` in [`MAX_STEPS`] steps.
fn round_step(most: f64) -> f64 {
    let power = libm::exp10(libm::log10(most / MAX_STEPS).floor());
    let candidates = [1.0, 2.0, 5.0].map(|factor| factor * power);
    candidates.into_iter().find(|step| most / step <= MAX_STEPS).unwrap_or(10.0 * power)
}

/// The smallest of the values that exceed `limit`, or `f64::MAX` if none does.
fn least_above(values: &[f64], limit: f64) -> f64 {
    values.iter().copied().filter(|value| *value > limit).fold(f64::MAX, f64::min)
}

/// Maps values to coordinates.
pub(super) struct Axis {
    /// The lowest and the highest value.
    range: [f64; 2],
    /// The coordinates of those two values.
    pixels: [f64; 2],
    /// Set on a logarithmic axis: its lowest power of ten. `range` then counts decades from there.
    /// The values from 0 to that power are linear, and take the length of one decade.
    lowest_power: Option<f64>,
    /// The value and the label of each tick.
    pub(super) ticks: Vec<(f64, String)>,
}

impl Axis {
    /// An axis from 0 that covers `values`, with ticks at round values. Whole numbers, such as
    /// confirmations, get no ticks between them.
    pub(super) fn linear(values: &[f64], pixels: [f64; 2]) -> Self {
        let most = values.iter().copied().fold(0.0, f64::max);
        let most = if most > 0.0 { most } else { 1.0 };
        let is_whole = values.iter().all(|value| value.fract() == 0.0);
        let step = if is_whole { round_step(most).max(1.0) } else { round_step(most) };
        let steps = (most / step - EPSILON).ceil().max(1.0);
        let end = steps * step;

        let decimals = (-libm::log10(step) - EPSILON).ceil().max(0.0) as usize;
        let tick = |index: u32| {
            let value = f64::from(index) * step;
            if value > 0.0 && end >= SCIENTIFIC_FROM {
                (value, format!("{value:e}"))
            } else {
                (value, format!("{value:.decimals$}"))
            }
        };
        let ticks = (0..=steps as u32).map(tick).collect();
        Self { range: [0.0, end], pixels, lowest_power: None, ticks }
    }

    /// An axis of whole decades. It includes 0 only if a value is far below all `measured` ones.
    pub(super) fn logarithmic(measured: &[f64], values: &[f64], pixels: [f64; 2]) -> Self {
        let least_measured = least_above(measured, 0.0);
        let least = least_above(values, least_measured / 10.0);
        let most = values.iter().copied().fold(least, f64::max);
        let first = (libm::log10(least) + EPSILON).floor() as i32;
        let last = (libm::log10(most) - EPSILON).ceil() as i32;
        let has_zero = values.iter().any(|value| *value < least);

        let is_plain = first >= *PLAIN_EXPONENTS.start() && last <= *PLAIN_EXPONENTS.end();
        let tick = |exponent: i32| {
            let value = libm::exp10(exponent.into());
            let decimals = (-exponent).max(0) as usize;
            let label =
                if is_plain { format!("{value:.decimals$}") } else { format!("1e{exponent}") };
            (value, label)
        };
        let powers = (last - first) as usize + 1;
        let exponents = (first..=last).step_by(powers.div_ceil(MAX_LABELS));
        let zero = has_zero.then(|| (0.0, "0".to_owned()));
        Self {
            // If 0 is shown, it lies one decade's length below the lowest power.
            range: [-f64::from(has_zero), (last - first).into()],
            pixels,
            lowest_power: Some(libm::exp10(first.into())),
            ticks: zero.into_iter().chain(exponents.map(tick)).collect(),
        }
    }

    /// The values between the powers of ten, whose short ticks show that an axis is logarithmic.
    pub(super) fn minor_ticks(&self) -> Vec<f64> {
        let [_, decades] = self.range;
        let mut ticks = Vec::new();
        if let Some(lowest) = self.lowest_power
            && decades < MAX_LABELS as f64
        {
            for decade in 0..decades as i32 {
                let power = lowest * libm::exp10(decade.into());
                ticks.extend((2..10).map(|factor| power * f64::from(factor)));
            }
        }
        ticks
    }

    /// An axis with `names` at the values 0, 1, 2 and so on.
    pub(super) fn categorical(names: &[String], pixels: [f64; 2]) -> Self {
        let width = MAX_CATEGORY_CHARS / names.len().min(MAX_LABELS);
        let ticks = names
            .iter()
            .enumerate()
            .step_by(names.len().div_ceil(MAX_LABELS))
            .map(|(index, name)| (index as f64, shorten(name, width)));
        Self {
            range: [-0.5, names.len() as f64 - 0.5],
            pixels,
            lowest_power: None,
            ticks: ticks.collect(),
        }
    }

    /// The coordinate of a value, rounded to keep the file small.
    pub(super) fn at(&self, value: f64) -> f64 {
        let [least, most] = self.range;
        let [start, end] = self.pixels;
        let value = match self.lowest_power {
            Some(lowest) if value < lowest => value / lowest - 1.0,
            Some(lowest) => libm::log10(value / lowest),
            None => value,
        };
        let coordinate = start + (end - start) * (value - least) / (most - least);
        (coordinate * 10.0).round() / 10.0
    }
}

/// Cuts `text` to `width` characters, with an ellipsis in the middle. The end stays, because peer
/// IDs, paths and the members of a group differ there.
pub(super) fn shorten(text: &str, width: usize) -> String {
    if text.chars().count() <= width {
        return text.to_owned();
    }
    let end = text.chars().skip(text.chars().count() - width / 2);
    text.chars().take((width - 1) / 2).chain(['…']).chain(end).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn labels(most: f64) -> String {
        let ticks = Axis::linear(&[most], [0.0, 1.0]).ticks;
        let labels: Vec<_> = ticks.into_iter().map(|(_, label)| label).collect();
        labels.join(" ")
    }

    #[test]
    fn ticks_are_round_and_cover_the_values() {
        assert_eq!(labels(100.0), "0 20 40 60 80 100");
        assert_eq!(labels(0.43), "0.0 0.1 0.2 0.3 0.4 0.5");
        assert_eq!(labels(0.026), "0.000 0.005 0.010 0.015 0.020 0.025 0.030");
        assert_eq!(labels(0.0), "0 1");
        assert_eq!(labels(1e7), "0 2e6 4e6 6e6 8e6 1e7");
    }

    #[test]
    fn whole_numbers_have_no_ticks_between_them() {
        assert_eq!(labels(3.0), "0 1 2 3");
        assert_eq!(labels(2.5), "0.0 0.5 1.0 1.5 2.0 2.5");
    }

    #[test]
    fn axis_is_logarithmic_if_the_values_span_decades() {
        let even: Vec<_> = (1..=200).map(f64::from).collect();
        assert!(!spans_decades(&even) && !spans_decades(&[0.0, 1.0, 50.0]));
        for (values, expected) in [
            (&[0.01, 0.1, 1.0][..], "0.01@0 0.1@30 1@60"),
            (&[0.0, 10.0, 1e3], "0@0 10@20 100@40 1000@60"),
            (&[2e-6, 3e-4], "1e-6@0 1e-5@20 1e-4@40 1e-3@60"),
        ] {
            assert!(spans_decades(values));
            let axis = Axis::logarithmic(values, values, [0.0, 60.0]);
            let ticks = axis
                .ticks
                .iter()
                .map(|(value, label)| format!("{label}@{}", axis.at(*value).abs()));
            assert_eq!(ticks.collect::<Vec<_>>().join(" "), expected);
        }
    }
}
