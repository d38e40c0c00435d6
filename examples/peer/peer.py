"""Syncs with Quarry nodes, relays gossip between them, and can mine a block."""

import argparse
import logging
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import trio
from bitcoin.core import CBlock, b2lx
from bitcoin.core.script import CScript
from bitcoin.core.serialize import Hash
from blockchain import Chain
from libp2p import new_host
from libp2p.abc import ISubscriptionAPI
from libp2p.crypto.secp256k1 import create_new_key_pair
from libp2p.peer.id import ID
from libp2p.peer.peerinfo import PeerInfo, info_from_p2p_addr
from libp2p.tools.anyio_service import background_trio_service
from multiaddr import Multiaddr
from protocol import Wire, proto
from spec import Spec

HEADER_BYTES = 80
MAX_HEADERS = 2000
MAX_BLOCKS = 256
MAX_BLOCKS_BYTES = 4 << 20
CONNECT_SECONDS = 10
POLL_SECONDS = 10


class PeerError(Exception):
    """A failure that ends the program with a message."""


@contextmanager
def on_error(message: str) -> Iterator[None]:
    try:
        yield
    except Exception as error:
        raise PeerError(f"{message}\n  cause: {type(error).__name__}: {error}") from error


class Peer:
    def __init__(self, spec: Spec) -> None:
        self.spec = spec
        self.chain = Chain(spec)
        self.better_tip_reported = trio.Event()
        # The host serves ping and identify by itself.
        self.wire = Wire(new_host(create_new_key_pair()), spec.chain_id)
        self.wire.serve("status", proto.Status, self.serve_status)
        self.wire.serve("headers", proto.HeadersRequest, self.serve_headers)
        self.wire.serve("blocks", proto.BlocksRequest, self.serve_blocks)

    async def run(self, nodes: list[PeerInfo], payout: CScript | None) -> None:
        wire = self.wire
        async with (
            wire.host.run(listen_addrs=[]),
            background_trio_service(wire.pubsub),
            background_trio_service(wire.router),
            trio.open_nursery() as nursery,
        ):
            for node in nodes:
                await self.connect(node)
            # The router forwards the messages of every subscribed topic.
            for name in ("blocks", "txs"):
                nursery.start_soon(read_gossip, name, await wire.pubsub.subscribe(wire.full_name(name)))
            await self.follow(nodes, payout)

    async def connect(self, node: PeerInfo) -> None:
        advice = f"check the address and the peer ID, and that the node runs the network '{self.spec['name']}'"
        with on_error(f"cannot connect to {node.addrs[0]}: {advice}"), trio.fail_after(CONNECT_SECONDS):
            await self.wire.host.connect(node)
            await self.exchange_status(node.peer_id)
            await self.wire.pubsub.wait_for_peer(node.peer_id)
            await self.wire.pubsub.wait_for_subscription(node.peer_id, self.wire.full_name("txs"))
        print(f"connected {node.peer_id}", flush=True)

    async def follow(self, nodes: list[PeerInfo], payout: CScript | None) -> None:
        while True:
            self.better_tip_reported = trio.Event()
            reported_tip = self.chain.tip
            for node in nodes:
                with on_error(f"cannot sync with {node.addrs[0]}"):
                    if self.is_better(await self.exchange_status(node.peer_id)):
                        await self.download(node.peer_id)
            # After a change of the tip, the next round reports it to every node.
            if self.chain.tip is not reported_tip:
                self.print_tip("synced")
            elif payout is None:
                with trio.move_on_after(POLL_SECONDS):
                    await self.better_tip_reported.wait()
            elif block := await trio.to_thread.run_sync(self.chain.try_to_mine, payout):
                self.chain.append(block)
                await self.wire.publish("blocks", proto.BlockGossip(block=block.serialize()))
                self.print_tip("mined")
                payout = None

    async def download(self, node: ID) -> None:
        """Downloads a node's chain, and switches to it if it has more work."""
        branch = self.chain
        while True:
            request = proto.HeadersRequest(locator=branch.locator())
            headers = (await self.wire.request(node, "headers", request, proto.HeadersResponse)).headers
            if not headers:
                break
            first_parent = headers[4:36]
            branch = branch.up_to(first_parent)
            hashes = [Hash(headers[start : start + HEADER_BYTES]) for start in range(0, len(headers), HEADER_BYTES)]
            while hashes:
                request = proto.BlocksRequest(hashes=hashes[:MAX_BLOCKS])
                blocks = (await self.wire.request(node, "blocks", request, proto.BlocksResponse)).blocks
                if not blocks:
                    raise ValueError(f"the node lacks block {b2lx(hashes[0])}")
                for block in blocks:
                    branch.append(CBlock.deserialize(block))
                del hashes[: len(blocks)]
        if branch.tip.chain_work > self.chain.tip.chain_work:
            self.chain = branch

    def status(self) -> Any:
        return proto.Status(
            chain_id=self.spec.chain_id,
            genesis=self.spec.genesis.GetHash(),
            best_hash=self.chain.tip.block.GetHash(),
            best_height=self.chain.tip.height,
            total_work=self.chain.tip.chain_work.to_bytes(32, "big"),
            agent="example",
        )

    def is_better(self, status: Any) -> bool:
        return int.from_bytes(status.total_work, "big") > self.chain.tip.chain_work

    async def exchange_status(self, node: ID) -> Any:
        return await self.wire.request(node, "status", self.status(), proto.Status)

    def serve_status(self, status: Any) -> Any:
        if self.is_better(status):
            self.better_tip_reported.set()
        return self.status()

    def serve_headers(self, request: Any) -> Any:
        known = filter(None, map(self.chain.by_hash.get, request.locator))
        start = next(known, self.chain.entries[0]).height + 1
        headers = []
        for entry in self.chain.entries[start : start + MAX_HEADERS]:
            headers.append(entry.block.get_header().serialize())
            if entry.block.GetHash() == request.stop:
                break
        return proto.HeadersResponse(headers=b"".join(headers))

    def serve_blocks(self, request: Any) -> Any:
        blocks: list[bytes] = []
        for entry in filter(None, map(self.chain.by_hash.get, request.hashes)):
            if sum(map(len, blocks)) < MAX_BLOCKS_BYTES:
                blocks.append(entry.block.serialize())
        return proto.BlocksResponse(blocks=blocks)

    def print_tip(self, event: str) -> None:
        print(event, self.chain.tip.height, b2lx(self.chain.tip.block.GetHash()), flush=True)


