//! Audit of the derived column families: recomputes them from the blocks and compares with what is
//! stored.
//!
//! The audit makes one pass over the blocks and one over each column family. It uses constant
//! memory, because sets are compared by the sum of their entries' hashes. Spent coins are taken
//! from the undo data; wrong undo data makes the sums differ. Consensus rules are not checked
//! again: `revalidate` does that.

use quarry_core::primitives::{
    Block, BlockHash, BlockUndo, CoinStats, OutPoint, Transaction, Txid, coins_of,
};

use super::column_digest::{ColumnDigest, address_coin_entry, history_entry};
use super::startup::body_matches_header;
use crate::connect::touched_addresses;
use crate::reader::ChainReader;
use crate::storage::{BodyState, HeaderRecord, StorageError, Store};

/// Maximum number of inconsistencies reported in detail.
const MAX_REPORTED: usize = 20;

/// The stored chain state compared with the state recomputed from the blocks.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Audit {
    /// The UTXO set statistics that each commit updates incrementally.
    pub recorded: CoinStats,
    /// Statistics of the stored UTXO set, from a full scan.
    pub stored: CoinStats,
    /// Statistics of the UTXO set recomputed from the blocks.
    pub recomputed: CoinStats,
    /// Results for the other derived column families.
    pub columns: Vec<ColumnAudit>,
    /// Descriptions of the first inconsistencies found.
    pub faults: Vec<String>,
    /// Total number of inconsistencies.
    pub fault_count: u64,
}

/// Stored and recomputed digests of one column family.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ColumnAudit {
    /// Name of the column family.
    pub column: &'static str,
    /// Digest of the stored entries.
    pub stored: ColumnDigest,
    /// Digest of the entries recomputed from the blocks.
    pub recomputed: ColumnDigest,
}

impl ColumnAudit {
    /// Whether the stored entries match the recomputed ones.
    pub fn is_consistent(&self) -> bool {
        self.stored == self.recomputed
    }
}

impl Audit {
    /// Whether all statistics and digests match and no inconsistency was found.
    pub fn is_consistent(&self) -> bool {
        self.recorded == self.stored
            && self.stored == self.recomputed
            && self.columns.iter().all(ColumnAudit::is_consistent)
            && self.fault_count == 0
    }
}

impl ChainReader {
    /// Compares all stored data of the active chain with its blocks. The database must not be
    /// written during the audit. `progress` is called with the height after each block.
    ///
    /// # Errors
    /// Fails only if the UTXO set statistics cannot be read. Any other corruption is reported in
    /// the result.
    pub fn audit(&self, progress: &mut dyn FnMut(u32)) -> Result<Audit, StorageError> {
        let recorded = self.coin_stats()?;
        let mut replay = Replay::new(self.store(), &recorded);
        for height in 0..=recorded.height {
            if let Err(error) = replay.apply_block(height) {
                // A corrupt block or record. The digests will not match either.
                replay.report(format!("height {height}: {error}"));
            }
            progress(height);
        }

        let (stored_digests, stored_coins) = replay.read_columns(&recorded);
        if replay.parent != Some(recorded.tip) {
            let last_block = replay.parent.unwrap_or_default();
            replay.report(format!(
                "the height index ends at block {last_block}, but the recorded tip is {}",
                recorded.tip
            ));
        }

        let columns = std::iter::zip(replay.digests.named(), stored_digests.named())
            .map(|((column, recomputed), (_, stored))| ColumnAudit { column, stored, recomputed })
            .collect();
        Ok(Audit {
            recorded,
            stored: stored_coins,
            recomputed: replay.coins,
            columns,
            faults: replay.faults,
            fault_count: replay.fault_count,
        })
    }
}

/// Statistics of an empty UTXO set at the tip and height of `stats`.
fn empty_stats_at(stats: &CoinStats) -> CoinStats {
    CoinStats { tip: stats.tip, height: stats.height, ..CoinStats::EMPTY }
}

