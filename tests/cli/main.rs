//! End-to-end tests that run the tools as real processes, as users and scripts do.

mod common;

mod all_tools;
mod bully;
mod dht;
mod echo;
mod keys;
mod library;
mod memory;
mod netbelt;
mod netsim;
mod pool;
mod queue;
mod raft;
mod replica;
mod sync;
mod transcripts;
mod udp;
mod view;
