# `docker compose up` and `make network` start three mining nodes, their entrance and their dashboard, at fixed ports
# (docs/containers.md). Put your own services and changes in compose.override.yaml.
services:
  node:
    extends: {file: deploy/services.yaml, service: node}
    deploy:
      replicas: 3
    environment:
      # For the invitation of node-1.
      - QUARRY_LAN_ADDRESS=${QUARRY_LAN_ADDRESS:-}
      - QUARRY_PORT_PREFIX=${QUARRY_PORT_PREFIX:-765}
      # A container cannot see the entrance's published ports.
      - QUARRY_PUBLISHED_P2P=${QUARRY_LAN_ADDRESS:-127.0.0.1}:${QUARRY_PORT_PREFIX:-765}7
      - &explorer QUARRY_PUBLISHED_EXPLORER=${QUARRY_LAN_ADDRESS:-127.0.0.1}:${QUARRY_PORT_PREFIX:-765}9
  entrance:
    extends: {file: deploy/services.yaml, service: entrance}
    depends_on: [node]
    environment:
      - *explorer
    # P2P, RPC, and the explorer with Esplora. The ports from 7660 are left to a node or a lab on the host.
    ports:
      - "${QUARRY_LAN_ADDRESS:-127.0.0.1}:${QUARRY_PORT_PREFIX:-765}7:7667"
      - "127.0.0.1:${QUARRY_PORT_PREFIX:-765}8:7668"
      - "${QUARRY_LAN_ADDRESS:-127.0.0.1}:${QUARRY_PORT_PREFIX:-765}9:7669"
  lab:
    extends: {file: deploy/services.yaml, service: lab}
    # The credentials, and any chain spec that another compose file mounts into the nodes.
    volumes_from: ["node:ro"]
    environment:
      - *explorer
      - QUARRY_PUBLISHED_PORT=${QUARRY_DASHBOARD_PORT:-7650}
    ports:
      - "127.0.0.1:${QUARRY_DASHBOARD_PORT:-7650}:7660"

volumes:
  data: {}
