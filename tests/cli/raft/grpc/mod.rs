//! Tests of etcd's API under faults and floods. `tests/etcd` compares its answers with etcd's.

mod client;
mod faults;
mod floods;
mod large;
mod locks;
mod watches;
