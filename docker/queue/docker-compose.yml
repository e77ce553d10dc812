# A queue on NATS JetStream at 127.0.0.1:4222, and three workers. Each job is a seed for which a worker simulates a Raft cluster.
#
#   docker compose up -d
#   docker compose run --rm -T worker worker-pool submit nats://nats/seeds ::: 1 2 3 4 5 6
#   docker compose run --rm -T worker worker-pool results nats://nats/seeds --follow
#
# For your own jobs, install the .deb or .tar.gz of netbelt in an image that has your program. Change `image` and `command`, and delete
# `pull_policy` and `build`.
# The port is published on 127.0.0.1 only, because the server has no password.

services:
  nats:
    image: ${NATS_IMAGE:-nats:2}
    command: ["-c", "/etc/nats/queue.conf"]
    restart: unless-stopped
    ports: ["127.0.0.1:4222:4222"]
    volumes: ["queue:/data", "./nats.conf:/etc/nats/queue.conf:ro"]
  worker:
    image: netbelt
    pull_policy: never
    build: ../..
    command: ["worker-pool", "work", "nats://nats/seeds", "-j", "1", "--timeout", "5m", "--retries", "2", "--", "netsim", "raft", "--seed", "{}"]
    deploy: { replicas: 3 }
    depends_on: ["nats"]
    restart: unless-stopped
    stop_grace_period: 5m
    read_only: true
    tmpfs: ["/tmp"]
    cap_drop: ["ALL"]
    security_opt: ["no-new-privileges:true"]

volumes:
  queue:
