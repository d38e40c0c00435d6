"""A student who uses the class's HTTP API without a browser."""

import hashlib
import json

from harness import call

NONCE_OFFSET = 76


class ScriptedStudent:
    """Joins a class on creation. A rejected request raises `ApiError`."""

    def __init__(self, lab, name):
        self.name, self._url = name, lab.url
        body = json.dumps({"code": lab.classroom()["code"], "name": name}).encode()
        seat = call(lab.url, "api/class/join", "", body)
        self.node, self.token = seat["node"], seat["token"]

    def _post(self, path, **body):
        return call(self._url, path, self.token, json.dumps(body).encode())

    def me(self):
        return call(self._url, "api/class/me", self.token)

    def is_ready(self, amount=None):
        """Whether the student's node has a peer, and the coins for this amount."""
        me = self.me()
        coins = sum(map(float, (me["balance"] or {}).values()))
        has_peer = any(node["peer"] for node in me["nodes"])
        return me["state"] == "up" and has_peer and coins >= float(amount or 0)

    def answer(self, step, choice):
        return self._post("api/class/answer", step=step, choice=choice)

    def act(self, **action):
        return self._post("api/action", **action)

    def pay(self, to, amount, **options):
        """Pays the node `to`, and returns the txid. A lesson gives the student another node."""
        payment = {"from": self.me()["node"], "to": to, "amount": amount, **options}
        return self.act(action="pay", **payment)["txid"]

    def mine(self):
        """Finds one block at full speed, and returns the lab's response to it."""
        work = call(self._url, "api/class/work", self.token, b"")
        prefix, target = bytes.fromhex(work["header"])[:NONCE_OFFSET], int(work["target"], 16)
        for nonce in range(2**32):
            first = hashlib.sha256(prefix + nonce.to_bytes(4, "little")).digest()
            if int.from_bytes(hashlib.sha256(first).digest(), "little") <= target:
                return self._post("api/class/block", job=work["job"], nonce=nonce)
        raise AssertionError("no nonce meets the target")
