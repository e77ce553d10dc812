# Three nodes without a key that copy one leader's writes, at localhost:4001, 4002 and 4003, and a live view on http://localhost:7071.
#
#   docker compose up -d --wait         # --wait needs Compose 2
#   curl -X PUT -d '"Ada"' localhost:4001/key/name
#   curl localhost:4003/key/name
#   docker compose kill node1           # `start node1` brings it back
#   docker compose down                 # -v also deletes the data
#
# Every client can read and write, so the ports are published on 127.0.0.1 only. ../replica has a cluster with a key.

x-tool: &tool
  image: netbelt
  pull_policy: never
  read_only: true
  cap_drop: ["ALL"]
  security_opt: ["no-new-privileges:true"]

x-node: &node
  <<: *tool
  command: ["replica-node"]
  healthcheck:
    test: ["CMD", "replica-node", "health", "127.0.0.1:4000"]
    interval: 2s
    timeout: 3s
    retries: 3
    start_period: 20s

services:
  node1:
    <<: *node
    build: ../.. # only here, because parallel builds of one image can collide
    environment: { INSECURE: unless-key, NODE_ID: node-1, PEERS: "http://node2:4000,http://node3:4000", PORT: "4000" }
    ports: ["127.0.0.1:4001:4000"]
    volumes: ["node1:/data"]
  node2:
    <<: *node
    environment: { INSECURE: unless-key, NODE_ID: node-2, PEERS: "http://node1:4000,http://node3:4000", PORT: "4000" }
    ports: ["127.0.0.1:4002:4000"]
    volumes: ["node2:/data"]
  node3:
    <<: *node
    environment: { INSECURE: unless-key, NODE_ID: node-3, PEERS: "http://node1:4000,http://node2:4000", PORT: "4000" }
    ports: ["127.0.0.1:4003:4000"]
    volumes: ["node3:/data"]
  view:
    <<: *tool
    command: ["belt-view", "--web", "--listen", "0.0.0.0:7071", "--insecure", "node1:4000", "node2:4000", "node3:4000"]
    ports: ["127.0.0.1:7071:7071"]

volumes:
  node1:
  node2:
  node3:
