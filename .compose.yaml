# The cluster of packaging/image/compose.yaml, with an image that is built from the checkout. The file
# .env names this file, so run this in their directory, whose name the project and its volumes get:
#   docker compose up --build    or    podman-compose -f .compose.yaml up --build
# It is a separate file, because Swarm and old releases of docker-compose reject "pull_policy".
services:
  # Only one service builds the image that all three use. No registry has it.
  infra0:
    extends: {file: packaging/image/compose.yaml, service: infra0}
    pull_policy: never
    build:
      context: .
      dockerfile: packaging/image/Dockerfile
      # The values come from environment variables with the same names.
      args: [SWIFT_IMAGE, DEBIAN_MIRROR, GITHUB_MIRROR]
  infra1:
    extends: {file: packaging/image/compose.yaml, service: infra1}
    pull_policy: never
  infra2:
    extends: {file: packaging/image/compose.yaml, service: infra2}
    pull_policy: never

volumes:
  infra0:
  infra1:
  infra2:
  backups:
