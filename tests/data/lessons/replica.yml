# The compose file that a reader of the lesson on replicas has, with `image: netbelt`, `INSECURE`, and its ports on 127.0.0.1.
version: "3.8"
services:
  node1:
    image: netbelt
    environment:
      - NODE_ID=node-1
      - PORT=4000
      - INSECURE=unless-key
      - PEERS=http://node2:4000,http://node3:4000
    ports:
      - "127.0.0.1:4001:4000"
    networks:
      - replicas
  node2:
    image: netbelt
    environment:
      - NODE_ID=node-2
      - PORT=4000
      - INSECURE=unless-key
      - PEERS=http://node1:4000,http://node3:4000
    ports:
      - "127.0.0.1:4002:4000"
    networks:
      - replicas
  node3:
    image: netbelt
    environment:
      - NODE_ID=node-3
      - PORT=4000
      - INSECURE=unless-key
      - PEERS=http://node1:4000,http://node2:4000
    ports:
      - "127.0.0.1:4003:4000"
    networks:
      - replicas
networks:
  replicas:
    driver: bridge
