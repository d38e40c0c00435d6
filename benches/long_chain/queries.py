"""The commands, RPC methods and routes of a node, with arguments that fit its wallet."""

import hashlib
from typing import Any

import busy
from datadir import OTHER_ADDRESS
from nodes import Node
from shapes import SCRIPT

# The methods that change something or wait. Each other one is called, or the benchmark fails.
NOT_READING = """
abandontransaction abortrescan addnode backupwallet bump clearbanned createwallet deletesnapshot
disconnectnode encryptwallet faucet generate getnewaddress getrawchangeaddress import
invalidateblock keypoolrefill leaseallowedpeers lockunspent mergeoutputs mockscheduler preciousblock
prioritisetransaction psbtbumpfee reconsiderblock reorg rescanblockchain restore save send set stop
submit unloadwallet waitfornewblock walletlock walletpassphrase
"""
WITH_OR_WITHOUT_NODE = """
status, get-balance, get-balance --address {miner}, get-balance --address {busy}, list-addresses,
wallet history, wallet phrase, print-blockchain, chain show, snapshot list, doctor,
export-blocks --force {file}, create-wallet, send --to {other} --amount 0.01 --fee-rate 20
"""
WITH_NODE = f"{WITH_OR_WITHOUT_NODE}, peers, health, rpc getblockcount, faucet {{other}}"
WITHOUT_NODE = f"{WITH_OR_WITHOUT_NODE}, verify-chain, mine 1"
# These read the whole chain, so their work may grow although they print little.
WHOLE_CHAIN = ("export-blocks", "verify-chain")
PAGES = """
/ /blocks /forks /peers /block/{block} /tx/{txid} /tx/{reward} /address/{miner} /search?q={txid:.12}
/address/{busy} /tx/{pending} /search?q={pending:.12} /faucet /healthy /ready /metrics
"""
ESPLORA = {
    "tx/{txid}": " /status /hex /raw /merkle-proof /merkleblock-proof /outspend/0 /outspends",
    "address/{miner}": " /txs /txs/chain /txs/chain/{reward} /txs/mempool /utxo",
    "address/{busy}": " /txs /txs/chain /txs/mempool /utxo",
    "scripthash/{busy_hash}": "",
    "tx/{pending}": " /status /outspends",
    "scripthash/{script_hash}": " /txs /txs/chain /txs/mempool /utxo",
    "block/{block}": " /header /status /txs /txids /txid/0 /raw",
    "blocks": " /50 /tip/height /tip/hash",
    "mempool": " /txids /recent",
    "": "address-prefix/m block-height/50 fee-estimates",
}
ROUTES = [
    *PAGES.split(),
    *(f"/api/{start}{end}" for start, ends in ESPLORA.items() for end in ends.split(" ")),
]


def examples(node: Node) -> dict[str, Any]:
    """Returns values by the names of parameters. The tip must have a payment of the wallet."""
    block = node.call("getblock", node.call("getbestblockhash"), 2)
    txid, spent = block["tx"][1]["txid"], block["tx"][1]["vin"][0]
    reward = node.call("getblock", node.call("getblockhash", 50), 2)["tx"][0]
    script = reward["vout"][0]["scriptPubKey"]
    miner, outputs = script["address"], {OTHER_ADDRESS: 1}
    pending = node.call("sendtoaddress", OTHER_ADDRESS, 1)
    raw, key = node.call("getrawtransaction", pending), node.call("dumpprivkey", miner)
    psbt = node.call("walletcreatefundedpsbt", [], outputs)["psbt"]
    descriptor = node.call("getaddressinfo", miner)["desc"]
    return {
        **dict.fromkeys(["address", "miner"], miner),
        **dict.fromkeys(["block", "blockhash", "hash_or_height"], block["hash"]),
        **dict.fromkeys(["descriptors", "scanobjects"], (descriptor,)),
        **dict.fromkeys(["rawtxs", "txs"], (raw,)),
        **dict.fromkeys(["filename", "label", "message"], ""),
        **dict.fromkeys(["conf_target", "height", "n"], 1),
        "blockhashes": [block["hash"]],
        "busy": busy.ADDRESS,
        "busy_hash": hashlib.sha256(SCRIPT).hexdigest(),
        "descriptor": descriptor,
        "hexstring": raw,
        "inputs": [],
        "other": OTHER_ADDRESS,
        "outputs": outputs,
        "pending": pending,
        "privkey": key,
        "privkeys": [key],
        "proof": node.call("gettxoutproof", [txid]),
        "psbt": psbt,
        "reward": reward["txid"],
        "script_hash": hashlib.sha256(bytes.fromhex(script["hex"])).hexdigest(),
        "signature": node.call("signmessage", miner, ""),
        "spent": [{"txid": spent["txid"], "vout": spent["vout"]}],
        "txid": txid,
        "txids": [txid],
    }


def calls(node: Node, values: dict[str, Any]) -> dict[str, list[Any]]:
    """Returns the arguments of each call. The first word of its name is the method."""
    psbt, unfunded = values["psbt"], node.call("createrawtransaction", [], values["outputs"])
    of_mempool = [f"getmempool{what}" for what in ["entry", "ancestors", "descendants"]]
    found: dict[str, list[Any]] = {
        **{method: [values["pending"]] for method in of_mempool},
        "combinepsbt": [[psbt, psbt]],
        "combinerawtransaction": [[values["hexstring"]] * 2],
        "converttopsbt": [unfunded],
        "fundrawtransaction": [unfunded],
        "getaddressbalance of another's address": [OTHER_ADDRESS],
        "getaddressbalance of the busy address": [busy.ADDRESS],
        "getblocktemplate": [{"rules": ["segwit"]}],
        "gettxspendingprevout": [values["spent"], {"mempool_only": False}],
        "joinpsbts": [[psbt, node.call("createpsbt", values["spent"], {})]],
        "listpaymentchanges": [node.call("listpaymentchanges", "now")["cursor"], 1, 0],
        "listsinceblock from the tip": [values["block"]],
        "listunspent of ten coins": [1, 9_999_999, [], True, {"maximumCount": 10}],
        "scantxoutset": ["start", values["scanobjects"]],
        "simulaterawtransaction": [[unfunded]],
        "walletcreatefundedpsbt": [[], values["outputs"]],
    }
    for method in node.call("rpc.discover")["methods"]:
        name = method["name"]
        if name not in found and not name.startswith(tuple(NOT_READING.split())):
            found[name] = [values[it["name"]] for it in method["params"] if it.get("required")]
    return found | {
        "getnewaddress": [],
        "getrawchangeaddress": [],
        "setlabel": [values["miner"], "miner"],
        "sendtoaddress": [OTHER_ADDRESS, "0.01"],
        "sendmany": ["", values["outputs"]],
        "send": [values["outputs"]],
    }
