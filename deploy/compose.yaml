# The network of ../compose.yaml for scripts and CI jobs: one node unless it is scaled, and a free port for the
# dashboard, so that several projects can run side by side.
services:
  node:
    extends: {file: services.yaml, service: node}
    # Without this key, Compose would recreate the containers that ../compose.yaml has started.
    deploy: {}

  lab:
    extends: {file: services.yaml, service: lab}
    volumes_from: ["node:ro"]
    environment:
      - QUARRY_PUBLISHED_PORT=${QUARRY_DASHBOARD_PORT:-0}
    ports:
      - "127.0.0.1:${QUARRY_DASHBOARD_PORT:-}:7660"

volumes:
  data: {}
