"""Fixtures that start processes, and stop them and print their output after the test."""

import pytest
from harness import Node, Peer


@pytest.fixture
def start_node(request, tmp_path_factory):
    def start(chain="regtest"):
        node = Node(tmp_path_factory.mktemp("node"), chain)
        request.addfinalizer(lambda: print(node.run("stop"), node.log()))
        node.start()
        return node

    return start


@pytest.fixture
def node(start_node):
    return start_node()


@pytest.fixture
def start_peer(request, tmp_path_factory):
    def start(nodes, *flags):
        args = [nodes[0].spec, *(node.multiaddr for node in nodes), *flags]
        peer = Peer(tmp_path_factory.mktemp("peer") / "output", args)

        def stop():
            peer.process.kill()
            peer.process.wait()
            print(peer.output.read_text())

        request.addfinalizer(stop)
        return peer

    return start
