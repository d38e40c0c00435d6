//! Recognises database failures by error kind, through the errors that wrap them.

use std::error::Error;
use std::iter;

use quarry_chain::ChainError;
use quarry_chain::storage::StorageError::{Damaged, Database};
use quarry_network::NetworkError;
use quarry_rpc::{RpcError, code};

use super::OpenError;

/// Returns true if `error` or one of its sources reports database corruption or a database I/O
/// failure. A wrapper of these errors must not be `#[error(transparent)]`, which skips them.
pub fn is_database_failure(error: &(dyn Error + 'static)) -> bool {
    iter::successors(Some(error), |&error| error.source()).any(|error| {
        matches!(error.downcast_ref(), Some(Damaged { .. } | Database(_)))
            || matches!(error.downcast_ref(), Some(ChainError::Damaged(_)))
            || matches!(error.downcast_ref(), Some(OpenError::LostDatabase(_)))
            // The network task reports this when the chain writer has failed.
            || matches!(error.downcast_ref(), Some(NetworkError::Chain(_)))
            || matches!(error.downcast_ref(), Some(RpcError { code: code::DATABASE_ERROR, .. }))
    })
}
