//! Tests of a single Kademlia machine and of small networks.

mod availability;
mod lookups;
mod net;
mod networks;
mod probes;
mod rules;
