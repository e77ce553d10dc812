# Flags with one dash and with two, tuning, and an advertised 0.0.0.0.
services:
  etcd:
    image: netbelt-etcd
    command: >
      /usr/local/bin/etcd -name single --data-dir=/etcd-data
      -listen-client-urls http://0.0.0.0:2379,http://0.0.0.0:4001 -advertise-client-urls=http://0.0.0.0:2379
      --listen-peer-urls http://0.0.0.0:2380 --initial-advertise-peer-urls http://0.0.0.0:2380
      --initial-cluster single=http://0.0.0.0:2380 --initial-cluster-token test --initial-cluster-state new
      --heartbeat-interval 250 --election-timeout 1250 --logger zap --log-outputs stderr
