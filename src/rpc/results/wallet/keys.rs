//! Results of wallet encryption and of the export of single keys.

use schemars::JsonSchema;
use serde::Serialize;

/// Further instructions.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct EncryptWallet(pub &'static str);

/// The private key, in WIF.
// No `Debug`, so that the key cannot reach a log.
#[derive(Serialize, JsonSchema)]
pub(crate) struct DumpPrivKey(pub String);
