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
use crate::cli::args::RpcArgs;
use crate::cli::backend::running_node;
use crate::cli::context::Context;
use crate::cli::error::{CliError, CliResult, Context as _};
use crate::cli::term::passphrase::rpc_password;
use crate::cli::term::progress;

/// Maximum bytes read for `--stdin`, equal to the RPC server's request size limit.
const MAX_STDIN: u64 = 10 << 20;

/// Interval between attempts to reach a node that is starting.
const POLL_INTERVAL: Duration = Duration::from_millis(25);

/// Calls the method and prints its result: strings unquoted, nothing for null, and anything else as
/// JSON.
pub(super) fn run(context: &Context, args: &RpcArgs) -> CliResult {
    let mut params = args.params.clone();
    if args.stdin {
        params.extend(lines_of(io::stdin().lock())?);
    }
    let convert = if args.named { named_params } else { positional_params };
    let params = convert(&args.method, &params).map_err(|error| CliError::Usage(error.message))?;

    let remote = remote_client(context, args)?;
    let is_local = remote.is_none();
    let client = match (remote, args.wait) {
        (Some(client), None) => client,
        (None, None) => running_node(context)?,
        (remote, Some(timeout)) => progress::during("Waiting for the node", || {
            wait_for_node(context, remote.as_ref(), timeout)
        })?,
    };
    let client = match &context.wallet {
        Some(name) => client.for_wallet(name),
        None => client,
    };

    // For `stop`, the process that holds the database lock must be known before the call.
    let holder = context.network().lock_holder_pid();
    let result =
        progress::during("Waiting for the response", || client.call_by_name(&args.method, params))
            .map_err(|error| match error {
                ClientError::Rpc(error) => CliError::Node(format_like_bitcoin_cli(&error)),
                other => CliError::failure(other),
            })?;
    if args.method == "stop" && is_local {
        stop::wait_for_exit(context, client.node().pid, holder)?;
    }
    match result {
        Value::Null if !context.out.is_json() => Ok(()),
        Value::String(text) if !context.out.is_json() => context.out.line(text),
        other => context.out.json(&other),
    }
}

/// Returns a client for the remote node given by `--connect`, if any.
fn remote_client(context: &Context, args: &RpcArgs) -> CliResult<Option<Client>> {
    let (Some(host), Some(user)) = (&args.connect, &args.user) else {
        return Ok(None);
    };
    let password = rpc_password(args.password_file.as_deref(), user)?;
    let client = Client::remote(host, user, &password).or_bad("--connect")?;
    if !client.is_loopback() {
        context.out.note(format!(
            "warning: the password and responses are exchanged with {host} unencrypted; on an \
             untrusted network, use an `ssh -L` tunnel"
        ));
    }
    Ok(Some(client))
}

/// Waits until the `remote` node, or else the local one, accepts calls.
fn wait_for_node(
    context: &Context,
    remote: Option<&Client>,
    timeout: Duration,
) -> CliResult<Client> {
    let connect = || match remote {
        Some(client) => client
            .get_within(&requests::uptime(), timeout.max(POLL_INTERVAL))
            .map(|_| client.clone()),
        // The node may turn out to be an ephemeral one.
        None => {
            let datadir = context.selected.in_use_for(&context.spec);
            Client::find(datadir.network(&context.spec).path())
        }
    };
    let start = Instant::now();
    loop {
        match connect() {
            Err(error) if error.is_offline() || matches!(error, ClientError::Unreachable(_)) => {
                if start.elapsed() >= timeout {
                    let what = format!("reach the node within {}", format_duration(timeout));
                    return Err(error).or_fail_to(what);
                }
                sleep(POLL_INTERVAL);
            }
            other => return other.or_fail(),
        }
    }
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
