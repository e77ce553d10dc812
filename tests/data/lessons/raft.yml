# The compose file that a reader of the Raft lesson has, with `image: netbelt`, `INSECURE`, and its ports on 127.0.0.1.
version: "3.8"
services:
  node1:
    image: netbelt
    environment:
      - NODE_ID=node1
      - PEER_IDS=node2:3000,node3:3000
      - PORT=3000
      - INSECURE=unless-key
    ports:
      - "127.0.0.1:3001:3000"
  node2:
    image: netbelt
    environment:
      - NODE_ID=node2
      - PEER_IDS=node1:3000,node3:3000
      - PORT=3000
      - INSECURE=unless-key
    ports:
      - "127.0.0.1:3002:3000"
  node3:
    image: netbelt
    environment:
      - NODE_ID=node3
      - PEER_IDS=node1:3000,node2:3000
      - PORT=3000
      - INSECURE=unless-key
    ports:
      - "127.0.0.1:3003:3000"
