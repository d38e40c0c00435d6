"""The invariants of payments. Each check gets a chain on which all nodes agree."""

import math
from collections.abc import Iterator

from ledger import Chain, Coin, Ledger, satoshis
from nodes import Failure, Node
from payment import Payment

MAX_CHAINED_TRANSACTIONS = 25
MAX_INPUTS = 600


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
    return sum(sorted(values)[-MAX_INPUTS:]) >= payment.amount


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
        if payment.result["fee"] or spent != sum(value for _, value in transaction.outputs):
            raise Failure(f"a payment at fee rate 0 has paid a fee: {payment}")
        if not arrivals and Chain(chain.ledger, payment.tip).conflicts(payment.txid):
            raise Failure(f"a payment spends a coin that its chain had spent: {payment}")
    elif payment.result.get("error") == "Not enough funds!":
        view = Chain(chain.ledger, payment.tip)
        if could_pay(payment, view, senders, math.inf):
            raise Failure(f"a payment was rejected although the funds sufficed: {payment}")


def history_errors(chain: Chain, node: Node, senders: dict[str, Node]) -> Iterator[str]:
    """The history calls each transaction confirmed, or else lost with a reason."""
    entries = node.json("wallet", "history", "--count=1000000")["payments"]
    listed = {entry["txid"] for entry in entries}
    for txid, sender in senders.items():
        if sender is node and txid not in listed:
            yield f"the history of {node} lacks {txid}"
    for entry in entries:
        is_explained = entry["state"] == "lost" and entry["reason"]
        if entry["txid"] in chain.heights:
            if entry["state"] != "confirmed":
                raise Failure(f"the history of {node} denies a confirmed transaction: {entry}")
        elif entry["state"] == "confirmed":
            raise Failure(f"the history of {node} confirms a missing transaction: {entry}")
        elif entry["direction"] != "received" and not is_explained:
            yield f"the history of {node} does not explain a loss: {entry}"


def check_balance(chain: Chain, node: Node) -> None:
    found, expected = satoshis(node.json("get-balance")["balance"]), chain.balance(node.wallet.name)
    if found != expected:
        state = "running" if node.process else "stopped"
        raise Failure(f"the balance of {node} ({state}) is {found} satoshis instead of {expected}")
