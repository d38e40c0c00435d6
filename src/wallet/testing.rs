//! Shorthands for the tests of wallets.

use quarry_core::primitives::{
    ChainId, OutPoint, PubkeyHash, SEQUENCE_FINAL, Script, Transaction, TxIn, TxOut,
    UncheckedAmount,
};

use crate::{Branch, Wallet, WalletError};

/// Bitcoin Core's P2PKH dust limit in satoshis, which leaves room for a remainder below it.
pub const DUST_LIMIT: u64 = 546;

/// Builds an unsigned transaction that spends `from` and pays each (hash, satoshis) pair in `to`.
pub fn transaction(
    from: &[OutPoint],
    to: impl IntoIterator<Item = (PubkeyHash, u64)>,
    lock_time: u32,
) -> Transaction {
    let input = |point: &OutPoint| TxIn {
        previous_output: *point,
        script_sig: Script::default(),
        sequence: SEQUENCE_FINAL,
    };
    let output = |(to, units): (PubkeyHash, u64)| TxOut {
        value: UncheckedAmount(units),
        script_pubkey: Script::p2pkh(&to),
    };
    Transaction {
        version: 2,
        inputs: from.iter().map(input).collect(),
        outputs: to.into_iter().map(output).collect(),
        lock_time,
    }
}

/// Shorthands for tests with one network.
impl Wallet {
    /// Reveals the next receiving address.
    pub fn draw(&mut self, coin_type: u32) -> Result<PubkeyHash, WalletError> {
        self.new_address(ChainId::ZERO, coin_type, Branch::External)
    }

    /// Reveals the next change address.
    pub fn draw_change(&mut self, coin_type: u32) -> Result<PubkeyHash, WalletError> {
        self.new_address(ChainId::ZERO, coin_type, Branch::Change)
    }
}
