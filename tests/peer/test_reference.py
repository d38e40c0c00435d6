"""The example bytes of docs/reference/p2p.md against a real node."""

import math
import re
import tomllib
from contextlib import asynccontextmanager
from hashlib import sha256

import pytest
import trio
from harness import ROOT, WAIT_SECONDS, wait_for
from libp2p import new_host
from libp2p.crypto import rsa
from libp2p.crypto.ed25519 import create_new_key_pair
from libp2p.io.utils import read_exactly
from libp2p.network.exceptions import SwarmException
from libp2p.peer.peerinfo import info_from_p2p_addr
from libp2p.pubsub.pb.rpc_pb2 import RPC
from libp2p.utils import encode_varint_prefixed, read_varint_prefixed_bytes
from multiaddr import Multiaddr
from protocol import message_id, proto, read_frame

REFERENCE = (ROOT / "docs/reference/p2p.md").read_text(encoding="utf-8").split("### Example bytes")[1]
NET = re.search(r"`<net>` is `(\w+)`", REFERENCE)[1]
GOSSIPSUB = "/meshsub/1.2.0"


def example_text(name):
    """Returns the code block that follows the name in bold."""
    return re.search(rf"\*\*{name}\*\*.*?```text\n(.*?)```", REFERENCE, re.DOTALL)[1]


def example(name):
    return bytes.fromhex(re.sub("#.*", "", example_text(name)))


def example_rpc():
    return RPC.FromString(example("gossip message")[2:])


class RawPeer:
    """Writes given bytes to its streams, and has no gossipsub router."""

    def __init__(self, node):
        self.node = info_from_p2p_addr(Multiaddr(node.multiaddr))
        self.host = new_host(create_new_key_pair())
        self.host.set_stream_handler(f"/quarry/{NET}/status/1", self.serve_status)
        self.host.set_stream_handler(GOSSIPSUB, self.read_gossip)
        self.rpc_sender, self.rpcs = trio.open_memory_channel(math.inf)

    async def serve_status(self, stream):
        await read_frame(stream)
        await stream.write(example("status"))
        await stream.close()

    async def read_gossip(self, stream):
        while True:
            await self.rpc_sender.send(RPC.FromString(await read_varint_prefixed_bytes(stream)))

    async def send(self, protocol, data):
        stream = await self.host.new_stream(self.node.peer_id, [protocol])
        await stream.write(data)
        return stream

    @asynccontextmanager
    async def connected(self):
        with trio.fail_after(2 * WAIT_SECONDS):
            async with self.host.run(listen_addrs=[]):
                await self.host.connect(self.node)
                self.node_status = await read_frame(await self.send(f"/quarry/{NET}/status/1", example("status")))
                yield self


def test_node_agrees_with_example_bytes(node):
    chain_id = sha256(example_text("canonical text").encode()).hexdigest()
    assert chain_id == example("chain ID").hex() == node.summary["chain_id"]
    message = example_rpc().publish[0]
    assert message_id(message) == example("message ID")

    async def exchange():
        async with RawPeer(node).connected() as peer:
            status = proto.Status.FromString(peer.node_status)
            assert status.mempool_digest == bytes(8)
            status.agent, status.mempool_digest = "example", b""
            assert status.SerializeToString() == example("status")[4:]

            gossip = await peer.send(GOSSIPSUB, example("gossip message"))
            await trio.to_thread.run_sync(wait_for, lambda: node.rpc("getblockcount") == "1")

            # Of the IDs in an IHAVE, the node requests only those that it has not seen.
            unseen = bytes(20)
            offer = RPC()
            offer.control.ihave.add(topicID=message.topicIDs[0], messageIDs=[example("message ID"), unseen])
            await gossip.write(encode_varint_prefixed(offer.SerializeToString()))
            while not (wanted := (await peer.rpcs.receive()).control.iwant):
                pass
            assert wanted[0].messageIDs == [unseen]

            stream = await peer.send(f"/quarry/{NET}/headers/1", example("headers request"))
            expected = example("headers response")
            assert await read_exactly(stream, len(expected)) == expected

    trio.run(exchange)


def test_node_drops_and_logs_message_with_author(node):
    async def publish():
        async with RawPeer(node).connected() as peer:
            rpc = example_rpc()
            rpc.publish[0].from_id = peer.host.get_id().to_bytes()
            await peer.send(GOSSIPSUB, encode_varint_prefixed(rpc.SerializeToString()))
            await trio.to_thread.run_sync(wait_for, lambda: "anonymous validation" in node.log())

    trio.run(publish)
    assert node.rpc("getblockcount") == "0"


def test_node_refuses_rsa_identity_and_logs_the_reason(node):
    async def connect():
        host = new_host(rsa.create_new_key_pair())
        with trio.fail_after(2 * WAIT_SECONDS):
            async with host.run(listen_addrs=[]):
                with pytest.raises(SwarmException):
                    await host.connect(info_from_p2p_addr(Multiaddr(node.multiaddr)))

    trio.run(connect)
    wait_for(lambda: "an Ed25519 or secp256k1 identity" in node.log())
    assert node.rpc("getconnectioncount") == "0"


def test_info_has_the_time_and_the_chain_spec(node):
    node.rpc("setmocktime", "1700000000")

    async def request():
        async with RawPeer(node).connected() as peer:
            stream = await peer.send("/quarry/info/1", bytes(4))
            return await read_exactly(stream, int.from_bytes(await read_exactly(stream, 4)))

    frame = trio.run(request)
    assert int.from_bytes(frame[:8]) == 1700000000
    assert tomllib.loads(frame[8:].decode())["name"] == "regtest"
