//! Recognises database failures by error kind, through all the error types that wrap them.

use std::error::Error;
use std::iter;

use super::{MineError, OpenError, RebuildError, RevalidateError, StartError};
use crate::chain::{ChainError, ReindexError, SubmitError, WriterFailure};
use crate::mempool::{MempoolError, RejectError};
use crate::miner::GenerateError;
use crate::network::NetworkError;
use crate::rpc::{ClientError, RpcError, code};
use crate::storage::StorageError;

/// Returns true if `error` or one of its causes reports database corruption or a database I/O
/// failure.
pub fn is_database_failure(error: &(dyn Error + 'static)) -> bool {
    iter::successors(Some(error), |&error| cause(error)).any(is_database_kind)
}

/// Returns the error that `error` wraps. [`Error::source`] is not enough: it skips the inner error
/// of an `#[error(transparent)]` variant, and it ignores fields that are not marked as a source.
fn cause<'a>(error: &'a (dyn Error + 'static)) -> Option<&'a (dyn Error + 'static)> {
    macro_rules! unwrap {
        ($inner:ident: $($pattern:pat),+ $(,)?) => {$(
            if let Some($pattern) = error.downcast_ref() {
                return Some($inner);
            }
        )+};
    }
    unwrap!(inner:
        ChainError::Storage(inner),
        ClientError::Rpc(inner),
        GenerateError::Submit(inner),
        RebuildError::Source(inner),
        RebuildError::Target(inner),
        MineError::Mining(inner),
        MineError::Refused(inner),
        OpenError::Chain(inner),
        ReindexError::Source(inner) | ReindexError::Target(inner),
        RevalidateError::Chain(inner),
        StartError::Network(inner),
        StartError::Open(inner),
    );
    error.source()
}

/// Like [`is_database_failure`], but does not follow the causes of `error`.
fn is_database_kind(error: &(dyn Error + 'static)) -> bool {
    use StorageError::{Damaged, Database};

    matches!(error.downcast_ref(), Some(Damaged { .. } | Database(_)))
        || matches!(error.downcast_ref(), Some(ChainError::Damaged(_)))
        || matches!(error.downcast_ref(), Some(OpenError::LostDatabase(_)))
        || matches!(error.downcast_ref(), Some(SubmitError::Storage(_)))
        || matches!(error.downcast_ref(), Some(RejectError::Storage(_)))
        || matches!(error.downcast_ref(), Some(MempoolError::Storage(_)))
        // The network task reports this when the chain writer has failed.
        || matches!(error.downcast_ref(), Some(NetworkError::Chain(_)))
        || error.is::<WriterFailure>()
        || error.downcast_ref().is_some_and(|error: &RpcError| error.code == code::DATABASE_ERROR)
}
