"""The invariants of payments. Each check gets a chain on which all nodes agree.

1. Every reported payment has arrived exactly once, or `wallet history` says why it has not. No
   other payment has arrived.
2. A payment is lost only by a conflict, or if the wallet had no safer coins.
3. `get-balance` is right with and without a node, and the recovery phrase restores that balance.
"""

import math
from collections.abc import Iterator

from ledger import Chain, Coin, Ledger, satoshis
from nodes import Failure, Node
from payment import Payment

MAX_CHAINED_TRANSACTIONS = 25
MAX_INPUTS = 600
SETTLED_DEPTH = 100
# No fee in the walk comes near this many satoshis.
FEE_MARGIN = 1_000_000


def available_coins(payment: Payment, view: Chain, senders: dict[str, Node]) -> list[Coin]:
    """Coins that the wallet could certainly spend, in whichever order concurrent calls ran."""
    unconfirmed = (payment.others | payment.mempool) - view.heights.keys() - {payment.txid}
    reserved = {point for txid in unconfirmed for point in view.inputs(txid)}
    own = {txid for txid in unconfirmed if senders.get(txid) is payment.node}
    # The mempool's limits cannot apply if the wallet's transactions have few relatives.
    ancestors = {ancestor for txid in own for ancestor in view.ancestry(txid)}
    relatives = ancestors | {txid for txid in unconfirmed if view.ancestry(txid) & ancestors}
    if len(relatives) >= MAX_CHAINED_TRANSACTIONS - 1:
        own = set()
    with_change = {txid for txid in own & payment.mempool if not view.excludes(txid)}
    return [
        coin
        for point, coin in view.unspent(payment.node.wallet.name, with_change)
        if point not in reserved and payment.source in (None, coin.address)
    ]


def could_pay(payment: Payment, view: Chain, senders: dict[str, Node], below: float) -> bool:
    """Whether the available coins with an origin below a height covered the payment."""
    values = [it.value for it in available_coins(payment, view, senders) if it.origin < below]
    return sum(sorted(values)[-MAX_INPUTS:]) >= payment.amount + FEE_MARGIN * bool(payment.fee_rate)


def check_loss(ledger: Ledger, payment: Payment, senders: dict[str, Node]) -> None:
    """Without a conflict, a payment is lost only if the wallet had no safer coins."""
    view = Chain(ledger, payment.tip)
    origin = view.origin(payment.txid)
    if could_pay(payment, view, senders, origin):
        raise Failure(
            f"a payment was lost although the wallet had safer coins: at height {view.height}, "
            f"{payment} with a coin of origin {origin}"
        )


def check_conflict(chain: Chain, previous: Chain, txid: str, senders: dict[str, Node]) -> None:
    """A wallet on one machine never double-spends coins that no reorg has put in doubt."""
    node = senders[txid]
    if any(other is not node and other.wallet is node.wallet for other in senders.values()):
        return
    for rival in chain.conflicts(txid):
        if rival in previous.heights or max(map(previous.origin, [txid, rival])) < math.inf:
            raise Failure(f"{node} has double-spent its own transaction: {txid} and {rival}")


def check_report(chain: Chain, payment: Payment, senders: dict[str, Node]) -> None:
    """What `send` reported is true."""
    arrivals = chain.arrivals[payment.address, payment.amount]
    if arrivals != (payment.txid in chain.heights):
        raise Failure(f"a payment has arrived {arrivals} times: {payment}")
    if payment.txid:
        transaction = chain.ledger.transactions[payment.txid]
        spent = sum(chain.coin(point).value for point in transaction.inputs)
        fee = spent - sum(value for _, value in transaction.outputs)
        if fee != satoshis(payment.result["fee"]) or bool(fee) != bool(payment.fee_rate):
            raise Failure(f"a payment has the unexpected fee {fee}: {payment}")
        if not arrivals and Chain(chain.ledger, payment.tip).conflicts(payment.txid):
            raise Failure(f"a payment spends a coin that its chain had spent: {payment}")
    elif payment.result.get("error") == "Not enough funds!":
        view = Chain(chain.ledger, payment.tip)
        if could_pay(payment, view, senders, math.inf):
            raise Failure(f"a payment was rejected although the funds sufficed: {payment}")


def check_price(view: Chain, payment: Payment, *, has_peers: bool) -> bool:
    """A payment pays for its unconfirmed ancestors only if the wallet lacks deep confirmed coins.

    Returns whether the wallet had such coins.
    """
    others = (payment.others | payment.mempool) - {payment.txid}
    reserved = {point for txid in others for point in view.inputs(txid)}
    deep = sum(
        coin.value
        for point, coin in view.unspent(payment.node.wallet.name, set())
        if point not in reserved and view.height + 1 - coin.origin >= SETTLED_DEPTH
    )
    has_deep_coins = has_peers and deep >= payment.amount + FEE_MARGIN
    txids = {payment.txid} if has_deep_coins else view.ancestry(payment.txid)
    paid_for = [view.ledger.transactions[txid] for txid in txids]
    # Change that would cost more than it is worth goes to the fee.
    size = 182 + sum(10 + 148 * len(it.inputs) + 34 * len(it.outputs) for it in paid_for)
    if satoshis(payment.result["fee"]) > size * payment.fee_rate:
        raise Failure(f"the fee {payment.result['fee']} is too high for {size} bytes: {payment}")
    return has_deep_coins


def check_states(chain: Chain, node: Node) -> int:
    """Each payment that a node calls lost needs a reorg of `chain`. Returns their number."""
    entries = node.rpc("listpayments", 1_000_000)["payments"]
    lost = [entry for entry in entries if entry["state"] == "lost"]
    for entry in lost:
        if not chain.excludes(entry["txid"]):
            raise Failure(f"{node} calls a payment lost that is confirmed or valid: {entry}")
    return len(lost)


def is_explained(chain: Chain, node: Node, txid: str, state: str) -> bool:
    """Whether the state of a payment that will not confirm says all that the node can know."""
    if not chain.excludes(txid):
        return state == "dropped"
    senders = {chain.sender(ancestor) for ancestor in chain.ancestry(txid)}
    may_lack_evidence = node.has_moved or bool(senders - {None, node.wallet.name})
    return state == "lost" or (may_lack_evidence and state in ("waiting", "dropped"))


def history_errors(chain: Chain, node: Node, senders: dict[str, Node]) -> Iterator[str]:
    """The history calls each transaction confirmed, or else says why it is not."""
    entries = node.json("wallet", "history", "--count=1000000")["payments"]
    listed = {entry["txid"] for entry in entries}
    for txid, sender in senders.items():
        if sender is node and txid not in listed:
            yield f"the history of {node} lacks {txid}"
    for entry in entries:
        if entry["txid"] in chain.heights:
            if entry["state"] != "confirmed":
                raise Failure(f"the history of {node} denies a confirmed transaction: {entry}")
        elif entry["state"] == "confirmed":
            raise Failure(f"the history of {node} confirms a missing transaction: {entry}")
        elif entry["direction"] != "received" and not (
            entry["reason"] and is_explained(chain, node, entry["txid"], entry["state"])
        ):
            yield f"the history of {node} does not explain a loss: {entry}"


def check_balance(chain: Chain, node: Node) -> None:
    found, expected = satoshis(node.json("get-balance")["balance"]), chain.balance(node.wallet.name)
    if found != expected:
        state = "running" if node.process else "stopped"
        raise Failure(f"the balance of {node} ({state}) is {found} satoshis instead of {expected}")
