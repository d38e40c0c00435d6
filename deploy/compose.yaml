# The network of services.yaml for a CI job: one node unless you scale it, and free ports of the host's loopback, so
# that any number of projects can run at once.
services:
  node:
    extends: {file: services.yaml, service: node}
  entrance:
    extends: {file: services.yaml, service: entrance}
    depends_on: [node]
    environment:
      - QUARRY_PUBLISHED_PORT=0
    ports: ["127.0.0.1::7667", "127.0.0.1::7668", "127.0.0.1::7669"]
  lab:
    extends: {file: services.yaml, service: lab}
    # The credentials, and any chain spec that another compose file mounts into the nodes.
    volumes_from: ["node:ro"]
    environment:
      - QUARRY_PUBLISHED_PORT=${QUARRY_DASHBOARD_PORT:-0}
    ports:
      - "127.0.0.1:${QUARRY_DASHBOARD_PORT:-}:7660"

volumes:
  data: {}
