//! Disassembles scripts in Esplora's notation, which names every push.

const PUSHDATA1: u8 = 0x4c;
const PUSHDATA4: u8 = 0x4e;
const NOP: u8 = 0x61;

/// The names of the opcodes from `OP_NOP` on, without `OP_`.
const NAMES: &str = "NOP VER IF NOTIF VERIF VERNOTIF ELSE ENDIF VERIFY RETURN TOALTSTACK \
    FROMALTSTACK 2DROP 2DUP 3DUP 2OVER 2ROT 2SWAP IFDUP DEPTH DROP DUP NIP OVER PICK ROLL ROT SWAP \
    TUCK CAT SUBSTR LEFT RIGHT SIZE INVERT AND OR XOR EQUAL EQUALVERIFY RESERVED1 RESERVED2 1ADD \
    1SUB 2MUL 2DIV NEGATE ABS NOT 0NOTEQUAL ADD SUB MUL DIV MOD LSHIFT RSHIFT BOOLAND BOOLOR \
    NUMEQUAL NUMEQUALVERIFY NUMNOTEQUAL LESSTHAN GREATERTHAN LESSTHANOREQUAL GREATERTHANOREQUAL \
    MIN MAX WITHIN RIPEMD160 SHA1 SHA256 HASH160 HASH256 CODESEPARATOR CHECKSIG CHECKSIGVERIFY \
    CHECKMULTISIG CHECKMULTISIGVERIFY NOP1 CLTV CSV NOP4 NOP5 NOP6 NOP7 NOP8 NOP9 NOP10 CHECKSIGADD";

/// Disassembles any bytes; a coinbase's script need not be well formed.
pub(super) fn asm(script: &[u8]) -> String {
    let mut words = Vec::new();
    let mut rest = script;
    while let Some((&opcode, after)) = rest.split_first() {
        let width = match opcode {
            PUSHDATA1..=PUSHDATA4 => 1 << (opcode - PUSHDATA1),
            _ => 0,
        };
        let Some((length, after)) = after.split_at_checked(width) else {
            return words.join(" ") + "<unexpected end>";
        };
        let length = match opcode {
            ..PUSHDATA1 => usize::from(opcode),
            _ => length
                .iter()
                .rfold(0, |sum, byte| sum << 8 | usize::from(*byte)),
        };
        words.push(name(opcode));
        let Some((data, after)) = after.split_at_checked(length) else {
            return words.join(" ") + " <push past end>";
        };
        if !data.is_empty() {
            words.push(hex::encode(data));
        }
        rest = after;
    }
    words.join(" ")
}

fn name(opcode: u8) -> String {
    match opcode {
        0 => "OP_0".to_owned(),
        1..PUSHDATA1 => format!("OP_PUSHBYTES_{opcode}"),
        PUSHDATA1..=PUSHDATA4 => format!("OP_PUSHDATA{}", 1 << (opcode - PUSHDATA1)),
        0x4f => "OP_PUSHNUM_NEG1".to_owned(),
        0x50 => "OP_RESERVED".to_owned(),
        0x51..NOP => format!("OP_PUSHNUM_{}", opcode - 0x50),
        NOP..0xff => match NAMES.split(' ').nth(usize::from(opcode - NOP)) {
            Some(name) => format!("OP_{name}"),
            None => format!("OP_RETURN_{opcode}"),
        },
        0xff => "OP_INVALIDOPCODE".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Esplora's server formats scripts with rust-bitcoin.
    #[test]
    fn asm_matches_rust_bitcoin_for_every_opcode() {
        for opcode in 0..=u8::MAX {
            for after in [&[][..], &[0], &[2, 0, 0, 0, 0xab, 0xcd], &[0x51; 90]] {
                let script = [&[0x76, opcode], after].concat();
                let expected = bitcoin::Script::from_bytes(&script).to_asm_string();
                assert_eq!(asm(&script), expected, "{script:02x?}");
            }
        }
    }
}
