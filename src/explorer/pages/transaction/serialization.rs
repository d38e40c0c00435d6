//! A transaction's bytes, field by field.

use maud::Markup;
use quarry_core::keys::{Address, parse_script_sig};
use quarry_core::primitives::{
    Encode, SEQUENCE_FINAL, Script, Transaction, TxIn, TxOut, compact_size_len,
};
use quarry_core::util::format::{count, tail};

use super::MAX_LISTED;
use crate::format::{readable, utc};
use crate::pages::bytes::{Annotated, Role};
use crate::pages::layout::format_value;
use crate::regtest;
use crate::site::Site;

/// Lock times from this value on are Unix times, and lower ones are heights.
const LOCK_TIME_THRESHOLD: u32 = 500_000_000;

/// Renders the serialized transaction as an annotated hex dump. The first argument of each `field`
/// call is the field's length in bytes.
pub(super) fn render(site: &Site, tx: &Transaction) -> Markup {
    let bytes = tx.to_bytes();
    let mut fields = Annotated::new(&bytes);
    fields.field(4, Role::Number, "Version", tx.version);
    annotate_list(&mut fields, "Input", &tx.inputs, |fields, name, input| {
        annotate_input(fields, name, input, tx.is_coinbase());
    });
    annotate_list(&mut fields, "Output", &tx.outputs, |fields, name, output| {
        annotate_output(fields, name, output, site);
    });
    let lock_time = match tx.lock_time {
        0 => "None".to_owned(),
        _ if tx.inputs.iter().all(|input| input.sequence == SEQUENCE_FINAL) => {
            "Ignored, because all inputs are final".to_owned()
        }
        height @ ..LOCK_TIME_THRESHOLD => format!("Valid in blocks above height {height}"),
        time => format!("Valid after {}", utc(time)),
    };
    fields.field(4, Role::Number, "Lock time", lock_time);
    fields.render()
}

/// Annotates a count and the listed items. The other items share one field.
fn annotate_list<T: Encode>(
    fields: &mut Annotated<'_>,
    noun: &str,
    items: &[T],
    annotate: impl Fn(&mut Annotated<'_>, &str, &T),
) {
    let length = items.len();
    fields.field(compact_size_len(length), Role::Structure, format!("{noun} count"), length);
    let (listed, others) = items.split_at(length.min(MAX_LISTED));
    for (index, item) in listed.iter().enumerate() {
        annotate(fields, &format!("{noun} {index}"), item);
    }
    let bytes = others.iter().map(Encode::encoded_len).sum();
    let meaning = format!("{} more", others.len());
    fields.field(bytes, Role::Structure, format!("{noun}s from {MAX_LISTED}"), meaning);
}

fn annotate_input(fields: &mut Annotated<'_>, name: &str, input: &TxIn, is_coinbase: bool) {
    let coin = input.previous_output;
    let (txid, vout) = if is_coinbase {
        ("None: a coinbase spends no coin".to_owned(), "None".to_owned())
    } else {
        (format!("…{}", tail(&coin.txid.to_string())), coin.vout.to_string())
    };
    fields.field(32, Role::Hash, format!("{name}: previous txid"), txid);
    fields.field(4, Role::Number, "Previous output", vout);
    let script = &input.script_sig;
    annotate_script_length(fields, script);
    match parse_script_sig(script) {
        Ok((signature, _)) if !is_coinbase => {
            // The first push has the DER signature and one more byte, the sighash type.
            let length = signature.to_der().len();
            fields.field(1, Role::Structure, "Push", count(length + 1, "byte"));
            fields.field(length, Role::Proof, "Signature", "ECDSA r and s, in DER");
            fields.field(1, Role::Number, "Sighash type", "SIGHASH_ALL");
            fields.field(1, Role::Structure, "Push", "33 bytes");
            fields.field(33, Role::Proof, "Public key", "A compressed secp256k1 point");
        }
        Ok(_) | Err(_) => {
            fields.field(script.len(), Role::Proof, "Script", readable(script.as_bytes()));
        }
    }
    let sequence = match input.sequence {
        SEQUENCE_FINAL => "Final".to_owned(),
        sequence => format!("{sequence:#010x}: enables the lock time"),
    };
    fields.field(4, Role::Number, "Sequence", sequence);
}

fn annotate_output(fields: &mut Annotated<'_>, name: &str, output: &TxOut, site: &Site) {
    let amount = format!("{} satoshis = {}", output.value.0, format_value(output.value));
    fields.field(8, Role::Number, format!("{name}: value"), amount);
    let script = &output.script_pubkey;
    annotate_script_length(fields, script);
    let Some(hash) = script.as_p2pkh() else {
        fields.field(script.len(), Role::Hash, "Script", "Not P2PKH");
        return;
    };
    fields.field(3, Role::Structure, "Opcodes", "OP_DUP OP_HASH160, push 20 bytes");
    let address = Address::new(hash, site.reader().spec().address_version);
    let owner = match regtest::label(site, hash) {
        Some(label) => format!("{address} ({label})"),
        None => address.to_string(),
    };
    fields.field(20, Role::Hash, "Public key hash", owner);
    fields.field(2, Role::Structure, "Opcodes", "OP_EQUALVERIFY OP_CHECKSIG");
}

fn annotate_script_length(fields: &mut Annotated<'_>, script: &Script) {
    let length = script.len();
    fields.field(compact_size_len(length), Role::Structure, "Script length", count(length, "byte"));
}
