//! The definition of an RPC method, and the per-call state passed to its handler.

use std::cell::Cell;
use std::fmt::Write;
use std::future::{Future, pending};
use std::sync::Arc;
use std::time::Duration;

use data_encoding::HEXLOWER;
use quarry_http::Permit;
use quarry_wallet::Wallet;
use quarry_wallet::service::{LoadedWallet, OpenWallet, WalletContext};
use serde::Serialize;
use serde_json::Value;
use tokio::runtime::Handle;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use super::arguments::Arguments;
use crate::context::RpcContext;
use crate::error::{RpcError, code};

// Re-exported for the method tables.
pub(crate) use super::param::{Kind, Param, SAMPLE_ADDRESS, SAMPLE_BLOCK, optional, required};

/// Initial buffer size for a result whose size is unknown, as in `serde_json::to_vec`.
const DEFAULT_RESULT_BYTES: usize = 128;
/// Spare capacity for the JSON-RPC members that are later added around a result, in place.
const ENVELOPE_BYTES: usize = 128;

/// The result of an RPC handler.
pub(crate) type RpcResult = Result<Value, RpcError>;

/// One call as seen by its handler. Handlers run on blocking threads, except for
/// [instant](crate::methods::is_instant) methods.
pub(crate) struct Call<'a> {
    pub(crate) context: &'a Arc<RpcContext>,
    /// The arguments, already checked against the declared parameters.
    pub(crate) args: &'a Arguments<'a>,
    /// Cancelled when the client disconnects or the node shuts down.
    pub(crate) cancelled: &'a CancellationToken,
    /// Runtime for calling async services from the blocking thread.
    pub(crate) runtime: &'a Handle,
    /// The wallet name from the request path (`/wallet/NAME`).
    pub(crate) wallet: Option<&'a str>,
    /// The request's concurrency permit, released temporarily by [`Call::long_poll`].
    pub(crate) permit: &'a Permit,
    /// Pre-serialized result, set by [`Call::raw_result`].
    pub(crate) raw_json: Cell<Option<String>>,
}

impl Call<'_> {
    /// Makes already serialized JSON the call's result. For a list of 100,000 objects, building a
    /// `Value` tree would take ten times as long and a gigabyte of memory.
    ///
    /// The text is stored in `raw_json`. The handler must return this method's value, a placeholder
    /// null that the dispatcher replaces with the text.
    ///
    /// # Errors
    /// Never fails.
    pub(crate) fn raw_result(&self, json: String) -> RpcResult {
        self.raw_json.set(Some(json));
        Ok(Value::Null)
    }

    /// Serializes a large result directly; see [`Self::raw_result`].
    pub(crate) fn typed_result(&self, result: &impl Serialize) -> RpcResult {
        self.sized_result(result, DEFAULT_RESULT_BYTES)
    }

    /// Serializes a large result into a buffer with a capacity of `bytes`. If the result fits, the
    /// buffer is never reallocated.
    pub(crate) fn sized_result(&self, result: &impl Serialize, bytes: usize) -> RpcResult {
        let mut json = Vec::with_capacity(bytes);
        serde_json::to_writer(&mut json, result).map_err(RpcError::internal)?;
        self.raw_result(String::from_utf8(json).map_err(RpcError::internal)?)
    }

    /// Makes `bytes` the call's result, as a hexadecimal string. The JSON text is written directly,
    /// because hex digits never need escaping.
    pub(crate) fn hex_result(&self, bytes: &[u8]) -> RpcResult {
        let mut text = String::with_capacity(2 * bytes.len() + ENVELOPE_BYTES);
        text.push('"');
        HEXLOWER.encode_append(bytes, &mut text);
        self.raw_result(text + "\"")
    }

    /// Checks for cancellation. Long-running handlers call this periodically.
    ///
    /// # Errors
    /// -1 if the client disconnected or the node is shutting down.
    pub(crate) fn check_cancelled(&self) -> Result<(), RpcError> {
        if self.cancelled.is_cancelled() {
            Err(RpcError::new(code::MISC_ERROR, "Shutting down"))
        } else {
            Ok(())
        }
    }

    /// The wallet that the request selects.
    ///
    /// # Errors
    /// The wallet is not loaded, or several are loaded and the request names none.
    pub(crate) fn wallet(&self) -> Result<SelectedWallet, RpcError> {
        Ok(SelectedWallet {
            loaded: self.context.wallet.select(self.wallet)?,
            context: self.wallet_context(),
        })
    }

    /// Runs `read` on the wallet that the request selects, even if that wallet is not loaded.
    pub(crate) fn read_wallet(&self, read: impl FnOnce(&OpenWallet<'_>) -> RpcResult) -> RpcResult {
        let context = self.wallet_context();
        self.context
            .wallet
            .with_any(self.wallet, |wallet| wallet.with_synced(&context, |open| read(open)))??
    }

    /// The node services that wallet operations need.
    pub(crate) fn wallet_context(&self) -> WalletContext {
        self.context.wallet_context()
    }

    /// Releases the request's permit while `poll` [waits](Self::wait), so that other requests can
    /// run.
    ///
    /// # Errors
    /// Too many calls are waiting.
    pub(crate) fn long_poll<T>(&self, poll: impl FnOnce() -> T) -> Result<T, RpcError> {
        let _slot = self.context.long_polls.acquire()?;
        Ok(self.permit.lend(poll))
    }

    /// Waits for `event`, within a [long poll](Self::long_poll). Returns `None` on timeout, client
    /// disconnect, shutdown or the restore of a snapshot.
    pub(crate) fn wait<T>(
        &self,
        timeout: Option<Duration>,
        event: impl Future<Output = T>,
    ) -> Option<T> {
        let timed_out = async {
            match timeout {
                Some(timeout) => sleep(timeout).await,
                None => pending().await,
            }
        };
        self.runtime.block_on(async {
            tokio::select! {
                () = self.cancelled.cancelled() => None,
                () = self.context.restart.requested() => None,
                () = timed_out => None,
                outcome = event => Some(outcome),
            }
        })
    }
}

