# Client certificates beside a plain peer URL.
services:
  etcd:
    image: netbelt-etcd
    command:
      - etcd
      - --listen-client-urls=https://0.0.0.0:2379
      - --advertise-client-urls=https://etcd:2379
      - --listen-peer-urls=http://0.0.0.0:2380
      - --cert-file=/certs/server.crt
      - --key-file=/certs/server.key
      - --trusted-ca-file=/certs/ca.crt
      - --client-cert-auth
    volumes: ["${CERTS}:/certs:ro"]
