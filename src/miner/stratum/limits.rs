//! Resource limits and timeouts for Stratum connections.

use std::time::Duration;

/// Maximum concurrent connections, which bounds tasks, file descriptors and memory (a few kilobytes
/// each). When full, the server evicts the least useful connection. If none is evictable, the new
/// one gets an error and is closed.
pub(super) const MAX_CONNECTIONS: usize = 512;
/// Maximum connections per IP address or public IPv6 /64, so that one host cannot occupy all slots.
/// Loopback is exempt, because a proxy may connect from there.
pub(super) const MAX_PER_ADDRESS: usize = 128;
/// When all slots are in use, connections of an IP group with more than this many can be evicted
/// even if they submit shares, because an occasional share is cheap to produce.
pub(super) const FAIR_SHARE_SLOTS: usize = 64;
/// Maximum line length in bytes; a longer line closes the connection. Real miners send a few
/// hundred bytes at most.
pub(super) const MAX_LINE: usize = 4096;
/// Sustained number of lines per second read from a connection. Lines with an accepted share of
/// non-trivial difficulty are exempt. Excess lines are delayed rather than rejected, which applies
/// backpressure to the sender.
pub(super) const LINES_PER_SECOND: u64 = 50;
/// Burst size for [`LINES_PER_SECOND`].
pub(super) const LINE_BURST: u64 = 1000;
/// Consecutive rejected requests (malformed lines and invalid shares, but not stale shares) after
/// which a connection is closed. Such a miner wastes server CPU and bandwidth, and may recover by
/// reconnecting.
pub(super) const MAX_REJECTIONS: u32 = 64;
/// Time allowed to subscribe and authorize, which limits how long a passive connection holds a
/// slot.
pub(super) const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(20);
/// Time without any input after which a mining connection is closed. It is long because a slow
/// miner on a fixed difficulty rarely finds a share.
pub(super) const IDLE_TIMEOUT: Duration = Duration::from_secs(30 * 60);
/// Time since its last share during which a connection is not evicted as idle: twelve times the
/// target share interval.
pub(super) const SHARE_TIMEOUT: Duration = Duration::from_secs(60);
/// Time during which a new connection without a share is not evicted as idle. A CPU finds its first
/// share in about two seconds.
pub(super) const FIRST_SHARE_TIMEOUT: Duration = Duration::from_secs(10);
/// Time after which a blocked write closes the connection.
pub(super) const WRITE_TIMEOUT: Duration = Duration::from_secs(15);
/// Interval at which a connection checks its timeouts and vardiff.
pub(super) const TICK: Duration = Duration::from_secs(5);
/// Jobs kept per connection and tip (current and previous), which bounds the templates held in
/// memory. Shares for older jobs are stale. Some miners stay on a job for a minute, during which
/// mempool changes can cause up to 60 new jobs. The other 20 allow for timestamp updates and
/// difficulty changes.
pub(super) const MAX_JOBS: usize = 80;
/// Share hashes kept per connection and tip (current and previous) for duplicate detection: about
/// half a megabyte, or half an hour at the highest sustained share rate. Further shares are
/// rejected until the tip changes, unless they solve a block.
pub(super) const MAX_SHARES: usize = 8192;
/// Maximum workers authorized on one connection, as used by proxies.
pub(super) const MAX_NAMES: usize = 32;
/// Maximum length of a worker name (`address.label`), in characters.
pub(super) const MAX_NAME: usize = 128;
/// Length to which a miner's user agent is truncated, in characters.
pub(super) const MAX_AGENT: usize = 64;
/// Number of workers for which statistics are kept. Above it, the least recently seen disconnected
/// workers are dropped. Connected workers are never dropped; the connection and name limits bound
/// them.
pub(super) const MAX_WORKERS: usize = 1024;
