# A client that starts when the health check passes.
services:
  etcd:
    image: netbelt-etcd
    entrypoint: /usr/local/bin/etcd
    command: --listen-client-urls http://0.0.0.0:2379 --advertise-client-urls http://etcd:2379
    healthcheck:
      test: /opt/bitnami/etcd/bin/etcdctl endpoint health || exit 1
      interval: 2s
      retries: 30
  client:
    image: netbelt-etcd
    command: etcdctl --endpoints http://etcd:2379 put client started
    depends_on: { etcd: { condition: service_healthy } }
