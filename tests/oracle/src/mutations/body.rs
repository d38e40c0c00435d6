//! Mutations of the block body: merkle root, size and coinbase.

use quarry_core::consensus::height_push;
use quarry_core::primitives::{OutPoint, Script, Transaction, TxIn, TxOut, UncheckedAmount};

use super::{Core, Draft, Mutation, MutationContext, connected, heavy, received, subsidy};
use crate::factory::{FINAL, TxSpec};

/// The body mutations.
pub const ALL: &[Mutation] = &[
    received("wrong merkle root", "MerkleRootMismatch", Core::Same, |draft, _| {
        draft.commit = false;
        true
    }),
    received("the last transaction is doubled", "MerkleTreeMutated", Core::Same, doubled_tail),
    received("a coinbase of 64 bytes", "SixtyFourByteTransaction", Core::Accepts, sixty_four_bytes),
    received("no coinbase", "CoinbaseMissing", Core::Same, |draft, _| {
        draft.block.transactions.remove(0);
        true
    }),
    received("no transactions", "CoinbaseMissing", Core::Rejects("bad-blk-length"), |draft, _| {
        draft.block.transactions.clear();
        true
    }),
    received("the coinbase is second", "CoinbaseMissing", Core::Same, |draft, _| {
        draft.block.transactions.swap(0, 1);
        true
    }),
    received("two coinbases", "CoinbaseNotFirst", Core::Same, |draft, ctx| {
        let second = ctx.factory.coinbase(ctx.height(), &[(2, 0)]);
        draft.block.transactions.push(second);
        true
    }),
    received("the height is one too high", "CoinbaseHeight", Core::Same, |draft, ctx| {
        let push = [height_push(ctx.height() + 1), vec![1, 2, 3, 4]].concat();
        coinbase_script(draft, push)
    }),
    received(
        "the height is not pushed in the shortest form",
        "CoinbaseHeight",
        Core::Same,
        |draft, ctx| {
            let [low, high, ..] = ctx.height().to_le_bytes();
            coinbase_script(draft, vec![3, low, high, 0, 9, 9])
        },
    ),
    received("the coinbase script has 1 byte", "CoinbaseScriptLength", Core::Same, |draft, _| {
        coinbase_script(draft, vec![0x51])
    }),
    received(
        "the coinbase script has 101 bytes",
        "CoinbaseScriptLength",
        Core::Same,
        |draft, ctx| {
            let mut script = height_push(ctx.height());
            script.resize(101, 0);
            coinbase_script(draft, script)
        },
    ),
    connected(
        "the coinbase claims one satoshi too much",
        "CoinbaseAmount",
        Core::Same,
        |draft, ctx| {
            draft.block.transactions[0].outputs[0].value.0 = subsidy(ctx.height()) + 1;
            true
        },
    ),
    heavy("20,001 signature operations", "TooManySigops", too_many_sigops),
    heavy("1,000,001 bytes", "BlockTooLarge", one_byte_too_large),
];

fn coinbase_script(draft: &mut Draft, script: Vec<u8>) -> bool {
    draft.block.transactions[0].inputs[0].script_sig = Script::from(script);
    true
}

/// CVE-2012-2459: duplicating the last of three transactions preserves the merkle root.
fn doubled_tail(draft: &mut Draft, ctx: &mut MutationContext<'_>) -> bool {
    let Some(coin) = ctx.left.pop() else {
        return false;
    };
    let third = ctx.factory.pay(&TxSpec::plain(&[coin], 1, 0)).0;
    draft.block.transactions.push(third.clone());
    draft.block.transactions.push(third);
    true
}

/// Makes the coinbase 64 bytes long: 60 fixed bytes, a 4-byte scriptSig and an empty scriptPubKey.
fn sixty_four_bytes(draft: &mut Draft, ctx: &mut MutationContext<'_>) -> bool {
    let mut script = height_push(ctx.height());
    script.resize(4, 7);
    draft.block.transactions[0].outputs =
        vec![TxOut { value: UncheckedAmount(0), script_pubkey: Script::default() }];
    coinbase_script(draft, script)
}

fn too_many_sigops(draft: &mut Draft, ctx: &mut MutationContext<'_>) -> bool {
    let others = draft.block.transactions[1].outputs.len();
    let output = ctx.factory.output(3, 0);
    draft.block.transactions[0].outputs = vec![output; 20_001 - others];
    true
}

/// Pads the block with bogus inputs, which works because size is checked first. A separate test
/// covers an oversized block that is otherwise valid.
fn one_byte_too_large(draft: &mut Draft, _: &mut MutationContext<'_>) -> bool {
    use quarry_core::primitives::{Encode, Txid};
    let input = |index: u32, script_len: usize| TxIn {
        previous_output: OutPoint { txid: Txid::from_bytes([7; 32]), vout: index },
        script_sig: Script::from(vec![0; script_len]),
        sequence: FINAL,
    };
    let mut filler: Transaction = draft.block.transactions[1].clone();
    filler.inputs = (0..10).map(|index| input(index, 99_000)).collect();
    draft.block.transactions.push(filler);
    let missing = 1_000_001 - draft.block.encoded_len();
    let last = draft.block.transactions.last_mut().expect("just pushed");
    // The script's CompactSize length prefix keeps its width.
    last.inputs[9].script_sig = Script::from(vec![0; 99_000 + missing]);
    draft.block.encoded_len() == 1_000_001
}
