//! The `rpc` command: calls a JSON-RPC method of a local or remote node, like `bitcoin-cli`.

use std::io::{self, Read};
use std::thread::sleep;
use std::time::{Duration, Instant};

use quarry_core::util::input::decode_text;
use quarry_core::util::units::format_duration;
use quarry_rpc::{Client, ClientError, RpcError, code, named_params, positional_params, requests};
use serde_json::Value;
use zeroize::Zeroizing;

use super::stop;
use crate::cli::args::{GlobalArgs, RpcArgs};
use crate::cli::backend::running_node;
use crate::cli::context::{Context, remote_wallet};
use crate::cli::error::{CliError, CliResult, Context as _};
use crate::cli::remote::{Login, is_outage};
use crate::cli::term::output::Output;
use crate::cli::term::progress;

/// Maximum bytes read for `--stdin`, equal to the RPC server's request size limit.
const MAX_STDIN: u64 = 10 << 20;

/// Interval between attempts to reach a node that is starting.
const POLL_INTERVAL: Duration = Duration::from_millis(25);

/// Calls a method of the data directory's node, and prints its result.
pub(super) fn run(context: &Context, args: &RpcArgs) -> CliResult {
    let params = read_params(args)?;
    let client = match args.wait {
        None => running_node(context)?,
        Some(timeout) => {
            // The node may turn out to be an ephemeral one.
            let find = || {
                let datadir = context.selected.in_use_for(&context.spec);
                Client::find(datadir.network(&context.spec).path())
            };
            wait_for_node(timeout, find, ClientError::is_offline)?
        }
    };

    // For `stop`, the process that holds the database lock must be known before the call.
    let holder = context.network().lock_holder_pid();
    let pid = client.node().pid;
    let result = call(client, context.wallet.as_deref(), &args.method, params)?;
    if args.method == "stop" {
        stop::wait_for_exit(context, pid, holder)?;
    }
    print(context.out, result)
}

/// Calls a method of a remote node, and prints its result. This needs no chain spec, so the node is
/// not asked to identify itself.
pub(super) fn run_remote(global: &GlobalArgs, args: &RpcArgs, login: &Login) -> CliResult {
    let out = Output::new(global.json);
    let params = read_params(args)?;
    let wallet = remote_wallet(global)?;
    let client = login.client(out)?;
    if let Some(timeout) = args.wait {
        let probe = || client.get_within(&requests::uptime(), timeout.max(POLL_INTERVAL));
        wait_for_node(timeout, probe, is_outage)?;
    }
    print(out, call(client, wallet, &args.method, params)?)
}

/// Converts the parameters on the command line and on standard input to JSON.
fn read_params(args: &RpcArgs) -> CliResult<Value> {
    let mut params = args.params.clone();
    if args.stdin {
        params.extend(lines_of(io::stdin().lock())?);
    }
    let convert = if args.named { named_params } else { positional_params };
    convert(&args.method, &params).map_err(|error| CliError::Usage(error.message))
}

fn call(client: Client, wallet: Option<&str>, method: &str, params: Value) -> CliResult<Value> {
    let client = match wallet {
        Some(name) => client.for_wallet(name),
        None => client,
    };
    let response =
        progress::during("Waiting for the response", || client.call_by_name(method, params));
    response.map_err(|error| match error {
        ClientError::Rpc(error) => CliError::Node(format_like_bitcoin_cli(&error)),
        other => CliError::failure(other),
    })
}

/// Prints strings unquoted, nothing for null, and anything else as JSON.
fn print(out: Output, result: Value) -> CliResult {
    match result {
        Value::Null if !out.is_json() => Ok(()),
        Value::String(text) if !out.is_json() => out.line(text),
        other => out.json(&other),
    }
}

/// Repeats `connect` for up to `timeout`, while it fails because the node is down.
fn wait_for_node<T>(
    timeout: Duration,
    connect: impl Fn() -> Result<T, ClientError>,
    is_down: fn(&ClientError) -> bool,
) -> CliResult<T> {
    let start = Instant::now();
    progress::during("Waiting for the node", || {
        loop {
            match connect() {
                Err(error) if is_down(&error) => {
                    if start.elapsed() >= timeout {
                        let what = format!("reach the node within {}", format_duration(timeout));
                        return Err(error).or_fail_to(what);
                    }
                    sleep(POLL_INTERVAL);
                }
                other => return other.or_fail(),
            }
        }
    })
}

/// Reads all lines of `input`. Oversized input is rejected, because truncating it could silently
/// shorten a parameter.
fn lines_of(input: impl Read) -> CliResult<Vec<String>> {
    // The input may contain passphrases or private keys.
    let mut bytes = Zeroizing::new(Vec::new());
    let length =
        input.take(MAX_STDIN + 1).read_to_end(&mut bytes).or_fail_to("read standard input")?;
    if u64::try_from(length).is_ok_and(|length| length > MAX_STDIN) {
        return Err(CliError::Failure(format!(
            "standard input has more than {MAX_STDIN} bytes, the size limit of an RPC request"
        )));
    }
    let text = decode_text(&bytes).or_fail_to("read standard input")?;
    Ok(text.lines().map(str::to_owned).collect())
}

/// Formats an RPC error as `bitcoin-cli` does.
fn format_like_bitcoin_cli(error: &RpcError) -> String {
    let hint = match error.code {
        code::WALLET_NOT_SPECIFIED => {
            "\nSelect a wallet with --wallet NAME, or the default wallet with --wallet \"\"."
        }
        _ => "",
    };
    format!("error code: {}\nerror message:\n{}{hint}", error.code, error.message)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn oversized_or_non_utf8_stdin_is_rejected() {
        let read = |bytes: &[u8]| lines_of(bytes).map_err(|error| error.to_string());
        assert_eq!(read(b""), Ok(Vec::new()));
        assert_eq!(read(b"one\r\n\ntwo"), Ok(vec!["one".into(), "".into(), "two".into()]));
        let longest = vec![b'0'; usize::try_from(MAX_STDIN).expect("within the size limit")];
        assert_eq!(read(&longest).map(|lines| lines[0].len()), Ok(longest.len()));
        let longer = [&longest[..], b"0"].concat();
        assert!(read(&longer).is_err_and(|error| error.contains("more than")));
        assert!(read(&[0xff]).is_err_and(|error| error.contains("standard input")));
    }
}
