# The services of a mining network. ../compose.yaml adds fixed ports to them, and compose.yaml ports that Docker chooses.
# Those files also hold what docker-compose 1.29 does not let a service inherit.
#
# Works with Compose v2 and with docker-compose 1.29. The nodes find each other by mDNS on the network that compose
# makes; no peer addresses are configured.
services:
  node:
    image: ${QUARRY_IMAGE:-quarry}
    build:
      context: ..
      # The defaults are the Dockerfile's; docker-compose 1.29 cannot leave an argument out.
      args:
        BUILDER_IMAGE: ${BUILDER_IMAGE:-rust:1-bookworm}
        RUNTIME_IMAGE: ${RUNTIME_IMAGE:-debian:trixie-slim}
        QUARRY_COMMIT: ${QUARRY_COMMIT:-}
    entrypoint: [quarry-replica]
    command: [up, --threads, "1"]
    environment:
      # A link that quarry-replica makes to the directory of the node that this container serves.
      - QUARRY_DATADIR=/home/quarry/node
      # For the entrance and the lab.
      - QUARRY_EXPLORER_LISTEN=0.0.0.0:7669
      # Docker chooses that port, so the node prints how to find it instead of a URL.
      - QUARRY_PUBLISHED_PORT=0
      # For the lab and for applications, which need the password.
      - QUARRY_RPC_LISTEN=0.0.0.0:7668
      # The most coins that the faucet pays per request. Unless it is set, only node-1 of /data/own.toml has a faucet.
      - QUARRY_FAUCET
      - QUARRY_ESPLORA_BROADCAST=${QUARRY_ESPLORA_BROADCAST:-all}
      - QUARRY_ESPLORA_CORS
      # dev, regtest or the path of a spec file inside the container, such as /etc/quarry/lab.toml. The volume remembers it.
      # A new volume starts with a network of its own, /data/own.toml.
      - QUARRY_CHAIN
      # The block time of a new volume's network, such as 2s. To `quarry up`, QUARRY_BLOCK_TIME is a setting of regtest.
      - QUARRY_REPLICA_BLOCK_TIME=${QUARRY_BLOCK_TIME:-}
      # On regtest, mDNS is off unless it is enabled explicitly.
      - QUARRY_NO_MDNS=false
      # `true` leaves the blocks to `quarry mine`, as on regtest unless it is `false`.
      - QUARRY_NO_MINE
      # The address that all nodes mine to, when set. Otherwise each mines to its own wallet.
      - QUARRY_MINING_ADDRESS
      # Each node's hashes per second while no lab is attached, when set. Otherwise they share the chain's rate.
      - QUARRY_HASH_RATE
      # Host names to accept besides those of the compose network, when set.
      - QUARRY_ALLOW_HOST
    volumes:
      # One volume for the service, with one directory per node.
      - data:/data
    ports:
      # RPC and the explorer, on free ports of the host's loopback, others for each replica.
      - "127.0.0.1::7668"
      - "127.0.0.1::7669"
    init: true
    restart: unless-stopped
    stop_grace_period: 30s

  # One name and one set of ports that always lead to node-1.
  entrance:
    image: ${QUARRY_IMAGE:-quarry}
    # The node service builds it.
    pull_policy: never
    command: [entrance, /data/node-1.host]
    volumes:
      - data:/data:ro
    # A call through the entrance itself, which fails while that leads nowhere.
    healthcheck:
      test: [CMD, quarry, rpc, --connect, "127.0.0.1:7668", --user, lab, --password-file, /data/credentials/rpc-password, uptime]
    init: true
    restart: unless-stopped

  # The dashboard, and the controller that paces the miners and makes partitions. `--scale lab=0` leaves it out.
  lab:
    image: ${QUARRY_IMAGE:-quarry}
    pull_policy: never
    entrypoint: [quarry-dashboard]
    environment:
      - QUARRY_ALLOW_HOST
      - QUARRY_ATTACH=node
      - QUARRY_CHAIN
      - QUARRY_DATADIR=/home/quarry/lab
      - QUARRY_DASHBOARD_LISTEN=0.0.0.0:7660
      - QUARRY_RPC_USER=lab
      - QUARRY_RPC_PASSWORD_FILE=/data/credentials/rpc-password
    healthcheck:
      test: [CMD, quarry, network, status]
    init: true
    restart: unless-stopped
    stop_grace_period: 30s
