"""Blocks that the node mines: the generating methods, the faucet and reorgs on demand."""

import blocks
import coins
from client import Client
from coins import Coin
from keys import (
    ADDRESS,
    EXTERNAL,
    EXTERNAL_ADDRESSES,
    FAUCET_KEY,
    PUBKEY,
    TPRV,
    UNKNOWN_HASH,
)
from session import Session


def run(session: Session) -> None:
    node = session.start(wallets=["alice"])
    # With these coins, the faucet needs no reward with a random txid.
    faucet_address = coins.address_of(node, FAUCET_KEY)
    funds = coins.fund(node, node.call("getnewaddress"), *[faucet_address] * 3)
    height = node.peek("getblockcount")

    generate(session, node, funds[0], funds[1])
    faucet(node)
    session.name_blocks(node, height)
    reorgs(session, node, funds[2], height)


def generate(session: Session, node: Client, coin: Coin, other_coin: Coin) -> None:
    for method, payout in [
        ("generatetoaddress", EXTERNAL),
        ("generatetodescriptor", f"pkh({PUBKEY})"),
    ]:
        node.each(
            method,
            [2, payout],
            [0, payout],
            [1, payout, 0],
            [1, payout, 1_000_000, 5],
            [1, payout, None, None],
            [-1, payout],
            [1, payout, -1],
            [1, payout, None, -1],
            [1, "x"],
            [1, f"pkh({TPRV}/*)"],
        )

    pending = coins.send(node, coin)
    raw = coins.spend(node, other_coin)
    unsubmitted = node.call("generateblock", EXTERNAL, [pending.txid, raw.hex], False)
    header = unsubmitted["hex"][:160]
    session.placeholders.add(blocks.txid_of(header), "<unsubmitted block>")
    node.each(
        "generateblock",
        [EXTERNAL, []],
        [f"addr({EXTERNAL})", [pending.txid, raw.hex], True],
        [EXTERNAL, [raw.hex]],
        [EXTERNAL, [UNKNOWN_HASH]],
        [EXTERNAL, ["00"]],
        [EXTERNAL, [1]],
        ["x", []],
    )
    node.ask("getblockcount getrawmempool")


def faucet(node: Client) -> None:
    node.each(
        "faucet",
        [EXTERNAL],
        [EXTERNAL, None],
        [EXTERNAL_ADDRESSES, "0.00000001"],
        [ADDRESS, 2.5],
        [EXTERNAL, 0],
        [EXTERNAL, 20_000],
        [[]],
        [[1]],
        [1],
        ["x"],
    )


def reorgs(session: Session, node: Client, coin: Coin, height: int) -> None:
    def reorg(*params: object, **named: object) -> None:
        session.name_blocks(node, height)
        node.attempt("reorg", *params, **named)
        session.name_blocks(node, height)
        node.ask("getrawmempool getbalances listpayments")

    def confirmed_payment() -> str:
        txid = node.call("sendtoaddress", EXTERNAL, 1)
        node.call("generatetoaddress", 1, EXTERNAL)
        return str(txid)

    reorg(2)
    reorg(0)
    reorg(1000)
    reorg(1, [UNKNOWN_HASH])
    reorg(1, [1])

    parent = coins.send(node, coin)
    coins.send(node, parent.change)
    node.call("generatetoaddress", 1, EXTERNAL)
    reorg(1, None, [parent.txid])
    reorg(2, [parent.txid], [], [])

    reorg(1, double_spend=[confirmed_payment()])
    reorg(double_spend=[confirmed_payment()], address=EXTERNAL)
    reorg(1, unconfirm=[confirmed_payment()])
    dropped = confirmed_payment()
    reorg(1, drop=[dropped])
    node.each("getpayment", [dropped])
    node.ask("getwalletbalance")

    # The node lacks the key of this coin, so it replaces the faucet's payment instead.
    payment = coins.send(node, Coin(node.call("faucet", ADDRESS)["txid"], 0, 1))
    node.call("generatetoaddress", 1, EXTERNAL)
    reorg(2, double_spend=[payment.txid])
