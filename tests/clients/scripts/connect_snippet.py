"""Runs the BDK snippet that the Esplora API at argv[1] offers, gets coins from its faucet, and pays twice."""

import sys

import requests

session = requests.Session()
session.trust_env = False
connection = session.get(f"{sys.argv[1]}/connect", timeout=60).json()
snippet = {}
exec(connection["snippet"], snippet)  # noqa: S102
assert snippet["sync"]() == 0

order = {"address": str(snippet["address"]), "amount": 1}
response = session.post(f"{connection['esplora']}/faucet", json=order, timeout=60)
assert response.ok, response.text
assert snippet["sync"]() == 100_000_000

# The second payment spends the unconfirmed change of the first.
for _ in range(2):
    snippet["pay"](sys.argv[2], 30_000_000)
received = session.get(f"{connection['esplora']}/address/{sys.argv[2]}", timeout=60).json()
assert received["mempool_stats"]["funded_txo_sum"] == 60_000_000, received
assert 39_990_000 < snippet["sync"]() < 40_000_000
