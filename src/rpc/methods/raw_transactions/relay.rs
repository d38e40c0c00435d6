//! `getrawtransaction` and `sendrawtransaction`.

use std::sync::Arc;

use quarry_chain::ChainReader;
use quarry_core::primitives::{
    Amount, AmountError, Block, BlockHash, COIN, Coin, Decode, Encode, Transaction, Txid,
};
use quarry_mempool::{Policy, RejectClass, RejectError, TxSource, TxSubmission};

use crate::error::{RpcError, code, db_read};
use crate::json::core_types;
use crate::json::core_types::TxView;
use crate::results::{GetRawTransactionResult, SentTxid};
use crate::schema::method::{
    AnyMethod, Call, DefaultValue, JsonText, Kind, Method, Param, RpcResult, optional, required,
};
use crate::schema::output::Output;

/// The default of [`MAX_FEE_RATE`], per kvB.
const DEFAULT_MAX_FEE_RATE: Amount = {
    // The result is borrowed, because a constant cannot drop an `AmountError`.
    const CHECKED: &Result<Amount, AmountError> = &Amount::from_units(Policy::DEFAULT_MAX_FEE_RATE);
    match CHECKED {
        Ok(rate) => *rate,
        Err(_) => panic!("the default fee rate limit is not a valid amount"),
    }
};

pub(crate) const MAX_FEE_RATE: Param = optional(
    "maxfeerate",
    Kind::Amount,
    "Reject transactions with a higher fee rate, in coins/kvB; 0 for no limit",
)
.with_default(DefaultValue::Amount(DEFAULT_MAX_FEE_RATE));
pub(crate) const MAX_BURN_AMOUNT: Param = optional(
    "maxburnamount",
    Kind::Amount,
    "The maximum value of provably unspendable outputs. Has no effect, as this chain allows none",
)
.with_default(DefaultValue::Amount(Amount::ZERO));

pub(crate) static METHODS: &[&AnyMethod] = &[&GETRAWTRANSACTION, &SENDRAWTRANSACTION];

pub(crate) const GETRAWTRANSACTION: Method<JsonText<GetRawTransactionResult>> = Method {
    name: "getrawtransaction",
    params: &[
        required("txid", Kind::Text, "The transaction id"),
        optional(
            "verbosity",
            Kind::Verbosity,
            "0 for hex-encoded data, 1 for an object, 2 to add the fee and prevouts",
        )
        .with_default(DefaultValue::Integer(0))
        .with_alias("verbose"),
        optional("blockhash", Kind::Text, "The block to search, on the active chain or a fork"),
    ],
    description: "Returns a transaction from the mempool, the active chain or the given \
        block. Quarry: unlike Bitcoin Core, also returns the genesis coinbase.",
    run: getrawtransaction,
};

pub(crate) const SENDRAWTRANSACTION: Method<SentTxid> = Method {
    name: "sendrawtransaction",
    params: &[
        required("hexstring", Kind::Text, "The hex-encoded signed transaction"),
        MAX_FEE_RATE,
        MAX_BURN_AMOUNT,
    ],
    description: "Submits a signed transaction to the mempool and relays it to peers.",
    run: sendrawtransaction,
};

/// A transaction and its location.
struct LocatedTx {
    /// The chain at the tip at which the transaction was found.
    view: ChainReader,
    tx: Transaction,
    /// `None` for a mempool transaction.
    position: Option<BlockPosition>,
}

/// Where a transaction is in a block.
#[derive(Clone, Copy)]
struct BlockPosition {
    block: BlockHash,
    index: usize,
}

fn getrawtransaction(call: &Call<'_>) -> RpcResult<JsonText<GetRawTransactionResult>> {
    let txid = call.args.required_txid("txid")?;
    let verbosity = call.args.verbosity("verbosity")?;
    let requested_block = call.args.block_hash("blockhash")?;
    let located = match requested_block {
        Some(hash) => find_in_block(call, txid, hash)?,
        None => find(call, txid)?,
    };
    if verbosity == 0 {
        return Ok(JsonText::hex(&located.tx.to_bytes()));
    }

    let spent = if verbosity >= 2 { spent_coins(&located)? } else { None };
    let tx_view = TxView { tx: &located.tx, txid, spent: spent.as_deref(), with_prevouts: true };
    let mut result = core_types::raw_transaction(&tx_view, call.context.spec().address_version);
    result.vsize_adjusted = located.position.is_none().then_some(result.decoded.size);
    if let Some(position) = located.position
        && let Some(info) = located.view.header_info(&position.block)
    {
        result.in_active_chain = requested_block.is_some().then_some(info.in_active_chain);
        core_types::put_block_fields(&mut result, &info, &located.view.tip());
    }
    JsonText::of(&GetRawTransactionResult::Decoded(Box::new(result)))
}

/// Finds a transaction in the active chain or the mempool. The first attempt uses the mempool's
/// cache, which needs no wait for the mempool thread. It can miss a transaction that is just moving
/// between the chain and the mempool, so a second attempt reads both at the same tip.
fn find(call: &Call<'_>, txid: Txid) -> Result<LocatedTx, RpcError> {
    let cached = call.context.mempool.get_cached(&txid);
    if let Some(located) = find_at(call.context.view(), &txid, cached.as_deref())? {
        return Ok(located);
    }
    let (unconfirmed, view) =
        call.context.mempool_and_view(move |pool| pool.get(&txid).cloned())?;
    find_at(view, &txid, unconfirmed.as_deref())?.ok_or_else(|| {
        RpcError::not_found(
            "No such mempool or blockchain transaction. Use \
            gettransaction for wallet transactions.",
        )
    })
}

/// Searches the active chain, and falls back to the transaction's `unconfirmed` copy.
fn find_at(
    view: ChainReader,
    txid: &Txid,
    unconfirmed: Option<&Transaction>,
) -> Result<Option<LocatedTx>, RpcError> {
    let Some(location) = db_read(view.transaction(txid))? else {
        return Ok(unconfirmed.map(|tx| LocatedTx { view, tx: tx.clone(), position: None }));
    };
    let position = BlockPosition { block: location.block, index: location.index as usize };
    Ok(Some(LocatedTx { view, tx: location.tx, position: Some(position) }))
}

/// Finds a transaction in the block `hash`, which may be on a fork.
fn find_in_block(call: &Call<'_>, txid: Txid, hash: BlockHash) -> Result<LocatedTx, RpcError> {
    let view = call.context.view();
    if view.header_info(&hash).is_none() {
        return Err(RpcError::not_found("Block hash not found"));
    }
    if let Some(location) = db_read(view.transaction(&txid))?
        && location.block == hash
    {
        let position = BlockPosition { block: hash, index: location.index as usize };
        return Ok(LocatedTx { view, tx: location.tx, position: Some(position) });
    }

    // The index covers only the active chain, so search the block itself.
    let block: Block = db_read(view.block(&hash))?
        .ok_or_else(|| RpcError::new(code::MISC_ERROR, "Block not available"))?;
    let (index, tx) =
        block.transactions.into_iter().enumerate().find(|(_, tx)| tx.txid() == txid).ok_or_else(
            || RpcError::not_found("No such transaction found in the provided block"),
        )?;
    Ok(LocatedTx { view, tx, position: Some(BlockPosition { block: hash, index }) })
}

/// The coins that a transaction spent, from its block's undo data. Only available on the active
/// chain.
fn spent_coins(located: &LocatedTx) -> Result<Option<Vec<Coin>>, RpcError> {
    let LocatedTx { view, tx, position } = located;
    let Some(position) = position else {
        return Ok(None);
    };
    if tx.is_coinbase() {
        return Ok(None);
    }
    let undo = db_read(view.undo(&position.block))?;
    let block = db_read(view.block(&position.block))?;
    let (Some(undo), Some(block)) = (undo, block) else {
        return Ok(None);
    };

    // Undo data lists the spent coins of all non-coinbase transactions in block order.
    let earlier = block.transactions.iter().take(position.index).skip(1);
    let start: usize = earlier.map(|tx| tx.inputs.len()).sum();
    Ok(undo.spent.get(start..start + tx.inputs.len()).map(<[Coin]>::to_vec))
}

