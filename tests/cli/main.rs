//! End-to-end tests that run the tools as real processes, as users and scripts do.

mod common;

mod api;
mod backup;
mod bully;
mod children;
mod cluster;
mod ctl;
mod dht;
mod disk;
mod echo;
mod hangup;
mod hostile;
mod install;
mod kept;
mod keys;
mod lesson;
mod links;
mod netbelt;
mod netsim;
mod node;
mod old_kernel;
mod origin;
mod pool;
mod queue;
mod replica;
mod stdio;
mod sync;
mod transcripts;
mod udp;
mod units;
mod upgrades;
mod usage;
mod view;
mod watch;
