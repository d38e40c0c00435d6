"""Times every interface at a usual size and at ten times that: `make bench-growth`.

The node's usual size is in busy.py. A lab grows in its blocks, a simulated lab in its nodes, and an
experiment in its blocks or its runs. QUARRY_BEFORE adds an older binary.
"""

import argparse
import json
import os
import tempfile
from functools import partial
from pathlib import Path
from typing import Any

import busy
import labs
import queries
import streams
from datadir import OTHER_ADDRESS, Quarry
from nodes import Node, free_port, get
from table import Column, show

NODE_PARTS = ["rpc", "explorer", "commands", "streams", "offline"]
PARTS = [*NODE_PARTS, "regtest", "dashboard", "python"]
ORDER = json.dumps({"address": OTHER_ADDRESS}).encode()


def run_commands(
    column: Column, quarry: Quarry, lines: str, condition: str, values: dict[str, Any]
) -> None:
    for line in map(str.strip, lines.split(",")):
        words = line.format(**values, file=quarry.path / "exported.dat").split()
        growth = values["scale"] if line.startswith(queries.WHOLE_CHAIN) else 0
        column.measure(f"{line} {condition}", partial(quarry.run, *words), growth=growth)


def explorer_of(quarry: Quarry) -> str:
    return "http://" + str(json.loads(next(quarry.path.glob("*/node.json")).read_text())["explorer"])


def measure_calls(column: Column, payer: busy.Payer, values: dict[str, Any]) -> None:
    node = payer.node
    for name, params in queries.calls(node, values).items():
        column.measure(name, partial(node.call, name.split()[0], *params))
    # Whatever the wallet has cached is out of date then.
    column.measure("getbalance after a payment", lambda: (streams.send(payer), balance(node)))
    chain = busy.chain_of(node)
    column.measure(
        "getbalance after a block", lambda: (node.call("submitblock", chain.extend()), balance(node))
    )


def balance(node: Node) -> object:
    return node.call("getbalance")


def measure_node(column: Column, quarry: Quarry, scale: int, parts: list[str]) -> None:
    length, port = busy.REWARDS * scale, free_port()
    blocks = quarry.create_wallet().chain(length, length // 100)
    quarry.import_blocks(f"import of {length} blocks", blocks)
    with quarry.up("--faucet=1", f"--stratum-listen=127.0.0.1:{port}") as node:
        payer = busy.Payer(node, scale)
        payer.fill_chain()
        values = queries.examples(node) | {"scale": scale}
        payer.fill_mempool()
        column.pids, explorer = [node.process.pid], explorer_of(quarry)
        if "explorer" in parts:
            # The first request builds the explorer's index.
            node.wait(lambda: bool(get(f"{explorer}/api/tx/{values['txid']}")))
        balance(node)
        node.wait_for_compactions()
        if "explorer" in parts:
            for route in queries.ROUTES:
                column.measure(route, partial(get, explorer + route.format(**values)))
            url = f"{explorer}/api/tx"
            column.measure("POST /api/tx", lambda: get(url, payer.payment().hex().encode()))
            column.measure("POST /api/faucet", partial(get, f"{explorer}/api/faucet", ORDER))
        if "rpc" in parts:
            measure_calls(column, payer, values)
        if "commands" in parts:
            run_commands(column, quarry, queries.WITH_NODE, "with a node", values)
        if "streams" in parts:
            streams.events(column, payer, explorer)
            streams.payments(column, payer, quarry)
            streams.stratum(column, payer, port)
        column.pids = []
    if "offline" in parts:
        run_commands(column, quarry, queries.WITHOUT_NODE, "without a node", values)


def measure_regtest(column: Column, quarry: Quarry, scale: int) -> None:
    """The faucet of regtest mines its coins. It has paid 100 times at the usual size."""
    quarry.command.append("--chain=regtest")
    with quarry.up(network="regtest") as node:
        node.batch("faucet", [[OTHER_ADDRESS, "0.01"]] * 100 * scale)
        column.pids, url = [node.process.pid], f"{explorer_of(quarry)}/api/faucet"
        column.measure("POST /api/faucet on regtest", partial(get, url, ORDER))
        quarry.run("snapshot", "save", "start")
        lines = "faucet {other}, mine 1, reorg 2, snapshot restore start"
        run_commands(column, quarry, lines, "on regtest", {"other": OTHER_ADDRESS})
        column.pids = []


def measure(binary: str, scale: int, parts: list[str]) -> Column:
    column = Column()
    with tempfile.TemporaryDirectory() as name:
        path = Path(name)
        if set(NODE_PARTS) & set(parts):
            measure_node(column, Quarry(binary, path / "node"), scale, parts)
        if "regtest" in parts:
            measure_regtest(column, Quarry(binary, path / "regtest"), scale)
        if "dashboard" in parts:
            labs.dashboards(column, binary, path, scale)
        if "python" in parts:
            labs.python_module(column, binary, path, scale)
    return column


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--quarry", required=True)
    parser.add_argument("--part", choices=PARTS, action="append")
    args = parser.parse_args()
    binaries = {"Before": os.environ.get("QUARRY_BEFORE"), "Now": args.quarry}
    show(
        {
            title: [measure(binary, scale, args.part or PARTS) for scale in [1, 10]]
            for title, binary in binaries.items()
            if binary
        }
    )


if __name__ == "__main__":
    main()
