//! Methods for developing against regtest: automatic blocks, the faucet and reorgs on demand.
//! Only `reorg` also works on other networks.
//!
//! With *automine*, the node mines a block for each transaction that enters the mempool. The
//! *faucet* pays any address from block rewards, without a wallet.

use std::collections::HashMap;
use std::sync::LazyLock;
use std::time::{Duration, Instant};

use quarry_core::keys::{Address, SecretKey};
use quarry_core::primitives::{Amount, AmountError, COIN, PubkeyHash, Txid};
use quarry_core::util::input::trim;
use quarry_miner::{
    AutoMining, MinerHandle, Regtest, RegtestError, ReorgChanges, ReorgOptions, faucet_payout,
};
use quarry_wallet::{Branch, MAX_TEST_ACCOUNTS, test_keys};
use serde::Deserialize;
use serde_json::{Map, Value};

use super::generating::{dating, until_cancelled};
use super::raw_transactions::packages::SUBMITPACKAGE;
use super::raw_transactions::relay::GETRAWTRANSACTION;
use crate::context::RpcContext;
use crate::error::{RpcError, code};
use crate::results::{BlockId, DecimalAmount, DoubleSpend, Faucet, Reorg};
use crate::schema::arguments::{Arguments, HASH_HEX_LEN};
use crate::schema::method::{
    AnyMethod, Call, DefaultValue, Kind, Method, Param, RpcResult, optional, required,
};

/// Maximum recipients of one faucet payment, which keeps it within the mempool's size limit.
const MAX_RECIPIENTS: usize = 1000;

/// How long `reorg` mines before it gives up. A shorter time would rule out deep reorgs, and a longer
/// one keeps a core busy with a race that it may never win.
const REORG_TIME_LIMIT: Duration = Duration::from_secs(300);

/// The default `amount` of `faucet`.
const ONE_COIN: Amount = {
    // A reference, because constant evaluation cannot drop an `AmountError`.
    const CHECKED: &Result<Amount, AmountError> = &Amount::from_units(COIN);
    match CHECKED {
        Ok(amount) => *amount,
        Err(_) => panic!("one coin is below the maximum"),
    }
};

/// The keys of the accounts that `quarry up --fund` pays, and as many of their change keys.
static TEST_KEYS: LazyLock<HashMap<PubkeyHash, SecretKey>> = LazyLock::new(|| {
    [Branch::External, Branch::Change]
        .into_iter()
        .flat_map(|branch| test_keys(branch, MAX_TEST_ACCOUNTS))
        .map(|key| (key.public_key().pubkey_hash(), key))
        .collect()
});

const PAYOUT: Param = optional(
    "address",
    Kind::Text,
    "The address that receives the rewards of all automatic blocks (default: unchanged, at first \
     the faucet)",
);

pub(crate) static METHODS: &[&AnyMethod] = &[&FAUCET, &REORG, &SETAUTOMINE, &SETBLOCKTIME];

pub(crate) const FAUCET: Method<Faucet> = Method {
    name: "faucet",
    params: &[
        required("address", Kind::Any, "The address to pay, or an array of addresses"),
        optional("amount", Kind::Amount, "The amount for each address, in coins")
            .with_default(DefaultValue::Amount(ONE_COIN)),
    ],
    description: "Quarry: pays an address and confirms the payment in a block of its own \
        (regtest only). If the faucet has too few mature coins, it first mines empty blocks: \
        100 on a fresh chain. It uses no wallet.",
    run: faucet,
};

pub(crate) const REORG: Method<Reorg> = Method {
    name: "reorg",
    params: &[
        optional(
            "depth",
            Kind::Integer,
            "The number of blocks to disconnect (default: the least that the named transactions \
             need, from 0 for an unconfirmed one to at most 100; without transactions, 1)",
        ),
        optional(
            "drop",
            Kind::List,
            "Txids to remove, with their descendants, from the chain and the mempool. To \
             submit them again, pass the result's dropped_hex to sendrawtransaction in order",
        ),
        optional(
            "double_spend",
            Kind::List,
            "Txids to double-spend. If neither an unlocked wallet nor a --fund account has a \
             key for the inputs, the nearest ancestor with known keys is replaced, such as a \
             faucet payment",
        ),
        optional(
            "unconfirm",
            Kind::List,
            "Txids to return, with their descendants, to the mempool. Automine and timed \
             blocks leave them there until you mine a block, send a transaction that spends \
             from them, call setautomine or setblocktime, or restart or restore the node. One \
             that the mempool rejects is listed as dropped",
        ),
        optional(
            "address",
            Kind::Text,
            "The address that receives the block rewards (default on regtest: the faucet; \
             required on other networks)",
        ),
    ],
    description: "Quarry: replaces the last blocks with a competing branch that is one block \
        longer. The new blocks keep the timestamps, the bits and the other transactions of the old \
        ones. It mines on one thread at full speed, and gives up after five minutes. A guest of a \
        paced network cannot call it.",
    run: reorg,
};