/// Digests of the derived column families, except the UTXO set.
#[derive(Default)]
struct Digests {
    heights: ColumnDigest,
    undo: ColumnDigest,
    address_coins: ColumnDigest,
    address_history: ColumnDigest,
    transactions: ColumnDigest,
}

impl Digests {
    fn add_height(&mut self, height: u32, hash: &BlockHash) {
        self.heights.add(&[&height.to_be_bytes(), hash.as_bytes()]);
    }

    fn add_transaction(&mut self, txid: &Txid, block: &BlockHash, index: u32) {
        self.transactions.add(&[txid.as_bytes(), block.as_bytes(), &index.to_be_bytes()]);
    }

    fn named(&self) -> [(&'static str, ColumnDigest); 5] {
        [
            ("heights", self.heights),
            ("undo", self.undo),
            ("address_coins", self.address_coins),
            ("address_history", self.address_history),
            ("transactions", self.transactions),
        ]
    }
}

/// Recomputes the derived state, block by block.
struct Replay<'s> {
    store: &'s Store,
    /// Hash of the previous block.
    parent: Option<BlockHash>,
    /// Header record of the previous block, if it could be read.
    parent_record: Option<HeaderRecord>,
    /// Statistics of the UTXO set that the blocks so far have produced.
    coins: CoinStats,
    digests: Digests,
    faults: Vec<String>,
    fault_count: u64,
}

impl<'s> Replay<'s> {
    fn new(store: &'s Store, recorded: &CoinStats) -> Self {
        Self {
            store,
            parent: None,
            parent_record: None,
            coins: empty_stats_at(recorded),
            digests: Digests::default(),
            faults: Vec::new(),
            fault_count: 0,
        }
    }

    /// Counts an inconsistency, and keeps its description if it is one of the first.
    fn report(&mut self, what: impl Into<String>) {
        self.fault_count += 1;
        if self.faults.len() < MAX_REPORTED {
            self.faults.push(what.into());
        }
    }

    /// Applies the active chain's block at `height`.
    fn apply_block(&mut self, height: u32) -> Result<(), StorageError> {
        let Some(hash) = self.store.hash_at(height)? else {
            self.report(format!("height {height}: no block in the height index"));
            return Ok(());
        };
        self.digests.add_height(height, &hash);
        self.digests.undo.add(&[hash.as_bytes()]);
        // The genesis block has no parent, and names the zero hash instead.
        let parent = self.parent.replace(hash).unwrap_or_default();
        let parent_record = self.parent_record.take();

        // Read the header first: the body's key contains the height from its record.
        let Some(record) = self.store.header(&hash)? else {
            self.report(format!("height {height}: the header of {hash} is missing"));
            return Ok(());
        };
        self.parent_record = Some(record);
        let Some(block) = self.store.body(&hash)? else {
            self.report(format!("height {height}: the body of {hash} is missing"));
            return Ok(());
        };

        if !body_matches_header(&block, &hash) {
            self.report(format!("height {height}: the body of {hash} does not match its header"));
        }
        if let Some(field) =
            mismatched_field(&record, parent_record.as_ref(), &parent, height, &block)
        {
            self.report(format!(
                "height {height}: the header record of {hash} has the wrong {field}"
            ));
        }
        match self.store.undo(&hash)? {
            None => self.report(format!("height {height}: the undo data of {hash} is missing")),
            Some(undo) => self.apply_effects(&hash, height, &block, &undo),
        }
        Ok(())
    }

    /// Applies a block's changes to the UTXO set and the indexes.
    fn apply_effects(&mut self, hash: &BlockHash, height: u32, block: &Block, undo: &BlockUndo) {
        let txids: Vec<_> = block.transactions.iter().map(Transaction::txid).collect();
        for (index, (tx, txid)) in (0_u32..).zip(block.transactions.iter().zip(&txids)) {
            self.digests.add_transaction(txid, hash, index);
            let is_coinbase = index == 0;
            for (outpoint, coin) in coins_of(tx, *txid, height, is_coinbase) {
                self.coins.add(&outpoint, &coin);
                let entry = address_coin_entry(&coin.pubkey_hash, &outpoint, &coin);
                self.digests.address_coins.add(&[&entry]);
            }
        }

        self.spend_coins(height, block, undo);

        for (owner, index) in touched_addresses(block, undo) {
            let txid = txids[index as usize];
            let entry = history_entry(&owner, &(height, index, txid));
            self.digests.address_history.add(&[&entry]);
        }
    }

