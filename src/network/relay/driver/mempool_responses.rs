//! Builds the responses to peers' mempool requests. All functions block.

use quarry_core::primitives::{Encode, Txid};
use quarry_mempool::{Cursor, MempoolHandle, MempoolStopped, Summary};

use crate::wire::limits::{MAX_MEMPOOL_IDS, MAX_MEMPOOL_PAGE_BYTES};
use crate::wire::{MempoolCursor, MempoolFilter, MempoolPage, MempoolRequest, Response};

/// The response to `request`, of at most `budget` bytes.
pub(crate) fn build(
    mempool: &MempoolHandle,
    request: MempoolRequest,
    budget: usize,
) -> Result<Response, MempoolStopped> {
    let page = match request {
        MempoolRequest::Page(after) => page(mempool, after, budget)?,
        MempoolRequest::Ids(after, filter) => ids(mempool, after, filter)?,
        MempoolRequest::Transactions(txids) => transactions(mempool, txids, budget)?,
    };
    Ok(Response::Mempool(page))
}

/// The page that follows `after`, of at most `budget` bytes.
fn page(
    mempool: &MempoolHandle,
    after: Option<MempoolCursor>,
    budget: usize,
) -> Result<MempoolPage, MempoolStopped> {
    let max_bytes = budget.min(MAX_MEMPOOL_PAGE_BYTES) as u64;
    let page = mempool.page_blocking(after.map(Cursor::from_bytes), max_bytes)?;
    let (txids, transactions): (Vec<_>, _) = page.transactions.into_iter().unzip();
    mempool.mark_broadcast(txids);
    Ok(MempoolPage {
        transactions,
        next: page.next.map(Cursor::to_bytes),
        ..MempoolPage::default()
    })
}

/// The txids of the page that follows `after`, among the transactions that pass `filter`. The page
/// is small enough for the peer to fetch all those transactions with one further request.
fn ids(
    mempool: &MempoolHandle,
    after: Option<MempoolCursor>,
    filter: MempoolFilter,
) -> Result<MempoolPage, MempoolStopped> {
    let peer_summary = Summary {
        buckets: filter.buckets,
        min_fee_rate: filter.min_fee_rate,
        ages: filter.min_age.into()..=filter.max_age.into(),
    };
    let after = after.map(Cursor::from_bytes);
    let max_bytes = MAX_MEMPOOL_PAGE_BYTES as u64;
    // Count each transaction as at least this many bytes, so that a page has at most
    // `MAX_MEMPOOL_IDS` txids.
    let min_size = max_bytes.div_ceil(MAX_MEMPOOL_IDS as u64);
    let page = mempool.difference_blocking(peer_summary, after, max_bytes, min_size)?;
    Ok(MempoolPage {
        txids: page.transactions.iter().map(|(txid, _)| *txid).collect(),
        next: page.next.map(Cursor::to_bytes),
        ..MempoolPage::default()
    })
}

/// The requested transactions with their ages, up to `budget` bytes.
fn transactions(
    mempool: &MempoolHandle,
    txids: Vec<Txid>,
    budget: usize,
) -> Result<MempoolPage, MempoolStopped> {
    let max_bytes = budget.min(MAX_MEMPOOL_PAGE_BYTES);
    let mut transactions = Vec::new();
    let mut ages = Vec::new();
    let mut bytes = 0;
    for (transaction, age) in mempool.aged_blocking(txids)? {
        bytes += transaction.encoded_len();
        if bytes > max_bytes {
            break;
        }
        transactions.push(transaction);
        ages.push(u32::try_from(age).unwrap_or(u32::MAX));
    }
    mempool.mark_broadcast(transactions.iter().map(|transaction| transaction.txid()));
    Ok(MempoolPage { transactions, ages, ..MempoolPage::default() })
}
