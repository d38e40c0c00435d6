//! Writes the Prometheus text exposition format.

use std::fmt::{Display, Write};

use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};
use itertools::Itertools;

/// The label names, and equally the label values, of a metric without labels.
const NO_LABELS: [&str; 0] = [];

/// The response to a request for `/metrics`.
#[derive(Default)]
pub struct MetricsPage {
    text: String,
}

impl MetricsPage {
    /// Adds a gauge without labels.
    pub fn gauge(&mut self, name: &str, help: &str, value: impl Display) {
        self.labelled("gauge", name, help, NO_LABELS, [(NO_LABELS, value)]);
    }

    /// Adds a counter without labels.
    pub fn counter(&mut self, name: &str, help: &str, value: impl Display) {
        self.labelled("counter", name, help, NO_LABELS, [(NO_LABELS, value)]);
    }

    /// Adds a metric of the type `kind`. Each sample consists of one label value for each of
    /// `labels`, and the measured value. Label values are escaped, so they may be any text.
    pub fn labelled<const N: usize>(
        &mut self,
        kind: &str,
        name: &str,
        help: &str,
        labels: [&str; N],
        samples: impl IntoIterator<Item = ([impl AsRef<str>; N], impl Display)>,
    ) {
        // Writing to a string cannot fail.
        let _ = writeln!(self.text, "# HELP {name} {help}\n# TYPE {name} {kind}");
        for (label_values, value) in samples {
            let pairs = labels
                .iter()
                .zip(label_values)
                .map(|(label, text)| format!("{label}=\"{}\"", escape(text.as_ref())));
            let _ = if labels.is_empty() {
                writeln!(self.text, "{name} {value}")
            } else {
                writeln!(self.text, "{name}{{{}}} {value}", pairs.format(","))
            };
        }
    }
}

fn escape(text: &str) -> String {
    text.replace('\\', r"\\").replace('"', "\\\"").replace('\n', r"\n")
}

impl IntoResponse for MetricsPage {
    fn into_response(self) -> Response {
        let headers = [(CONTENT_TYPE, "text/plain; version=0.0.4; charset=utf-8")];
        (headers, self.text).into_response()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_of_a_label_cannot_end_the_label_or_the_line() {
        let mut page = MetricsPage::default();
        let samples = [(["a\"} 2\nb\\", "é"], 1)];
        page.labelled("gauge", "m", "Help.", ["x", "y"], samples);
        let sample = r#"m{x="a\"} 2\nb\\",y="é"} 1"#;
        assert_eq!(page.text, format!("# HELP m Help.\n# TYPE m gauge\n{sample}\n"));
    }
}
