//! Sighash types and 64-byte transactions in the mempool (T2 and B25 in `tests/faults.md`).

use quarry_chain::testing::{coinbase_coin, pay};
use quarry_core::consensus::RuleError;
use quarry_core::keys::ScriptSigError;
use quarry_core::primitives::{COIN, Encode, Script, Transaction};

use super::model::{Model, initial_coin, make_tx};
use super::reorg::Node;
use crate::{Policy, RejectError, TxSource};

/// Returns `tx` with the sighash type byte of its first input replaced.
fn with_hash_type(tx: &Transaction, hash_type: u8) -> Transaction {
    let mut tx = tx.clone();
    let mut script = tx.inputs[0].script_sig.as_bytes().to_vec();
    // The first byte is the push length of the signature including its sighash type.
    let at = usize::from(script[0]);
    script[at] = hash_type;
    tx.inputs[0].script_sig = Script::from(script);
    tx
}

/// T2: only `SIGHASH_ALL` is accepted. The other 255 types are rejected with a specific error and
/// count as misbehavior. `tests/oracle` compares block validation with `bitcoinkernel`.
///
/// Covers scenario T2.
#[test]
fn only_sighash_all_is_accepted() {
    let node = Node::new();
    let blocks = node.chain.extend(2);
    let coin = coinbase_coin(&blocks[0]);
    let all = pay(1, &[coin], &[(2, 49 * COIN)]);
    for hash_type in (0..=u8::MAX).filter(|hash_type| *hash_type != 1) {
        let other = with_hash_type(&all, hash_type);
        let rejected = node.mempool().submit_blocking(other, TxSource::Local);
        let error = rejected.expect_err("only SIGHASH_ALL is accepted");
        assert_eq!(
            error,
            RejectError::Rule(RuleError::InputScript {
                index: 0,
                reason: ScriptSigError::HashType(hash_type)
            })
        );
        assert!(error.is_misbehavior());
    }
    node.assert_mempool(&[]);
    node.submit(&with_hash_type(&all, 1));
    node.assert_mempool(&[&all]);
}

/// B25 (CVE-2017-12842): no 64-byte transaction is accepted. Outputs must be P2PKH, which makes
/// every valid transaction longer.
///
/// Covers scenario B25.
#[test]
fn transactions_of_64_bytes_are_rejected() {
    let mut model = Model::new(Policy::default(), 2);
    for input in 0..=4 {
        let mut short = make_tx(&[initial_coin(0)], &[1]);
        short.inputs[0].script_sig = vec![0; input].into();
        short.outputs[0].script_pubkey = vec![0; 4 - input].into();
        assert_eq!(short.encoded_len(), 64);
        assert_eq!(
            model.submit(&short),
            Err(RejectError::Rule(RuleError::OutputScript { index: 0 }))
        );
    }
    assert!(model.pool.is_empty());
    let mut shortest = make_tx(&[initial_coin(0)], &[1]);
    shortest.inputs[0].script_sig = Script::default();
    assert!(shortest.encoded_len() > 64);
}
