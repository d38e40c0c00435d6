//! Records outgoing transactions in the wallet's journal and rebroadcasts them until they settle.
//! Transactions with user comments are never pruned.

use std::collections::HashSet;

use crate::mempool::TxSource;
use crate::primitives::Txid;
use crate::rpc::context::RpcContext;
use crate::wallet::{Book, Outgoing, Place, Wallet, WalletError};

/// Depth, of confirmation or conflict, at which a transaction may be pruned from the journal. A
/// deeper reorg would need manual attention anyway.
const BURIED: i64 = 100;
/// Age in seconds at which an abandoned transaction may be pruned: twice the mempool expiry.
const ABANDONED_FOR: u64 = 2 * 336 * 3600;

/// Appends transactions to the wallet's journal, which occasionally prunes settled ones.
///
/// # Errors
/// The journal cannot be written.
pub(in crate::rpc) fn note_outgoing(
    context: &RpcContext,
    wallet: &mut Wallet,
    book: &Book,
    sent: &[Outgoing],
) -> Result<(), WalletError> {
    let now = context.now();
    let chain = context.spec().chain_id();
    wallet.note_outgoing(chain, sent, may_leave(book, now))
}

/// Returns the pruning predicate, which must be called newest first. A conflicted transaction is
/// kept as long as its descendants are: after a restart nothing else shows that they cannot
/// confirm.
fn may_leave(book: &Book, now: u64) -> impl FnMut(&Outgoing) -> bool {
    let mut needed: HashSet<Txid> = HashSet::new();
    move |sent: &Outgoing| {
        if !matches!(book.place(&sent.txid), Some(Place::Conflicted { .. })) {
            return is_settled(book, sent, now);
        }
        let leaves = is_settled(book, sent, now) && !needed.contains(&sent.txid);
        if !leaves {
            let inputs = sent.tx.inputs.iter();
            needed.extend(inputs.map(|input| input.previous_output.txid));
        }
        leaves
    }
}

fn is_settled(book: &Book, sent: &Outgoing, now: u64) -> bool {
    let place = book.place(&sent.txid);
    let is_buried = place.is_some_and(|place| book.confirmations(place).abs() >= BURIED);
    let is_over = sent.abandoned && now.saturating_sub(sent.time) > ABANDONED_FOR;
    let has_notes = !sent.comment.is_empty() || !sent.to.is_empty();
    (is_buried || is_over) && !has_notes
}

/// Resubmits outgoing transactions that are neither confirmed, in the mempool, nor replaced.
pub(super) fn send_again(context: &RpcContext, wallet: &Wallet, book: &Book) {
    let chain = context.spec().chain_id();
    for txid in book.sent_in_vain() {
        let sent = wallet.outgoing_payment(&chain, &txid);
        let Some(sent) = sent.filter(|sent| sent.replaced_by.is_none()) else {
            continue;
        };
        let answer = context
            .mempool
            .submit_blocking(sent.tx.clone(), TxSource::Local);
        if let Err(error) = answer {
            tracing::debug!(%txid, %error, "mempool rejected a rebroadcast wallet transaction");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::chain::testing::{coinbase_coin, pay};
    use crate::consensus::ChainSpec;
    use crate::primitives::{Block, OutPoint};

    /// If the conflicted parent were pruned while its child stayed for its comment, the child would
    /// look pending after a restart and reserve its inputs again.
    #[test]
    fn a_payment_in_conflict_stays_with_what_depends_on_it() {
        let genesis = ChainSpec::regtest().genesis_block();
        let first = |txid| OutPoint { txid, vout: 0 };
        let funding = pay(1, &[coinbase_coin(&genesis)], &[(1, 3)]);
        let [parent, rival] = [1, 2].map(|to| pay(1, &[first(funding.txid())], &[(to, 3)]));
        let child = pay(1, &[first(parent.txid())], &[(2, 3)]);
        let block = Block {
            header: genesis.header,
            transactions: vec![funding, rival],
        };
        let mut book = Book::new(genesis.hash(), 0, 1);
        book.connect(block.hash(), 1, &block, &|_| true);
        book.set_tip(block.hash(), 100);
        let [parent, mut child] = [parent, child].map(|tx| Outgoing::new(tx, 1));
        for sent in [&parent, &child] {
            book.sent(&sent.tx, sent.txid, 1, false, &|_| true);
        }
        assert_eq!([&child, &parent].map(may_leave(&book, 1)), [true, true]);
        child.comment = "withdrawal 7".to_owned();
        assert_eq!([&child, &parent].map(may_leave(&book, 1)), [false, false]);
    }

    // A service that identifies withdrawals by comment would pay twice if the comment were pruned.
    #[test]
    fn what_the_payer_wrote_stays() {
        let genesis = ChainSpec::regtest().genesis_block();
        let book = Book::new(genesis.hash(), 0, 1);
        let plain = Outgoing {
            abandoned: true,
            ..Outgoing::new(genesis.transactions[0].clone(), 1)
        };
        let noted = Outgoing {
            comment: "withdrawal 7".to_owned(),
            ..plain.clone()
        };
        assert!(!is_settled(&book, &plain, ABANDONED_FOR));
        assert!(is_settled(&book, &plain, ABANDONED_FOR + 2));
        assert!(!is_settled(&book, &noted, ABANDONED_FOR + 2));
    }
}
