# Three Raft nodes without a key at localhost:3001, 3002 and 3003, and a live view of them on http://localhost:7070.
#
#   docker compose up -d --wait         # first compiles the tools; --wait needs Compose 2
#   curl -d '{"key":"foo","value":"bar"}' localhost:3001/kv
#   curl localhost:3003/kv/foo
#   docker compose kill node1           # `start node1` brings it back
#   docker compose down                 # -v also deletes the data
#
# Every client can read and write, so the ports are published on 127.0.0.1 only. raft/ has a cluster with a key.

x-tool: &tool
  image: netbelt
  pull_policy: never
  read_only: true
  cap_drop: ["ALL"]
  security_opt: ["no-new-privileges:true"]

x-node: &node
  <<: *tool
  command: ["raft-node"]
  healthcheck:
    test: ["CMD", "raft-node", "health", "127.0.0.1:3000"]
    interval: 2s
    timeout: 3s
    retries: 3
    start_period: 20s

services:
  node1:
    <<: *node
    build: .. # only here, because parallel builds of one image can collide
    environment: { INSECURE: unless-key, NODE_ID: node1, PEER_IDS: "node2:3000,node3:3000", PORT: "3000", RAFT_NODES: "127.0.0.1:3000" }
    ports: ["127.0.0.1:3001:3000"]
    volumes: ["node1:/data"]
  node2:
    <<: *node
    environment: { INSECURE: unless-key, NODE_ID: node2, PEER_IDS: "node1:3000,node3:3000", PORT: "3000", RAFT_NODES: "127.0.0.1:3000" }
    ports: ["127.0.0.1:3002:3000"]
    volumes: ["node2:/data"]
  node3:
    <<: *node
    environment: { INSECURE: unless-key, NODE_ID: node3, PEER_IDS: "node1:3000,node2:3000", PORT: "3000", RAFT_NODES: "127.0.0.1:3000" }
    ports: ["127.0.0.1:3003:3000"]
    volumes: ["node3:/data"]
  view:
    <<: *tool
    command: ["belt-view", "--web", "--listen", "0.0.0.0:7070", "--insecure", "node1:3000", "node2:3000", "node3:3000"]
    ports: ["127.0.0.1:7070:7070"]

volumes:
  node1:
  node2:
  node3:
