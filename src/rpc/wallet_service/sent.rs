//! What a wallet sent: noted until it needs no more care, and sent again where nobody has it. What the payer wrote beside it stays.

use crate::mempool::TxSource;
use crate::rpc::context::RpcContext;
use crate::wallet::{Book, Outgoing, Wallet, WalletError};

/// Confirmations after which a payment needs no more care: no reorganisation of this depth is followed without a look anyway.
const BURIED: i64 = 100;
/// Seconds after which a payment that was given up needs no more care: mempools have dropped it by then.
const ABANDONED_FOR: u64 = 2 * 336 * 3600;

/// Notes payments in the wallet's log, which forgets now and then what needs no more care.
///
/// # Errors
/// Why the disk refused.
pub(in crate::rpc) fn note_outgoing(
    context: &RpcContext,
    wallet: &mut Wallet,
    book: &Book,
    sent: &[Outgoing],
) -> Result<(), WalletError> {
    let now = context.now();
    let chain = context.spec().chain_id();
    wallet.note_outgoing(chain, sent, |sent| is_settled(book, sent, now))
}

fn is_settled(book: &Book, sent: &Outgoing, now: u64) -> bool {
    let place = book.place(&sent.txid);
    let is_buried = place.is_some_and(|place| book.confirmations(place).abs() >= BURIED);
    let is_over = sent.abandoned && now.saturating_sub(sent.time) > ABANDONED_FOR;
    let has_notes = !sent.comment.is_empty() || !sent.to.is_empty();
    (is_buried || is_over) && !has_notes
}

/// Gives the mempool once more what the wallet sent and nobody has, unless another payment took its place.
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
            tracing::debug!(%txid, %error, "a payment of the wallet waits outside the mempool");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::consensus::ChainSpec;

    // A program that looks for the number of a withdrawal in the comment, and does not find it, pays twice.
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
