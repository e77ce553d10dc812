# Three nodes that copy one leader's writes, at 127.0.0.1:4001, 4002 and 4003. Each keeps its data in a volume of its own.
#
#   docker compose up -d --wait         # --wait and cp need Compose 2
#   docker compose cp node1:/key/belt.key .
#   (umask 077; docker compose exec -T node1 replica-node keygen --curl /key/belt.key | sed "s|/key|$PWD|" > belt.curl)
#   curl -K belt.curl -X PUT -d '"Ada"' https://127.0.0.1:4001/key/name
#   curl -K belt.curl https://127.0.0.1:4003/key/name
#
# The service `key` creates the key file at the first start. The nodes serve only holders of that key: see docs/keys.md.

x-key: &key
  NETBELT_KEY_FILE: /key/belt.key

x-node: &node
  image: netbelt
  pull_policy: never
  command: ["replica-node"]
  depends_on: { key: { condition: service_completed_successfully } }
  restart: unless-stopped
  read_only: true
  cap_drop: ["ALL"]
  security_opt: ["no-new-privileges:true"]
  healthcheck:
    test: ["CMD", "replica-node", "health", "127.0.0.1:4000"]
    interval: 5s
    timeout: 3s
    retries: 3
    start_period: 20s

services:
  key:
    image: netbelt
    pull_policy: never
    build: ../.. # only here, because parallel builds of one image can collide
    command: ["replica-node", "keygen", "--out", "/data/belt.key"]
    network_mode: none
    read_only: true
    cap_drop: ["ALL"]
    volumes: ["key:/data"]
  node1:
    <<: *node
    environment: { <<: *key, NODE_ID: node-1, PEERS: "http://node2:4000,http://node3:4000", PORT: "4000" }
    ports: ["127.0.0.1:4001:4000"]
    volumes: ["node1:/data", "key:/key:ro"]
  node2:
    <<: *node
    environment: { <<: *key, NODE_ID: node-2, PEERS: "http://node1:4000,http://node3:4000", PORT: "4000" }
    ports: ["127.0.0.1:4002:4000"]
    volumes: ["node2:/data", "key:/key:ro"]
  node3:
    <<: *node
    environment: { <<: *key, NODE_ID: node-3, PEERS: "http://node1:4000,http://node2:4000", PORT: "4000" }
    ports: ["127.0.0.1:4003:4000"]
    volumes: ["node3:/data", "key:/key:ro"]

volumes:
  key:
  node1:
  node2:
  node3:
