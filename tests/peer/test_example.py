"""The example peer against real nodes."""

import signal
import socket
import subprocess

import pytest
import trio
from harness import ADDRESS, PEER, WAIT_SECONDS, wait_for
from libp2p import new_host
from libp2p.peer.id import ID
from libp2p.pubsub.gossipsub import PROTOCOL_ID_V11
from peer import PeerError, main
from protocol import Wire
from spec import Spec


def test_peer_syncs_mines_relays_and_follows_reorg(start_node, start_peer):
    sender, receiver = start_node(), start_node()
    sender.run("create-wallet")
    # These blocks need two requests, and the subsidy halves among them.
    sender.rpc("generatetoaddress", 2, sender.rpc("getnewaddress"))
    sender.rpc("generatetoaddress", 258, ADDRESS)
    tip = sender.tip()
    peer = start_peer([sender, receiver], "--mine", ADDRESS)
    assert peer.line("synced 260 ") == tip

    mined = peer.line("mined 261 ")
    wait_for(lambda: sender.tip() == receiver.tip() == mined)

    txid = sender.rpc("sendtoaddress", ADDRESS, 1)
    peer.line(f"transaction {txid}")
    wait_for(lambda: txid in receiver.rpc("getrawmempool"))

    receiver.rpc("invalidateblock", mined)
    receiver.rpc("generatetoaddress", 2, ADDRESS)
    assert peer.line("synced 262 ") == receiver.tip()
    wait_for(lambda: sender.tip() == receiver.tip())

    for node in (sender, receiver):
        assert [connection["subver"] for connection in node.peers()] == ["example"]
    peer.process.send_signal(signal.SIGINT)
    assert peer.process.wait(WAIT_SECONDS) == 0


@pytest.mark.parametrize("grafted", [0, 14])
def test_peer_keeps_each_of_14_nodes_in_its_mesh(grafted):
    async def check():
        wire = Wire(new_host(), bytes(32))
        topic = wire.full_name("txs")
        nodes = [ID(bytes([number])) for number in range(14)]
        wire.pubsub.peer_topics[topic] = set(nodes)
        wire.router.peer_protocol.update(dict.fromkeys(nodes, PROTOCOL_ID_V11))
        wire.router.mesh[topic] = set(nodes[:grafted])
        wire.router.mesh_heartbeat()
        assert wire.router.mesh[topic] == set(nodes)

    trio.run(check)


def test_peer_follows_exponential_retargeting(node, start_node, start_peer, tmp_path):
    rule = '"exponential"\nhalf_life = 3500\nstall_after = 10800\nstall_doubling = 600'
    spec = tmp_path / "retarget.toml"
    spec.write_text(node.spec.read_text().replace('"regtest"', '"retarget"').replace('"fixed"', rule))
    miner = start_node(spec)
    miner.rpc("generatetoaddress", 20, ADDRESS)
    mined = start_peer([miner], "--mine", ADDRESS).line("mined 21 ")
    wait_for(lambda: miner.tip() == mined)


def test_peer_computes_chain_id_and_genesis_of_dev(start_node):
    node = start_node("dev")
    spec = Spec(node.spec.read_text())
    assert spec.chain_id.hex() == node.summary["chain_id"]
    assert spec.genesis.GetHash()[::-1].hex() == node.tip()


def test_peer_explains_bad_arguments(node, monkeypatch):
    for args, message in [
        ([node.datadir / "missing.toml", node.multiaddr], "cannot read the chain spec"),
        ([node.spec, node.multiaddr.split("/p2p/")[0]], "invalid multiaddr"),
        ([node.spec, node.multiaddr, "--mine", "1111111111111111111114oLvT2"], "invalid mining address"),
    ]:
        monkeypatch.setattr("sys.argv", ["peer.py", *map(str, args)])
        with pytest.raises(PeerError, match=message):
            trio.run(main)


def test_peer_explains_unreachable_node(node):
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        address = f"/ip4/127.0.0.1/tcp/{closed.getsockname()[1]}"
        command = [*PEER, node.spec, f"{address}/p2p/{node.multiaddr.split('/')[-1]}"]
        result = subprocess.run(command, capture_output=True, text=True, timeout=WAIT_SECONDS, check=False)
    assert result.returncode == 1
    assert result.stderr.startswith(f"error: cannot connect to {address}")
