//! Flags of `rpc` and `rpc-auth`.

use std::path::PathBuf;

#[derive(Debug, clap::Args)]
pub(in crate::cli) struct RpcArgs {
    /// Call a remote node as one of its --rpc-auth users (unencrypted HTTP; use an SSH tunnel on
    /// untrusted networks)
    #[arg(long, value_name = "HOST:PORT", requires = "user")]
    pub(in crate::cli) connect: Option<String>,
    /// RPC user name; the password comes from --password-file, QUARRY_RPC_PASSWORD or a prompt
    #[arg(long, value_name = "NAME", requires = "connect")]
    pub(in crate::cli) user: Option<String>,
    /// Read the RPC password from the first line of this file
    #[arg(long, value_name = "FILE", requires = "connect")]
    pub(in crate::cli) password_file: Option<PathBuf>,
    /// Read more parameters from standard input, one per line, to keep secrets out of the process
    /// list
    #[arg(long)]
    pub(in crate::cli) stdin: bool,
    /// RPC method; `help` lists all methods
    pub(in crate::cli) method: String,
    /// Method parameters, as for bitcoin-cli: strings unquoted, arrays and objects as JSON
    #[arg(allow_negative_numbers = true, value_name = "PARAM")]
    pub(in crate::cli) params: Vec<String>,
}

#[derive(Debug, clap::Args)]
pub(in crate::cli) struct RpcAuthArgs {
    /// RPC user name
    pub(in crate::cli) user: String,
}