/// The wallet that a call selected, with accessors that flatten errors into [`RpcError`].
pub(crate) struct SelectedWallet {
    pub(crate) loaded: LoadedWallet,
    context: WalletContext,
}

impl SelectedWallet {
    /// Runs `work` with exclusive access to the wallet's keys and labels, without syncing the
    /// wallet with the chain.
    pub(crate) fn with_keys<T>(
        &self,
        work: impl FnOnce(&mut Wallet) -> Result<T, RpcError>,
    ) -> Result<T, RpcError> {
        self.loaded.with_keys(work)?
    }

    /// Syncs the wallet with the chain and the mempool, and then runs `work` with exclusive access.
    pub(crate) fn with_synced<T>(
        &self,
        work: impl FnOnce(&mut OpenWallet<'_>) -> Result<T, RpcError>,
    ) -> Result<T, RpcError> {
        self.loaded.with_synced(&self.context, work)?
    }
}

/// Joins serialized array elements or object members with commas, one at a time; see
/// [`Call::raw_result`].
pub(crate) fn join_with_commas(parts: impl IntoIterator<Item = String>) -> String {
    let mut text = String::new();
    for part in parts {
        if !text.is_empty() {
            text.push(',');
        }
        text.push_str(&part);
    }
    text
}

/// Surrounds `text` with `before` and `after` in place. Copying a large response would double its
/// memory use.
pub(crate) fn wrap_in_place(before: &str, mut text: String, after: &str) -> String {
    text.insert_str(0, before);
    text + after
}

/// An entry of the method table. Dispatch, `help`, the OpenRPC document and `docs/rpc.md` are all
/// generated from it.
pub(crate) struct Method {
    pub(crate) name: &'static str,
    /// Parameters in positional order.
    pub(crate) params: &'static [Param],
    /// Help text. It starts with "Quarry:" if Bitcoin Core has no such method.
    pub(crate) description: &'static str,
    /// Result description in the notation of [`result`](super::result).
    pub(crate) result: &'static str,
    /// The handler.
    pub(crate) run: fn(&Call<'_>) -> RpcResult,
}

impl Method {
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
        let _ = writeln!(text, "\nResult:\n{}\n\nExamples:", self.result);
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
