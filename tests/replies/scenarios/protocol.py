"""JSON-RPC framing: versions, IDs, notifications, batches and malformed requests."""

import json

from keys import ADDRESS, ODD_TEXT, UNKNOWN_HASH
from session import Session

MALFORMED = [
    "",
    "{",
    "[1,",
    "null",
    "7",
    "[]",
    "[1,null,[]]",
    "{}",
    '{"method":7,"id":1}',
    '{"jsonrpc":"3.0","method":"echo","id":1}',
    '{"jsonrpc":2,"method":"echo","id":1}',
    '{"method":"echo","params":7,"id":1}',
    '{"method":"echo","method":"echo","id":1}',
    '[{"method":"echo","params":[{"a":1,"a":2}],"id":1},{"method":"echo","id":2}]',
    '{"method":"echo","params":{"args":7},"id":1}',
    '{"method":"echo","params":{"args":[1],"arg0":2},"id":1}',
]
NOTIFICATIONS = [
    '{"jsonrpc":"2.0","method":"getblockcount"}',
    '{"jsonrpc":"2.0","method":"nosuchmethod"}',
    '[{"jsonrpc":"2.0","method":"getblockcount"}]',
    '[{"jsonrpc":"2.0","method":"echo"},{"jsonrpc":"2.0","method":"echo","id":null}]',
]
LITERALS = '[1.0,1.50,1e3,-0,0.00000001,123456789012345678901234567890,{"b":1,"a":[]},"\\u0000\\n"]'


def run(session: Session) -> None:
    node = session.start()
    for body in MALFORMED + NOTIFICATIONS:
        node.post(body, [])

    for version in [{}, {"jsonrpc": "1.0"}, {"jsonrpc": "1.1"}, {"jsonrpc": "2.0"}]:
        for request_id in [None, 0, 1.5, ODD_TEXT, [1], {"b": 1, "a": 2}]:
            for method in ["getblockcount", "getchaintips", "getblockhash", "nosuchmethod"]:
                request = {**version, "id": request_id, "method": method}
                node.post(json.dumps(request, ensure_ascii=False), [method])
    node.post('{"method":"getblockcount"}', ["getblockcount"])
    node.ask("getblockfilter pruneblockchain")

    for method in ["echo", "echojson"]:
        node.post(f'{{"method":"{method}","params":{LITERALS},"id":1}}', [method])
        node.each(method, [], [None, ODD_TEXT, None], {"arg3": 1}, {"args": [1], "arg2": True})

    genesis = node.call("getblockhash", 0)
    node.each("getblock", {"blockhash": genesis, "verbose": 0, "verbosity": 1})
    calls = [
        ["getblockcount"],
        ["getblock", genesis, 0],
        ["getblock", genesis, 3],
        ["getblock", UNKNOWN_HASH],
        ["getblock"],
        ["getchaintips"],
        ["getrawmempool", True],
        ["getdescriptoractivity", [genesis], [f"addr({ADDRESS})"]],
        ["nosuchmethod"],
        ["getbalance"],
        ["uptime"],
        ["ping"],
    ]
    # The second copy of each call has the other JSON-RPC version.
    node.batch(*[call for call in calls for _ in range(2)])