fn sendrawtransaction(call: &Call<'_>) -> RpcResult<SentTxid> {
    // A single call is a batch of one, which yields exactly one result.
    submit_all(std::slice::from_ref(call))
        .pop()
        .unwrap_or_else(|| Err(rejected(&RejectError::Stopped)))
}

/// Batch handler for `sendrawtransaction`. Returns the JSON text of each result.
pub(crate) fn send_batch(calls: &[Call<'_>]) -> Vec<RpcResult<String>> {
    submit_all(calls).into_iter().map(|result| result.and_then(SentTxid::into_json)).collect()
}

/// Submits the calls' transactions together and in order, so that their signatures are verified in
/// parallel.
fn submit_all(calls: &[Call<'_>]) -> Vec<RpcResult<SentTxid>> {
    let Some(first) = calls.first() else {
        return Vec::new();
    };
    let submissions: Vec<Result<TxSubmission, RpcError>> =
        calls.iter().map(parse_submission).collect();
    let valid = submissions.iter().flatten().cloned().collect();
    let mempool = &first.context.mempool;
    let mut outcomes = mempool.submit_with_fee_limits_blocking(valid, TxSource::Local).into_iter();

    // Only the valid submissions have an outcome.
    let mut results = Vec::with_capacity(submissions.len());
    for submission in submissions {
        results.push(submission.and_then(|_| match outcomes.next() {
            Some(Ok(accepted)) => Ok(SentTxid(accepted.txid)),
            Some(Err(error)) => Err(rejected(&error)),
            None => Err(rejected(&RejectError::Stopped)),
        }));
    }
    results
}

fn parse_submission(call: &Call<'_>) -> Result<TxSubmission, RpcError> {
    const FAILED: &str = "TX decode failed. Make sure the tx has at least one input.";
    let bytes = call.args.required_hex("hexstring", FAILED)?;
    let max_fee_rate = max_fee_rate(call)?;
    // The amount has no effect, but must be valid.
    call.args.amount(MAX_BURN_AMOUNT.name)?;
    let tx = Transaction::from_bytes(&bytes).map_err(|error| {
        RpcError::new(code::DESERIALIZATION_ERROR, format!("{FAILED} ({error})"))
    })?;
    Ok(TxSubmission { tx: Arc::new(tx), max_fee_rate })
}

/// The call's `maxfeerate` in sat/kvB; `None` for no limit.
pub(crate) fn max_fee_rate(call: &Call<'_>) -> Result<Option<u64>, RpcError> {
    let rate = call.args.amount_or_default(MAX_FEE_RATE.name)?.units();
    // Such a value is probably an absolute fee passed by mistake (Bitcoin Core, `ParseFeeRate`).
    if rate >= COIN {
        return Err(RpcError::invalid_parameter(
            "Fee rates larger than or equal to 1BTC/kvB are not accepted",
        ));
    }
    Ok((rate > 0).then_some(rate))
}

/// Maps a mempool rejection like Bitcoin Core's `JSONRPCTransactionError` and
/// `TransactionErrorString`.
fn rejected(error: &RejectError) -> RpcError {
    let with_reason = |code| RpcError::new(code, format!("{}, {error}", error.reject_reason()));
    match error.class() {
        RejectClass::MissingInputs => {
            RpcError::new(code::VERIFY_ERROR, format!("bad-txns-inputs-missingorspent, {error}"))
        }
        RejectClass::InChain => RpcError::new(
            code::VERIFY_ALREADY_IN_UTXO_SET,
            "Transaction outputs already in utxo set",
        ),
        RejectClass::AboveFeeLimit => RpcError::new(
            code::VERIFY_ERROR,
            format!("Fee exceeds maximum configured by user (e.g. -maxtxfee, maxfeerate): {error}"),
        ),
        RejectClass::Stopped => with_reason(code::MISC_ERROR),
        RejectClass::Invalid | RejectClass::Conflict | RejectClass::NotNow => {
            with_reason(code::VERIFY_REJECTED)
        }
    }
}
