"""Checks what docs/development.md promises about its pytest fixtures. tests/recipes.rs runs this file."""

import socket

import pytest

FUTURE = 4_000_000_000


@pytest.mark.parametrize("repetition", range(2))
def test_changes_of_an_earlier_test_are_undone(rpc, repetition):
    assert rpc("listwallets") == ["test"]
    assert rpc("getbestblockhash") == rpc("listsnapshots")[0]["hash"]
    assert rpc("getbalance") == 10
    assert mine_and_read_time(rpc) < FUTURE

    rpc("faucet", rpc("getnewaddress"), 1)
    assert rpc("getbalance") == 11
    rpc("setmocktime", FUTURE)
    assert mine_and_read_time(rpc) >= FUTURE


@pytest.mark.parametrize("repetition", range(2))
def test_settings_of_an_earlier_test_are_undone(rpc, repetition):
    node = rpc("getnodeinfo")
    assert (node["automine"], node["blocktime"]) == (True, None)
    assert rpc("estimatesmartfee", 2).get("feerate") != 0.00025

    rpc("setautomine", False)
    rpc("setblocktime", 600)
    rpc("setfeeestimate", 25)
    assert rpc("estimatesmartfee", 2)["feerate"] == 0.00025


def test_connection_stays_open_during_a_restore(rpc, monkeypatch):
    def connect(_socket, address):
        pytest.fail(f"the client connected to {address} again")

    monkeypatch.setattr(socket.socket, "connect", connect)
    rpc("restoresnapshot", "funded", True)
    assert rpc("getbalance") == 10


def test_second_wallet_stays_loaded_until_it_is_unloaded(rpc):
    rpc("createwallet", "second")
    rpc("restoresnapshot", "funded", True)
    with pytest.raises(RuntimeError, match="'code': -19"):
        rpc("getnewaddress")

    rpc("unloadwallet", "second")
    rpc("restoresnapshot", "funded", True)
    assert rpc("getaddressinfo", rpc("getnewaddress"))["ismine"]


def mine_and_read_time(rpc):
    [block] = rpc("generatetoaddress", 1, rpc("getnewaddress"))
    return rpc("getblockheader", block)["time"]
