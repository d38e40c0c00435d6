//! A transaction's scripts, and the check of each input's signature.

use maud::{Markup, html};
use quarry_core::keys::{SighashCache, parse_script_sig, verify};
use quarry_core::primitives::{Script, TxOut};

use super::lookup::TxDetails;
use super::{MAX_LISTED, unlisted_note};
use crate::format::asm;

/// Renders a collapsible section for each listed input and output.
pub(super) fn render(details: &TxDetails) -> Markup {
    let tx = &details.tx;
    let digests = SighashCache::new(tx);
    let inputs = tx.inputs.iter().zip(&details.spent).take(MAX_LISTED);
    html! {
        @for (index, (input, spent)) in inputs.enumerate() {
            details open[index == 0] {
                summary { "Input " (index) }
                dl.facts {
                    dt { "scriptSig" } dd.mono { (asm(input.script_sig.as_bytes())) }
                    @if let Some(spent) = spent {
                        dt { "Unlocks" } dd.mono { (asm(spent.script_pubkey.as_bytes())) }
                    }
                    @if !tx.is_coinbase() {
                        (signature(&digests, index, &input.script_sig, spent.as_ref()))
                    }
                }
            }
        }
        (unlisted_note(tx.inputs.len()))
        @for (index, output) in tx.outputs.iter().take(MAX_LISTED).enumerate() {
            details open[index == 0] {
                summary { "Output " (index) }
                dl.facts {
                    dt { "scriptPubKey" } dd.mono { (asm(output.script_pubkey.as_bytes())) }
                }
            }
        }
        (unlisted_note(tx.outputs.len()))
    }
}

/// Explains the signature of input `index`. It is verified here, because the node has not verified
/// the signatures of a block that it never connected.
fn signature(
    digests: &SighashCache,
    index: usize,
    script: &Script,
    spent: Option<&TxOut>,
) -> Markup {
    let (signature, key) = match parse_script_sig(script) {
        Ok(parts) => parts,
        Err(error) => {
            return html! { dt { "Signature" } dd { span.badge.bad { "malformed" } " " (error) } };
        }
    };
    let der = signature.to_der();
    let (r, s) = split_der(&der);
    html! {
        dt { "Public key" } dd.mono { (hex::encode(key.to_bytes())) }
        dt { "Its HASH160" } dd.mono { (key.pubkey_hash()) }
        dt { "Signature r" } dd.mono { (hex::encode(r)) }
        dt { "Signature s" } dd.mono { (hex::encode(s)) }
        @if let Some(TxOut { script_pubkey, .. }) = spent {
            @let digest = digests.signature_hash(index, script_pubkey);
            dt { "Signed digest" } dd.mono { (hex::encode(digest)) }
            dt { "Check" }
            dd {
                @if script_pubkey.as_p2pkh() != Some(key.pubkey_hash()) {
                    span.badge.bad { "invalid" }
                    " The key does not have the hash that the coin names."
                } @else if verify(&key, &digest, &signature) {
                    span.badge.good { "valid" }
                    " The key has the hash that the coin names, and its signature covers all \
                     inputs and outputs (SIGHASH_ALL)."
                } @else {
                    span.badge.bad { "invalid" } " The key did not sign this digest."
                }
            }
        }
    }
}

/// Returns `r` and `s` of a signature in strict DER, which is `30 length 02 length r 02 length s`.
fn split_der(der: &[u8]) -> (&[u8], &[u8]) {
    let r_length = usize::from(der[3]);
    let (r, rest) = der[4..].split_at(r_length);
    let s = &rest[2..];
    // DER puts a zero before a number whose highest bit is set.
    (r.strip_prefix(&[0]).unwrap_or(r), s)
}
