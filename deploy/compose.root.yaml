# What a plain `docker compose up` in the repository's root adds to compose.yaml (see ../.env): three nodes, and a
# dashboard whose link stays the same. Port 7660 is left to `quarry network`.
services:
  node:
    deploy:
      replicas: 3
  lab:
    environment:
      - QUARRY_PUBLISHED_PORT=${QUARRY_DASHBOARD_PORT:-7650}
    ports:
      - "127.0.0.1:${QUARRY_DASHBOARD_PORT:-7650}:7660"
