"""Gives a node mature coins, and spends them in raw transactions."""

from dataclasses import dataclass

import blocks
from client import Client
from keys import ADDRESS, EXTERNAL_SCRIPT, KEY, SCRIPT

MATURITY = 100


@dataclass(frozen=True)
class Coin:
    """An output that `KEY` can spend."""

    txid: str
    vout: int
    amount: float

    def outpoint(self) -> dict[str, object]:
        return {"txid": self.txid, "vout": self.vout}

    def prevtx(self) -> dict[str, object]:
        return self.outpoint() | {"scriptPubKey": SCRIPT, "amount": self.amount}


@dataclass(frozen=True)
class Spend:
    """A signed transaction. Its first output goes back to `KEY`."""

    hex: str
    txid: str
    change: Coin


def fund(node: Client, *addresses: str) -> list[Coin]:
    """Mines a mature reward for each address. Returns 20 more rewards, which `KEY` can spend."""
    scripts = [script_of(node, address) for address in addresses]
    rewards = blocks.extend(node, [SCRIPT] * 20)
    blocks.extend(node, scripts + [EXTERNAL_SCRIPT] * MATURITY)
    return [Coin(block.coinbase_txid, 0, 50) for block in rewards]


def spend(
    node: Client,
    coin: Coin,
    fee: float = 0.0001,
    payments: dict[str, float] | None = None,
    replaceable: bool = True,
    lock_time: int = 0,
) -> Spend:
    """Signs a transaction, without sending it."""
    payments = payments or {}
    change = round(coin.amount - fee - sum(payments.values()), 8)
    outputs = {ADDRESS: change} | payments
    unsigned = node.peek("createrawtransaction", [coin.outpoint()], outputs, lock_time, replaceable)
    signed = node.peek("signrawtransactionwithkey", unsigned, [KEY], [coin.prevtx()])["hex"]
    txid = blocks.txid_of(signed)
    return Spend(signed, txid, Coin(txid, 0, change))


def send(
    node: Client, coin: Coin, fee: float = 0.0001, payments: dict[str, float] | None = None
) -> Spend:
    signed = spend(node, coin, fee, payments)
    node.call("sendrawtransaction", signed.hex)
    blocks.sync_wallets(node)
    return signed


def script_of(node: Client, address: str) -> str:
    return str(node.peek("validateaddress", address)["scriptPubKey"])


def with_checksum(node: Client, descriptor: str) -> str:
    return f"{descriptor}#{node.peek('getdescriptorinfo', descriptor)['checksum']}"


def address_of(node: Client, key: str) -> str:
    return str(node.peek("deriveaddresses", with_checksum(node, f"pkh({key})"))[0])
