//! Raises the file descriptor limit (`RLIMIT_NOFILE`) and divides it among the node's servers.
//!
//! The node stops if RocksDB cannot open a file, so connections must never exhaust the descriptors.
//! The database itself is configured to use at most half of them, and each index reserves its own.

use quarry_chain::storage::raise_fd_limit;

/// Desired limit: enough for the database and for every server at its maximum number of
/// connections.
const DESIRED: u64 = 1024;
/// Desired limit with the Stratum server, which may have hundreds of clients.
const DESIRED_WITH_STRATUM: u64 = 2048;
/// Descriptors reserved for the databases, peers and HTTP servers. Stratum may use the rest.
const RESERVED: u64 = 792;
/// Minimum limit: enough for the database, the peers and a few clients.
const MINIMUM: u64 = 192;

/// The file descriptor limit is too low to run a node.
#[derive(Debug, thiserror::Error)]
#[error(
    "too few open files are allowed: the limit is {limit}, a node needs {MINIMUM}; raise it, for \
     example with `ulimit -n 1024`"
)]
pub struct TooFewFiles {
    limit: u64,
}

/// The file descriptor limit of this process.
#[derive(Debug, Clone, Copy)]
pub(super) struct FdLimit(u64);

impl FdLimit {
    /// Raises the soft limit to the desired value, or to the hard limit if that is lower.
    ///
    /// # Errors
    /// [`TooFewFiles`] if the resulting limit is below the minimum.
    pub(super) fn raise(has_stratum: bool) -> Result<Self, TooFewFiles> {
        let desired = if has_stratum { DESIRED_WITH_STRATUM } else { DESIRED };
        Self::check(raise_fd_limit(desired))
    }

    fn check(limit: u64) -> Result<Self, TooFewFiles> {
        if limit < MINIMUM { Err(TooFewFiles { limit }) } else { Ok(Self(limit)) }
    }

    /// Returns the connection budget of the Stratum server: the unreserved descriptors, but at
    /// least an eighth of the limit. The server also has its own maximum.
    pub(super) fn miners(self) -> usize {
        let unreserved = self.0.saturating_sub(RESERVED);
        usize::try_from(unreserved).unwrap_or(usize::MAX).max(self.connections())
    }

    /// Returns the connection budget of each HTTP server, and of inbound peers: an eighth of the
    /// limit. Each also has its own maximum.
    pub(super) fn connections(self) -> usize {
        usize::try_from(self.0 / 8).unwrap_or(usize::MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Covers scenario S3.
    #[test]
    fn descriptors_are_budgeted_and_a_low_limit_is_rejected() {
        let least = FdLimit::check(MINIMUM).unwrap();
        assert_eq!((least.connections(), least.miners()), (24, 24));
        let common = FdLimit::check(1024).unwrap();
        assert_eq!((common.connections(), common.miners()), (128, 232));
        assert_eq!(FdLimit::check(u64::MAX).unwrap().connections() % 2, 1);
        let message = FdLimit::check(16).unwrap_err().to_string();
        assert!(message.contains("the limit is 16, a node needs 192"), "{message}");
    }

    #[cfg(unix)]
    #[test]
    fn a_soft_limit_is_raised() {
        use rustix::process::{Resource, getrlimit};
        let found = FdLimit::raise(false).unwrap();
        let limit = getrlimit(Resource::Nofile).current;
        assert!(limit.is_none_or(|limit| limit >= found.0));
    }
}
