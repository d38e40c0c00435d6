//! The method table, with one module per help category.
//!
//! Names, parameters, results and error codes follow Bitcoin Core. Extensions are marked "Quarry:"
//! in their help.

pub(crate) mod blockchain;
pub(crate) mod control;
pub(crate) mod generating;
pub(crate) mod mempool;
pub(crate) mod mining;
pub(crate) mod network;
pub(crate) mod raw_transactions;
pub(crate) mod regtest;
pub(crate) mod snapshots;
pub(crate) mod util;
pub(crate) mod wallet;

use crate::schema::method::{AnyMethod, Call, RpcResult};

/// The method tables in help order. A category may have several tables.
static CATEGORIES: &[(&str, &[&AnyMethod])] = &[
    ("Blockchain", blockchain::activity::METHODS),
    ("Blockchain", blockchain::blocks::METHODS),
    ("Blockchain", blockchain::chain::METHODS),
    ("Blockchain", blockchain::scan::METHODS),
    ("Blockchain", blockchain::utxo::METHODS),
    ("Blockchain", blockchain::verify::METHODS),
    ("Control", control::METHODS),
    ("Control", snapshots::METHODS),
    ("Generating", generating::METHODS),
    ("Generating", regtest::METHODS),
    ("Mempool", mempool::METHODS),
    ("Mining", mining::METHODS),
    ("Mining", mining::hash_rate::METHODS),
    ("Network", network::METHODS),
    ("Network", network::peers::METHODS),
    ("Rawtransactions", raw_transactions::METHODS),
    ("Rawtransactions", raw_transactions::create::METHODS),
    ("Rawtransactions", raw_transactions::packages::METHODS),
    ("Rawtransactions", raw_transactions::relay::METHODS),
    ("Rawtransactions", wallet::RAW_METHODS),
    ("Util", util::METHODS),
    ("Wallet", wallet::METHODS),
];

/// Looks up a method by name.
pub(crate) fn find(name: &str) -> Option<&'static AnyMethod> {
    let mut all = CATEGORIES.iter().flat_map(|(_, methods)| methods.iter().copied());
    all.find(|method| method.name == name)
}

/// Whether the node has a method of this name.
#[must_use]
pub fn is_method(name: &str) -> bool {
    find(name).is_some()
}

/// Whether a method is *instant*, which means that it runs directly on the async executor. Such a
/// method only reads the tip from memory and never waits, so moving it to a blocking thread would
/// cost more than running it.
pub(crate) fn is_instant(name: &str) -> bool {
    matches!(name, "getblockcount" | "getbestblockhash")
}

/// Handles several calls of one method at once, and returns their results as JSON text.
pub(crate) type BatchHandler = fn(&[Call<'_>]) -> Vec<RpcResult<String>>;

/// The handler for consecutive batch requests to a method, if it has a faster one. The results are
/// the same as for sequential calls.
pub(crate) fn batch_handler(name: &str) -> Option<BatchHandler> {
    (name == "sendrawtransaction").then_some(raw_transactions::relay::send_batch)
}

/// All categories, each with its methods sorted by name.
pub(crate) fn by_category() -> Vec<(&'static str, Vec<&'static AnyMethod>)> {
    let mut categories: Vec<(&str, Vec<&AnyMethod>)> = Vec::new();
    for (category, methods) in CATEGORIES {
        match categories.iter_mut().find(|(name, _)| name == category) {
            Some((_, members)) => members.extend_from_slice(methods),
            None => categories.push((category, methods.to_vec())),
        }
    }
    for (_, members) in &mut categories {
        members.sort_by_key(|method| method.name);
    }
    categories
}
