//! The tables that make a reward cheap. A miner has millions, so they are kept apart from the
//! payments, and each is one bit in an index of coins.

use std::borrow::Cow;
use std::ops::RangeInclusive;

use itertools::Itertools;
use quarry_chain::storage::{Order, Table};
use quarry_core::util::limits::small_in_unit_tests;

use super::rows::{CoinRow, Position, TxRow, position};

/// The heights that share a row of bits.
fn page_heights() -> u8 {
    small_in_unit_tests(128, 8)
}

/// Fewer rewards of one page are read faster one by one.
fn min_scanned() -> usize {
    usize::from(page_heights()) / 4
}

/// Transactions by position.
#[derive(Debug, Clone, Default)]
pub(super) struct Transactions {
    /// The first transactions of their blocks.
    pub rewards: Table<b'W', 8, TxRow>,
    pub payments: Table<b'T', 8, TxRow>,
}

impl Transactions {
    pub(super) fn get(&self, position: &Position) -> Option<Cow<'_, TxRow>> {
        match position {
            [.., 0, 0, 0, 0] => self.rewards.get(position),
            _ => self.payments.get(position),
        }
    }

    pub(super) fn insert(&mut self, row: TxRow) {
        match row.location.index {
            0 => self.rewards.insert(row.location.position(), row),
            _ => self.payments.insert(row.location.position(), row),
        }
    }

    pub(super) fn remove(&mut self, position: Position) {
        match position {
            [.., 0, 0, 0, 0] => self.rewards.remove(position),
            _ => self.payments.remove(position),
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
            let rows = heights.iter().filter_map(|it| self.rewards.get(&position(*it, 0)));
            return rows.filter_map(|row| row.first_credit()).collect();
        }
        let keys = position(heights[0], 0)..=position(heights[heights.len() - 1], 0);
        let rows = self.rewards.range(keys, Order::Ascending);
        let wanted = rows.filter(|(_, row)| heights.binary_search(&row.location.height).is_ok());
        wanted.filter_map(|(_, row)| row.first_credit()).collect()
    }
}

/// UTXOs by a key that ends with their height, their transaction's index and their own index.
#[derive(Debug, Clone, Default)]
pub(super) struct CoinIndex<const ROWS: u8, const BITS: u8, const N: usize> {
    pub rows: Table<ROWS, N, CoinRow>,
    /// The coins for which both indexes are 0. Bit `n` stands for the key's height plus `n`.
    pub bits: Table<BITS, N, u128>,
}

impl<const ROWS: u8, const BITS: u8, const N: usize> CoinIndex<ROWS, BITS, N> {
    /// Adds a coin, or removes it if `row` is `None`.
    pub(super) fn set(&mut self, key: [u8; N], row: Option<CoinRow>) {
        if !key.ends_with(&[0; 8]) {
            return match row {
                Some(row) => self.rows.insert(key, row),
                None => self.rows.remove(key),
            };
        }
        let (page, bit) =
            (Self::page_of(key), 1 << (Self::height_of(key) % u32::from(page_heights())));
        let others = self.bits.get(&page).map_or(0, |bits| *bits & !bit);
        match row.map_or(others, |_| others | bit) {
            0 => self.bits.remove(page),
            bits => self.bits.insert(page, bits),
        }
    }

    pub(super) fn range(
        &self,
        keys: RangeInclusive<[u8; N]>,
        order: Order,
        transactions: &Transactions,
    ) -> impl Iterator<Item = ([u8; N], CoinRow)> {
        let rows = self.rows.range(keys.clone(), order).map(|(key, row)| (key, *row));
        let pages = self.bits.range(Self::page_of(*keys.start())..=*keys.end(), order);
        let rewards = pages.flat_map(move |(page, bits)| {
            let set = (0..page_heights()).filter(|bit| *bits >> bit & 1 == 1);
            let heights = set.map(|bit| Self::height_of(page) + u32::from(bit));
            let heights = heights.filter(|it| keys.contains(&Self::with_height(page, *it)));
            let mut coins = transactions.reward_coins(&heights.collect_vec());
            if order == Order::Descending {
                coins.reverse();
            }
            coins.into_iter().map(move |row| (Self::with_height(page, row.parts().1.height), row))
        });
        order.merge(rows, rewards)
    }

    fn page_of(key: [u8; N]) -> [u8; N] {
        Self::with_height(key, Self::height_of(key) & !u32::from(page_heights() - 1))
    }

    fn height_of(key: [u8; N]) -> u32 {
        u32::from_be_bytes(std::array::from_fn(|byte| key[N - 12 + byte]))
    }

    fn with_height(mut key: [u8; N], height: u32) -> [u8; N] {
        key[N - 12..N - 8].copy_from_slice(&height.to_be_bytes());
        key
    }
}
