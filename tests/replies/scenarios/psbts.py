"""PSBTs of both versions in every state."""

import base64
import struct

import coins
from blocks import with_length
from client import Client
from coins import Coin
from keys import ADDRESS, EXTERNAL, EXTERNAL_SCRIPT, KEY, PUBKEY, TPRV, UNKNOWN_HASH
from session import Session

ORIGIN_DESCRIPTOR = f"pkh([deadbeef/1h/2]{PUBKEY})"


def run(session: Session) -> None:
    node = session.start(wallets=["alice"])
    funds = coins.fund(node, node.call("getnewaddress"))
    for version in [0, 2]:
        states(node, funds[0], version)
    conversions(node, funds[0])
    joins(node, funds[0])
    for psbt in [*rare_fields(), "", "x", "cHNidP8="]:
        inspect(node, psbt)


def inspect(node: Client, psbt: str) -> None:
    node.each("decodepsbt", [psbt])
    node.each("analyzepsbt", [psbt])
    node.each("finalizepsbt", [psbt], [psbt, True], [psbt, False])


def states(node: Client, coin: Coin, version: int) -> None:
    """Takes a PSBT with one input of the wallet and one of `KEY` from creation to extraction."""
    inputs = [coin.outpoint(), {"txid": node.peek("listunspent")[0]["txid"], "vout": 0}]
    outputs = {ADDRESS: 60, node.call("getrawchangeaddress"): 38.999, EXTERNAL: 1}
    created = node.call("createpsbt", inputs, outputs, 7, psbt_version=version)
    updated = node.call("utxoupdatepsbt", created)
    described = node.call(
        "utxoupdatepsbt", created, [ORIGIN_DESCRIPTOR, {"desc": f"pkh({TPRV}/*)", "range": 1}]
    )
    by_wallet = node.call("walletprocesspsbt", described, finalize=False)["psbt"]
    by_key = node.call("descriptorprocesspsbt", created, [f"pkh({KEY})"], finalize=False)["psbt"]
    half_final = node.call("walletprocesspsbt", created)["psbt"]
    signed = node.call("combinepsbt", [by_wallet, by_key])
    final = node.call("finalizepsbt", signed, False)["psbt"]
    unknown = node.call(
        "createpsbt", [Coin(UNKNOWN_HASH, 0, 1).outpoint()], {}, psbt_version=version
    )
    empty = node.call("createpsbt", [], [], psbt_version=version)
    overspent = node.call("createpsbt", [coin.outpoint()], {EXTERNAL: 51}, psbt_version=version)
    overspent = node.call("utxoupdatepsbt", overspent)

    for psbt in [
        created,
        updated,
        described,
        by_wallet,
        by_key,
        half_final,
        signed,
        final,
        unknown,
        empty,
        overspent,
    ]:
        inspect(node, psbt)
        node.attempt("walletprocesspsbt", psbt)
        node.attempt("descriptorprocesspsbt", psbt, [f"pkh({KEY})"])
    for options in [["ALL", False], ["DEFAULT", True, False], [None, None, True], ["NONE"]]:
        node.attempt("walletprocesspsbt", by_key, True, *options)
        node.attempt("descriptorprocesspsbt", by_wallet, [f"pkh({KEY})"], *options)
    node.each("walletprocesspsbt", [created, False], [created, False, None, False])
    node.each(
        "descriptorprocesspsbt", [created, [ORIGIN_DESCRIPTOR]], [created, []], [created, ["x"]]
    )
    node.each("combinepsbt", [[created]], [[created, unknown]], [[]], [[1]])


def conversions(node: Client, coin: Coin) -> None:
    unsigned = node.peek("createrawtransaction", [coin.outpoint()], {EXTERNAL: 1})
    signed = coins.spend(node, coin).hex
    node.each(
        "converttopsbt",
        [unsigned],
        [unsigned, None, False, 2],
        [unsigned, None, True, 0],
        [unsigned, None, None, 1],
        [signed],
        [signed, False],
        [signed, True],
        ["x"],
    )
    node.each("createpsbt", [[], []], {"inputs": [], "outputs": [], "psbt_version": 1})


def joins(node: Client, coin: Coin) -> None:
    # With one input and one output in total, the random shuffle has only one result.
    with_input = node.call("createpsbt", [coin.outpoint()], [], 9)
    with_output = node.call("createpsbt", [], {EXTERNAL: 1}, 5)
    version_2 = node.call("createpsbt", [], {EXTERNAL: 1}, psbt_version=2)
    for parts in [
        [with_input, with_output],
        [with_input] * 2,
        [with_input, version_2],
        [with_input],
        [1, 2],
    ]:
        node.attempt("joinpsbts", parts)


def rare_fields() -> list[str]:
    """Version 2 PSBTs with the optional fields of BIP174 and BIP370 that no method writes."""

    def number(value: int) -> bytes:
        return struct.pack("<I", value)

    required = {0x02: number(2), 0x04: b"\x01", 0x05: b"\x01", 0xFB: number(2)}
    outpoint = {0x0E: bytes.fromhex(UNKNOWN_HASH), 0x0F: number(1)}
    output = {0x03: struct.pack("<q", 1000), 0x04: bytes.fromhex(EXTERNAL_SCRIPT)}
    return [
        encode(required, outpoint, output),
        encode(required | {0x06: b"\x05"}, outpoint | {0x11: number(600_000_000)}, output),
        encode(required | {0x03: number(3), 0x06: b"\x02"}, outpoint | {0x12: number(9)}, output),
        encode(required, outpoint | {0x03: number(1), 0x10: number(4)}, output),
        encode(
            required | {0x70: b"\x01"}, outpoint | {0x03: number(0x83)}, output | {0x04: b"\x6a"}
        ),
        encode(required, outpoint, output | {0x03: struct.pack("<q", -5)}),
    ]


def encode(*maps: dict[int, bytes]) -> str:
    raw = b"psbt\xff"
    for fields in maps:
        for key_type, value in sorted(fields.items()):
            raw += with_length(bytes([key_type])) + with_length(value)
        raw += b"\0"
    return base64.b64encode(raw).decode()
