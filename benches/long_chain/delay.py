"""A TCP link on loopback with a fixed one-way delay, for kernels that have no netem."""

import multiprocessing
import socket
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from ctypes import c_uint64
from dataclasses import dataclass
from queue import Queue
from threading import Thread

# Relays connect from this address, so that a firewall can distinguish them from nodes.
SOURCE = "127.0.0.2"
CHUNK_BYTES = 1 << 16
# Chunks in flight in one direction. More make the sender wait.
MAX_CHUNKS = 4096


@dataclass
class Link:
    port: int
    # One counter per direction, in memory that is shared with the relay.
    counters: list[c_uint64]

    def bytes_sent(self) -> int:
        return sum(counter.value for counter in self.counters)


def forward(source: socket.socket, sink: socket.socket, delay: float, counter: c_uint64) -> None:
    """Writes each chunk `delay` seconds after it was read, until either end closes."""
    in_flight: Queue[tuple[float, bytes]] = Queue(MAX_CHUNKS)

    def read() -> None:
        with suppress(OSError):
            while chunk := source.recv(CHUNK_BYTES):
                in_flight.put((time.monotonic() + delay, chunk))
                counter.value += len(chunk)
        in_flight.put((time.monotonic() + delay, b""))

    Thread(target=read, daemon=True).start()
    with suppress(OSError):
        sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        while True:
            due, chunk = in_flight.get()
            if (remaining := due - time.monotonic()) > 0:
                time.sleep(remaining)
            if not chunk:
                sink.shutdown(socket.SHUT_WR)
                return
            sink.sendall(chunk)


def relay(listener: socket.socket, target: int, delay: float, counters: list[c_uint64]) -> None:
    # Other nodes may learn this port by address exchange, so only the first connection is served.
    with listener:
        dialer, _ = listener.accept()
    dialed = socket.create_connection(("127.0.0.1", target), source_address=(SOURCE, 0))
    Thread(target=forward, args=(dialed, dialer, delay, counters[0])).start()
    forward(dialer, dialed, delay, counters[1])


@contextmanager
def delayed_link(target: int, delay: float) -> Iterator[Link]:
    """Runs a process that relays one connection to the port `target`."""
    context = multiprocessing.get_context("fork")
    counters = [context.RawValue(c_uint64) for _ in range(2)]
    with socket.create_server(("127.0.0.1", 0)) as listener:
        link = Link(listener.getsockname()[1], counters)
        process = context.Process(target=relay, args=(listener, target, delay, counters))
        process.start()
    try:
        yield link
    finally:
        process.terminate()
        process.join()
