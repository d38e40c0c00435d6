//! Bitcoin Core's notation of scripts, for `asm` fields.

use bitcoin::opcodes::all::{OP_CHECKSIGADD, OP_CLTV, OP_CSV, OP_INVALIDOPCODE};
use bitcoin::script::{Instruction, Script};
use data_encoding::HEXLOWER;
use itertools::Itertools;
use quarry_core::keys::SIGHASH_ALL;

/// The first byte of a DER signature.
const DER_SEQUENCE: u8 = 0x30;

/// Disassembles the script of an input. A signature's sighash type is shown as `[ALL]`.
pub(crate) fn script_sig_asm(script: &[u8]) -> String {
    asm(script, true)
}

/// Disassembles the script of an output.
pub(crate) fn script_pubkey_asm(script: &[u8]) -> String {
    asm(script, false)
}

/// Disassembles a script like Bitcoin Core's `ScriptToAsmStr`. Signatures are recognized only if
/// `is_input` is set.
fn asm(script: &[u8], is_input: bool) -> String {
    Script::from_bytes(script)
        .instructions()
        .map(|parsed| match parsed {
            Ok(instruction) => instruction_asm(instruction, is_input),
            Err(_) => "[error]".to_owned(),
        })
        .join(" ")
}

fn instruction_asm(instruction: Instruction<'_>, is_input: bool) -> String {
    if let Some(number) = instruction.script_num() {
        return number.to_string();
    }
    match instruction {
        Instruction::PushBytes(data) => match data.as_bytes() {
            [signature @ .., SIGHASH_ALL] if is_input && signature.starts_with(&[DER_SEQUENCE]) => {
                format!("{}[ALL]", HEXLOWER.encode(signature))
            }
            data => HEXLOWER.encode(data),
        },
        Instruction::Op(OP_CLTV) => "OP_CHECKLOCKTIMEVERIFY".to_owned(),
        Instruction::Op(OP_CSV) => "OP_CHECKSEQUENCEVERIFY".to_owned(),
        // `OP_CHECKSIGADD` is the highest opcode that has been assigned a meaning.
        Instruction::Op(op) if op.to_u8() <= OP_CHECKSIGADD.to_u8() || op == OP_INVALIDOPCODE => {
            op.to_string()
        }
        Instruction::Op(_) => "OP_UNKNOWN".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use quarry_core::primitives::{PubkeyHash, Script};

    use super::*;

    #[test]
    fn asm_matches_bitcoin_core() {
        let output = Script::p2pkh(&PubkeyHash::from_bytes([0xab; 20]));
        let expected = format!("OP_DUP OP_HASH160 {} OP_EQUALVERIFY OP_CHECKSIG", "ab".repeat(20));
        assert_eq!(asm(output.as_bytes(), false), expected);
        assert_eq!(asm(&[4, 0xff, 0xff, 0x00, 0x1d, 1, 4], true), "486604799 4");
        assert_eq!(asm(&[5, 0x30, 1, 2, 3, 1], true), "30010203[ALL]");
        for broken in [&[0x4c][..], &[0x4c, 5, 1], &[75], &[0x4d, 1, 0]] {
            assert_eq!(asm(broken, true), "[error]");
        }
    }

    #[test]
    fn asm_reads_every_push_and_names_every_opcode() {
        let asm = |text: &str| asm(&hex::decode(text).unwrap(), false);
        for push in ["05", "4c05", "4d0500", "4e05000000"] {
            assert_eq!(asm(&format!("{push}aabbccddee87")), "aabbccddee OP_EQUAL");
        }
        assert_eq!(asm("004c004f600182020100"), "0 0 -1 16 -2 1");
        assert_eq!(
            asm("6ab1b2bbff"),
            "OP_RETURN OP_CHECKLOCKTIMEVERIFY OP_CHECKSEQUENCEVERIFY OP_UNKNOWN OP_INVALIDOPCODE"
        );
    }
}