pub(crate) const SETAUTOMINE: Method<()> = Method {
    name: "setautomine",
    params: &[required("enabled", Kind::Boolean, "Whether to mine automatically"), PAYOUT],
    description: "Quarry: mines a block for each transaction that enters the mempool (regtest \
        only). A call that sends a transaction returns once it is confirmed. If its block \
        cannot be mined, the call fails with the txid and the cause, and the node keeps \
        trying.",
    run: setautomine,
};

pub(crate) const SETBLOCKTIME: Method<()> = Method {
    name: "setblocktime",
    params: &[
        required(
            "seconds",
            Kind::Amount,
            "The interval, from 0.01 seconds to a year, or 0 to stop",
        )
        .with_example("1"),
        PAYOUT,
    ],
    description: "Quarry: mines a block with the mempool's transactions at a fixed interval \
        (regtest only).",
    run: setblocktime,
};

/// Runs `handle`, which executes one or more calls of `method` and returns their results as JSON
/// text. If automine is on, it then mines the transactions that those calls have sent, so that a
/// client never sees its own transaction unconfirmed.
pub(crate) fn with_automine(
    context: &RpcContext,
    method: &str,
    handle: impl FnOnce() -> Vec<RpcResult<String>>,
) -> Vec<RpcResult<String>> {
    let Some(miner) = context.miner.as_ref().filter(|miner| miner.auto_mining().automine) else {
        return handle();
    };
    let mempool = &context.mempool;
    let change_count = || *mempool.changed().borrow();
    let count_before = change_count();
    let results = handle();
    let mempool_changed = change_count() != count_before;

    let tools = miner.regtest(&context.chain, mempool);
    let confirm = |result: RpcResult<String>| {
        let result = result?;
        let sent = sent_txids(method, &result, mempool_changed);
        // A call that resends a mempool transaction leaves the mempool unchanged, but that
        // transaction must be confirmed too.
        if mempool_changed || sent.iter().any(|txid| mempool.get_cached(txid).is_some()) {
            tools.confirm(&sent)?;
        }
        Ok(result)
    };
    results.into_iter().map(confirm).collect()
}

/// The member `txid` of a result. Serde skips the other members without storing them.
#[derive(Deserialize)]
struct TxidMember {
    txid: Txid,
}

/// The member of the result of `submitpackage` whose keys are txids.
#[derive(Deserialize)]
struct PackageMember {
    #[serde(rename = "tx-results")]
    tx_results: Map<String, Value>,
}

/// Returns the txids of the transactions that a call may have sent, judging by its result's JSON
/// text. A txid can be the result itself, a key of `tx-results` (`submitpackage`), or the member
/// `txid`. Mere queries also return a `txid` member, so that counts only if the mempool has changed.
fn sent_txids(method: &str, result: &str, mempool_changed: bool) -> Vec<Txid> {
    // Looking up a mempool transaction must not fail because its block cannot be mined.
    if method == GETRAWTRANSACTION.name {
        return Vec::new();
    }
    if method == SUBMITPACKAGE.name {
        let Ok(PackageMember { tx_results }) = serde_json::from_str(result) else {
            return Vec::new();
        };
        return tx_results.keys().filter_map(|key| key.parse().ok()).collect();
    }
    // Serde would also read a struct from an array, and would copy a long string, such as a block.
    let is_object = result.starts_with('{');
    let has_length_of_txid = result.trim_matches('"').len() == HASH_HEX_LEN;
    let txid = if is_object && mempool_changed {
        serde_json::from_str::<TxidMember>(result).ok().map(|member| member.txid)
    } else if has_length_of_txid {
        serde_json::from_str::<Txid>(result).ok()
    } else {
        None
    };
    txid.into_iter().collect()
}

/// Returns the miner and its regtest operations, or an error if the network is not regtest.
fn tools<'a>(call: &Call<'a>) -> Result<(&'a MinerHandle, Regtest), RpcError> {
    let context = call.context;
    // Only regtest has a clock that can be mocked.
    let is_regtest = context.mock_time.is_some();
    let Some(miner) = context.miner.as_ref().filter(|_| is_regtest) else {
        let message = "This method works only on regtest; start the node with --chain regtest";
        return Err(RpcError::new(code::MISC_ERROR, message));
    };
    Ok((miner, miner.regtest(&context.chain, &context.mempool)))
}

/// Returns the miner's current automatic mining settings. If the call has an `address`, that
/// replaces the payout address.
fn settings(call: &Call<'_>, miner: &MinerHandle) -> Result<AutoMining, RpcError> {
    let mut settings = miner.auto_mining();
    if let Some(address) = call.args.text(PAYOUT.name) {
        settings.payout = Some(parse_address(call, address)?);
    }
    Ok(settings)
}

fn parse_address(call: &Call<'_>, text: &str) -> Result<PubkeyHash, RpcError> {
    Ok(Address::parse(trim(text), call.context.spec().address_version)?.pubkey_hash())
}

fn setautomine(call: &Call<'_>) -> RpcResult<()> {
    let (miner, tools) = tools(call)?;
    let automine = call.args.required_boolean("enabled")?;
    miner.set_auto_mining(AutoMining { automine, ..settings(call, miner)? });
    // If automine is now on, confirm the transactions that are already in the mempool.
    tools.mine_each_transaction()?;
    Ok(())
}

fn setblocktime(call: &Call<'_>) -> RpcResult<()> {
    let (miner, tools) = tools(call)?;
    let block_time = match call.args.any("seconds").and_then(parse_seconds) {
        Some(Duration::ZERO) => None,
        Some(time) if AutoMining::BLOCK_TIMES.contains(&time) => Some(time),
        Some(_) | None => {
            let message = "seconds must be a number from 0.01 to 31536000, or 0 to stop";
            return Err(RpcError::invalid_parameter(message));
        }
    };
    miner.set_auto_mining(AutoMining { block_time, ..settings(call, miner)? });
    // No timed block may appear after a call that stops them has returned.
    tools.wait_for_turn();
    Ok(())
}

/// Parses a duration in seconds from a JSON number or string.
fn parse_seconds(value: &Value) -> Option<Duration> {
    let seconds = match value {
        Value::String(text) => text.parse().ok()?,
        other => other.as_f64()?,
    };
    Duration::try_from_secs_f64(seconds).ok()
}

fn faucet(call: &Call<'_>) -> RpcResult<Faucet> {
    let (_, tools) = tools(call)?;
    let recipients = faucet_recipients(call)?;
    let value = match call.args.any("amount") {
        Some(_) => call.args.positive_amount("amount")?,
        None => call.args.amount_or_default("amount")?,
    };
    let (txid, block) = tools.faucet(&recipients, value, dating(call.context))?;
    Ok(Faucet {
        txid,
        vout: 0,
        amount: DecimalAmount(value),
        blockhash: block.hash,
        height: block.height,
    })
}

/// Parses the `address` of `faucet`, which is one address or an array of addresses.
fn faucet_recipients(call: &Call<'_>) -> Result<Vec<PubkeyHash>, RpcError> {
    if let Some(text) = call.args.text("address") {
        return Ok(vec![parse_address(call, text)?]);
    }
    let count = call.args.list("address").unwrap_or_default().len();
    if !(1..=MAX_RECIPIENTS).contains(&count) {
        let message =
            format!("address must be an address or an array of 1 to {MAX_RECIPIENTS} addresses");
        return Err(RpcError::invalid_parameter(message));
    }
    call.args.required_texts("address")?.into_iter().map(|text| parse_address(call, text)).collect()
}

fn reorg(call: &Call<'_>) -> RpcResult<Reorg> {
    let context = call.context;
    let Some(miner) = &context.miner else {
        return Err(RpcError::new(code::MISC_ERROR, "This method needs a running node"));
    };
    // At its permitted rate, a guest would never overtake the network.
    if miner.guest().is_some() {
        let message = "A guest of a paced network cannot replace its blocks; the network's \
            operator can, with `quarry network reorg`";
        return Err(RpcError::new(code::MISC_ERROR, message));
    }
    let payout = match call.args.text("address") {
        Some(address) => parse_address(call, address)?,
        None if context.spec().is_regtest() => faucet_payout(),
        None => {
            let message = "address is required on networks other than regtest";
            return Err(RpcError::invalid_parameter(message));
        }
    };
    let depth = call.args.integer("depth")?;
    let changes = ReorgChanges {
        drop: txids(call, "drop")?,
        double_spend: txids(call, "double_spend")?,
        unconfirm: txids(call, "unconfirm")?,
    };
    let key_for =
        |hash: &PubkeyHash| wallet_key(context, hash).or_else(|| TEST_KEYS.get(hash).cloned());
    let tools = miner.regtest(&context.chain, &context.mempool);
    let deadline = Instant::now() + REORG_TIME_LIMIT;
    let report = until_cancelled(call, |cancel| {
        tools.reorg(ReorgOptions { depth, payout, deadline, cancel }, &changes, &key_for)
    })?;

    let block_id =
        |block: &quarry_miner::BlockId| BlockId { hash: block.hash, height: block.height };
    let double_spends = report.double_spends.iter().map(|spend| DoubleSpend {
        txid: spend.txid,
        replaced: spend.replaced,
        replacement: spend.replacement,
    });
    Ok(Reorg {
        fork: block_id(&report.fork),
        disconnected: report.disconnected.iter().map(block_id).collect(),
        connected: report.connected.iter().map(block_id).collect(),
        dropped: report.dropped,
        dropped_hex: report.dropped_hex,
        double_spends: double_spends.collect(),
        unconfirmed: report.unconfirmed,
    })
}

