# shellcheck shell=bash
# The functions that the steps of a walk use. Q is the binary and D an empty directory.
# shellcheck disable=SC2034,SC2153 # The steps set and read these variables.

export QUARRY_CHAIN=regtest
START=$(date +%s)
# The first three bytes of the nodes' addresses, if they are behind a firewall.
SUBNET=
# Block rewards go to private key 1, which no wallet has, so a reorg never takes a wallet's funds.
KEY=cMahea7zqjxrtgAbB7LSGbcQUr1uX1ojuat9jZodMN87JcbXMTcA
MINER=mrCDrCybB6J1vRfbwM5hemdJz73FwDBC8r
MINER_SCRIPT=76a914751e76e8199196d454941c45d1b3a323f1433bd688ac

# q NODE ARGUMENT...
q() { "$Q" --datadir "$D/node$1" "${@:2}"; }

# field NAME: prints the first string with that key in the indented JSON on standard input.
field() { awk -F '"' -v name="$1" '$2 == name && !found++ { print $4 }'; }

# firewall NODE:PEER...: lets the nodes that start from now on open only these connections. A rule
# recognises the dialer by its group ID and the listener by its address, since all dial from 127.0.0.1.
firewall() {
  local pair pairs=
  if ip -o address | grep -qv ' lo '; then
    echo "this walk adds firewall rules: run it as root under 'unshare -n'" >&2
    return 1
  fi
  # Walks that run at once share the namespace, so each has a subnet and a table of its own.
  SUBNET=127.$(($$ / 256 % 255 + 1)).$(($$ % 256))
  for pair; do pairs+=",${pair%:*} . $SUBNET.${pair#*:}"; done
  ip link set lo up && nft "table ip walk$SUBNET; delete table ip walk$SUBNET; table ip walk$SUBNET {
    chain output {
      type filter hook output priority 0
      meta skgid . ip daddr { ${pairs#,} } accept
      ip daddr $SUBNET.0/24 tcp flags syn / syn,ack reject with tcp reset
    }
  }"
}

# ban_leaves NODES: keeps all nodes but the first apart, without a firewall.
ban_leaves() {
  local node peer
  for ((node = 3; node <= $1; node++)); do
    for ((peer = 2; peer < node; peer++)); do q "$node" rpc setban "${ID[peer]}" add || return; done
  done
}

# await_peers NODE COUNT: waits until address exchange has given a node that many peers.
await_peers() {
  local deadline=$((SECONDS + 100))
  until (($(q "$1" rpc getconnectioncount) >= $2)); do
    ((SECONDS < deadline)) || return
    sleep 0.2
  done
}

# up NODE FLAG...: starts a node, and sets its PID, its peer ID and its multiaddress.
up() {
  local file=$D/node$1/regtest/node.json ip=127.0.0.1 program=("$Q")
  [ -z "$SUBNET" ] || ip=$SUBNET.$1 program=(setpriv --regid "$1" --clear-groups "$Q")
  "${program[@]}" --datadir "$D/node$1" up --no-mine --no-mdns --listen "$ip:0" --rpc-listen 127.0.0.1:0 \
    --explorer-listen 127.0.0.1:0 "${@:2}" </dev/null >>"$D/node$1.log" 2>&1 &
  PID[$1]=$!
  # A killed node leaves its file behind, with ports that another process may have by now.
  until grep -qs "\"pid\": $!," "$file"; do
    kill -0 $! || return
    sleep 0.02
  done
  ID[$1]=$(q "$1" rpc --wait getnodeinfo | field peerid)
  ADDR[$1]=/ip4/$ip$(grep -o '/tcp/[0-9]*' "$file" | head -n 1)/p2p/${ID[$1]}
}

# allow NODE ENTRY...
allow() {
  local entry list=
  for entry in "${@:2}"; do list+=,\"$entry\"; done
  q "$1" rpc setallowedpeers "[${list#,}]"
}

# pay NODE RECIPIENT AMOUNT FEE_RATE OPTIONS: prints the txid.
pay() { q "$1" rpc send "{\"${WALLET[$2]}\": $3}" null unset "$4" "$5" | field txid | grep .; }

# depth NODE DEPTH: prints DEPTH, or less if it would reach the block that funds the wallets.
depth() {
  local most=$(($(q "$1" rpc getblockcount) - FUNDED))
  ((most > 0)) && echo $(($2 < most ? $2 : most))
}

# block NODE DEPTH: prints the hash of an active block. The tip has depth 1.
block() {
  local depth
  depth=$(depth "$1" "$2") && q "$1" rpc getblockhash $(($(q "$1" rpc getblockcount) - depth + 1))
}

# reverse HEX: reverses the byte order.
reverse() {
  local at
  for ((at = ${#1} - 2; at >= 0; at -= 2)); do printf %s "${1:at:2}"; done
}

# split NODE TXID VOUT COUNT SATOSHIS SCRIPT: prints a transaction that splits a coin of KEY into
# COUNT equal outputs. It is built by hand, because the RPC methods reject a repeated address.
split() {
  local count output
  count=$(printf %02x "$4")
  (($4 < 253)) || count=fd$(reverse "$(printf %04x "$4")")
  output=$(reverse "$(printf %016x "$5")")19$6
  {
    printf '0200000001%s%s00ffffffff%s' "$(reverse "$2")" "$(reverse "$(printf %08x "$3")")" "$count"
    yes "$output" | head -n "$4" | tr -d '\n'
    printf '00000000\n["%s"]\n' "$KEY"
  } | q "$1" rpc --stdin signrawtransactionwithkey | field hex
}

# reward NODE HEIGHT: prints the txid of a coinbase, which is the merkle root of an empty block.
reward() { q "$1" rpc getblockheader "$(q "$1" rpc getblockhash "$2")" | field merkleroot; }

# confirm NODE: mines a block with the transactions on standard input, which no mempool has seen.
confirm() { echo "[$(sed 's/.*/"&"/' | paste -s -d , -)]" | q "$1" rpc --stdin generateblock "$MINER"; }

# broadcast NODE: submits the transactions on standard input to the mempool.
broadcast() {
  local hex
  while read -r hex; do q "$1" rpc --stdin sendrawtransaction <<<"$hex" || return; done
}

# large NODE FIRST COUNT: prints transactions of 24 KB each, which spend outputs of STOCK.
large() {
  local vout
  for ((vout = $2; vout < $2 + $3; vout++)); do split "$1" "$STOCK" "$vout" 700 100 "$MINER_SCRIPT"; done
}

# pay_large NODE COIN: broadcasts a transaction of 85 KB, which spends an output of STOCK.
pay_large() { split "$1" "$STOCK" "$2" 2500 30 "$MINER_SCRIPT" | broadcast "$1"; }

# quick_blocks MINER LINKS PAYER COIN: cuts the miner off during a large payment. Once it has LINKS
# peers again, 200 ms away, one of its blocks must confirm the payment before the periodic poll.
quick_blocks() {
  local deadline=$((SECONDS + 100)) is_back=
  q "$1" rpc setnetworkactive false && q "$1" rpc setlinks '[{"peer": "*", "latency": 200}]' || return
  pay_large "$3" "$4" && q "$1" rpc generatetoaddress 1 "$MINER" && q "$1" rpc setnetworkactive true || return
  while q "$1" rpc gettxout "$STOCK" "$4" false | grep -q value; do
    if [ -z "$is_back" ] && (($(q "$1" rpc getconnectioncount) >= $2)); then
      is_back=1 deadline=$((SECONDS + 20))
    fi
    ((SECONDS < deadline)) || { echo "no block has confirmed the payment" >&2; return 1; }
    q "$1" rpc generatetoaddress 1 "$MINER" >/dev/null && sleep 0.05 || return
  done
  q "$1" rpc setlinks '[]'
}

# fund NODES COINS: gives each wallet 40 coins, and makes STOCK, a transaction with COINS outputs.
# It must happen early, because the subsidy halves every 150 blocks.
fund() {
  local node script stock
  q 1 mine $((101 + $1)) --address "$MINER" >/dev/null || return
  stock=$(split 1 "$(reward 1 $(($1 + 1)))" 0 "$2" 100000 "$MINER_SCRIPT")
  STOCK=$(q 1 rpc --stdin decoderawtransaction <<<"$stock" | field txid)
  for ((node = 1; node <= $1; node++)); do WALLET[node]=$(q "$node" rpc getnewaddress); done
  {
    echo "$stock"
    for ((node = 1; node <= $1; node++)); do
      script=$(q 1 rpc validateaddress "${WALLET[node]}" | field scriptPubKey)
      split 1 "$(reward 1 "$node")" 0 40 100000000 "$script"
    done
  } | confirm 1 && FUNDED=$(q 1 rpc getblockcount)
}
