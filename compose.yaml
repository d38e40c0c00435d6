# `docker compose up` starts three mining nodes and their dashboard (docs/containers.md).
# deploy/services.yaml defines the services, because docker-compose 1.29 has no `include`. .env names the project.
services:
  node:
    extends: {file: deploy/services.yaml, service: node}
    deploy:
      replicas: 3

  lab:
    extends: {file: deploy/services.yaml, service: lab}
    volumes_from: ["node:ro"]
    # The link stays the same. Port 7660 is left to `quarry network`.
    environment:
      - QUARRY_PUBLISHED_PORT=${QUARRY_DASHBOARD_PORT:-7650}
    ports:
      - "127.0.0.1:${QUARRY_DASHBOARD_PORT:-7650}:7660"

volumes:
  data: {}
