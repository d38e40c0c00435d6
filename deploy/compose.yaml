# A mining network: docker compose -f deploy/compose.yaml up --build --scale node=3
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
        RUNTIME_IMAGE: ${RUNTIME_IMAGE:-debian:bookworm-slim}
    entrypoint: [quarry-replica]
    command: [up, --threads, "1"]
    environment:
      # A link that quarry-replica makes to this replica's directory in the volume.
      - QUARRY_DATADIR=/home/quarry/node
      # The explorer is read-only; from the host it is reached through the port below.
      - QUARRY_EXPLORER_LISTEN=0.0.0.0:7669
      # dev, regtest or the path of a spec file inside the container, when set.
      - QUARRY_CHAIN
      # On regtest, mDNS is off unless it is enabled explicitly.
      - QUARRY_NO_MDNS=false
      # `true` leaves the blocks to `quarry mine`, as on regtest unless it is `false`.
      - QUARRY_NO_MINE
    volumes:
      # One volume for the service, with one directory per replica (see deploy/replica).
      - data:/data
    ports:
      # The explorer, on a free port of the host's loopback, another for each replica. RPC is not published: it is
      # for commands run inside the container.
      - "127.0.0.1::7669"
    init: true
    restart: unless-stopped
    stop_grace_period: 30s

volumes:
  data: {}