async def read_gossip(name: str, subscription: ISubscriptionAPI) -> None:
    """Prints transactions. Block announcements need no handling, because a status follows each new tip."""
    async for message in subscription:
        if name == "txs":
            for transaction in proto.TransactionBatch.FromString(message.data).transactions:
                print("transaction", b2lx(Hash(transaction)), flush=True)


async def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("spec", type=Path, help="a file with the output of 'quarry chain show'")
    parser.add_argument("multiaddr", nargs="+", help="a node, as /ip4/IP/tcp/PORT/p2p/ID")
    parser.add_argument("--mine", metavar="ADDRESS", help="mine one block that pays this address")
    args = parser.parse_args()
    with on_error(f"cannot read the chain spec '{args.spec}': expected the output of 'quarry chain show'"):
        spec = Spec(args.spec.read_text(encoding="utf-8"))
    with on_error(f"invalid mining address '{args.mine}'"):
        payout = None if args.mine is None else spec.pay_to(args.mine)
    nodes = []
    for address in args.multiaddr:
        with on_error(f"invalid multiaddr '{address}': expected /ip4/IP/tcp/PORT/p2p/ID"):
            nodes.append(info_from_p2p_addr(Multiaddr(address)))
    await Peer(spec).run(nodes, payout)


if __name__ == "__main__":
    # py-libp2p warns of every optional protocol that a node requests. LIBP2P_DEBUG=DEBUG shows its log.
    logging.getLogger("libp2p").addHandler(logging.NullHandler())
    try:
        trio.run(main)
    except* KeyboardInterrupt:
        pass
    except* PeerError as group:
        failure: Exception = group
        while isinstance(failure, ExceptionGroup):
            failure = failure.exceptions[0]
        sys.exit(f"error: {failure}")
