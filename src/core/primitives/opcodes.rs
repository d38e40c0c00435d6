//! The script opcodes that Quarry writes or recognizes (Bitcoin Core, `script/script.h`).
//!
//! An opcode from 1 to 75 is a *direct push*: it pushes that many of the bytes that follow it.

pub(crate) const OP_0: u8 = 0x00;
pub(crate) const OP_PUSHBYTES_8: u8 = 8;
pub(crate) const OP_PUSHBYTES_20: u8 = 20;
pub(crate) const OP_PUSHBYTES_33: u8 = 33;
pub(crate) const OP_PUSHBYTES_65: u8 = 65;
pub(crate) const OP_PUSHBYTES_75: u8 = 75;
pub(crate) const OP_PUSHDATA1: u8 = 0x4c;
pub(crate) const OP_PUSHDATA2: u8 = 0x4d;
pub(crate) const OP_PUSHDATA4: u8 = 0x4e;
/// Pushes the number 1. `OP_2` to `OP_16` follow it.
pub(crate) const OP_1: u8 = 0x51;
pub(crate) const OP_DUP: u8 = 0x76;
pub(crate) const OP_EQUALVERIFY: u8 = 0x88;
pub(crate) const OP_HASH160: u8 = 0xa9;
pub(crate) const OP_CHECKSIG: u8 = 0xac;
pub(crate) const OP_CHECKSIGVERIFY: u8 = 0xad;
pub(crate) const OP_CHECKMULTISIG: u8 = 0xae;
pub(crate) const OP_CHECKMULTISIGVERIFY: u8 = 0xaf;