    /// Removes the coins that a block spends, as its undo data describes them.
    fn spend_coins(&mut self, height: u32, block: &Block, undo: &BlockUndo) {
        let spent: Vec<OutPoint> = block
            .transactions
            .iter()
            .skip(1)
            .flat_map(|tx| &tx.inputs)
            .map(|input| input.previous_output)
            .collect();
        if spent.len() != undo.spent.len() {
            self.report(format!(
                "height {height}: the block spends {} coins, but its undo data has {}",
                spent.len(),
                undo.spent.len()
            ));
        }
        for (outpoint, coin) in spent.iter().zip(&undo.spent) {
            if self.coins.remove(outpoint, coin).is_none() {
                self.report(format!(
                    "height {height}: the block spends more than the UTXO set holds"
                ));
            }
            let entry = address_coin_entry(&coin.pubkey_hash, outpoint, coin);
            self.digests.address_coins.remove(&[&entry]);
        }
    }

    /// Scans the stored column families. Returns their digests, and the statistics of the stored
    /// UTXO set at the `recorded` tip.
    fn read_columns(&mut self, recorded: &CoinStats) -> (Digests, CoinStats) {
        let store = self.store;
        let mut digests = Digests::default();
        let mut coins = empty_stats_at(recorded);
        self.read(store.all_heights(), |(height, hash)| digests.add_height(height, &hash));
        self.read(store.all_undo(), |hash| digests.undo.add(&[hash.as_bytes()]));
        self.read(store.all_coins(), |(outpoint, coin)| {
            coins.add(&outpoint, &coin);
        });
        self.read(store.all_address_coins(), |stored| {
            let entry = address_coin_entry(&stored.owner, &stored.outpoint, &stored.coin);
            digests.address_coins.add(&[&entry]);
        });
        self.read(store.all_history(), |(owner, entry)| {
            digests.address_history.add(&[&history_entry(&owner, &entry)]);
        });
        self.read(store.all_transactions(), |(txid, location)| {
            digests.add_transaction(&txid, &location.block, location.index);
        });
        (digests, coins)
    }

    /// Passes each readable entry to `add`, and reports the others.
    fn read<T>(
        &mut self,
        entries: impl Iterator<Item = Result<T, StorageError>>,
        mut add: impl FnMut(T),
    ) {
        for entry in entries {
            match entry {
                Ok(entry) => add(entry),
                Err(error) => self.report(error.to_string()),
            }
        }
    }
}

/// Names the first field of a header record that disagrees with the block or the parent's record.
fn mismatched_field(
    record: &HeaderRecord,
    parent_record: Option<&HeaderRecord>,
    parent: &BlockHash,
    height: u32,
    block: &Block,
) -> Option<&'static str> {
    let header = &record.header;
    if *header != block.header || header.prev_block != *parent {
        return Some("header");
    }
    if record.height != height {
        return Some("height");
    }
    if record.state != BodyState::Connected || record.received.is_none() {
        return Some("state");
    }
    if record.tx_count.map(|count| count as usize) != Some(block.transactions.len()) {
        return Some("transaction count");
    }

    let parent_record = parent_record?;
    let block_work = header.bits.to_target().ok().map(|target| target.work());
    let chainwork = block_work.and_then(|work| parent_record.chainwork.checked_add(work));
    if chainwork != Some(record.chainwork) || record.chainwork <= parent_record.chainwork {
        return Some("chainwork");
    }
    if record.latest_time != parent_record.latest_time.max(header.time) {
        return Some("latest time");
    }
    None
}
