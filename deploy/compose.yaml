# A mining network with a dashboard. `docker compose up` in the repository's root starts it.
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
    # Without this key, Compose would recreate the nodes that it has started with compose.root.yaml.
    deploy: {}
    environment:
      # A link that quarry-replica makes to this replica's directory in the volume.
      - QUARRY_DATADIR=/home/quarry/node
      # The explorer is read-only; from the host it is reached through the port below.
      - QUARRY_EXPLORER_LISTEN=0.0.0.0:7669
      # Docker chooses that port, so the node prints how to find it instead of a URL.
      - QUARRY_PUBLISHED_PORT=0
      # For the lab and for applications, which need the password.
      - QUARRY_RPC_LISTEN=0.0.0.0:7668
      # dev, regtest or the path of a spec file inside the container, such as /etc/quarry/lab.toml. The volume remembers it.
      - QUARRY_CHAIN
      # On regtest, mDNS is off unless it is enabled explicitly.
      - QUARRY_NO_MDNS=false
      # `true` leaves the blocks to `quarry mine`, as on regtest unless it is `false`.
      - QUARRY_NO_MINE
      # The address that all nodes mine to, when set. Otherwise each mines to its own wallet.
      - QUARRY_MINING_ADDRESS
      # Hashes per second while no lab is attached, when set.
      - QUARRY_HASH_RATE
      # Host names to accept besides those of the compose network, when set.
      - QUARRY_ALLOW_HOST
    volumes:
      # One volume for the service, with one directory per replica (see deploy/replica).
      - data:/data
    ports:
      # RPC and the explorer, on free ports of the host's loopback, others for each replica.
      - "127.0.0.1::7668"
      - "127.0.0.1::7669"
    init: true
    restart: unless-stopped
    stop_grace_period: 30s

  # The dashboard, and the controller that paces the miners and makes partitions. `--scale lab=0` leaves it out.
  lab:
    image: ${QUARRY_IMAGE:-quarry}
    # The node service builds it.
    pull_policy: never
    entrypoint: [quarry-dashboard]
    environment:
      - QUARRY_ALLOW_HOST
      - QUARRY_ATTACH=node
      - QUARRY_CHAIN
      - QUARRY_DATADIR=/home/quarry/lab
      - QUARRY_DASHBOARD_LISTEN=0.0.0.0:7660
      - QUARRY_PUBLISHED_PORT=${QUARRY_DASHBOARD_PORT:-0}
      - QUARRY_RPC_USER=lab
      - QUARRY_RPC_PASSWORD_FILE=/data/credentials/rpc-password
    # The credentials, and any chain spec that another compose file mounts into the nodes.
    volumes_from: ["node:ro"]
    ports:
      # A free port, unless the variable names one.
      - "127.0.0.1:${QUARRY_DASHBOARD_PORT:-}:7660"
    healthcheck:
      test: [CMD, quarry, network, status]
    init: true
    restart: unless-stopped
    stop_grace_period: 30s

volumes:
  data: {}
