//! Results of the control methods.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use crate::results::OrderedMap;

/// The arguments, in order.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct Echo(pub Vec<Value>);

/// The node's memory usage.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct GetMemoryInfo {
    /// The pool of locked memory. No memory is locked, so all its values are 0.
    pub(crate) locked: LockedMemory,
    /// Quarry: the resident set size in bytes, or null if the operating system does not report it.
    pub(crate) resident: Option<u64>,
}

/// The pool of memory that is never swapped to disk.
#[derive(Debug, Default, Serialize, JsonSchema)]
pub(crate) struct LockedMemory {
    /// The bytes in use.
    used: u64,
    /// The bytes available.
    free: u64,
    /// The size of the pool, in bytes.
    total: u64,
    /// The bytes that were successfully locked.
    locked: u64,
    /// The number of allocated chunks.
    chunks_used: u64,
    /// The number of unused chunks.
    chunks_free: u64,
}

/// The state of the RPC server.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct GetRpcInfo {
    /// The calls in flight, oldest first.
    pub(crate) active_commands: Vec<ActiveCommand>,
    /// Always empty, because logs go to standard error.
    pub(crate) logpath: &'static str,
}

/// A call in flight.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct ActiveCommand {
    /// The method's name.
    pub(crate) method: &'static str,
    /// The running time, in microseconds.
    pub(crate) duration: u64,
}

/// Always empty.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct GetZmqNotifications(pub [String; 0]);

/// The help text.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct Help(pub String);

/// For each logging category, whether it logs at debug level.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct Logging(pub OrderedMap<&'static str, bool>);

/// The OpenRPC document.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct RpcDiscover(#[schemars(with = "Map<String, Value>")] pub Value);

/// A confirmation message.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Stop(pub String);

/// The seconds since the node started.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Uptime(pub u64);
