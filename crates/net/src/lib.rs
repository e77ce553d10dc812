//! The released paths of the items in netbelt-base, netbelt-client, netbelt-node and netbelt-udp.

pub use netbelt_base::{codec, threads};
pub use netbelt_node::service;
pub use netbelt_udp as datagram;

/// Clients of a running cluster. [`Client`](client::Client) reads, writes and watches the store of `raft-node`, and [`dht`](client::dht)
/// stores signed values in a DHT.
///
/// The crate `netbelt-client` has all of this module except `dht` and [`restore_backup`](client::restore_backup), and builds much faster.
pub mod client {
    pub use netbelt_client::*;
    #[doc(inline)]
    pub use netbelt_node::admin::backup::RestoreError;
    #[doc(inline)]
    pub use netbelt_node::admin::restore::{RestoreOptions, Restored, restore_backup};
    pub use netbelt_node::dht;
}

/// The HTTP and JSON layer.
pub mod http {
    pub use netbelt_client::http::connection as client;
    pub use netbelt_node::http::*;
}

/// Runs a protocol state machine with real sockets, a real disk and a real clock.
pub mod net {
    pub use netbelt_base::{address, bind, tcp, tcp_info, unix};
    pub use netbelt_client::tls;
    pub use netbelt_node::net::*;
    pub use netbelt_sync::peer::{beacon, noise, pairing};
    pub use netbelt_udp::receiver;

    #[deprecated = "renamed to `advertise`"]
    pub mod place {
        pub use super::advertise::*;
    }

    #[deprecated = "renamed to `fault_injection`"]
    pub mod trouble {
        pub use super::fault_injection::*;
    }
}
