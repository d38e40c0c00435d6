"""Quarry's requests and anonymous gossip on py-libp2p (docs/reference/p2p.md)."""

import sys
from collections.abc import Callable
from hashlib import sha256
from pathlib import Path
from typing import Any

import grpc
import trio
from libp2p.abc import IHost, INetStream
from libp2p.custom_types import TProtocol
from libp2p.io.utils import read_exactly
from libp2p.peer.id import ID
from libp2p.pubsub.gossipsub import PROTOCOL_ID_V11, GossipSub
from libp2p.pubsub.pb.rpc_pb2 import Message
from libp2p.pubsub.pubsub import Pubsub

# grpcio-tools compiles the schema in memory, so its messages have no static types.
sys.path.append(str(Path(__file__).resolve().parents[2] / "proto"))
proto: Any = grpc.protos("quarry.proto")

MAX_FRAME_BYTES = 8 << 20
REQUEST_SECONDS = 30
# More than any number of nodes. This peer may be a node's only link, so it must prune none.
MESH_SIZE = 1 << 20


async def read_frame(stream: INetStream) -> bytes:
    length = int.from_bytes(await read_exactly(stream, 4), "big")
    if length > MAX_FRAME_BYTES:
        raise ValueError(f"a message of {length} bytes exceeds the limit of {MAX_FRAME_BYTES}")
    # By default, py-libp2p gives up after 100 partial reads.
    return await read_exactly(stream, length, retry_count=length) if length else b""


async def write_frame(stream: INetStream, data: bytes) -> None:
    await stream.write(len(data).to_bytes(4, "big") + data)


def message_id(message: Message) -> bytes:
    return sha256(message.topicIDs[0].encode() + b"\0" + message.data).digest()[:20]


class AnonymousRouter(GossipSub):
    def _check_equivocation(self, msg: Message) -> bool:
        # py-libp2p drops a second message with the same author and sequence number, even if both are absent.
        return True


class Wire:
    def __init__(self, host: IHost, chain_id: bytes) -> None:
        self.host = host
        self.net = chain_id[:8].hex()
        self.router = AnonymousRouter(
            [PROTOCOL_ID_V11],
            degree=MESH_SIZE,
            degree_low=MESH_SIZE,
            degree_high=MESH_SIZE,
            heartbeat_interval=1,
            # py-libp2p's message cache ignores `message_id`, so IHAVE would advertise wrong IDs.
            gossip_window=0,
            # Nodes can relay more than py-libp2p's limit of ten messages per second.
            spam_protection_enabled=False,
        )
        self.pubsub = Pubsub(host, self.router, strict_signing=False, msg_id_constructor=message_id)

    def full_name(self, name: str) -> TProtocol:
        """Returns a protocol ID or a topic, which have the same form."""
        return TProtocol(f"/quarry/{self.net}/{name}/1")

    def serve(self, name: str, request_type: Any, respond: Callable[[Any], Any]) -> None:
        async def handle(stream: INetStream) -> None:
            with trio.move_on_after(REQUEST_SECONDS):
                request = request_type.FromString(await read_frame(stream))
                await write_frame(stream, respond(request).SerializeToString())
            await stream.close()

        self.host.set_stream_handler(self.full_name(name), handle)

    async def request(self, node: ID, name: str, request: Any, response_type: Any) -> Any:
        with trio.fail_after(REQUEST_SECONDS):
            while True:
                stream = await self.host.new_stream(node, [self.full_name(name)])
                await write_frame(stream, request.SerializeToString())
                response = response_type.FromString(await read_frame(stream))
                await stream.close()
                if not response.rate_limited:
                    return response
                await trio.sleep(1)

    async def publish(self, name: str, content: Any) -> None:
        # `Pubsub.publish` would add an author and a sequence number.
        message = Message(data=content.SerializeToString(), topicIDs=[self.full_name(name)])
        await self.pubsub.push_msg(self.host.get_id(), message)
