# Three nodes of a Raft key-value store, at 127.0.0.1:3001, 3002 and 3003. Each keeps its data in a volume of its own.
#
#   docker compose up -d --wait         # --wait and cp need Compose 2
#   docker compose cp node1:/key/belt.key .
#   (umask 077; docker compose exec -T node1 raft-node keygen --curl /key/belt.key | sed "s|/key|$PWD|" > belt.curl)
#   curl -K belt.curl -d '{"key":"colour","value":"green"}' https://127.0.0.1:3001/kv
#   curl -K belt.curl https://127.0.0.1:3003/kv/colour
#
# `docker compose --profile five up -d` adds a fourth and a fifth node to the cluster, and `docker compose --profile five down` removes all.
# The service `key` creates the key file at the first start. The nodes serve only holders of that key: see docs/keys.md.

x-key: &key
  NETBELT_KEY_FILE: /key/belt.key
  RAFT_NODES: 127.0.0.1:3000

x-node: &node
  image: netbelt
  pull_policy: never
  command: ["raft-node"]
  depends_on: { key: { condition: service_completed_successfully } }
  restart: unless-stopped
  read_only: true
  cap_drop: ["ALL"]
  security_opt: ["no-new-privileges:true"]
  healthcheck:
    test: ["CMD", "raft-node", "health", "127.0.0.1:3000"]
    interval: 5s
    timeout: 3s
    retries: 3
    start_period: 20s

services:
  key:
    image: netbelt
    pull_policy: never
    build: ../.. # only here, because parallel builds of one image can collide
    command: ["raft-node", "keygen", "--out", "/data/belt.key"]
    network_mode: none
    read_only: true
    cap_drop: ["ALL"]
    volumes: ["key:/data"]
  node1:
    <<: *node
    environment: { <<: *key, NODE_ID: node1, PEER_IDS: "node2:3000,node3:3000", PORT: "3000" }
    ports: ["127.0.0.1:3001:3000"]
    volumes: ["node1:/data", "key:/key:ro"]
  node2:
    <<: *node
    environment: { <<: *key, NODE_ID: node2, PEER_IDS: "node1:3000,node3:3000", PORT: "3000" }
    ports: ["127.0.0.1:3002:3000"]
    volumes: ["node2:/data", "key:/key:ro"]
  node3:
    <<: *node
    environment: { <<: *key, NODE_ID: node3, PEER_IDS: "node1:3000,node2:3000", PORT: "3000" }
    ports: ["127.0.0.1:3003:3000"]
    volumes: ["node3:/data", "key:/key:ro"]
  node4:
    <<: *node
    profiles: ["five"]
    environment: { <<: *key, NODE_ID: node4, JOIN: "node1:3000", ADVERTISE: "node4:3000", PORT: "3000" }
    ports: ["127.0.0.1:3004:3000"]
    volumes: ["node4:/data", "key:/key:ro"]
  node5:
    <<: *node
    profiles: ["five"]
    environment: { <<: *key, NODE_ID: node5, JOIN: "node1:3000", ADVERTISE: "node5:3000", PORT: "3000" }
    ports: ["127.0.0.1:3005:3000"]
    volumes: ["node5:/data", "key:/key:ro"]

volumes:
  key:
  node1:
  node2:
  node3:
  node4:
  node5:
