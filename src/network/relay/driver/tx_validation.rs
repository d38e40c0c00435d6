//! Submits peers' transactions to the mempool.

use std::sync::Arc;

use libp2p::PeerId;
use libp2p::gossipsub::MessageAcceptance;
use quarry_core::primitives::{BlockHash, Transaction};
use quarry_core::util::log;
use quarry_mempool::{Accepted, MempoolHandle, MempoolStopped, RejectError, TxSource};

use crate::peers::Misbehavior;
use crate::relay::Rejection;
use crate::task_result::{BatchResult, PageResult};
use crate::wire::{MempoolPage, decode_transaction_batch};

/// Greatest age, in seconds, at which a downloaded transaction is gossiped. Gossip carries no age,
/// so it restarts the expiry at each node that lacks the transaction. Older ones spread by mempool
/// sync.
const MAX_GOSSIP_AGE: u32 = 3_600;

/// Validates a gossiped transaction batch.
///
/// A batch is relayed only if every transaction is valid. A peer that relays a transaction invalid
/// in any chain state has therefore skipped validation and is penalized. State-dependent rejections
/// are never penalized; we announce the accepted transactions in our own batch.
pub(super) async fn validate_batch(
    mempool: &MempoolHandle,
    source: PeerId,
    data: Vec<u8>,
) -> BatchResult {
    let decoded = decode_transaction_batch(&data);
    drop(data);
    match decoded {
        Ok(batch) => {
            let transactions: Vec<_> = batch.into_iter().map(Arc::new).collect();
            let results = mempool.submit_many(transactions.clone(), tx_source(source)).await;
            batch_result(transactions.into_iter().zip(results))
        }
        Err(error) => {
            log::debug!(%error, "malformed transaction gossip");
            BatchResult {
                relay: MessageAcceptance::Reject,
                misbehavior: Some(Misbehavior::BadGossip),
                is_complete: false,
                orphans: Vec::new(),
                new: Vec::new(),
            }
        }
    }
}

/// Validates a page of a peer's mempool. As with gossip, a transaction that is invalid in any chain
/// state is penalized.
pub(super) async fn validate_mempool_page(
    mempool: MempoolHandle,
    source: PeerId,
    page: MempoolPage,
    tip: BlockHash,
) -> Result<PageResult, MempoolStopped> {
    let MempoolPage { transactions, next, ages, .. } = page;
    let results = mempool.submit_aged(transactions.clone(), ages.clone(), tx_source(source)).await;
    let added = results.iter().flatten().filter(|accepted| accepted.is_new).count();

    let mut new = Vec::new();
    let mut failed = Vec::new();
    // A basic peer sends no ages, so its transactions count as new.
    let ages = ages.into_iter().chain(std::iter::repeat(0));
    for ((transaction, result), age) in transactions.into_iter().zip(results).zip(ages) {
        match result {
            Ok(accepted) if accepted.is_new && age <= MAX_GOSSIP_AGE => new.push(transaction),
            Ok(_) => {}
            Err(error) => failed.push((transaction, error)),
        }
    }

    let has_invalid = failed.iter().any(|(_, error)| error.is_misbehavior());
    Ok(PageResult {
        misbehavior: has_invalid.then_some(Misbehavior::InvalidTransaction),
        added,
        new,
        rejected: rejections(&mempool, failed).await?,
        tip,
        next,
    })
}

fn tx_source(peer: PeerId) -> TxSource {
    TxSource::Peer(peer.to_string().into())
}

/// Looks up the conflicts of rejected transactions.
async fn rejections(
    mempool: &MempoolHandle,
    failed: Vec<(Arc<Transaction>, RejectError)>,
) -> Result<Vec<Rejection>, MempoolStopped> {
    let outpoints =
        failed.iter().flat_map(|(tx, _)| &tx.inputs).map(|input| input.previous_output).collect();
    // This has one entry for each input, in the order of `failed`.
    let mut spenders = mempool.spenders(outpoints).await?.into_iter();

    let mut rejections = Vec::with_capacity(failed.len());
    for (tx, error) in failed {
        // `last` consumes all entries of this transaction, so that the next one starts at its own.
        let conflict = spenders.by_ref().take(tx.inputs.len()).flatten().last();
        rejections.push(Rejection { txid: tx.txid(), error, conflict });
    }
    Ok(rejections)
}

/// Whether the mempool keeps a rejected transaction until its parents arrive.
pub(super) const fn is_orphan(error: &RejectError) -> bool {
    matches!(error, RejectError::MissingInputs { .. })
}

/// Decides from the mempool's result for each transaction whether the batch is forwarded, ignored
/// or rejected.
fn batch_result(
    results: impl Iterator<Item = (Arc<Transaction>, Result<Accepted, RejectError>)>,
) -> BatchResult {
    let mut all_valid = true;
    let mut misbehavior = None;
    let mut new = Vec::new();
    let mut orphans = Vec::new();
    for (transaction, result) in results {
        match result {
            Ok(accepted) if accepted.is_new => new.push(transaction),
            Ok(_) | Err(RejectError::AlreadyInMempool | RejectError::AlreadyKnown) => {}
            Err(error) => {
                all_valid = false;
                if is_orphan(&error) {
                    orphans.push(transaction.txid());
                }
                if error.is_misbehavior() {
                    log::debug!(%error, "batch contains an invalid transaction");
                    misbehavior = Some(Misbehavior::InvalidTransaction);
                }
            }
        }
    }

    let relay = match misbehavior {
        Some(_) => MessageAcceptance::Reject,
        None if all_valid && !new.is_empty() => MessageAcceptance::Accept,
        None => MessageAcceptance::Ignore,
    };
    BatchResult { relay, misbehavior, is_complete: all_valid, orphans, new }
}

#[cfg(test)]
mod tests {
    use quarry_chain::testing::{TestChain, coinbase_coin, pay};
    use quarry_core::primitives::{Amount, OutPoint, Txid};
    use quarry_mempool::testing::Running;

    use super::*;

    fn result_of(results: Vec<Result<Accepted, RejectError>>) -> BatchResult {
        let transaction = Arc::new(Transaction {
            version: 1,
            inputs: Vec::new(),
            outputs: Vec::new(),
            lock_time: 0,
        });
        batch_result(results.into_iter().map(|r| (Arc::clone(&transaction), r)))
    }

    /// If we relayed a transaction that we could not verify, the next peer might find a bad
    /// signature in it and penalize us.
    #[test]
    fn only_fully_validated_batches_are_relayed() {
        let accepted =
            |is_new| Ok(Accepted { txid: Txid::ZERO, fee: Amount::ZERO, size: 100, is_new });
        let unknown = || Err(RejectError::MissingInputs { outpoint: OutPoint::NULL });
        let check = |results, relay, misbehavior, new| {
            let result = result_of(results);
            assert_eq!((result.relay, result.misbehavior), (relay, misbehavior));
            assert_eq!(result.new.len(), new);
        };
        let (good, known) = (accepted(true), accepted(false));
        check(vec![good.clone(), known.clone()], MessageAcceptance::Accept, None, 1);
        let in_chain = Err(RejectError::AlreadyKnown);
        check(vec![good.clone(), in_chain], MessageAcceptance::Accept, None, 1);
        check(vec![known], MessageAcceptance::Ignore, None, 0);
        check(vec![good.clone(), unknown()], MessageAcceptance::Ignore, None, 1);
        let misbehavior = Some(Misbehavior::InvalidTransaction);
        let bad = Err(RejectError::Coinbase);
        check(vec![good, unknown(), bad], MessageAcceptance::Reject, misbehavior, 1);
    }

    /// Only locally submitted transactions are rebroadcast.
    #[test]
    fn own_transactions_exclude_those_from_peers() {
        let chain = TestChain::new();
        let blocks = chain.extend(3);
        let running = Running::over(&chain);
        let mempool = running.handle();
        let transaction = |at: usize| pay(1, &[coinbase_coin(&blocks[at])], &[(2, 1_000_000)]);
        let (ours, theirs) = (transaction(0), transaction(1));
        mempool.submit_blocking(ours.clone(), TxSource::Local).unwrap();
        let peer = TxSource::Peer("a peer".into());
        mempool.submit_blocking(theirs, peer).unwrap();
        assert_eq!(mempool.local_transactions_blocking().unwrap(), [Arc::new(ours)]);
    }
}
