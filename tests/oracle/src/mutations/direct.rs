//! Mutations for rules that no serialized block can reach, because the decoder or an earlier rule
//! rejects it first. A standalone transaction can reach them, so Quarry and Bitcoin Core check the
//! transaction directly.

use quarry_core::primitives::{OutPoint, Script, Transaction, TxIn, Txid};

use super::{Core, How, Mutation};
use crate::factory::{FINAL, Factory};

/// The standalone transaction mutations.
pub const ALL: &[Mutation] = &[
    Mutation {
        name: "no inputs",
        rule: "NoInputs",
        core: Core::Same,
        // In a block, an empty input list would decode as the segwit marker.
        how: How::Direct(|| transaction(Vec::new())),
    },
    Mutation {
        name: "a transaction larger than a block",
        rule: "TransactionTooLarge",
        core: Core::Same,
        // A block containing this transaction would fail the block size rule first.
        how: How::Direct(|| transaction(vec![input(1_000_000)])),
    },
];

fn input(script_len: usize) -> TxIn {
    TxIn {
        previous_output: OutPoint { txid: Txid::from_bytes([7; 32]), vout: 0 },
        script_sig: Script::from(vec![0; script_len]),
        sequence: FINAL,
    }
}

fn transaction(inputs: Vec<TxIn>) -> Transaction {
    Transaction { version: 2, inputs, outputs: vec![Factory::new().output(0, 1)], lock_time: 0 }
}

#[cfg(test)]
mod tests {
    use quarry_core::consensus::{ChainSpec, check_transaction_context_free};
    use quarry_core::primitives::Encode;

    use super::*;
    use crate::kernel;

    #[test]
    fn both_accept_the_unmutated_transaction() {
        let tx = transaction(vec![input(100)]);
        assert_eq!(check_transaction_context_free(&ChainSpec::regtest(), &tx), Ok(()));
        assert!(kernel::accepts_transaction(&tx.to_bytes()));
    }
}
