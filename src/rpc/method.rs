//! What a method is: a row of the table in [`methods`](super::methods).

use std::cell::Cell;
use std::fmt::Write;
use std::future::{Future, pending};
use std::sync::Arc;
use std::time::Duration;

use serde_json::Value;
use tokio::runtime::Handle;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use crate::http::Place;

use super::arguments::Arguments;
use super::context::RpcContext;
use super::error::{RpcError, code};
use super::wallet_service::LoadedWallet;

// Rows are written with these.
pub(super) use super::param::{Kind, Param, SAMPLE_ADDRESS, SAMPLE_BLOCK, optional, required};

/// What a method answers.
pub(super) type Answer = Result<Value, RpcError>;

/// One call, as a method sees it. Methods run on threads that may block, one call at a time each.
pub(super) struct Call<'a> {
    /// The node.
    pub(super) context: &'a Arc<RpcContext>,
    /// The parameters, checked against the table.
    pub(super) args: &'a Arguments<'a>,
    /// Cancelled when the client is gone or the node stops: long work ends early.
    pub(super) cancelled: &'a CancellationToken,
    /// For the few questions that only tasks answer.
    pub(super) runtime: &'a Handle,
    /// The wallet that the request's path names (`/wallet/NAME`).
    pub(super) wallet: Option<&'a str>,
    /// What the call keeps others from, unless it lends it.
    pub(super) place: &'a Place,
    /// See [`Call::answer_with_text`].
    pub(super) written: Cell<Option<String>>,
}

impl Call<'_> {
    /// Answers with a value whose JSON is ready. A list of a hundred thousand objects takes ten times as long as values, and a
    /// gigabyte of memory.
    ///
    /// # Errors
    /// Never.
    pub(super) fn answer_with_text(&self, json: String) -> Answer {
        self.written.set(Some(json));
        Ok(Value::Null)
    }

    /// Whether the answer is still waited for. Long work looks now and then.
    ///
    /// # Errors
    /// -1: the client is gone, or the node stops.
    pub(super) fn check_running(&self) -> Result<(), RpcError> {
        match self.cancelled.is_cancelled() {
            true => Err(RpcError::new(code::MISC_ERROR, "Shutting down")),
            false => Ok(()),
        }
    }

    /// The wallet that the request means.
    ///
    /// # Errors
    /// It is not loaded, or there are several.
    pub(super) fn wallet(&self) -> Result<LoadedWallet, RpcError> {
        self.context.wallet.select(self.wallet)
    }

    /// Waits for an event, at most for `limit`; other requests run meanwhile. `None` when the time is over, the client gone, or
    /// the node stops.
    pub(super) fn wait<T>(
        &self,
        limit: Option<Duration>,
        event: impl Future<Output = T>,
    ) -> Option<T> {
        let over = async {
            match limit {
                Some(limit) => sleep(limit).await,
                None => pending().await,
            }
        };
        self.place.lend(|| {
            self.runtime.block_on(async {
                tokio::select! {
                    () = self.cancelled.cancelled() => None,
                    () = over => None,
                    found = event => Some(found),
                }
            })
        })
    }
}

/// The parts of a long list or object, with commas between them. Each is written as soon as it is made; see
/// [`Call::answer_with_text`].
pub(super) fn with_commas(parts: impl IntoIterator<Item = String>) -> String {
    let mut text = String::new();
    for part in parts {
        if !text.is_empty() {
            text.push(',');
        }
        text.push_str(&part);
    }
    text
}

/// A text between two others, made in its own memory: a copy of a long answer would double what it takes.
pub(super) fn enclosed(before: &str, mut text: String, after: &str) -> String {
    text.insert_str(0, before);
    text + after
}

/// One method: all there is to say about it. Dispatch, `help`, the OpenRPC document and `docs/rpc.md` are made from this row.
pub(super) struct Method {
    /// As it is called.
    pub(super) name: &'static str,
    /// Parameters in order.
    pub(super) params: &'static [Param],
    /// What it does. What Bitcoin Core does not have begins with "Quarry:".
    pub(super) about: &'static str,
    /// What it answers, in the notation of [`shape`](super::shape).
    pub(super) result: &'static str,
    /// Does it.
    pub(super) run: fn(&Call<'_>) -> Answer,
}

impl Method {
    /// The parameter, or option, that a call by name means.
    pub(super) fn named(&self, name: &str) -> Option<&'static Param> {
        let options = self.params.iter().flat_map(Param::all_options);
        let mut all = self.params.iter().chain(options);
        all.find(|param| param.is_named(name))
    }

    /// The first line of its help: `getblock "blockhash" ( verbosity )`.
    pub(super) fn usage(&self) -> String {
        let mut line = self.name.to_owned();
        for param in self.params {
            let quote = if param.kind == Kind::Text { "\"" } else { "" };
            let shown = format!("{quote}{}{quote}", param.name);
            line += &if param.required {
                format!(" {shown}")
            } else {
                format!(" ( {shown} )")
            };
        }
        line
    }

    /// Parameters for an example call, as JSON: those that must be given.
    pub(super) fn sample_params(&self) -> Vec<&'static str> {
        let needed = self.params.iter().filter(|param| param.required);
        needed.map(Param::sample).collect()
    }

    /// Examples, as commands of a shell.
    pub(super) fn examples(&self) -> [String; 2] {
        let params = self.sample_params();
        let plain = |text: &&str| match text.trim_matches('"') {
            bare if bare
                .bytes()
                .all(|byte| byte.is_ascii_alphanumeric() || byte == b'.') =>
            {
                bare.to_owned()
            }
            bare => format!("'{bare}'"),
        };
        let words: Vec<String> = params.iter().map(plain).collect();
        let command = format!("quarry rpc {} {}", self.name, words.join(" "));
        let body = format!(
            r#"{{"jsonrpc": "2.0", "id": 1, "method": "{}", "params": [{}]}}"#,
            self.name,
            params.join(", ")
        );
        let post = format!(
            "curl --user __cookie__ --data-binary '{body}' -H 'content-type: application/json' http://127.0.0.1:7668/"
        );
        [command.trim_end().to_owned(), post]
    }

    /// The whole help.
    pub(super) fn help(&self) -> String {
        let mut text = format!("{}\n\n{}\n", self.usage(), self.about);
        if !self.params.is_empty() {
            text += "\nArguments:\n";
        }
        for (number, param) in (1..).zip(self.params) {
            // Writing to a string cannot fail.
            let _ = writeln!(
                text,
                "{number}. {} {} {}",
                param.name,
                param.terms(),
                param.about
            );
            for option in param.all_options() {
                let (name, terms, about) = (option.name, option.terms(), option.about);
                let _ = writeln!(text, "   \"{name}\" {terms} {about}");
            }
        }
        let _ = writeln!(text, "\nResult:\n{}\n\nExamples:", self.result);
        for example in self.examples() {
            let _ = writeln!(text, "> {example}");
        }
        text
    }
}
