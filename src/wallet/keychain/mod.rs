//! Keys and addresses: BIP39 phrases, BIP44 derivation, encryption and imported descriptors.
//!
//! An address is *revealed* once the wallet has given it out or seen it paid. The *lookahead* is
//! the next [`LOOKAHEAD`](hd::LOOKAHEAD) unrevealed addresses of each branch.

pub(super) mod account;
pub(super) mod addresses;
mod discovery;
pub(super) mod encryption;
pub(super) mod hd;
pub(super) mod imports;
mod keys;
mod lock;
pub(super) mod mnemonic;
mod reveal;
pub(super) mod secrets;
pub(super) mod test_accounts;
