//! Background tasks that submit peers' transactions to the mempool and query our own.

use std::sync::Arc;

use libp2p::{PeerId, gossipsub::MessageId};

use super::done::{BatchVerdict, Done, Relay};
use crate::{
    mempool::{Accepted, MempoolHandle, RejectError, TxSource},
    network::peers::Fault,
    primitives::Transaction,
    wire::{WaitingTransactions, decode_transaction_batch},
};

/// Validates a gossiped transaction batch.
///
/// A batch is relayed only if every transaction is valid. A peer that relays a transaction invalid
/// in any chain state has therefore skipped validation and is penalized. State-dependent rejections
/// are never penalized; we announce the accepted transactions in our own batch.
pub(super) async fn judge_gossip_transactions(
    mempool: MempoolHandle,
    source: PeerId,
    id: MessageId,
    data: Vec<u8>,
) -> Done {
    let bytes = data.len();
    let transactions: Vec<_> = match decode_transaction_batch(&data) {
        Ok(transactions) => transactions.into_iter().map(Arc::new).collect(),
        Err(error) => {
            tracing::debug!(%error, "malformed transaction gossip");
            return Done::GossipTransactions {
                source,
                id,
                bytes,
                verdict: BatchVerdict {
                    relay: Relay::Reject,
                    fault: Some(Fault::BadGossip),
                    new: Vec::new(),
                },
            };
        }
    };
    drop(data);
    let from = TxSource::Peer(source.to_string().into());
    let results = mempool.submit_many(transactions.clone(), from).await;
    let verdict = batch_verdict(transactions.into_iter().zip(results));
    Done::GossipTransactions {
        source,
        id,
        bytes,
        verdict,
    }
}

/// Validates a page of a peer's mempool. As with gossip, a transaction that is invalid in any chain
/// state is penalized.
pub(super) async fn judge_waiting(
    mempool: MempoolHandle,
    source: PeerId,
    told: WaitingTransactions,
) -> Done {
    let transactions = told.transactions;
    let from = TxSource::Peer(source.to_string().into());
    let results = mempool.submit_many(transactions.clone(), from).await;
    let Judged { fault, new, .. } = judged(transactions.into_iter().zip(results));
    Done::Missed {
        source,
        fault,
        new,
        next: told.next,
    }
}

/// A summary of the mempool's results for a peer's transactions.
struct Judged {
    /// Whether every transaction was accepted or already known.
    whole: bool,
    fault: Option<Fault>,
    new: Vec<Arc<Transaction>>,
}

fn judged(
    results: impl Iterator<Item = (Arc<Transaction>, Result<Accepted, RejectError>)>,
) -> Judged {
    let (mut whole, mut fault) = (true, None);
    let mut new = Vec::new();
    for (transaction, result) in results {
        match result {
            Ok(accepted) if accepted.newly => new.push(transaction),
            Ok(_) | Err(RejectError::AlreadyInMempool | RejectError::AlreadyKnown) => {}
            Err(error) => {
                whole = false;
                if error.is_senders_fault() {
                    tracing::debug!(%error, "batch contains an invalid transaction");
                    fault = Some(Fault::InvalidTransaction);
                }
            }
        }
    }
    Judged { whole, fault, new }
}

fn batch_verdict(
    results: impl Iterator<Item = (Arc<Transaction>, Result<Accepted, RejectError>)>,
) -> BatchVerdict {
    let Judged { whole, fault, new } = judged(results);
    let relay = match fault {
        Some(_) => Relay::Reject,
        None if whole && !new.is_empty() => Relay::Accept,
        None => Relay::Ignore,
    };
    BatchVerdict { relay, fault, new }
}

/// Fetches the mempool transactions that were submitted locally.
pub(super) async fn own_transactions(mempool: MempoolHandle) -> Done {
    Done::OwnTransactions(mempool.own_transactions().await)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        chain::testing::{TestChain, coinbase_coin, pay},
        mempool::testing::Running,
        primitives::{Amount, OutPoint, Txid},
    };

    fn judge(results: Vec<Result<Accepted, RejectError>>) -> BatchVerdict {
        let transaction = Arc::new(Transaction {
            version: 1,
            inputs: Vec::new(),
            outputs: Vec::new(),
            lock_time: 0,
        });
        batch_verdict(results.into_iter().map(|r| (Arc::clone(&transaction), r)))
    }

    /// If we relayed a transaction that we could not verify, the next peer might find a bad
    /// signature in it and penalize us.
    #[test]
    fn only_fully_validated_batches_are_relayed() {
        let accepted = |newly| {
            Ok(Accepted {
                txid: Txid::ZERO,
                fee: Amount::ZERO,
                size: 100,
                newly,
            })
        };
        let unknown = || {
            Err(RejectError::MissingInputs {
                outpoint: OutPoint::NULL,
            })
        };
        let check = |results, relay, fault, announced| {
            let verdict = judge(results);
            assert_eq!((verdict.relay, verdict.fault), (relay, fault));
            let is_relayed = relay == Relay::Accept;
            assert_eq!(verdict.left_to_announce(is_relayed).len(), announced);
        };
        let (good, known) = (accepted(true), accepted(false));
        check(vec![good.clone(), known.clone()], Relay::Accept, None, 0);
        let in_chain = Err(RejectError::AlreadyKnown);
        check(vec![good.clone(), in_chain], Relay::Accept, None, 0);
        check(vec![known], Relay::Ignore, None, 0);
        check(vec![good.clone(), unknown()], Relay::Ignore, None, 1);
        let fault = Some(Fault::InvalidTransaction);
        let bad = Err(RejectError::Coinbase);
        check(vec![good, unknown(), bad], Relay::Reject, fault, 1);
    }

    /// Gossipsub does not forward a message whose validation finishes late, as with a busy mempool.
    #[test]
    fn late_validated_transactions_are_announced_again() {
        let new = Ok(Accepted {
            txid: Txid::ZERO,
            fee: Amount::ZERO,
            size: 100,
            newly: true,
        });
        let verdict = judge(vec![new]);
        assert_eq!(verdict.relay, Relay::Accept);
        assert_eq!(verdict.left_to_announce(false).len(), 1);
    }

    /// Only locally submitted transactions are rebroadcast.
    #[test]
    fn own_transactions_exclude_those_from_peers() {
        let chain = TestChain::new();
        let blocks = chain.extend(3);
        let running = Running::over(&chain);
        let mempool = running.handle();
        let payment = |at: usize| pay(1, &[coinbase_coin(&blocks[at])], &[(2, 1_000_000)]);
        let (ours, theirs) = (payment(0), payment(1));
        mempool
            .submit_blocking(ours.clone(), TxSource::Local)
            .unwrap();
        let peer = TxSource::Peer("a peer".into());
        mempool.submit_blocking(theirs, peer).unwrap();
        let runtime = tokio::runtime::Runtime::new().unwrap();
        match runtime.block_on(own_transactions(mempool.clone())) {
            Done::OwnTransactions(own) => assert_eq!(own, [Arc::new(ours)]),
            other => panic!("unexpected {other:?}"),
        }
    }
}
