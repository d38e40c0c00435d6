//! The tables of confirmed transactions and of their UTXOs, laid out so that a *reward* (a coinbase
//! transaction) takes little space. A miner's wallet has millions of rewards. They are therefore
//! stored apart from other transactions, and an index of UTXOs stores each as one bit instead of a
//! row.

use std::borrow::Cow;
use std::ops::RangeInclusive;

use quarry_chain::storage::{Order, Table};
use quarry_core::util::limits::small_in_unit_tests;

use super::rows::{CoinRow, Position, TxRow, block_start};

/// The bytes that follow the height in a key of a [`CoinIndex`]: the transaction's index in its
/// block, and the output index.
const INDEXES_LEN: usize = 2 * size_of::<u32>();

/// The number of heights in a page, which is one row of [`CoinIndex::bits`].
fn page_heights() -> u8 {
    small_in_unit_tests(128, 8)
}

/// The number of rewards of one page from which a range scan is faster than single lookups.
fn min_scanned() -> usize {
    usize::from(page_heights()) / 4
}

/// Whether a position (a height, then an index in the block) has the index 0, as a reward does.
const fn is_reward(position: &Position) -> bool {
    matches!(position, [.., 0, 0, 0, 0])
}

/// Transactions by position.
#[derive(Debug, Clone, Default)]
pub(super) struct Transactions {
    /// The first transactions of their blocks.
    pub rewards: Table<b'W', 8, TxRow>,
    /// All other transactions.
    pub payments: Table<b'T', 8, TxRow>,
}

impl Transactions {
    pub(super) fn get(&self, position: &Position) -> Option<Cow<'_, TxRow>> {
        if is_reward(position) { self.rewards.get(position) } else { self.payments.get(position) }
    }

    pub(super) fn insert(&mut self, row: TxRow) {
        let position = row.location.position();
        if is_reward(&position) {
            self.rewards.insert(position, row);
        } else {
            self.payments.insert(position, row);
        }
    }

    pub(super) fn remove(&mut self, position: Position) {
        if is_reward(&position) {
            self.rewards.remove(position);
        } else {
            self.payments.remove(position);
        }
    }

    pub(super) fn range(
        &self,
        keys: RangeInclusive<Position>,
        order: Order,
    ) -> impl Iterator<Item = (Position, Cow<'_, TxRow>)> {
        order.merge(self.rewards.range(keys.clone(), order), self.payments.range(keys, order))
    }

    /// Returns the first outputs of the rewards at `heights`, which must ascend.
    fn reward_coins(&self, heights: &[u32]) -> Vec<CoinRow> {
        if heights.len() < min_scanned() {
            return heights
                .iter()
                .filter_map(|height| self.rewards.get(&block_start(*height)))
                .filter_map(|row| row.first_credit())
                .collect();
        }
        let lowest = heights[0];
        let highest = heights[heights.len() - 1];
        self.rewards
            .range(block_start(lowest)..=block_start(highest), Order::Ascending)
            .filter(|(_, row)| heights.binary_search(&row.location.height).is_ok())
            .filter_map(|(_, row)| row.first_credit())
            .collect()
    }
}

/// An index of UTXOs, by a key of `N` bytes that ends with their height, their transaction's index
/// and their output index. `ROWS` and `BITS` identify its two tables in the database.
#[derive(Debug, Clone, Default)]
pub(super) struct CoinIndex<const ROWS: u8, const BITS: u8, const N: usize> {
    /// The UTXOs that are not in `bits`.
    pub rows: Table<ROWS, N, CoinRow>,
    /// The first outputs of rewards, for which both indexes are 0. Bit `n` of a page stands for the
    /// height in its key plus `n`.
    pub bits: Table<BITS, N, u128>,
}

impl<const ROWS: u8, const BITS: u8, const N: usize> CoinIndex<ROWS, BITS, N> {
    /// The offset of the height in a key.
    const HEIGHT_START: usize = N - INDEXES_LEN - size_of::<u32>();

    /// Adds a UTXO, as a bit if it is the first output of a reward, and otherwise as a row.
    pub(super) fn insert(&mut self, key: [u8; N], row: CoinRow) {
        let Some((page, mask)) = Self::bit_of(key) else {
            return self.rows.insert(key, row);
        };
        self.bits.insert(page, self.page_bits(&page) | mask);
    }

    pub(super) fn remove(&mut self, key: [u8; N]) {
        let Some((page, mask)) = Self::bit_of(key) else {
            return self.rows.remove(key);
        };
        match self.page_bits(&page) & !mask {
            0 => self.bits.remove(page),
            bits => self.bits.insert(page, bits),
        }
    }

    /// Returns the UTXOs within `keys`. Those that are stored as bits are read from `transactions`.
    pub(super) fn range(
        &self,
        keys: RangeInclusive<[u8; N]>,
        order: Order,
        transactions: &Transactions,
    ) -> impl Iterator<Item = ([u8; N], CoinRow)> {
        let rows = self.rows.range(keys.clone(), order).map(|(key, row)| (key, *row));
        let pages = self.bits.range(Self::page_of(*keys.start())..=*keys.end(), order);
        let rewards = pages.flat_map(move |(page, bits)| {
            let heights: Vec<u32> = (0..page_heights())
                .filter(|bit| (*bits >> bit) & 1 == 1)
                .map(|bit| Self::height_of(page) + u32::from(bit))
                .filter(|height| keys.contains(&Self::with_height(page, *height)))
                .collect();
            let mut coins = transactions.reward_coins(&heights);
            if order == Order::Descending {
                coins.reverse();
            }
            coins.into_iter().map(move |row| {
                let (_, coin) = row.parts();
                (Self::with_height(page, coin.height), row)
            })
        });
        order.merge(rows, rewards)
    }

    fn page_bits(&self, page: &[u8; N]) -> u128 {
        self.bits.get(page).map_or(0, |bits| *bits)
    }

    /// Returns the page and the bit mask of a coin that is stored as a bit.
    fn bit_of(key: [u8; N]) -> Option<([u8; N], u128)> {
        if !key.ends_with(&[0; INDEXES_LEN]) {
            return None;
        }
        let bit = Self::height_of(key) % u32::from(page_heights());
        Some((Self::page_of(key), 1 << bit))
    }

    /// Returns the key of the page that covers `key`, by rounding the height down to a multiple of
    /// `page_heights`, which is a power of two.
    fn page_of(key: [u8; N]) -> [u8; N] {
        Self::with_height(key, Self::height_of(key) & !u32::from(page_heights() - 1))
    }

    fn height_of(key: [u8; N]) -> u32 {
        u32::from_be_bytes(std::array::from_fn(|byte| key[Self::HEIGHT_START + byte]))
    }

    fn with_height(mut key: [u8; N], height: u32) -> [u8; N] {
        key[Self::HEIGHT_START..N - INDEXES_LEN].copy_from_slice(&height.to_be_bytes());
        key
    }
}
