//! Mutations of a transaction: structure, amounts, time locks and spent coins.

use quarry_core::primitives::{OutPoint, Script, Txid};

use super::{Core, Draft, Mutation, MutationContext, connected, received};
use crate::factory::{FINAL, TxSpec};
use crate::view::MATURITY;

/// The maximum money supply, in satoshis.
const MAX_MONEY: u64 = 2_100_000_000_000_000;

/// The transaction mutations.
pub const ALL: &[Mutation] = &[
    received("version 3", "TransactionVersion", Core::Accepts, |draft, ctx| version(draft, ctx, 3)),
    received("version 0", "TransactionVersion", Core::Accepts, |draft, ctx| version(draft, ctx, 0)),
    received("version -1", "TransactionVersion", Core::Accepts, |draft, ctx| {
        version(draft, ctx, -1)
    }),
    received("no outputs", "NoOutputs", Core::Same, |draft, ctx| {
        ctx.respend(draft, |payment| payment.outputs.clear());
        true
    }),
    received("an output above the supply", "OutputValue", Core::Same, |draft, ctx| {
        ctx.respend(draft, |payment| payment.outputs[0].1 = MAX_MONEY + 1);
        true
    }),
    received("a negative output", "OutputValue", Core::Same, |draft, ctx| {
        ctx.respend(draft, |payment| payment.outputs[0].1 = u64::MAX);
        true
    }),
    received(
        "outputs that add up to more than the supply",
        "OutputSum",
        Core::Same,
        |draft, ctx| {
            ctx.respend(draft, |payment| payment.outputs = vec![(0, MAX_MONEY), (1, 1)]);
            true
        },
    ),
    received("an output to a script hash", "OutputScript", Core::Accepts, |draft, ctx| {
        let script = [&[0xa9, 20][..], &[5; 20], &[0x87]].concat();
        output_script(draft, ctx, script)
    }),
    received("an output to a bare key", "OutputScript", Core::Accepts, |draft, ctx| {
        let key = ctx.factory.keys[1].public.serialize();
        output_script(draft, ctx, [&[33][..], &key, &[0xac]].concat())
    }),
    received("an output that carries data", "OutputScript", Core::Accepts, |draft, ctx| {
        output_script(draft, ctx, vec![0x6a, 3, 1, 2, 3])
    }),
    received("a duplicate input", "DuplicateInput", Core::Same, |draft, ctx| {
        let coin = ctx.spent[0];
        ctx.respend(draft, |payment| payment.inputs.push((coin, FINAL)));
        true
    }),
    received("a null prevout among the inputs", "NullInput", Core::Same, |draft, ctx| {
        let mut null = ctx.spent[0];
        null.outpoint = OutPoint::NULL;
        ctx.respend(draft, |payment| payment.inputs.push((null, FINAL)));
        true
    }),
    received("the lock height is the block's", "NotFinal", Core::Same, |draft, ctx| {
        let height = ctx.height();
        ctx.respend_locked(draft, height, 0xffff_fffe);
        true
    }),
    received("the lock time is the median", "NotFinal", Core::Same, |draft, ctx| {
        let median = ctx.view.median();
        ctx.respend_locked(draft, median, 0xffff_fffe);
        true
    }),
    received("the coinbase is not final", "NotFinal", Core::Same, |draft, ctx| {
        draft.block.transactions[0].lock_time = ctx.height();
        draft.block.transactions[0].inputs[0].sequence = 0;
        true
    }),
    connected(
        "a relative lock of one block too many",
        "SequenceLock",
        Core::Rejects("bad-txns-nonfinal"),
        |draft, ctx| {
            let lock = ctx.height() - ctx.spent[0].height + 1;
            ctx.respend_locked(draft, 0, lock);
            true
        },
    ),
    connected(
        "a relative lock of one unit of time too many",
        "SequenceLock",
        Core::Rejects("bad-txns-nonfinal"),
        |draft, ctx| {
            let lock = (ctx.view.median() - ctx.spent[0].median_before) / 512 + 1;
            if lock > 0xffff {
                return false;
            }
            ctx.respend_locked(draft, 0, lock | 1 << 22);
            true
        },
    ),
    connected("a nonexistent coin", "MissingCoin", Core::Same, |draft, ctx| {
        ctx.spent[0].outpoint.txid = Txid::from_bytes([9; 32]);
        ctx.respend(draft, |_| {});
        true
    }),
    connected(
        "an output that the transaction does not have",
        "MissingCoin",
        Core::Same,
        |draft, ctx| {
            ctx.spent[0].outpoint.vout += 1000;
            ctx.respend(draft, |_| {});
            true
        },
    ),
    connected("a coin spent twice in the block", "MissingCoin", Core::Same, |draft, ctx| {
        let again = TxSpec::plain(&ctx.spent, 2, 7);
        let again = ctx.factory.pay(&again).0;
        draft.block.transactions.push(again);
        true
    }),
    connected("a coin of a later transaction", "MissingCoin", Core::Same, |draft, ctx| {
        let Some(coin) = ctx.left.pop() else {
            return false;
        };
        let (parent, _) = ctx.factory.pay(&TxSpec::plain(&[coin], 1, 0));
        let mut made = coin;
        made.outpoint = OutPoint { txid: parent.txid(), vout: 0 };
        made.key = 1;
        let (child, _) = ctx.factory.pay(&TxSpec::plain(&[made], 2, 0));
        draft.block.transactions.extend([child, parent]);
        true
    }),
    connected("a coinbase one block too young", "ImmatureCoinbase", Core::Same, |draft, ctx| {
        let young = ctx.view.height + 2 - MATURITY;
        let mut coins = ctx.view.coins.iter();
        let Some(coin) = coins.find(|coin| coin.coinbase && coin.height == young) else {
            return false;
        };
        ctx.spent = vec![*coin];
        ctx.respend(draft, |_| {});
        true
    }),
    connected("outputs exceed inputs", "InputsBelowOutputs", Core::Same, |draft, ctx| {
        ctx.respend(draft, |payment| payment.outputs[0].1 += 1);
        true
    }),
];

fn version(draft: &mut Draft, ctx: &mut MutationContext<'_>, version: i32) -> bool {
    ctx.respend(draft, |payment| payment.version = version);
    true
}

fn output_script(draft: &mut Draft, ctx: &mut MutationContext<'_>, script: Vec<u8>) -> bool {
    let tx = &mut draft.block.transactions[1];
    tx.outputs[0].script_pubkey = Script::from(script);
    ctx.factory.sign(tx, &ctx.spent);
    true
}
