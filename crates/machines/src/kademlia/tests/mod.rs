//! Tests of a single Kademlia machine and of small networks.

mod lasting;
mod lookups;
mod net;
mod networks;
mod rules;
