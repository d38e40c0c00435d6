# `docker compose up` starts three mining nodes and their dashboard (docs/containers.md).
#
# Edit the two included files, not this one. .env also names them, because docker-compose 1.29 has no `include`, and most
# versions of Compose prefer it. The others would act on a project in a parent directory if this file were missing.
name: quarry
include:
  - path:
      - deploy/compose.yaml
      - deploy/compose.root.yaml
