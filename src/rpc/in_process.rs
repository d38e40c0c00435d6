//! Calls RPC methods within the process, without a server.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use quarry_http::{Permit, PermitPool};
use serde::de::DeserializeOwned;
use tokio::runtime::{Builder, Runtime};

use super::requests::Request;
use super::schema::arguments::Arguments;
use super::schema::method::Call;
use super::{RpcContext, RpcError, methods};

/// The methods of a node, for a single caller.
pub struct InProcess {
    /// The services that the methods use.
    pub context: Arc<RpcContext>,
    /// The concurrency permit that every handler expects. No other caller competes for it.
    permit: Permit,
    runtime: Runtime,
}

impl InProcess {
    /// Starts the runtime that the handlers need to call async services.
    pub fn new(context: RpcContext) -> io::Result<Self> {
        let runtime = Builder::new_multi_thread().worker_threads(1).enable_time().build()?;
        let permit = runtime.block_on(PermitPool::new(1, Duration::from_secs(1)).acquire());
        Ok(Self {
            context: Arc::new(context),
            permit: permit.expect("a new pool has a free permit"),
            runtime,
        })
    }

    /// Handles a request as if it had been sent to `/wallet/NAME`, where `wallet` is the name.
    /// Blocks until the handler returns.
    pub fn get<T: DeserializeOwned>(
        &self,
        wallet: &str,
        request: &Request<T>,
    ) -> Result<T, RpcError> {
        let method =
            methods::find(request.method).ok_or_else(|| RpcError::internal(request.method))?;
        let call = Call {
            context: &self.context,
            args: &Arguments::bind(method.params, request.params.clone(), || method.help())?,
            cancelled: &self.context.stop,
            runtime: self.runtime.handle(),
            wallet: Some(wallet),
            permit: &self.permit,
        };
        let result = method.run.respond(&call)?;
        serde_json::from_str(&result).map_err(RpcError::internal)
    }
}
