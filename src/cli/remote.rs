//! The remote node that `--connect` selects in place of a data directory.

use std::path::{Path, PathBuf};
use std::thread::sleep;
use std::time::Duration;

use quarry_core::consensus::ChainSpec;
use quarry_node::shell_word;
use quarry_rpc::results::GetNodeInfo;
use quarry_rpc::{Client, ClientError, requests};
use serde_json::json;

use super::args::{self, CONNECT_VARIABLE, ConnectArgs, PASSWORD_FILE_VARIABLE, USER_VARIABLE};
use super::error::{CliError, CliResult, Context as _};
use super::term::output::Output;
use super::term::passphrase::{Secret, rpc_password};
use super::term::stream::STDOUT;

/// Timeout of the request that identifies the node, which the node can answer at once.
const IDENTIFY_TIMEOUT: Duration = Duration::from_secs(10);
/// Interval between attempts to reach the node for the first time.
const RETRY_INTERVAL: Duration = Duration::from_millis(200);

/// The address of a remote node, and the credentials for it.
pub(crate) struct Login {
    /// The value of `--connect`.
    pub(crate) host: String,
    user: String,
    password_file: Option<PathBuf>,
    password: Secret,
}

impl Login {
    /// Reads the password. Returns `None` if `args` name no remote node.
    pub(crate) fn read(args: &ConnectArgs) -> CliResult<Option<Self>> {
        let Some(host) = args.connect.clone() else {
            return Ok(None);
        };
        let user = args.user.clone().ok_or_else(|| {
            CliError::Usage(format!(
                "the remote node at {host} needs a user name; provide it with --user NAME or \
                 {USER_VARIABLE}"
            ))
        })?;
        let password_file = args.password_file.clone();
        let password = rpc_password(password_file.as_deref(), &user)?;
        Ok(Some(Self { host, user, password_file, password }))
    }

    /// Creates the command's first client, and warns if its requests leave this machine.
    pub(crate) fn client(&self, out: Output) -> CliResult<Client> {
        let client = self.resolve().or_bad("--connect")?;
        if !client.is_loopback() {
            out.note(format_args!(
                "warning: the password, any passphrase and the responses are exchanged with {} \
                 unencrypted; on an untrusted network, use an `ssh -L` tunnel",
                self.host
            ));
        }
        Ok(client)
    }

    fn resolve(&self) -> Result<Client, ClientError> {
        Client::remote(&self.host, &self.user, &self.password)
    }

    /// Formats a `quarry` command line for this node. It sets the variables that the environment
    /// lacks, because flags would have to follow `words`.
    pub(crate) fn command(&self, words: &str) -> String {
        let values = [
            (CONNECT_VARIABLE, Some(Path::new(&self.host))),
            (USER_VARIABLE, Some(Path::new(&self.user))),
            (PASSWORD_FILE_VARIABLE, self.password_file.as_deref()),
        ];
        let mut line = String::new();
        for (name, value) in values {
            if let Some(value) = value
                && args::variable(name).is_none_or(|set| Path::new(&set) != value)
            {
                line += &format!("{name}={} ", shell_word(value));
            }
        }
        format!("{line}quarry {words}")
    }
}

/// A remote node that has identified itself.
pub(crate) struct RemoteNode {
    pub(crate) login: Login,
    pub(crate) client: Client,
    /// The node's first response to `getnodeinfo`.
    info: GetNodeInfo,
}

/// Omits the credentials.
impl std::fmt::Debug for RemoteNode {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("RemoteNode").field("host", &self.login.host).finish_non_exhaustive()
    }
}

/// What a command does if it cannot reach the node at its start.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum IfUnreachable {
    Fail,
    /// Wait for as long as standard output has a reader.
    Wait,
}

impl RemoteNode {
    /// Identifies the node, and names it on standard error.
    pub(crate) fn connect(
        login: Login,
        out: Output,
        if_unreachable: IfUnreachable,
    ) -> CliResult<Self> {
        let mut response = identify(login.client(out)?);
        if if_unreachable == IfUnreachable::Wait
            && let Err(error) = &response
            && is_outage(error)
        {
            out.warn(&format!("waiting for the node: {error}"));
            while response.as_ref().is_err_and(is_outage) {
                if !STDOUT.has_reader() {
                    return Err(CliError::PipeClosed);
                }
                sleep(RETRY_INTERVAL);
                response = login.resolve().and_then(identify);
            }
        }

        let (client, info) = response.map_err(|error| match error {
            ClientError::InvalidResponse { is_transient: false, .. } => {
                CliError::Failure(format!("{error}\ncheck that this is the node's RPC port"))
            }
            other => CliError::failure(other),
        })?;
        let Login { host, .. } = &login;
        out.report(
            json!({ "node": host, "network": info.chain }),
            &format!("note: using the node at {host}, on network '{}'", info.chain),
        );
        Ok(Self { login, client, info })
    }

    /// Returns the chain spec of the node's network.
    pub(crate) fn spec(&self) -> CliResult<ChainSpec> {
        let host = &self.login.host;
        let text = self.info.chainspec.as_deref().ok_or_else(|| {
            CliError::Failure(format!(
                "the node at {host} is of an older release than this command; upgrade it, or call \
                 it with `{}`",
                self.login.command("rpc")
            ))
        })?;
        ChainSpec::from_toml(text).or_fail_to(format!("read the chain spec of the node at {host}"))
    }

    /// Looks for the node again, whose host name may have a new IP address. The inner error means
    /// that the node is still out of reach. The outer one means that it is pointless to wait.
    pub(crate) fn reconnect(&self) -> CliResult<Result<Client, ClientError>> {
        let (client, info) = match self.login.resolve().and_then(identify) {
            Ok(identified) => identified,
            Err(error @ ClientError::UnknownUser(_)) => return Err(CliError::failure(error)),
            Err(error) => return Ok(Err(error)),
        };
        if info.chainid != self.info.chainid || info.peerid != self.info.peerid {
            return Err(CliError::Failure(format!(
                "another node, of network '{}', has replaced the node at {}; the payments and \
                 cursors of the old node may not apply to it",
                info.chain, self.login.host
            )));
        }
        Ok(Ok(client))
    }
}

fn identify(client: Client) -> Result<(Client, GetNodeInfo), ClientError> {
    let info = client.get_within(&requests::getnodeinfo(), IDENTIFY_TIMEOUT)?;
    Ok((client, info))
}

/// Whether an error can mean that a remote node, or the way to it, is down. A tunnel to a stopped
/// node accepts the connection and closes it.
pub(crate) const fn is_outage(error: &ClientError) -> bool {
    matches!(
        error,
        ClientError::NoAddress { .. }
            | ClientError::Unreachable(_)
            | ClientError::Timeout(_)
            | ClientError::InvalidResponse { is_transient: true, .. }
    )
}
