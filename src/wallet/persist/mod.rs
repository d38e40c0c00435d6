//! Wallet storage: a wallet file, and a journal of changes next to it.
//!
//! The wallet file holds the keys and everything that rarely changes, and is replaced atomically.
//! Frequent changes (outgoing transactions and revealed addresses) are appended to the journal.
//! Opening a wallet reads the file and replays the journal. One lock protects both.

pub(super) mod address_index;
pub(super) mod format;
pub(super) mod io;
pub(super) mod journal;
pub(super) mod outgoing;