fn txids(call: &Call<'_>, name: &str) -> Result<Vec<Txid>, RpcError> {
    let list = call.args.list(name).unwrap_or_default();
    list.iter().map(|value| Arguments::txid_in(name, value)).collect()
}

/// Looks for the private key of an address in all loaded wallets. A wallet that fails to provide
/// it, for example because it is locked or watch-only, is skipped.
fn wallet_key(context: &RpcContext, hash: &PubkeyHash) -> Option<SecretKey> {
    context.wallet.names().iter().find_map(|name| {
        let wallet = context.wallet.select(Some(name)).ok()?;
        let lookup = wallet.with_keys(|wallet| wallet.secret_key_for(hash)).ok()?;
        lookup.ok().flatten()
    })
}

impl From<RegtestError> for RpcError {
    fn from(error: RegtestError) -> Self {
        let code = match error {
            RegtestError::Submit(error) => return error.into(),
            RegtestError::FaucetEmpty { .. } => code::WALLET_INSUFFICIENT_FUNDS,
            RegtestError::UnknownTransaction(_) => code::INVALID_ADDRESS_OR_KEY,
            RegtestError::Depth { .. }
            | RegtestError::Unconfirmed(_)
            | RegtestError::TooDeep { .. }
            | RegtestError::Coinbase(_)
            | RegtestError::NoKey(_)
            | RegtestError::AncestorTooDeep { .. }
            | RegtestError::AlsoDropped(_)
            | RegtestError::RewardReplaced(_)
            | RegtestError::DepthNotGiven(_)
            | RegtestError::CannotReturn(_) => code::INVALID_PARAMETER,
            RegtestError::Database(_) => code::DATABASE_ERROR,
            RegtestError::Outpaced
            | RegtestError::TimedOut { .. }
            | RegtestError::Cancelled
            | RegtestError::NotMined { .. }
            | RegtestError::Generate(_)
            | RegtestError::Template(_) => code::MISC_ERROR,
        };
        Self::new(code, error.to_string())
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    const FIRST: Txid = Txid::from_bytes([2; 32]);
    const SECOND: Txid = Txid::from_bytes([1; 32]);

    /// The sent txids if the mempool is unchanged, and if it has changed.
    fn sent(method: &str, result: &Value) -> [Vec<Txid>; 2] {
        [false, true].map(|changed| sent_txids(method, &result.to_string(), changed))
    }

    #[test]
    fn result_that_is_a_txid_counts_as_sent() {
        assert_eq!(sent("sendrawtransaction", &json!(FIRST)), [vec![FIRST], vec![FIRST]]);
    }

    #[test]
    fn txid_member_counts_only_if_the_mempool_has_changed() {
        let result = json!({ "fee": 0.5, "inputs": [{ "txid": SECOND }], "txid": FIRST });
        assert_eq!(sent("send", &result), [vec![], vec![FIRST]]);
    }

    #[test]
    fn transactions_of_a_package_count_in_their_order() {
        let entries = json!({ FIRST.to_string(): {}, SECOND.to_string(): {} });
        let result = json!({ "package_msg": "success", "tx-results": entries });
        assert_eq!(sent(SUBMITPACKAGE.name, &result), [vec![FIRST, SECOND], vec![FIRST, SECOND]]);
    }

    #[test]
    fn other_results_name_no_sent_transaction() {
        let results = [
            ("getrawmempool", json!([FIRST])),
            ("listunspent", json!([{ "txid": FIRST }])),
            ("getblock", json!(format!("{FIRST}{SECOND}"))),
            ("setautomine", Value::Null),
            (GETRAWTRANSACTION.name, json!({ "txid": FIRST })),
        ];
        for (method, result) in results {
            assert!(sent(method, &result).iter().all(Vec::is_empty), "{method}");
        }
    }
}
