# The default data directory, in a volume that belongs to root.
services:
  etcd:
    image: netbelt-etcd
    read_only: true
    environment:
      ETCD_LISTEN_CLIENT_URLS: http://0.0.0.0:2379
      ETCD_ADVERTISE_CLIENT_URLS: http://etcd:2379
    volumes: ["data:/var/lib/etcd"]

volumes:
  data:
