//! Calls RPC methods within the process, without a server.

use std::cell::Cell;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use quarry_http::{Permit, PermitPool};
use serde_json::Value;
use tokio::runtime::{Builder, Runtime};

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

    /// Calls a method as if the request had been sent to `/wallet/NAME`, where `wallet` is the
    /// name. Blocks until the handler returns.
    pub fn call(&self, wallet: &str, method: &str, params: Value) -> Result<Value, RpcError> {
        let method = methods::find(method).ok_or_else(|| RpcError::internal(method))?;
        let call = Call {
            context: &self.context,
            args: &Arguments::bind(method.params, params, || method.help())?,
            cancelled: &self.context.stop,
            runtime: self.runtime.handle(),
            wallet: Some(wallet),
            permit: &self.permit,
            raw_json: Cell::new(None),
        };
        let result = (method.run)(&call)?;
        // A handler with a large result leaves it here as JSON text, and returns null.
        match call.raw_json.take() {
            Some(text) => serde_json::from_str(&text).map_err(RpcError::internal),
            None => Ok(result),
        }
    }
}
