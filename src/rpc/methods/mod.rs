//! The method table, with one module per help category.
//!
//! Names, parameters, results and error codes follow Bitcoin Core. Extensions are marked "Quarry:"
//! in their help.

mod activity;
mod block_template;
mod blockchain;
mod blocks;
mod coins;
mod control;
mod core_list;
mod generating;
mod harness;
mod hash_rate;
mod headers;
mod mempool;
mod mining;
mod network;
mod omitted;
mod packages;
mod peers;
mod raw;
mod scan;
mod set_digest;
mod transactions;
mod util;
mod verify;
mod waiting;
mod wallet;

use super::method::{Call, Method, RpcResult};

pub(super) use core_list::CORE;
pub(super) use omitted::reason;

/// The method tables in help order. A category has one entry for each of its files.
static CATEGORIES: &[(&str, &[Method])] = &[
    ("Blockchain", activity::METHODS),
    ("Blockchain", blockchain::METHODS),
    ("Blockchain", blocks::METHODS),
    ("Blockchain", coins::METHODS),
    ("Blockchain", scan::METHODS),
    ("Blockchain", verify::METHODS),
    ("Blockchain", waiting::METHODS),
    ("Control", control::METHODS),
    ("Control", harness::METHODS),
    ("Generating", generating::METHODS),
    ("Mempool", mempool::METHODS),
    ("Mining", hash_rate::METHODS),
    ("Mining", headers::METHODS),
    ("Mining", mining::METHODS),
    ("Network", network::METHODS),
    ("Network", peers::METHODS),
    ("Rawtransactions", packages::METHODS),
    ("Rawtransactions", raw::METHODS),
    ("Rawtransactions", transactions::METHODS),
    ("Rawtransactions", wallet::RAW_METHODS),
    ("Util", util::METHODS),
    ("Util", wallet::UTIL_METHODS),
    ("Wallet", wallet::METHODS),
];

/// Looks up a method by name.
pub(super) fn find(name: &str) -> Option<&'static Method> {
    let mut all = CATEGORIES.iter().flat_map(|(_, methods)| methods.iter());
    all.find(|method| method.name == name)
}

/// Handles several calls of one method at once.
pub(super) type BatchHandler = fn(&[Call<'_>]) -> Vec<RpcResult>;

/// The handler for consecutive batch requests to a method, if it has a faster one. The results are
/// the same as for sequential calls.
pub(super) fn batch_handler(name: &str) -> Option<BatchHandler> {
    (name == "sendrawtransaction").then_some(transactions::send)
}

/// All categories, each with its methods sorted by name.
pub(super) fn by_category() -> Vec<(&'static str, Vec<&'static Method>)> {
    let mut sorted: Vec<(&str, Vec<&Method>)> = Vec::new();
    for (category, methods) in CATEGORIES {
        let known = sorted.iter_mut().find(|(name, _)| name == category);
        match known {
            Some((_, list)) => list.extend(*methods),
            None => sorted.push((category, methods.iter().collect())),
        }
    }
    for (_, list) in &mut sorted {
        list.sort_by_key(|method| method.name);
    }
    sorted
}
