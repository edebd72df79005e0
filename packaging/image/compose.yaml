# A cluster of three members on one machine. In the top directory of a checkout, start it with:
#   docker compose up --build
# A machine that already has the image needs only this file: docker compose -f compose.yaml up
# Clients connect to http://127.0.0.1:2379, :22379 or :32379. Authentication is off, so the ports are
# published for this machine only. Swarm ignores that address: see containers.md#run-on-docker-swarm.
# If you delete the volume of one member, it rejoins the cluster under a new ID.
# docker-compose 1.x requires "version", and Docker 1.13 accepts no later value.
version: "3"

services:
  infra0: &member
    image: etcd-swift
    user: "2379"
    restart: always
    stop_grace_period: 30s
    # The health check needs a quorum. Swarm hides a task from its peers until it is healthy, so the
    # check is skipped under Swarm, which is detected by SWARM_TASK.
    healthcheck:
      test: [CMD-SHELL, 'case $$SWARM_TASK in "" | *.Task.ID*) healthcheck ;; esac']
      interval: 10s
      timeout: 6s
      retries: 6
    environment: &settings
      ETCD_NAME: infra0
      ETCD_DATA_DIR: /var/lib/etcd/data
      ETCD_LISTEN_PEER_URLS: http://0.0.0.0:2380
      ETCD_LISTEN_CLIENT_URLS: http://0.0.0.0:2379
      ETCD_INITIAL_ADVERTISE_PEER_URLS: http://infra0:2380
      ETCD_ADVERTISE_CLIENT_URLS: http://infra0:2379
      ETCD_INITIAL_CLUSTER: infra0=http://infra0:2380,infra1=http://infra1:2380,infra2=http://infra2:2380
      ETCD_INITIAL_CLUSTER_STATE: auto
      ETCD_INITIAL_CLUSTER_TOKEN: etcd-swift-compose
      # Compact old revisions before they fill the space quota.
      ETCD_AUTO_COMPACTION_MODE: quota
      ETCD_AUTO_COMPACTION_RETENTION: 10m
      # Hourly backups in the volume "backups", and the public keys that encrypt them. See
      # containers.md#back-up-and-restore-with-docker-compose.
      # ETCD_BACKUP_URL: file:///var/etcd
      # ETCD_BACKUP_RECIPIENTS: age1...
      # The archive of the writes between two backups. See point-in-time.md.
      # ETCD_BACKUP_ARCHIVE_INTERVAL: 10s
      SWARM_TASK: "{{.Task.ID}}"
    ports: ["127.0.0.1:2379:2379"]
    volumes: ["infra0:/var/lib/etcd", "backups:/var/etcd"]
  infra1:
    <<: *member
    environment:
      <<: *settings
      ETCD_NAME: infra1
      ETCD_INITIAL_ADVERTISE_PEER_URLS: http://infra1:2380
      ETCD_ADVERTISE_CLIENT_URLS: http://infra1:2379
    ports: ["127.0.0.1:22379:2379"]
    volumes: ["infra1:/var/lib/etcd", "backups:/var/etcd"]
  infra2:
    <<: *member
    environment:
      <<: *settings
      ETCD_NAME: infra2
      ETCD_INITIAL_ADVERTISE_PEER_URLS: http://infra2:2380
      ETCD_ADVERTISE_CLIENT_URLS: http://infra2:2379
    ports: ["127.0.0.1:32379:2379"]
    volumes: ["infra2:/var/lib/etcd", "backups:/var/etcd"]

volumes:
  infra0:
  infra1:
  infra2:
  # Mounted at /var/etcd, because the image lets every user write to a new volume there.
  backups:
