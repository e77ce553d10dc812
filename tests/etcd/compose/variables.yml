# Only variables, with the defaults of Bitnami's image.
services:
  etcd:
    image: netbelt-etcd
    user: "1001"
    command: /opt/bitnami/etcd/bin/etcd
    environment:
      - ALLOW_NONE_AUTHENTICATION=yes
      - ETCD_ADVERTISE_CLIENT_URLS=http://etcd:2379
      - ETCD_AUTO_COMPACTION_RETENTION=1
      - ETCD_QUOTA_BACKEND_BYTES=8589934592
      - ETCD_ROOT_PASSWORD=${ETCD_ROOT_PASSWORD:-}
    volumes: ["data:/bitnami/etcd"]

volumes:
  data:
