# Three members with etcd's settings, at 127.0.0.1:2379, 22379 and 32379. Only the image differs: see docs/etcd.md.
#
#   docker compose up -d
#   docker compose exec etcd1 etcdctl put colour green
#   docker compose exec etcd3 etcdctl get colour

x-cluster: &cluster
  ETCD_DATA_DIR: /etcd-data
  ETCD_LISTEN_CLIENT_URLS: http://0.0.0.0:2379
  ETCD_LISTEN_PEER_URLS: http://0.0.0.0:2380
  ETCD_INITIAL_CLUSTER: etcd1=http://etcd1:2380,etcd2=http://etcd2:2380,etcd3=http://etcd3:2380

x-member: &member
  image: netbelt-etcd
  pull_policy: never
  restart: unless-stopped
  healthcheck:
    test: ["CMD", "etcdctl", "endpoint", "health"]
    interval: 5s
    start_period: 20s

services:
  etcd1:
    <<: *member
    build: { context: ../.., target: etcd }
    environment:
      <<: *cluster
      ETCD_NAME: etcd1
      ETCD_ADVERTISE_CLIENT_URLS: http://etcd1:2379
      ETCD_INITIAL_ADVERTISE_PEER_URLS: http://etcd1:2380
    ports: ["127.0.0.1:2379:2379"]
    volumes: ["etcd1:/etcd-data"]
  etcd2:
    <<: *member
    environment:
      <<: *cluster
      ETCD_NAME: etcd2
      ETCD_ADVERTISE_CLIENT_URLS: http://etcd2:2379
      ETCD_INITIAL_ADVERTISE_PEER_URLS: http://etcd2:2380
    ports: ["127.0.0.1:22379:2379"]
    volumes: ["etcd2:/etcd-data"]
  etcd3:
    <<: *member
    environment:
      <<: *cluster
      ETCD_NAME: etcd3
      ETCD_ADVERTISE_CLIENT_URLS: http://etcd3:2379
      ETCD_INITIAL_ADVERTISE_PEER_URLS: http://etcd3:2380
    ports: ["127.0.0.1:32379:2379"]
    volumes: ["etcd3:/etcd-data"]

volumes:
  etcd1:
  etcd2:
  etcd3:
