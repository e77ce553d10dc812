//! Tests of `raft-node` and `raft-ctl`.

mod addresses;
mod api;
mod backup;
mod ctl;
mod ctl_bench;
mod disk;
mod durability;
mod failover;
mod founding;
mod grpc;
mod healthy_cluster;
mod hostile;
mod identity;
mod life_cycle;
mod linearizability;
mod locks;
mod lost_majority;
mod members;
mod network;
mod origin;
mod partition;
mod store;
mod switch;
mod upgrades;
mod versions;
mod watch;
