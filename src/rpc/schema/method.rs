//! The definition of an RPC method, and its help text.

use std::fmt::Write;

use serde_json::Value;

use super::outline::outline;
use super::output::{Output, schema_of};
use crate::error::RpcError;

// Re-exported for the method definitions.
pub(crate) use super::call::Call;
pub(crate) use super::output::JsonText;
pub(crate) use super::param::{
    DefaultValue, Kind, Param, SAMPLE_ADDRESS, SAMPLE_BLOCK, optional, required,
};

/// What a handler returns.
pub(crate) type RpcResult<R> = Result<R, RpcError>;

/// A method whose handler returns an `R`. The doc comments of `R` describe the result.
pub(crate) type Method<R> = Definition<fn(&Call<'_>) -> RpcResult<R>>;

/// A method with any result type, as the method table holds it. A `&Method<R>` coerces to this.
pub(crate) type AnyMethod = Definition<dyn Handler>;

/// A [`Method`] or an [`AnyMethod`]. Dispatch, `help`, the OpenRPC document and `docs/rpc.md` are
/// all generated from it.
pub(crate) struct Definition<H: ?Sized> {
    pub(crate) name: &'static str,
    /// Parameters in positional order.
    pub(crate) params: &'static [Param],
    /// Help text. It starts with "Quarry:" if Bitcoin Core has no such method.
    pub(crate) description: &'static str,
    /// The handler.
    pub(crate) run: H,
}

/// A handler, without the type of its result.
pub(crate) trait Handler: Sync {
    /// Runs the handler, and returns its result as JSON text.
    fn respond(&self, call: &Call<'_>) -> RpcResult<String>;

    /// The JSON Schema of the result.
    fn result_schema(&self) -> Value;
}

impl<R: Output> Handler for fn(&Call<'_>) -> RpcResult<R> {
    fn respond(&self, call: &Call<'_>) -> RpcResult<String> {
        self(call)?.into_json()
    }

    fn result_schema(&self) -> Value {
        schema_of::<R::Type>()
    }
}

impl AnyMethod {
    /// Finds a parameter or option by name or alias.
    pub(crate) fn find_param(&self, name: &str) -> Option<&'static Param> {
        let options = self.params.iter().flat_map(Param::all_options);
        self.params.iter().chain(options).find(|param| param.is_named(name))
    }

    /// The usage line, such as `getblock "blockhash" ( verbosity )`.
    pub(crate) fn usage(&self) -> String {
        let mut line = self.name.to_owned();
        for param in self.params {
            let quote = if param.kind == Kind::Text { "\"" } else { "" };
            let word = format!("{quote}{}{quote}", param.name);
            if param.required {
                line += &format!(" {word}");
            } else {
                line += &format!(" ( {word} )");
            }
        }
        line
    }

    /// Example JSON values for the required parameters.
    pub(crate) fn sample_params(&self) -> Vec<&'static str> {
        self.params.iter().filter(|param| param.required).map(Param::sample).collect()
    }

    /// An example shell command that calls the method with `quarry rpc`.
    pub(crate) fn cli_example(&self) -> String {
        let words: Vec<String> = self.sample_params().into_iter().map(shell_word).collect();
        format!("quarry rpc {} {}", self.name, words.join(" ")).trim_end().to_owned()
    }

    /// An example shell command that calls the method with `curl`.
    fn curl_example(&self) -> String {
        let body = format!(
            r#"{{"jsonrpc": "2.0", "id": 1, "method": "{}", "params": [{}]}}"#,
            self.name,
            self.sample_params().join(", ")
        );
        format!(
            "curl --user __cookie__ --data-binary '{body}' -H 'content-type: application/json' \
             http://127.0.0.1:7668/"
        )
    }

    /// The description of the result, with one line for each key.
    pub(crate) fn result_outline(&self) -> String {
        outline(&self.run.result_schema())
    }

    /// The full text of `help METHOD`.
    pub(crate) fn help(&self) -> String {
        let mut text = format!("{}\n\n{}\n", self.usage(), self.description);
        if !self.params.is_empty() {
            text += "\nArguments:\n";
        }
        for (number, param) in (1..).zip(self.params) {
            // Writing to a string cannot fail.
            let _ = writeln!(
                text,
                "{number}. {} {} {}",
                param.name,
                param.type_summary(),
                param.description
            );
            for option in param.all_options() {
                let Param { name, description, .. } = option;
                let _ = writeln!(text, "   \"{name}\" {} {description}", option.type_summary());
            }
        }
        let _ = writeln!(text, "\nResult:\n{}\nExamples:", self.result_outline());
        for example in [self.cli_example(), self.curl_example()] {
            let _ = writeln!(text, "> {example}");
        }
        text
    }
}

/// Formats a JSON value as a command-line argument, quoted for the shell if necessary.
fn shell_word(json: &str) -> String {
    let word = json.trim_matches('"');
    if word.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'.') {
        word.to_owned()
    } else {
        format!("'{word}'")
    }
}
