# Prometheus' alerts for raft-node, replica-node and bully-elect. See docs/operation.md.
groups:
  - name: netbelt
    rules:
      - alert: NetbeltNodeDown
        expr: up{job=~"netbelt.*"} == 0
        for: 1m
        annotations:
          summary: The node is down, or its certificate has expired.

  - name: raft-node
    rules:
      - alert: RaftNoLeader
        expr: netbelt_raft_has_leader == 0
        for: 30s
        annotations:
          summary: The node has no leader, and serves only stale reads.
      - alert: RaftWarnings
        expr: netbelt_raft_warnings > 0
        for: 5m
        annotations:
          summary: /status lists warnings, such as an absent peer, a nearly full disk or an expiring certificate.
      - alert: RaftNearlyFull
        expr: netbelt_raft_data_bytes / netbelt_raft_max_data_bytes > 0.8
        annotations:
          summary: The store is nearly full. At the limit, writes that grow the data fail.
      - alert: RaftDiskStalls
        expr: netbelt_raft_fsync_in_hand_seconds > 1
        annotations:
          summary: The disk stalls.
      - alert: RaftDiskSlow
        expr: histogram_quantile(0.99, rate(netbelt_raft_fsync_seconds_bucket[5m])) > 0.25
        for: 10m
        annotations:
          summary: The disk is slow, which can cause elections.
      - alert: RaftManyElections
        expr: increase(netbelt_raft_elections_total[1h]) > 5
        annotations:
          summary: The disk, processor or network is slow.

  - name: replica-node
    rules:
      - alert: ReplicaNoLeader
        expr: netbelt_replica_has_leader == 0
        for: 30s
        annotations:
          summary: The node has no leader, and serves only stale reads.
      - alert: ReplicaWarnings
        expr: netbelt_replica_warnings > 0
        for: 5m
        annotations:
          summary: /status lists warnings, such as an absent peer, a nearly full disk or an expiring certificate.
      - alert: ReplicaNearlyFull
        expr: netbelt_replica_data_bytes / netbelt_replica_max_data_bytes > 0.8
        annotations:
          summary: The store is nearly full. At the limit, writes that grow the data fail.
      - alert: ReplicaLags
        expr: netbelt_replica_lag_milliseconds > 10000
        for: 1m
        annotations:
          summary: Reads at this follower are stale. With async, a failover to it would lose writes.
      - alert: ReplicaRolledBack
        expr: increase(netbelt_replica_rejected_writes_total[5m]) > 0
        annotations:
          summary: Writes were rolled back. replica-node rejected lists them.
      - alert: ReplicaCannotRollBack
        expr: netbelt_replica_not_saved == 1
        annotations:
          summary: The node must roll back writes, but cannot save them to a file first.
      - alert: ReplicaDiffers
        expr: netbelt_replica_differs == 1
        for: 1m
        annotations:
          summary: The follower's data differs from the leader's. Reads fail until a full resync.

  - name: bully-elect
    rules:
      - alert: BullyNoSingleLeader
        expr: sum by (job) (netbelt_bully_is_leader) != 1
        for: 1m
        annotations:
          summary: No node leads, or several do.
      - alert: BullyWarnings
        expr: netbelt_bully_warnings > 0
        for: 5m
        annotations:
          summary: /status lists warnings, such as an absent peer or a command that keeps failing.
      - alert: BullyUnhealthy
        expr: netbelt_bully_unhealthy == 1
        for: 1m
        annotations:
          summary: The node fails its check, lacks a carrier or is a standby, so it is no successor for the leader.
