//! Mutations of a scriptSig. Each changes the txid, so the reference model no longer finds the
//! transaction in its set of validly signed ones.

use quarry_core::primitives::Script;

use super::{Core, Draft, Mutation, MutationContext, connected};
use crate::factory::pushes;
use crate::sighash;

/// The scriptSig mutations.
pub const ALL: &[Mutation] = &[
    connected("a high S", "InputScript", Core::Accepts, |draft, ctx| {
        let high = high_s(&signature(draft, ctx));
        write(draft, ctx, &high, sighash::ALL)
    }),
    connected("a hash type of NONE", "InputScript", Core::Accepts, |draft, ctx| {
        let key = ctx.spent[0].key;
        let signature = ctx.factory.signature(&draft.block.transactions[1], 0, key, sighash::NONE);
        write(draft, ctx, &signature, sighash::NONE)
    }),
    connected("an uncompressed key of another hash", "InputScript", SCRIPT, |draft, ctx| {
        let mut signature = signature(draft, ctx);
        signature.push(sighash::ALL);
        let key = ctx.factory.keys[ctx.spent[0].key].public.serialize_uncompressed();
        script(draft, pushes(&[&signature, &key]))
    }),
    connected("no script", "InputScript", SCRIPT, |draft, _| script(draft, Script::default())),
    connected("a signature that is not strict DER", "InputScript", SCRIPT, |draft, ctx| {
        let mut der = signature(draft, ctx);
        der.push(0);
        write(draft, ctx, &der, sighash::ALL)
    }),
    connected("another key", "WrongKey", SCRIPT, |draft, ctx| {
        let other = (ctx.spent[0].key + 1) % crate::factory::KEYS;
        let mut signature =
            ctx.factory.signature(&draft.block.transactions[1], 0, other, sighash::ALL);
        signature.push(sighash::ALL);
        let key = ctx.factory.keys[other].public.serialize();
        script(draft, pushes(&[&signature, &key]))
    }),
    connected("a signature of something else", "BadSignature", SCRIPT, |draft, ctx| {
        let signature = ctx.factory.sign_digest(&[5; 32], ctx.spent[0].key);
        write(draft, ctx, &signature.serialize_der(), sighash::ALL)
    }),
    connected("an output changed after signing", "BadSignature", SCRIPT, |draft, _| {
        draft.block.transactions[1].outputs[0].value.0 -= 1;
        true
    }),
];

/// Bitcoin Core's reject reason for any script failure, since version 30.
const SCRIPT: Core = Core::Rejects("block-script-verify-flag-failed");

fn signature(draft: &Draft, ctx: &MutationContext<'_>) -> Vec<u8> {
    ctx.factory.signature(&draft.block.transactions[1], 0, ctx.spent[0].key, sighash::ALL)
}

fn script(draft: &mut Draft, script: Script) -> bool {
    draft.block.transactions[1].inputs[0].script_sig = script;
    true
}

fn write(draft: &mut Draft, ctx: &MutationContext<'_>, der: &[u8], hash_type: u8) -> bool {
    let signature = [der, &[hash_type]].concat();
    let key = ctx.factory.keys[ctx.spent[0].key].public.serialize();
    script(draft, pushes(&[&signature, &key]))
}

/// Returns the high-S form of a signature, with S replaced by the curve order minus S.
///
/// # Panics
/// If `der` is not a valid low-S signature.
pub fn high_s(der: &[u8]) -> Vec<u8> {
    let signature = secp256k1::ecdsa::Signature::from_der(der).expect("a signature");
    let mut compact = signature.serialize_compact();
    let s = secp256k1::SecretKey::from_slice(&compact[32..]).expect("S is below the order");
    compact[32..].copy_from_slice(&s.negate().secret_bytes());
    let high = secp256k1::ecdsa::Signature::from_compact(&compact).expect("S is below the order");
    high.serialize_der().to_vec()
}
