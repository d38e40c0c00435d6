//! Wallet storage: a wallet file, with a journal and a history next to it.
//!
//! The wallet file holds the keys and everything that rarely changes, and is replaced atomically.
//! Frequent changes (outgoing transactions and revealed addresses) are appended to the journal.
//! Opening a wallet reads the file and replays the journal. The history, which only a node reads,
//! lists every transaction. One lock protects all three.

pub(super) mod address_index;
pub(super) mod draws;
pub(super) mod format;
pub(super) mod history;
pub(super) mod import_record;
pub(super) mod io;
pub(super) mod journal;
pub(super) mod journal_state;
pub(super) mod lines;
pub(super) mod outgoing;
pub(super) mod payment_ids;
#[cfg(test)]
mod tests;
