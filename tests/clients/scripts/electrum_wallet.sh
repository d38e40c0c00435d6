#!/usr/bin/env bash
# Runs the Electrum recipe of docs/development.md, checks its result, and continues with a double spend and
# a restore. tests/recipes.rs writes the page's code to recipe.sh and restore.sh, and limits the time.
set -euxo pipefail

# CI may run as root, which ElectrumX accepts only with this setting.
export ALLOW_ROOT=1

# shellcheck source=/dev/null
source ./recipe.sh
: "${txid:?the recipe names its payment}"

# The newest header that Electrum has verified is at the node's height.
wait_for_tip() { wait_for blockchain_height "$(quarry rpc getblockcount)" getinfo; }
# ElectrumX's confirmed balance of an address.
indexed() { wallet getaddressbalance "$1" | jq -r .confirmed; }
# wait_for_height TXID HEIGHT: the transaction's state in Electrum's history.
wait_for_height() { wait_for "transactions[] | select(.txid == \"$1\").height" "$2" onchain_history; }
in_mempool=0
only_local=-2
recipient=mipcBbFg9gMiCh81Kj8tqqdgoZub1ZJRfn

# The recipe's reorg returned Electrum's payment to the mempool, and the next block confirms it again.
wait_for_tip
wait_for_height "$txid" $in_mempool
wait_for unconfirmed 1 getaddressbalance $recipient
[ "$(indexed $recipient)" = 0 ]
quarry mine 1
wait_for confirmations 1 get_tx_status "$txid"
wait_for confirmed 3.9999 getbalance
[ "$(indexed $recipient)" = 1 ]

# A double spend removes a confirmed payment to Electrum.
address=$(wallet getunusedaddress)
received=$(quarry --json faucet "$address" 2 | jq -r .txid)
wait_for confirmations 1 get_tx_status "$received"
wait_for confirmed 5.9999 getbalance
quarry reorg 1 --double-spend "$received"
wait_for_tip
wait_for_height "$received" $only_local
wait_for confirmed 3.9999 getbalance
[ "$(wallet getbalance | jq -r .unconfirmed)" = 2 ]
wallet removelocaltx "$received"
[ "$(wallet getbalance | jq -c .)" = '{"confirmed":"3.9999"}' ]

# After the page's remedy, a payment that a restore removed is no longer confirmed.
quarry snapshot save funded
address=$(wallet createnewaddress)
received=$(quarry --json faucet "$address" 3 | jq -r .txid)
quarry mine 4
wait_for confirmations 5 get_tx_status "$received"
wait_for confirmed 6.9999 getbalance
# shellcheck source=/dev/null
source ./restore.sh
wait_for_tip
wait_for_height "$received" $only_local
wait_for confirmed 3.9999 getbalance
[ "$(indexed "$address")" = 0 ]

# ElectrumX understood every response of the node.
if grep -E '^(ERROR|CRITICAL)|Traceback|daemon error' electrumx.log; then
    exit 1
fi
