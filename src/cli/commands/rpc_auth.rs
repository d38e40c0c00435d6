//! The `rpc-auth` command: generates RPC credentials, like Bitcoin Core's `rpcauth.py`.

use quarry_rpc::RpcUser;
use serde_json::json;

use crate::cli::args::RpcAuthArgs;
use crate::cli::context::Context;
use crate::cli::error::{CliResult, Context as _};

/// Prints the value for `--rpc-auth` and the generated password. Neither is stored.
pub(super) fn run(context: &Context, args: &RpcAuthArgs) -> CliResult {
    let (user, password) = RpcUser::generate(&args.user).or_bad("USER")?;
    context.out.show(
        || json!({ "rpc-auth": user.to_string(), "password": *password }),
        || format!("rpc-auth: {user}\npassword: {}", *password),
    )
}
