# For commands that name this file after compose.yaml. Together, the two give the network of ../compose.yaml.
services:
  node:
    deploy:
      replicas: 3
  lab:
    environment:
      - QUARRY_PUBLISHED_PORT=${QUARRY_DASHBOARD_PORT:-7650}
    ports:
      - "127.0.0.1:${QUARRY_DASHBOARD_PORT:-7650}:7660"
