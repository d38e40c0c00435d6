//! Builds the responses to peers' mempool requests. All functions block.

use quarry_core::primitives::{Encode, Txid};

use crate::mempool::{Cursor, MempoolHandle, Summary};
use crate::network::req_resp::Reply;
use crate::wire::limits::{MAX_MEMPOOL_IDS, MAX_MEMPOOL_PAGE_BYTES};
use crate::wire::{Extension, MempoolCursor, MempoolFilter, MempoolPage, Response};

/// The page that follows `after`, of at most `budget` bytes.
pub(crate) fn page(mempool: &MempoolHandle, after: Option<MempoolCursor>, budget: usize) -> Reply {
    let max_bytes = budget.min(MAX_MEMPOOL_PAGE_BYTES) as u64;
    let page = mempool.page_blocking(after.map(Cursor::from_bytes), max_bytes);
    let (txids, transactions): (Vec<_>, _) = page.transactions.into_iter().unzip();
    mempool.mark_broadcast(txids);
    let next = page.next.map(Cursor::to_bytes);
    Response::Mempool(MempoolPage { transactions, next }).into()
}

/// The IDs of the page that follows `after`, among the transactions that pass `filter`. Those
/// transactions fit into one response of [`transactions`].
pub(crate) fn ids(
    mempool: &MempoolHandle,
    after: Option<MempoolCursor>,
    filter: MempoolFilter,
) -> Reply {
    let other = Summary {
        buckets: filter.buckets,
        min_fee_rate: filter.min_fee_rate,
        ages: filter.min_age.into()..=filter.max_age.into(),
    };
    let (after, max_bytes) = (after.map(Cursor::from_bytes), MAX_MEMPOOL_PAGE_BYTES as u64);
    let min_size = max_bytes.div_ceil(MAX_MEMPOOL_IDS as u64);
    let page = mempool.difference_blocking(other, after, max_bytes, min_size);
    let txids = page.transactions.iter().map(|(txid, _)| *txid).collect();
    let response = Response::Mempool(MempoolPage {
        transactions: Vec::new(),
        next: page.next.map(Cursor::to_bytes),
    });
    Reply::Extended(response, Extension::Ids(txids))
}

/// The requested transactions with their ages, up to `budget` bytes.
pub(crate) fn transactions(mempool: &MempoolHandle, txids: Vec<Txid>, budget: usize) -> Reply {
    let (mut transactions, mut ages, mut bytes) = (Vec::new(), Vec::new(), 0);
    for (transaction, age) in mempool.aged_blocking(txids) {
        bytes += transaction.encoded_len();
        if bytes > budget.min(MAX_MEMPOOL_PAGE_BYTES) {
            break;
        }
        transactions.push(transaction);
        ages.push(u32::try_from(age).unwrap_or(u32::MAX));
    }
    mempool.mark_broadcast(transactions.iter().map(|transaction| transaction.txid()));
    let response = Response::Mempool(MempoolPage {
        transactions,
        next: None,
    });
    Reply::Extended(response, Extension::Ages(ages))
}
