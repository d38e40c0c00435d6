//! Generates `docs/rpc.md` from the method table. `tests/documents.rs` checks that it is up to
//! date.

use std::fmt::Write;

use crate::error::CODES;
use crate::methods::by_category;

use super::core_methods::{CORE, reason};
use super::method::{AnyMethod, Param};

/// The handwritten start of the page, which the generated sections follow.
const HEAD: &str = "\
# JSON-RPC reference

Method names, parameters, results and error codes follow Bitcoin Core 32, with [a few \
    differences](#differences-from-bitcoin-core).
Extensions are marked \"Quarry:\".

The same information is available from `quarry rpc help METHOD`, and as an OpenRPC document from \
    `rpc.discover` or
`http://127.0.0.1:7668/openrpc.json`. This page is generated from `src/rpc`; regenerate it \
    with
`make docs`.

## Making requests

- **Command line.** `quarry rpc METHOD PARAM…` calls the node running on the data directory, like \
    `bitcoin-cli`. Add
  `--connect HOST:PORT --user USER` for a remote node.
- **Endpoint.** `POST /` on port 7668, or `POST /wallet/NAME` to select a wallet. The server \
    listens on loopback unless
  `--rpc-listen` is set.
- **Authentication.** HTTP Basic, with the contents of `.cookie` in the network's data directory \
    (regenerated at every start) or
  with an `--rpc-auth` user created by `quarry rpc-auth USER`.
- **Protocol.** JSON-RPC 1.0, 1.1 or 2.0, selected by the `jsonrpc` member. A 2.0 request without \
    `id` is a notification. A batch
  may contain up to 50,000 requests.
- **Parameters** are positional (an array) or named (an object, whose `args` member may hold the \
    leading positional ones).
- **Amounts** are in coins, with eight decimals. They are parsed exactly, from numbers or strings. \
    Fee rates are in coins/kvB or
  sat/vB, as each parameter states.
- **Results** are listed with one key in each line. Indented keys belong to the object, or to \
    each element of the array, above
  them. An optional key may be absent.
- **Options objects** accept only the listed members. An unknown key or a wrong type fails with \
    error -3 before the call has any
  effect, and an option that differs from its alias fails with -8. Named calls may also pass \
    options as top-level parameters.

## Differences from Bitcoin Core

These are deliberate. [Unsupported methods](#bitcoin-core-compatibility) are listed at the end.

| area | Quarry |
|---|---|
| Scripts | P2PKH only: no witnesses, multisig or `data` outputs, and no version 3 (TRUC) \
    transactions. Results lack the keys for other scripts, segwit and taproot. Every virtual size \
    equals the size |
| Removed from Core | Results keep `bip125-replaceable`, `fullrbf`, `startingheight`, the \
    deployment `taproot`, and the balances and `paytxfee` of `getwalletinfo`. \
    `fundrawtransaction` accepts a boolean as its options |
| Relay policy | The minimum fee is 0 and the dust limit is 1 satoshi. Ancestor and descendant \
    limits replace cluster limits |
| Reject reasons | Script failures are `mandatory-script-verify-flag-failed`, BIP68 failures are \
    `non-BIP68-final` in blocks too, and `bad-version` has no suffix |
| Chain data | No pruning, block filters or UTXO snapshots. All transactions and addresses are \
    indexed, and the address index serves as `txospenderindex`. There is no `coinstatsindex`, so \
    `gettxoutsetinfo` describes only the tip. Results lack the keys for these features, for signet \
    and for BIP9 signalling |
| Mempool | There are no clusters, so results lack `chunkweight`, `fees.chunk`, \
    `limitclustercount`, `limitclustersize` and `optimal`. \
    `mempool_only` in `gettxspendingprevout` and \
    `apply_unbroadcast_set` in `importmempool` are true by default |
| `estimatesmartfee` | The only estimator is `block_policy`. `mempool_policy` returns `errors`, \
    and there are no `mempool_health_statistics` |
| `initialblockdownload` | True while the node is \
    [behind](reference/node.md#when-a-node-does-not-mine-or-pay), whatever the age of the tip |
| Peers | Transactions travel by gossip, without `inv` queues, so results lack `inv_buckets`, \
    `tx_send_rate`, `inv_to_send` and `last_inv_sequence`. The node does not track `addrlocal`, \
    `pingwait` or autonomous systems. `addr_rate_limited` is always 0, because addresses arrive \
    only on request |
| `generatetoaddress` | Large batches are backdated to end at the current time, unless a mock time \
    is set |
| `invalidateblock` | Fails with -8 for the genesis block, which Core ignores |
| Wallets | Names may contain `/`, but are not paths. A wallet with private keys always has a \
    recovery phrase, so `blank` returns a warning. A watch-only wallet reports `blank` only until \
    it is unloaded. No `avoid_reuse` |
| Wallet fees | Zero, or the mempool's minimum, unless `fee_rate` or `conf_target` is given. \
    `conf_target` needs no `estimate_mode` |
| Wallet transactions | Inputs and outputs are not shuffled, and change is last. The lock time is \
    the tip's height, or 0 if the difficulty retargets or the tip is more than 8 hours old. Except \
    on regtest, the coins that a reorg is least likely to erase are spent first. Every input \
    counts as 148 bytes. The unconfirmed change of a fee bump is spent if the safe coins do not \
    suffice |
| Sending | A transaction that the mempool rejects fails with -4 and is not stored, unless only \
    its lock time is in the future. `sendmany` applies `minconf`. `sendall` accepts \
    `send_max=false` and `minconf=0` beside `inputs`. Sequence numbers can contradict only an \
    explicit `replaceable=true`, where Core's wallet also checks them against its default |
| Rebroadcast | Only transactions that spend the wallet's coins: every minute, after a reorg, and \
    as soon as their absolute or relative lock time passes |
| `abandontransaction` | Also abandons the transactions that the given one replaced |
| Rescans | Loading a wallet or importing a descriptor covers the whole chain, whatever the \
    `timestamp` or `rescan`. `abortrescan` stops only `rescanblockchain`. Other calls wait for a \
    rescan, so `scanning` is always false |
| Wallet results | `gettransaction` has no `fee` if an input is foreign. `getreceivedby*` and \
    `listreceivedby*` omit inactive and replaced transactions. `getaddressinfo.timestamp` ignores \
    the mock time. The balances omit the coins of inactive transactions, so `nonmempool` is 0 |
| PSBTs | New ones are version 0 unless `psbt_version` is 2, because libraries such as \
    rust-bitcoin read only version 0. Both versions are read. `analyzepsbt` has no `error`, and \
    reports a missing signature where Core reports a missing public key |

## HTTP status codes

| status | meaning |
|---|---|
| 200 | Success, or any JSON-RPC 2.0 response |
| 204 | Notification |
| 400, 404, 500 | JSON-RPC 1.x error: invalid request, unknown method, any other error |
| 400 | The URL names a wallet in a query parameter, instead of the path |
| 401 | Authentication failed (sent after a delay) |
| 403, 415 | Browser requests only: disallowed `Host` or `Origin`, content type other than \
    `application/json` |
| 405 | HTTP method other than POST |
| 413, 431 | Body or headers too large |
| 503 | Server overloaded |
";

/// The RPC reference in Markdown, as stored in `docs/rpc.md`.
#[must_use]
pub fn reference() -> String {
    let mut text = HEAD.to_owned();
    text += "\n## Error codes\n\n| code | meaning |\n|---|---|\n";
    for (code, meaning) in CODES {
        let _ = writeln!(text, "| {code} | {} |", meaning.trim());
    }
    for (category, methods) in by_category() {
        let _ = writeln!(text, "\n## {category}");
        for method in methods {
            text += &section(method);
        }
    }
    text += "\n## Bitcoin Core compatibility\n\nThe table lists every method of Bitcoin Core 32, \
        including hidden ones, and the methods removed since version 22. An unsupported method \
        returns error -32601 with the reason.\n\n| method | supported |\n|---|---|\n";
    for name in CORE {
        let _ = match reason(name) {
            Some(why) => writeln!(text, "| `{name}` | no: {why} |"),
            // The anchor of a heading omits its dots.
            None => writeln!(text, "| [`{name}`](#{}) | yes |", name.replace('.', "")),
        };
    }
    text
}

/// The table row of a parameter. For an option, `prefix` is the parent parameter's name and a dot.
fn row(prefix: &str, param: &Param) -> String {
    let alias = param.alias.map_or_else(String::new, |alias| format!(" or `{alias}`"));
    let Param { name, description, .. } = param;
    let type_summary = param.type_summary();
    format!("| `{prefix}{name}`{alias} | {type_summary} | {description} |\n")
}

/// A method's section: its description, parameter table, result and example.
fn section(method: &AnyMethod) -> String {
    let mut text = format!("\n### {}\n\n{}\n", method.name, method.description);
    if !method.params.is_empty() {
        text += "\n| parameter | type | description |\n|---|---|---|\n";
        for param in method.params {
            text += &row("", param);
            for option in param.all_options() {
                text += &row(&format!("{}.", param.name), option);
            }
        }
    }
    let example = method.cli_example();
    let result = method.result_outline();
    let _ = writeln!(text, "\n```text\n{result}```\n\n```console\n$ {example}\n```");
    text
}
