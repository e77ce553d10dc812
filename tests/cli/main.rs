//! The tools as people and scripts use them: one process at a time.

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
mod lesson;
mod links;
mod netsim;
mod node;
mod origin;
mod pool;
mod replica;
mod stdio;
mod sync;
mod transcripts;
mod udp;
mod upgrades;
mod usage;
mod watch;
