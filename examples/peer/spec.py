"""A chain spec, and the chain ID and genesis block that follow from it."""

import tomllib
from decimal import Decimal
from hashlib import sha256
from typing import Any

from base58 import b58decode_check
from bitcoin.core import COIN, CBlock, CTransaction, CTxIn, CTxOut
from bitcoin.core.script import OP_CHECKSIG, CScript

CHAIN_ID_FIELDS = """
    name genesis.time genesis.bits genesis.nonce genesis.message genesis.payout pow_limit target_spacing
    retarget.rule retarget.half_life retarget.stall_after retarget.stall_doubling subsidy halving_interval
    coinbase_maturity max_block_size max_block_sigops max_future_drift address_version wif_version coin_type
"""
PUBLIC_KEY_DIGITS = 130


class Spec:
    """Parses the TOML that `quarry chain show` prints."""

    def __init__(self, text: str) -> None:
        fields = tomllib.loads(text)
        fields["retarget"] = {"half_life": 0, "stall_after": 0, "stall_doubling": 0} | fields["retarget"]
        for table in ("genesis", "retarget"):
            fields |= {f"{table}.{key}": value for key, value in fields[table].items()}
        self.fields = fields

        message, payout = fields["genesis.message"].encode(), fields["genesis.payout"]
        if len(payout) == PUBLIC_KEY_DIGITS:
            script = CScript([bytes.fromhex(payout), OP_CHECKSIG])
        else:
            script = self.pay_to(payout)
            fields["genesis.payout"] = b58decode_check(payout)[1:].hex()
        fields["genesis.message"] = message.hex()
        fields["subsidy"] = int(Decimal(fields["subsidy"]) * COIN)

        preimage = "".join(f"{name}={fields[name]}\n" for name in CHAIN_ID_FIELDS.split())
        self.chain_id = sha256(preimage.encode()).digest()
        self.genesis = CBlock(
            nVersion=1,
            nTime=fields["genesis.time"],
            nBits=int(fields["genesis.bits"], 16),
            nNonce=fields["genesis.nonce"],
            vtx=[coinbase(CScript([0x1D00FFFF, b"\x04", message]), fields["subsidy"], script)],
        )

    def __getitem__(self, name: str) -> Any:
        return self.fields[name]

    def pay_to(self, address: str) -> CScript:
        """Returns the P2PKH script of an address."""
        payload = b58decode_check(address)
        if len(payload) != 21 or payload[0] != self["address_version"]:
            raise ValueError(f"expected an address of the network '{self['name']}'")
        return CScript(b"\x76\xa9\x14" + payload[1:] + b"\x88\xac")


def coinbase(input_script: CScript, satoshis: int, output_script: CScript) -> CTransaction:
    return CTransaction([CTxIn(scriptSig=input_script)], [CTxOut(satoshis, output_script)], nVersion=1)
